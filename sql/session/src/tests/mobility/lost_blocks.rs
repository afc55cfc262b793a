//! Transaction blocks and requests that were lost with their compute.

use super::Carried;
use crate::TransactionStatus::{Failed, Idle, InTransaction};
use crate::tests::query;

#[test]
fn a_lost_block_answers_40001_until_it_ends() {
    let mut own = Carried::new();
    own.run("BEGIN ISOLATION LEVEL SERIALIZABLE; SAVEPOINT s");
    for (had_failed, steps) in [
        (false, &[("SELECT 1", "40001", Failed), ("SELECT 1", "40001", Failed), ("COMMIT", "40001", Idle)][..]),
        (false, &[("DEALLOCATE ALL", "40001", Failed), ("COMMIT AND CHAIN", "40001", Idle)]),
        (false, &[("RELEASE s", "RELEASE", InTransaction), ("PREPARE TRANSACTION 'p'", "40001", Idle)]),
        (false, &[("BEGIN", "40001", Failed), ("ROLLBACK TO s", "40001", Failed), ("ROLLBACK TO s", "40001", Failed)]),
        (false, &[("COMMIT AND CHAIN", "40001", Idle), ("BEGIN; ROLLBACK TO s", "3B001", Failed)]),
        (false, &[("ROLLBACK", "ROLLBACK", Idle), ("SHOW transaction_isolation", "read committed SHOW", Idle)]),
        (false, &[("ROLLBACK AND CHAIN; SHOW transaction_isolation", "serializable SHOW", InTransaction)]),
        (true, &[("SHOW role", "40001", Failed), ("END", "40001", Idle)]),
        (
            true,
            &[
                ("DEALLOCATE ALL", "40001", Failed),
                ("ROLLBACK TO s", "ROLLBACK", InTransaction),
                ("END", "40001", Idle),
            ],
        ),
        (true, &[("ROLLBACK TO s; RELEASE s; SELECT 1", "40001", Failed), ("RELEASE s", "40001", Failed)]),
    ] {
        own.resume().unwrap();
        let session = &mut own.session;
        session.enter_lost_block(had_failed).unwrap();
        assert_eq!(session.transaction_status(), if had_failed { Failed } else { InTransaction });
        for (text, answer, status) in steps {
            assert_eq!((query(session, text).as_str(), session.transaction_status()), (*answer, *status), "{text}");
        }
        // A failure in the next block is an ordinary one.
        assert_eq!(query(session, "ROLLBACK; BEGIN; SELECT 1 / 0"), "22012");
        assert_eq!(query(session, "COMMIT"), "ROLLBACK");
    }
}

#[test]
fn a_refused_request_still_begins_and_ends_blocks() {
    let session = &mut Carried::new().session;
    for _ in 0..3 {
        assert_eq!(query(session, "SELECT 1"), "1 SELECT 1");
    }
    session.refuse_statements(true);
    for (text, answer, status) in [
        ("SELECT 1", "40001", Idle),
        ("SET work_mem = '1MB'", "40001", Idle),
        ("BEGIN; BEGIN; COMMIT", "COMMIT", Idle),
        ("BEGIN; DO 'BEGIN END'", "40001", Failed),
        ("ROLLBACK", "ROLLBACK", Idle),
    ] {
        assert_eq!((query(session, text).as_str(), session.transaction_status()), (answer, status), "{text}");
    }
    assert_eq!(query(session, "BEGIN; SELECT 1"), "40001");
    session.refuse_statements(false);
    assert_eq!(query(session, "COMMIT"), "40001");
    assert_eq!(query(session, "SELECT 1"), "1 SELECT 1");
}

#[test]
fn a_refused_request_still_ends_an_inner_transaction_that_had_failed() {
    for (had_failed, answer) in [(true, "ROLLBACK"), (false, "40001")] {
        let session = &mut Carried::new().session;
        session.enter_lost_block(had_failed).unwrap();
        session.refuse_statements(true);
        assert_eq!(query(session, "ROLLBACK TO s"), answer);
        session.refuse_statements(false);
        assert_eq!(query(session, "COMMIT"), "40001");
    }
}
