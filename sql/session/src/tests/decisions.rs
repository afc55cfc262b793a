//! The decisions that a session keeps between statements end with any SET, DDL or change of role.

use super::{connect, query, server};
use crate::testing::Lines;
use crate::{OptionalFeature, SchedulingClass, Session};

/// Changes, each with whether another session makes it. `#` stands for a new number.
const CHANGES: &[(&str, bool)] = &[
    ("SET work_mem = '#MB'", false),
    ("SET search_path = s#, public", false),
    ("SELECT set_config('lock_timeout', '#s', false)", false),
    ("BEGIN; SET LOCAL work_mem = '#MB'; ROLLBACK", false),
    ("SET ROLE alice", false),
    ("SET SESSION AUTHORIZATION bob", false),
    ("CREATE TABLE u# (a int)", false),
    ("CREATE TABLE u# (a int)", true),
    ("ALTER TABLE t ADD c# int", true),
    ("CREATE ROLE r#; GRANT SELECT ON t TO r#", true),
];

#[test]
fn every_pair_of_changes_raises_the_epoch_and_keeps_the_summary_true() {
    let server = server();
    let mut other = connect(&server);
    query(&mut other, "CREATE TABLE t (a int); CREATE ROLE alice SUPERUSER; CREATE ROLE bob SUPERUSER");
    let mut number = 10;
    for first in CHANGES {
        for second in CHANGES.iter().filter(|second| *second != first) {
            let mut session = connect(&server);
            for (change, is_by_other) in [first, second] {
                number += 1;
                let before = session.context().decision_epoch().expect("the session has no catalog of its own");
                let text = change.replace('#', &number.to_string());
                let outcome = query(if *is_by_other { &mut other } else { &mut session }, &text);
                let context = session.context();
                assert!(context.decision_epoch() > Some(before), "{text}: {outcome}");
                let role = context.role();
                let work_mem_bytes = context.work_space().0;
                let settings = context.settings();
                assert_eq!(
                    (role, work_mem_bytes),
                    (settings.typed().role.oid, settings.typed().work_mem_bytes),
                    "{text}"
                );
            }
        }
    }
}

#[test]
fn a_feature_is_on_exactly_as_long_as_its_setting() {
    let mut session = connect(&server());
    for (feature, setting) in [
        (OptionalFeature::StatementLog, "log_min_duration_statement = '1h'"),
        (OptionalFeature::StatementTimeout, "statement_timeout = '1h'"),
        (OptionalFeature::TransactionTimeout, "transaction_timeout = '1h'"),
        (OptionalFeature::IdleTimeout, "idle_session_timeout = '1h'"),
        (OptionalFeature::IdleTimeout, "idle_in_transaction_session_timeout = '1h'"),
        (OptionalFeature::Forwarding, "alluvium.forward = on"),
        (OptionalFeature::TemporaryFileLimit, "temp_file_limit = '1MB'"),
        (OptionalFeature::AsynchronousCommit, "synchronous_commit = off"),
        (OptionalFeature::NonconformingStrings, "standard_conforming_strings = off"),
        (OptionalFeature::Untracked, "pg_stat_statements.track = 'none'"),
    ] {
        assert_eq!(query(&mut session, &format!("BEGIN; SET {setting}")), "SET", "{setting}");
        assert!(session.context().uses(feature), "{setting}");
        query(&mut session, "ROLLBACK");
        assert!(!session.context().uses(feature), "{setting}");
    }
}

/// Runs the statement `s`, and returns whether it was scheduled as point work.
fn runs_as_point_work(session: &mut Session) -> bool {
    session.bind("", "s", &[], &[Some(&b"1"[..])], &[]).expect("it is bound");
    let class = session.scheduling_class("");
    session.fetch("", &mut 10, &mut Lines::default()).expect("it runs");
    session.end_statement_group().expect("it commits");
    class == SchedulingClass::Point
}

#[test]
fn a_statement_that_has_lost_its_index_is_no_point_work() {
    for begin in ["", "BEGIN; "] {
        let mut session = connect(&server());
        query(&mut session, "CREATE TABLE t (a int PRIMARY KEY, b int); CREATE UNIQUE INDEX i ON t (b)");
        query(&mut session, "INSERT INTO t SELECT n, n FROM generate_series(1, 2000) n; ANALYZE t");
        session.prepare("s", "SELECT a FROM t WHERE b = $1", &[]).expect("it is prepared");
        runs_as_point_work(&mut session);
        runs_as_point_work(&mut session);
        assert!(runs_as_point_work(&mut session));
        query(&mut session, &format!("{begin}DROP INDEX i"));
        assert!(!runs_as_point_work(&mut session), "{begin}");
    }
}
