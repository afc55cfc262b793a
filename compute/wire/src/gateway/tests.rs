//! Seals, and the output that is reconstructed from receipts.

use std::collections::BTreeMap;

use alluvium_base::store::MAX_RECEIPT_BYTES;
use alluvium_protocol::gateway::codec::{Reader, Writer};
use alluvium_protocol::gateway::{Checkpoint, Client, Report, Resolve, Resume, header};
use alluvium_protocol::stream::Stream;

use super::attachments::{Attachments, MAX_TERMINATED};
use super::receipt::{Answer, COMMIT_TAG, MAX_ANSWER_BYTES, Outcome, Receipt, USUAL_OUTPUT, missing_output};
use super::seal::{HEAD_KEY, Head, Sealer, client_hash};
use super::transcript::Transcript;
use crate::port::admission::{check_link, unseal};

fn client(user: &str) -> Client {
    Client {
        address: ([127, 0, 0, 1], 9).into(),
        reached: String::new(),
        encryption: None,
        binding: None,
        may_be_trusted: false,
        is_web: false,
        branch: "main".to_owned(),
        is_reader: false,
        startup: user.into(),
    }
}

/// Returns the state that a gateway has for a session of `user`.
fn sealed(user: &str) -> Resume {
    let client = client_hash("key", &client(user));
    let branch = String::new();
    let head =
        Head { session: 1, process: 2, secret: Vec::new(), branch, client, credential: [0; 16], enrollment: None };
    let changes = [(HEAD_KEY.to_vec(), Some(head.encode())), (b"role".to_vec(), Some(user.into()))];
    let mut sealer = Sealer::new("key".into(), &BTreeMap::new());
    let mut predicted = Vec::new();
    sealer.predict(&changes, &mut predicted);
    let mut reports = Vec::new();
    sealer.report(&changes, &mut reports);
    assert_eq!(predicted, reports);
    let mut resume = Resume::default();
    let mut rest = &reports[..];
    while let Some((frame_type, size)) = header(rest) {
        match Report::decode(frame_type, &rest[5..size]) {
            Some(Report::Entry(key, Some(value))) => _ = resume.entries.insert(key.to_vec(), value.to_vec()),
            Some(Report::Seal(seal)) => resume.seal = seal.to_vec(),
            other => panic!("{other:?}"),
        }
        rest = &rest[size..];
    }
    resume
}

#[test]
fn only_the_unchanged_state_of_the_same_client_resumes() {
    let resumes =
        |user: &str, state: &Resume| unseal(vec!["newer".into(), "key".into()], &client(user), state).is_some();
    assert!(resumes("ann", &sealed("ann")) && !resumes("postgres", &sealed("ann")));
    assert!(unseal(vec!["newer".into()], &client("ann"), &sealed("ann")).is_none());
    let forgeries: [fn(&mut Resume); 6] = [
        |state| state.entries.extend(sealed("postgres").entries.pop_last()),
        |state| state.entries.extend(sealed("postgres").entries.pop_first()),
        |state| _ = state.entries.pop_last(),
        |state| _ = state.entries.insert(b"more".to_vec(), Vec::new()),
        |state| state.seal.clear(),
        |state| state.attachment.branch.push('2'),
    ];
    for (number, forge) in forgeries.into_iter().enumerate() {
        let mut state = sealed("ann");
        forge(&mut state);
        assert!(!resumes("ann", &state) && !resumes("postgres", &state), "{number}");
    }
}

#[test]
fn a_web_client_stays_one_and_its_password_needs_a_safe_link() {
    let web = Client { is_web: true, ..client("ann") };
    let mut bytes = Vec::new();
    web.write(&mut Writer(&mut bytes));
    // This is how a compute of version 0.4.0 reads the fields up to `may_be_trusted`.
    let mut old = Reader(&bytes);
    assert!(old.text().and(old.text()).and(old.flag()).and(old.flag()).is_some() && old.flag().is_none());
    assert_ne!(client_hash("key", &web), client_hash("key", &client("ann")));

    let admits = |client: &Client, peer: [u8; 4]| {
        let stream = Stream::Gateway(Box::new(Stream::Lost), client.clone().into());
        check_link(&stream, (peer, 9).into()).is_ok()
    };
    assert!(admits(&web, [127, 0, 0, 1]) && admits(&client("ann"), [192, 0, 2, 1]) && !admits(&web, [192, 0, 2, 1]));
}

