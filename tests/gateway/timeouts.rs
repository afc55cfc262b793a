//! Cancels and timeouts of sessions that are not simply running a statement, with a gateway and without one.

use super::{assert_ended, await_sessions};
use crate::harness::conversation::{FLUSH, SYNC, execute, parse, query};
use crate::harness::gateway::Site;
use crate::harness::wait_for;

#[test]
fn an_interrupted_statement_releases_its_locks_although_its_client_does_not_read() {
    // The sockets cannot take a whole row, so the interrupt comes in the middle of a message.
    const ROW_BYTES: usize = 20_000_000;
    let large = format!("SELECT repeat('x', {ROW_BYTES}) FROM generate_series(1, 100)");
    let site = Site::start(1, "--memory 1GiB");
    let mut admin = site.connect_directly();
    admin.text("CREATE TABLE t (a int); SET lock_timeout = '30s'");
    for mut session in [site.connect_directly(), site.connect()] {
        let process = session.text("SELECT pg_backend_pid()");
        let blocked = format!("pid = {process} AND wait_event = 'ClientWrite'");
        for has_timeout in [false, true] {
            session.text("BEGIN; INSERT INTO t VALUES (1)");
            let setting = if has_timeout { "SET LOCAL statement_timeout = '2s';" } else { "" };
            session.send(&query(&format!("{setting} {large}")));
            if !has_timeout {
                await_sessions(&site, &blocked, 1);
                admin.text(&format!("SELECT pg_cancel_backend({process})"));
            }
            admin.text("BEGIN; LOCK TABLE t; COMMIT");
            let reply = session.reply();
            assert_eq!((reply.state(), session.status), (Some("57014"), b'E'));
            assert!(reply.rows.iter().all(|row| *row == "x".repeat(ROW_BYTES)), "a row is damaged");
            assert_eq!(session.text("ROLLBACK; SELECT count(*) FROM t"), "0");
        }

        // A cursor that went on would skip the rows of the failed FETCH.
        session.text(&format!("BEGIN; DECLARE c NO SCROLL CURSOR FOR {large}; SAVEPOINT s"));
        session.send(&query("INSERT INTO t VALUES (1); FETCH ALL FROM c"));
        await_sessions(&site, &blocked, 1);
        admin.text(&format!("SELECT pg_cancel_backend({process}); BEGIN; LOCK TABLE t; COMMIT"));
        assert_eq!(session.reply().state(), Some("57014"));
        assert_eq!(session.run("ROLLBACK TO s; MOVE c").state(), Some("55000"));
    }
}

#[test]
fn the_transaction_timeout_ends_a_transaction_in_every_state() {
    let site = Site::start(1, "");
    let mut admin = site.connect_directly();
    admin.text(
        "CREATE TABLE t (a int);
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(600); RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER slow AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION slow()",
    );
    let insert = [parse("", "INSERT INTO t VALUES (1)"), execute("", &[])].concat();
    let catching = "SET statement_timeout = '2s';
        DO $$ BEGIN PERFORM pg_sleep(600); EXCEPTION WHEN query_canceled THEN PERFORM pg_sleep(600); END $$";
    let cases = [
        ("a pipeline without its Sync", [&insert, FLUSH].concat()),
        ("a deferred trigger at Sync", [&insert, SYNC].concat()),
        ("a caught statement timeout", query(catching)),
    ];
    let mut running = Vec::new();
    for (case, messages) in &cases {
        for mut session in [site.connect_directly(), site.connect()] {
            session.text("SET transaction_timeout = '3s'");
            session.send(messages);
            running.push((case, session));
        }
    }
    // Each of these answers is written after its statement, when no timer of a statement runs.
    let mut stalled = site.connect_directly();
    let process = stalled.text("SET transaction_timeout = '3s'; BEGIN; SELECT pg_backend_pid()");
    stalled.send(&query("SELECT repeat('x', 40000)").repeat(1000));

    for (case, mut session) in running {
        assert_ended(&session.reply(), "25P04", case);
    }
    await_sessions(&site, &format!("pid = {process}"), 0);
    assert_eq!(admin.text("SELECT count(*) FROM t"), "0");
}

