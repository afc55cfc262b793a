//! The decoders of the HTTP port: connection strings, the JSON of requests, and the frames of a WebSocket.

use alluvium_http::{FrameDecoder, Queries, Received, login_messages};
use bytes::{Buf, Bytes, BytesMut};

use super::{accepted, client_text, header_and_body};

/// The header names the decoder: `url`, `json` or `frames`.
pub fn http(input: &[u8]) -> bool {
    match header_and_body(input) {
        Some(("url", body)) => client_text(body).is_some_and(url),
        Some(("json", body)) => json(body),
        Some(("frames", body)) => {
            let whole = frames(body, usize::MAX);
            assert!(
                [1, 7].iter().all(|piece_bytes| frames(body, *piece_bytes) == whole),
                "the pieces change the result"
            );
            !matches!(whole.1.last(), Some(Received::End(_)))
        }
        _ => false,
    }
}

/// No connection string adds a message, or overrides a parameter of the start-up packet by repeating it.
fn url(text: &str) -> bool {
    let Some(mut messages) = accepted(login_messages(text)) else { return false };
    let length = messages.get_u32() as usize;
    let packet = messages.split_to(length - 4);
    let strings: Vec<_> = packet[4..packet.len() - 2].split(|byte| *byte == 0).collect();
    assert!(strings.len().is_multiple_of(2) && strings.iter().step_by(2).is_sorted_by(|one, next| one < next));
    assert_eq!(message_types(messages), b"p");
    true
}

/// No query adds a message. A Sync would commit before the answer is known to fit.
fn json(body: &[u8]) -> bool {
    let queries = match accepted(Queries::decode(body)) {
        Some(Queries::Single(query)) => vec![query],
        Some(Queries::Batch(queries)) => queries,
        None => return false,
    };
    queries.into_iter().for_each(|query| assert_eq!(message_types(query.messages), b"PBDEH"));
    true
}

fn message_types(mut messages: Bytes) -> Vec<u8> {
    let mut types = Vec::new();
    while !messages.is_empty() {
        types.push(messages.get_u8());
        let length = messages.get_u32() as usize;
        messages.advance(length - 4);
    }
    types
}

/// Returns the data and the other events of an input that arrives in pieces.
fn frames(bytes: &[u8], piece_bytes: usize) -> (Vec<u8>, Vec<Received>) {
    const LONGEST_CONTROL_FRAME_BYTES: usize = 14 + 125;
    let mut decoder = FrameDecoder::default();
    let mut input = BytesMut::new();
    let mut data = Vec::new();
    let mut events = Vec::new();
    for piece in bytes.chunks(piece_bytes) {
        input.extend_from_slice(piece);
        while let Some(event) = decoder.decode(&mut input) {
            match event {
                Received::Data(bytes) => data.extend_from_slice(&bytes),
                Received::Ping(_) => events.push(event),
                Received::End(_) => {
                    events.push(event);
                    return (data, events);
                }
            }
        }
        assert!(input.len() < LONGEST_CONTROL_FRAME_BYTES, "{} bytes stay buffered", input.len());
    }
    (data, events)
}