#[test]
fn only_the_unchanged_card_of_the_same_branch_is_read() {
    let ticket = alluvium_monitoring::roster::Ticket { gateway: 1, tenure: 3, number: 5 };
    let summary = alluvium_monitoring::roster::Summary { user: "ann".to_owned(), started_us: -1, ..Default::default() };
    let card = super::card::seal("key", "7", ticket, &summary);
    let keys = ["newer".into(), "key".into()];
    let (read_ticket, read) = super::card::unseal(&keys, "7", &card).unwrap();
    assert_eq!((read_ticket, &*read.user, read.started_us), (ticket, "ann", -1));
    assert!(super::card::unseal(&keys, "8", &card).is_none() && super::card::unseal(&keys[..1], "7", &card).is_none());
    for position in 0..card.len() {
        let mut forged = card.clone();
        forged[position] ^= 1;
        assert!([&forged[..], &card[..position]].iter().all(|card| super::card::unseal(&keys, "7", card).is_none()));
    }
}

#[test]
fn only_the_latest_terminated_sessions_are_remembered() {
    let attachments = Attachments::default();
    let limit = MAX_TERMINATED as u64;
    for session in 0..10 * limit {
        attachments.register(session, session, String::new(), Default::default()).handle.forbid_resume();
    }
    assert!(!attachments.was_terminated(9 * limit - 1) && attachments.was_terminated(9 * limit));
}

fn answered(message: u64, offset: u64, output: &[u8]) -> Vec<u8> {
    let answer = Answer { offset, output, tag: Some(COMMIT_TAG), ..Answer::default() };
    Receipt { message, outcome: Outcome::Answered(answer) }.encode()
}

/// Resolves an attachment whose checkpoint covers 5 messages. Returns the output before the last tag, or the SQLSTATE.
fn resolved(released: u64, unconfirmed: Option<u64>, receipts: &[Vec<u8>]) -> String {
    let checkpoint = Checkpoint { messages: 5, unconfirmed, ..Checkpoint::default() };
    match missing_output(&Resolve { checkpoint, released, ..Resolve::default() }, receipts) {
        Ok(output) => output.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect(),
        Err(error) => error.code().to_owned(),
    }
}

#[test]
fn receipts_supply_exactly_the_missing_output() {
    let chain = [answered(5, 0, b"old"), answered(6, 10, b"abc"), answered(8, 13, b"def")];
    assert_eq!(resolved(10, None, &chain[..1]), "");
    assert_eq!(resolved(10, None, &chain), "abcdefC");
    assert_eq!(resolved(14, None, &chain), "efC");
    assert_eq!(resolved(9, None, &chain), "08007");
    let partial = Receipt { message: 6, outcome: Outcome::Partial }.encode();
    assert_eq!(resolved(10, None, std::slice::from_ref(&partial)), "08007");
    assert_eq!(resolved(10, None, &[partial, answered(6, 10, b"abc")]), "abcC");
    assert_eq!(resolved(10, Some(5), &chain[..1]), "");
    assert_eq!(resolved(10, Some(5), &[answered(4, 0, b"")]), "57P01");
}

#[test]
fn a_receipt_is_bounded_and_never_gives_a_truncated_answer() {
    for (recorded, pending) in [(10 * MAX_ANSWER_BYTES, 1), (MAX_ANSWER_BYTES, 1), (0, 10 * MAX_ANSWER_BYTES)] {
        let mut transcript = Transcript::default();
        vec![b'r'; recorded].chunks(1000).for_each(|chunk| transcript.record(chunk));
        let (offset, output) = transcript.unsecured(&vec![b'p'; pending]);
        assert!(output.len() <= MAX_ANSWER_BYTES);
        let receipts = [answered(6, offset, &output)];
        assert_eq!(resolved(0, None, &receipts), "08007");
        assert_eq!(resolved((recorded + pending) as u64, None, &receipts), "C");
    }
    let reports = &vec![0; 10 * MAX_RECEIPT_BYTES];
    let receipt = Receipt { message: 6, outcome: Outcome::Answered(Answer { reports, ..Answer::default() }) }.encode();
    assert!(receipt.len() <= MAX_RECEIPT_BYTES);
    assert_eq!(resolved(0, None, &[receipt]), "08007");
}

#[test]
fn the_receipt_of_a_prepared_commit_implies_its_output() {
    let receipt = answered(1_000_000, 10_000_000, USUAL_OUTPUT);
    assert_eq!(receipt.len(), 9);
    let output = missing_output(&Resolve { released: 10_000_000, ..Resolve::default() }, &[receipt]).unwrap();
    assert!(output.starts_with(&[USUAL_OUTPUT, b"C"].concat()));
}