#[test]
fn the_transaction_timeout_follows_the_changes_of_a_running_transaction() {
    let site = Site::start(1, "");
    site.connect_directly().text(
        "CREATE FUNCTION limited(seconds float8) RETURNS void SET transaction_timeout = '2s' LANGUAGE sql AS 'SELECT pg_sleep(seconds)';
        CREATE FUNCTION unlimited() RETURNS void SET transaction_timeout = 0 LANGUAGE sql AS 'SELECT pg_sleep(3)'",
    );
    let cases = [
        ("SELECT limited(600)", true),
        ("DO $$ BEGIN SET LOCAL transaction_timeout = '1s'; PERFORM pg_sleep(600); END $$", true),
        ("SELECT set_config('transaction_timeout', '1s', true), pg_sleep(600)", true),
        // Another limit leaves a running timer alone.
        ("SET transaction_timeout = '2s'; BEGIN; SET transaction_timeout = '1h'; SELECT pg_sleep(600)", true),
        ("SET transaction_timeout = '2s'; SELECT unlimited()", false),
        ("SELECT limited(0), pg_sleep(3)", false),
        // The time before the change does not count.
        ("BEGIN; SELECT pg_sleep(3); SET LOCAL transaction_timeout = '2s'; SELECT pg_sleep(0.1); COMMIT", false),
    ];
    let running = cases.map(|(script, is_ended)| {
        let mut session = site.connect_directly();
        session.send(&query(script));
        (script, is_ended, session)
    });
    for (script, is_ended, mut session) in running {
        assert_eq!(session.reply().state(), is_ended.then_some("25P04"), "{script}");
    }
}

#[test]
fn the_statement_timeout_spares_the_deferred_work_of_a_client_s_commit() {
    let site = Site::start(1, "");
    site.connect_directly().text(
        "CREATE TABLE t (a int);
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(3); RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER slow AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION slow()",
    );
    let cases = [
        ("INSERT INTO t VALUES (1)", None),
        ("BEGIN; INSERT INTO t VALUES (1); COMMIT", None),
        ("DECLARE c CURSOR WITH HOLD FOR SELECT pg_sleep(3)", None),
        ("DO $$ BEGIN INSERT INTO t VALUES (1); COMMIT; END $$", Some("57014")),
        ("BEGIN; INSERT INTO t VALUES (1); SET CONSTRAINTS ALL IMMEDIATE", Some("57014")),
    ];
    let running = cases.map(|(script, state)| {
        let mut session = site.connect_directly();
        session.text("SET statement_timeout = '2s'");
        session.send(&query(script));
        (script, state, session)
    });
    for (script, state, mut session) in running {
        assert_eq!(session.reply().state(), state, "{script}");
    }
}

#[test]
fn the_statement_timeout_applies_to_a_parse_message() {
    let site = Site::start(1, "");
    let mut session = site.connect();
    session.text(
        "CREATE FUNCTION slow() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(600); RETURN true; END $$;
        CREATE DOMAIN checked AS int CHECK (slow());
        CREATE TYPE wrapper AS (a checked)",
    );
    session.text("SET statement_timeout = '1s'");
    session.send(&[&parse("", "SELECT '(1)'::wrapper"), SYNC].concat());
    assert_eq!(session.reply().state(), Some("57014"));
}

#[test]
fn notifications_and_late_cancels_do_not_restart_an_idle_timeout() {
    let site = Site::start(1, "");
    let mut admin = site.connect_directly();
    for (idle, state) in [
        ("SET idle_session_timeout = '1s'", "57P05"),
        ("SET idle_in_transaction_session_timeout = '1s'; BEGIN", "25P03"),
    ] {
        let mut session = site.connect_directly();
        let process = session.text("LISTEN news; SELECT pg_backend_pid()");
        session.text(idle);
        let disturb = format!("NOTIFY news; SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = {process}");
        wait_for(idle, || admin.text(&disturb).is_empty());
        assert_ended(&session.reply(), state, idle);
    }
}
