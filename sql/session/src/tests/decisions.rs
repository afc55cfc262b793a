//! The decisions that a session keeps between statements end with any SET, DDL or change of role.

use super::{connect, query, server};
use crate::testing::Lines;
use crate::{Fetched, OptionalFeature, SchedulingClass, Session};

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

/// Runs a prepared statement with one value, and returns its outcome as [`query`] does.
fn execute(session: &mut Session, name: &str, value: i32) -> String {
    let mut lines = Lines::default();
    let bound = session.bind("", name, &[], &[Some(value.to_string().as_bytes())], &[]);
    let fetched = bound.and_then(|()| session.fetch("", &mut u64::MAX.clone(), &mut lines));
    match fetched.and_then(|fetched| session.end_statement_group().map(|()| fetched)) {
        Ok(Fetched::Complete(tag)) => {
            session.count_commit();
            [lines.0, vec![tag]].concat().join(" ")
        }
        Ok(_) => panic!("{name} did not complete"),
        Err(error) => {
            session.statement_failed();
            error.code().to_owned()
        }
    }
}

fn has_decision(session: &Session, name: &str) -> bool {
    session.named_statement(name).unwrap().decision.peek(|_| Some(())).is_some()
}

const SCHEMA: &str = "
    CREATE TABLE t (a int PRIMARY KEY, b int, c text);
    INSERT INTO t SELECT n, n % 7, 'row ' || n FROM generate_series(1, 60) n;
    CREATE INDEX i ON t (b);
    CREATE VIEW v AS SELECT a, c FROM t;
    CREATE SCHEMA s;
    CREATE TABLE s.t (a int PRIMARY KEY, b int, c text);
    INSERT INTO s.t VALUES (1, 2, 'other'), (2, 2, 'other');
    CREATE ROLE readers; CREATE ROLE alice IN ROLE readers; CREATE ROLE bob;
    GRANT USAGE ON SCHEMA s TO readers;
    GRANT ALL ON t, v, s.t TO readers;
    CREATE POLICY p ON t USING (a > 1);
    ANALYZE";

const STATEMENTS: &[&str] = &[
    "SELECT c FROM t WHERE a = $1",
    "SELECT c FROM v WHERE a = $1",
    "SELECT count(*), min(c) FROM t WHERE b = $1",
    "SELECT x.c, y.c FROM t x JOIN t y ON y.a = x.b WHERE x.a BETWEEN $1 AND 3 ORDER BY x.a DESC LIMIT 2",
    "UPDATE t SET b = b WHERE a = $1 RETURNING c",
];

/// Changes of what those statements return, each with whether another session makes it.
const OUTCOME_CHANGES: &[(&str, bool)] = &[
    ("SET ROLE bob", false),
    ("SET search_path = s, public", false),
    ("SET default_transaction_read_only = on", false),
    ("SET row_security = off", false),
    ("CREATE TEMP TABLE t (a int PRIMARY KEY, b int, c text)", false),
    ("BEGIN READ ONLY", false),
    ("BEGIN; SET LOCAL ROLE postgres; ALTER TABLE t RENAME TO old; ALTER TABLE s.t SET SCHEMA public", false),
    ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", false),
    ("REVOKE ALL ON t FROM readers", true),
    ("REVOKE readers FROM alice", true),
    ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", true),
    ("CREATE OR REPLACE VIEW v AS SELECT a, upper(c) AS c FROM t", true),
    ("DROP INDEX i", true),
    ("ALTER TABLE t ALTER b TYPE int USING b + 1", true),
    ("UPDATE t SET c = 'new', b = 1 WHERE a <= 2", true),
];

#[test]
fn a_repeated_statement_answers_like_a_new_one_after_every_pair_of_changes() {
    for first in OUTCOME_CHANGES {
        // Another session would wait for the locks of an open block.
        let holds_locks = first.0.contains("ALTER TABLE t RENAME");
        for second in OUTCOME_CHANGES.iter().filter(|second| *second != first && !(holds_locks && second.1)) {
            let server = server();
            let mut session = connect(&server);
            let mut other = connect(&server);
            assert_eq!(query(&mut other, SCHEMA), "ANALYZE");
            query(&mut session, "SET ROLE alice");
            for text in STATEMENTS {
                session.prepare(text, text, &[]).unwrap();
                (0..5).for_each(|_| drop(execute(&mut session, text, 1)));
                assert!(has_decision(&session, text), "{text}");
            }
            for (change, is_by_other) in [first, second] {
                query(if *is_by_other { &mut other } else { &mut session }, change);
                // The rollback to the savepoint releases the locks, and lets a block go on after an error.
                query(&mut session, "SAVEPOINT before");
                for (text, value) in STATEMENTS.iter().flat_map(|text| [(text, 1), (text, 2)]) {
                    let repeated = execute(&mut session, text, value);
                    query(&mut session, "ROLLBACK TO before");
                    let new = query(&mut session, &text.replace("$1", &value.to_string()));
                    query(&mut session, "ROLLBACK TO before");
                    assert_eq!(repeated, new, "{text} with {value}, after {change} of {first:?} and {second:?}");
                }
                query(&mut session, "RELEASE before");
            }
        }
    }
}

#[test]
fn a_repeated_statement_that_has_waited_for_its_table_sees_the_change() {
    let server = server();
    let mut session = connect(&server);
    let mut other = connect(&server);
    query(&mut other, SCHEMA);
    query(&mut session, "SET ROLE alice");
    session.prepare("s", STATEMENTS[0], &[]).unwrap();
    let interrupt = session.context().interrupt.clone();
    for (change, wanted) in [
        ("DROP VIEW v; ALTER TABLE t ALTER c TYPE text USING upper(c)", "ROW 1 SELECT 1"),
        ("LOCK t; REVOKE ALL ON t FROM readers", "42501"),
    ] {
        (0..3).for_each(|_| drop(execute(&mut session, "s", 1)));
        assert!(has_decision(&session, "s"));
        query(&mut other, &format!("BEGIN; {change}"));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| execute(&mut session, "s", 1));
            while interrupt.wait().is_none() && !waiting.is_finished() {
                std::thread::yield_now();
            }
            assert_eq!(query(&mut other, "COMMIT"), "COMMIT");
            assert_eq!(waiting.join().unwrap(), wanted, "{change}");
        });
    }
}

#[test]
fn an_idle_session_keeps_no_replaced_catalog() {
    let server = server();
    let mut session = connect(&server);
    let mut other = connect(&server);
    query(&mut other, SCHEMA);
    session.prepare("s", STATEMENTS[0], &[]).unwrap();
    (0..3).for_each(|_| assert_eq!(execute(&mut session, "s", 1), "row 1 SELECT 1"));
    let replaced = std::sync::Arc::downgrade(&session.context().catalog().unwrap());
    query(&mut other, "DROP VIEW v");
    assert_eq!(query(&mut other, "SELECT c FROM t WHERE a = 1"), "row 1 SELECT 1");
    assert_eq!(replaced.strong_count(), 0);
}
