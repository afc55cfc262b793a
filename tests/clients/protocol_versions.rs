//! The negotiation of the protocol's version, and the keys for cancel requests that each version has.

use crate::harness::raw::{Raw, startup};
use crate::harness::{Program, wait_for};

const CANCEL_REQUEST: u32 = 80_877_102;

fn is_sleeping(observer: &mut Raw) -> bool {
    observer.message(b'Q', b"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'\0");
    observer.read_until(b'D').ends_with(b"1")
}

/// Sends a cancel request, and waits until the server has handled it.
fn cancel(program: &Program, process_and_key: &[u8]) {
    let mut request = Raw::open(program);
    request.send(&startup(CANCEL_REQUEST, process_and_key));
    assert_eq!(request.read(), None);
}

#[test]
fn each_version_has_its_cancel_key() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let mut observer = Raw::ready(&program);
    for (minor_version, option, negotiation, key_bytes) in [
        (0, "", None, 4),
        (2, "", None, 32),
        (9, "", Some("\0\x03\0\x02\0\0\0\0"), 32),
        (0, "_pq_.x\0on\0", Some("\0\x03\0\0\0\0\0\x01_pq_.x\0"), 4),
    ] {
        let mut session = Raw::open(&program);
        session.send(&startup(3 << 16 | minor_version, format!("user\0postgres\0{option}\0").as_bytes()));
        let (first, body) = session.read().expect("the server answers");
        assert_eq!((first == b'v').then_some(&body[..]), negotiation.map(str::as_bytes));
        let key = session.read_until(b'K');
        assert_eq!(key.len(), 4 + key_bytes);
        session.message(b'Q', b"SELECT pg_sleep(600)\0");
        wait_for("the statement", || is_sleeping(&mut observer));
        cancel(&program, &key[..key.len() - 1]);
        assert!(is_sleeping(&mut observer), "a part of the key has cancelled the statement");
        cancel(&program, &key);
        assert_eq!(session.error(), "57014");
    }
    let mut oversize = Raw::open(&program);
    oversize.send(&startup(CANCEL_REQUEST, &[1; 4 + 257]));
    assert_eq!(oversize.error(), "08P01");
}
