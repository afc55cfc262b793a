//! The state machine against a scripted compute.

use std::sync::Arc;

use alluvium_protocol::gateway::{MAX_STATE_FRAME_BYTES, Report, WINDOW_BYTES, header};

use super::answers::{MAX_HELD_BYTES, MAX_WHOLE_FRAME_BYTES};
use super::login::{MAX_CHALLENGES, MAX_INTERRUPTIONS};
use super::requests::MAX_WAITING_BYTES;
use super::*;
use crate::{Limits, Sessions};

fn message(message_type: u8, body: &[u8]) -> Vec<u8> {
    [&[message_type][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

fn report(report: Report<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    report.encode(&mut out);
    out
}

fn checkpoint(messages: u64) -> Vec<u8> {
    report(Report::Checkpoint(Checkpoint { messages, ..Checkpoint::default() }))
}

impl Machine {
    fn attached() -> Machine {
        let mut machine = Machine::default();
        machine.attach();
        machine
    }

    fn attach(&mut self) -> Purpose {
        let purpose = self.connected();
        let attachment = Attachment { epoch: Some(1), ..Attachment::default() };
        self.answer(&[report(Report::Attached(attachment)), checkpoint(0)].concat());
        purpose
    }

    /// Loses the compute, finds no receipt, and resumes.
    fn fail_over(&mut self) -> Resume {
        self.disconnected();
        assert!(matches!(self.connected(), Purpose::Resolve(_)));
        assert_eq!(self.buffers.to_compute, b"", "nothing is sent while it is in doubt");
        self.answer(&report(Report::Detach));
        let Purpose::Resume(resume) = self.attach() else { panic!("the session does not resume") };
        resume
    }

    fn ask(&mut self, bytes: &[u8]) {
        self.buffers.from_client.extend_from_slice(bytes);
        self.advance();
    }

    fn answer(&mut self, bytes: &[u8]) {
        self.buffers.from_compute.extend_from_slice(bytes);
        self.advance();
    }

    fn has_told(&self, code: &str) -> bool {
        String::from_utf8_lossy(&self.buffers.to_client).contains(&format!("\0C{code}\0"))
    }
}

#[test]
fn an_answer_that_is_cut_anywhere_leaves_no_trace() {
    let query = message(b'Q', b"x\0");
    let entry = report(Report::Entry(b"key", Some(b"value")));
    let output = [message(b'C', b"SET\0"), message(b'Z', b"I"), entry, checkpoint(1)].concat();
    for cut in 0..output.len() {
        let mut machine = Machine::attached();
        machine.ask(&query);
        machine.answer(&output[..cut]);
        let resume = machine.fail_over();
        assert!(resume.entries.is_empty() && resume.checkpoint.phase.is_idle(), "{cut}");
        assert_eq!((&machine.buffers.to_client, &machine.buffers.to_compute), (&Vec::new(), &query), "{cut}");
    }
}

#[test]
fn a_request_is_repeated_only_once() {
    let mut machine = Machine::attached();
    machine.ask(&message(b'Q', b"x\0"));
    assert_eq!(machine.fail_over().refused_messages, 0);
    machine.ask(&message(b'Q', b"y\0"));
    assert_eq!(machine.fail_over().refused_messages, 1);
}

#[test]
fn a_long_answer_is_shown_early_and_is_then_not_repeated() {
    let mut machine = Machine::attached();
    machine.ask(&message(b'Q', b"x\0"));
    machine.answer(&message(b'D', &[0; 1000]).repeat(10 * MAX_HELD_BYTES / 1000));
    assert!(machine.buffers.from_compute.len() < MAX_HELD_BYTES + 1005 && !machine.wants_compute_input());
    assert!(machine.fail_over().checkpoint.phase.is_unfinished);
}

#[test]
fn a_session_whose_client_was_behind_resumes_only_if_its_compute_has_been_heard_out() {
    for (last_output, expected) in [
        (Vec::new(), Stage::Ended),
        (checkpoint(1), Stage::Ended),
        (checkpoint(2), Stage::Parked),
        ([checkpoint(1), report(Report::Detach)].concat(), Stage::Parked),
    ] {
        let mut machine = Machine::attached();
        machine.ask(&message(b'Q', b"x\0").repeat(2));
        machine.answer(&message(b'D', &[0; 1000]).repeat(10 * MAX_OUTPUT_BYTES / 1000));
        machine.written();
        machine.answer(&last_output);
        machine.buffers.to_client.clear();
        machine.written();
        machine.disconnected();
        if machine.stage() == Stage::InDoubt {
            machine.connected();
            machine.answer(&[checkpoint(2), report(Report::Detach)].concat());
        }
        assert_eq!(
            (machine.stage(), machine.has_told("57P01")),
            (expected, expected == Stage::Ended),
            "{last_output:?}"
        );
    }
}

#[test]
fn a_loss_within_a_streamed_frame_closes_the_connection() {
    let mut machine = Machine::attached();
    machine.ask(&message(b'Q', b"x\0"));
    let row = message(b'D', &vec![0; 10 * MAX_WHOLE_FRAME_BYTES]);
    machine.answer(&row[..100]);
    machine.disconnected();
    assert_eq!((machine.stage(), &machine.buffers.to_client[..]), (Stage::Ended, &row[..100]));
}

#[test]
fn a_full_window_stops_the_client() {
    let mut machine = Machine::attached();
    let mut taken = 0;
    while machine.wants_client_input() {
        machine.ask(&message(b'd', &[0; 995]));
        machine.buffers.to_compute.clear();
        taken += 1000;
        assert!(taken < 3 * WINDOW_BYTES);
    }
    machine.answer(&checkpoint(100));
    assert!(machine.wants_client_input());
}

#[test]
fn a_large_message_waits_for_a_promise_and_is_not_sent_again() {
    let mut machine = Machine::attached();
    let large = message(b'B', &vec![7; 10 * WINDOW_BYTES]);
    machine.ask(&large[..1000]);
    assert_eq!(Command::decode(machine.buffers.to_compute[0], &[]), Some(Command::Stay));
    assert_eq!(machine.buffers.to_compute.len(), 5);
    machine.answer(&report(Report::Staying));
    assert!(machine.buffers.to_compute.ends_with(&large[..1000]));
    machine.fail_over();
    machine.ask(&[&large[1000..], &message(b'S', &[])].concat());
    let sent = &machine.buffers.to_compute;
    let (frame_type, size) = header(sent).unwrap();
    assert_eq!(Command::decode(frame_type, &sent[5..size]), Some(Command::Lost(b'B')));
    assert!(sent.len() < 30 && sent.ends_with(&message(b'S', &[])));
}

#[test]
fn a_large_script_that_may_have_begun_a_block_ends_its_session() {
    for (before, after, is_script) in [("", ";\n", false), ("BEGIN; ", "", true), ("", ";BEGIN", true)] {
        let mut machine = Machine::attached();
        machine.ask(&message(b'Q', format!("{before}SELECT '{}'{after}\0", "x".repeat(WINDOW_BYTES)).as_bytes()));
        machine.answer(&report(Report::Staying));
        machine.disconnected();
        machine.connected();
        machine.answer(&report(Report::Detach));
        assert_eq!(
            (machine.stage() == Stage::Ended, machine.has_told("40001")),
            (is_script, is_script),
            "{before}{after}"
        );
    }
}

#[test]
fn malformed_input_ends_the_session() {
    let mut command = Vec::new();
    Command::Acknowledge(1).encode(&mut command);
    for input in [command, checkpoint(1), b"Q\0\0\0\x03".to_vec(), b"Q\xff\0\0\0".to_vec()] {
        let mut machine = Machine::attached();
        machine.ask(&input);
        assert!(machine.has_told("08P01") && machine.stage() == Stage::Ended, "{input:?}");
    }
    for output in [
        checkpoint(1),
        report(Report::Seal(&vec![0; 10 * MAX_STATE_FRAME_BYTES]))[..5].to_vec(),
        [message(0xff, &[]), checkpoint(0)].concat(),
    ] {
        let mut machine = Machine::attached();
        machine.answer(&output);
        assert!(machine.has_told("08P01"), "{output:?}");
    }
}

#[test]
fn little_is_read_before_the_authentication() {
    let mut machine = Machine::default();
    machine.connected();
    machine.ask(&message(b'p', &[0; 10 * MAX_WAITING_BYTES])[..MAX_WAITING_BYTES]);
    assert!(!machine.wants_client_input() && machine.buffers.to_compute.is_empty());
    machine.answer(&message(b'R', &[0, 0, 0, 3]));
    assert!(machine.has_told("08P01"));
}

#[test]
fn a_parked_session_needs_no_compute_for_an_empty_query_or_a_cancel() {
    let mut machine = Machine::attached();
    machine.answer(&report(Report::Detach));
    machine.ask(&message(b'Q', b"\0"));
    assert!(!machine.needs_compute() && machine.buffers.to_client.ends_with(&message(b'Z', b"I")));
    machine.ask(&message(b'Q', b"x\0"));
    assert!(machine.needs_compute());
    machine.cancel();
    assert!(!machine.needs_compute() && machine.has_told("57014"));
}

#[test]
fn a_request_in_doubt_is_never_reported_as_failed() {
    let mut machine = Machine::attached();
    machine.ask(&message(b'Q', b"x\0"));
    machine.disconnected();
    machine.cancel();
    machine.give_up(None);
    assert!(machine.has_told("08007") && !machine.has_told("57014"));
}

#[test]
fn sessions_beyond_the_memory_are_pinned() {
    let limits = Limits { hold_timeout: Duration::ZERO, state_bytes: 250_000 };
    let sessions = Sessions::new(Arc::new(|| Arc::from("")), limits);
    let mut all: Vec<_> = (0..25).map(|_| (sessions.enter(), Machine::attached())).collect();
    for (member, machine) in &mut all {
        machine.answer(&[report(Report::Entry(b"key", Some(&[0; 100_000]))), checkpoint(0)].concat());
        member.synchronize(machine);
    }
    let census = sessions.census();
    assert_eq!((census.attached, census.pinned[MEMORY_PIN]), (2, 23));
    assert!(census.state_bytes <= limits.state_bytes);
    all[9].1.disconnected();
    assert!(all[9].1.has_told("57P01"));
    // The state grows in the same read in which the session is parked.
    let (member, machine) = &mut all[0];
    machine.answer(&[report(Report::Entry(b"more", Some(&[0; 100_000]))), report(Report::Detach)].concat());
    member.synchronize(machine);
    assert!(machine.has_told("57P01") && sessions.census().state_bytes <= limits.state_bytes);
    drop(all);
    assert_eq!(sessions.census(), Default::default());
}

fn challenge(text: &str) -> Vec<u8> {
    message(b'R', format!("\0\0\0\x0b{text}").as_bytes())
}

#[test]
fn a_login_is_repeated_only_with_the_same_challenges() {
    for (second, is_same) in [("nonce", true), ("another nonce", false)] {
        let mut machine = Machine::default();
        machine.connected();
        machine.answer(&challenge("mechanisms"));
        machine.ask(&message(b'p', b"first"));
        machine.answer(&challenge("nonce"));
        machine.disconnected();
        machine.ask(&message(b'p', b"proof"));
        machine.buffers.to_client.clear();
        assert!(matches!(machine.connected(), Purpose::Login));
        machine.answer(&challenge("mechanisms"));
        assert_eq!(std::mem::take(&mut machine.buffers.to_compute), message(b'p', b"first"));
        machine.answer(&challenge(second));
        assert_eq!(machine.buffers.to_compute == message(b'p', b"proof"), is_same);
        assert_eq!((machine.buffers.to_client.is_empty(), machine.has_told("57P03")), (is_same, !is_same));
    }
}

#[test]
fn the_repetition_of_a_login_is_bounded() {
    let mut machine = Machine::default();
    for _ in 0..=MAX_INTERRUPTIONS {
        machine.connected();
        machine.answer(&challenge("nonce"));
        machine.disconnected();
    }
    assert!(machine.has_told("57P03"));
    let mut machine = Machine::default();
    machine.connected();
    machine.answer(&challenge("nonce").repeat(MAX_CHALLENGES + 1));
    assert!(machine.has_told("08P01"));
}

#[test]
fn a_terminated_session_learns_the_outcome_of_its_request_and_never_resumes() {
    let mut machine = Machine::attached();
    machine.ask(&message(b'Q', b"x\0"));
    machine.terminate(true);
    machine.disconnected();
    machine.terminate(true);
    assert!(matches!(machine.connected(), Purpose::Resolve(_)));
    machine.answer(&report(Report::Detach));
    machine.terminate(true);
    assert!(machine.stage() == Stage::Ended && machine.has_told("57P01"));
    let mut elsewhere = Machine::attached();
    elsewhere.terminate(false);
    assert!(elsewhere.has_told("57P01"));
}
