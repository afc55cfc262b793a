//! Transaction blocks and requests that were lost with their compute.

use super::Carried;
use crate::TransactionStatus::{Failed, Idle, InTransaction};
use crate::tests::query;

#[test]
fn a_lost_block_answers_40001_until_the_client_knows() {
    let mut own = Carried::new();
    own.run("BEGIN ISOLATION LEVEL SERIALIZABLE; SAVEPOINT s");
    for (is_told, steps) in [
        (false, &[("SELECT 1", "40001", Failed), ("SELECT 1", "25P02", Failed), ("COMMIT", "ROLLBACK", Idle)][..]),
        (false, &[("BEGIN", "40001", Failed), ("ROLLBACK TO s", "40001", Failed), ("ROLLBACK TO s", "40001", Failed)]),
        (false, &[("COMMIT AND CHAIN", "40001", Idle), ("BEGIN; ROLLBACK TO s", "3B001", Failed)]),
        (false, &[("ROLLBACK", "ROLLBACK", Idle), ("SHOW transaction_isolation", "read committed SHOW", Idle)]),
        (false, &[("ROLLBACK AND CHAIN; SHOW transaction_isolation", "serializable SHOW", InTransaction)]),
        (true, &[("SHOW role", "25P02", Failed), ("ROLLBACK TO s", "40001", Failed), ("END", "ROLLBACK", Idle)]),
    ] {
        own.resume().unwrap();
        let session = &mut own.session;
        session.enter_lost_block(is_told).unwrap();
        assert_eq!(session.transaction_status(), if is_told { Failed } else { InTransaction });
        assert_eq!(session.untold_loss().is_none(), is_told);
        for (text, answer, status) in steps {
            assert_eq!((query(session, text).as_str(), session.transaction_status()), (*answer, *status), "{text}");
            assert!(session.untold_loss().is_none(), "{text}");
        }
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
    session.refuse_statements(false);
    assert_eq!(query(session, "SELECT 1"), "1 SELECT 1");
}
