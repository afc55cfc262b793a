//! Fuzz target for the gateway: the decoders of its protocol with computes, and the state machine of a session.
//!
//! With the header `frame`, the input is the type and the body of one frame. Otherwise it is a list of events, which begins after
//! a login if the header is `ready`. The first byte of an event gives its kind:
//!
//! | byte | event |
//! |---|---|
//! | `>`, `<` | The client or the compute sends a message, in the notation of the target `wire`. |
//! | `}`, `{` | The client or the compute sends [`FILLER_BYTES`] of a large body. |
//! | `x`, `t` | The connection to the compute ends, or the hold timeout passes. |
//! | `c`, `m`, `s` | A cancel request arrives, the gateway lacks memory, or it stops. |

use alluvium_gateway::core::{Machine, Stage};
use alluvium_protocol::gateway::{Command, HEADER_BYTES, Hello, Purpose, Report, header, is_own};

use super::wire::framed;
use super::{SEPARATOR, header_and_body};

const FILLER_BYTES: usize = 512 << 10;
/// The events of a login at a primary.
const LOGIN: &[u8] = b"<R\0\0\0\0~<\x80\x07\x01\x01\x01b~<ZI~<\x86\0\0\0\0\0~";
/// The size of the packet that precedes a [`Hello`], if its token is empty.
const TOKEN_PACKET_BYTES: usize = 8;

/// An accepted frame survives its encoding. A client gets no frame of the gateway's protocol, and a pinned session never resumes.
pub fn gateway(input: &[u8]) -> bool {
    match header_and_body(input) {
        Some(("frame", [frame_type, body @ ..])) => decode(*frame_type, body),
        Some(("ready", events)) => run(&[LOGIN, events].concat()),
        Some((_, events)) => run(events),
        None => false,
    }
}

fn decode(frame_type: u8, body: &[u8]) -> bool {
    let mut encoded = Vec::new();
    if let Some(report) = Report::decode(frame_type, body) {
        report.encode(&mut encoded);
        assert_eq!(Report::decode(encoded[0], &encoded[HEADER_BYTES..]), Some(report));
    } else if let Some(command) = Command::decode(frame_type, body) {
        command.encode(&mut encoded);
        assert_eq!(Command::decode(encoded[0], &encoded[HEADER_BYTES..]), Some(command));
    } else if let Some(hello) = Hello::decode(frame_type, body) {
        hello.encode("", &mut encoded);
        let frame = &encoded[TOKEN_PACKET_BYTES..];
        assert_eq!(format!("{:?}", Hello::decode(frame[0], &frame[HEADER_BYTES..])), format!("{:?}", Some(hello)));
    }
    !encoded.is_empty()
}

/// Plays the host of a machine, and returns whether the session has survived.
fn run(events: &[u8]) -> bool {
    let mut machine = Machine::default();
    let mut shown = Vec::new();
    for event in events.split(|byte| *byte == SEPARATOR) {
        if machine.needs_compute() && !machine.is_connected() {
            let is_resume = matches!(machine.connected(), Purpose::Resume(_));
            assert!(!is_resume || machine.pin().is_none(), "a pinned session resumes");
        }
        apply(&mut machine, event);
        machine.advance();
        std::hint::black_box(machine.has_farewell());
        machine.buffers.to_compute.clear();
        if machine.stage() == Stage::Tunnel {
            break;
        }
        shown.append(&mut machine.buffers.to_client);
        if machine.stage() == Stage::Ended {
            break;
        }
    }
    let mut rest = &shown[..];
    while let Some((frame_type, size)) = header(rest) {
        assert!(!is_own(frame_type) && size >= HEADER_BYTES, "the client gets {size} bytes of type {frame_type}");
        rest = rest.get(size..).unwrap_or_default();
    }
    machine.stage() != Stage::Ended
}

fn apply(machine: &mut Machine, event: &[u8]) {
    let bytes = match event {
        [b'>' | b'<', message @ ..] => framed(message),
        [b'}' | b'{', ..] => vec![0; FILLER_BYTES],
        _ => Vec::new(),
    };
    match event.first() {
        Some(b'>' | b'}') if machine.wants_client_input() => machine.buffers.from_client.extend_from_slice(&bytes),
        Some(b'<' | b'{') if machine.wants_compute_input() => machine.buffers.from_compute.extend_from_slice(&bytes),
        Some(b'x') if machine.is_connected() => machine.disconnected(),
        Some(b't') if machine.needs_compute() => machine.give_up(None),
        Some(b'c') => machine.cancel(),
        Some(b'm') => machine.drop_state(),
        Some(b's') => machine.stop_if_idle(),
        _ => {}
    }
}
