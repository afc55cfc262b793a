//! The state that moves with a session, and the state that ends it.

use alluvium_protocol::gateway::WINDOW_BYTES;

use super::{assert_ended, await_parked};
use crate::harness::conversation::{Conversation, SYNC, execute, parse};
use crate::harness::gateway::{Site, knock};
use crate::harness::{config, connect, state, wait_for};

#[test]
fn a_session_keeps_its_state() {
    let mut site = Site::start(2, "");
    let mut session = Conversation::begin(knock(site.writes, "user\0postgres\0options\0-c work_mem=5MB\0"));
    session.text("CREATE ROLE clerk; CREATE SEQUENCE s START 41; GRANT ALL ON SEQUENCE s TO clerk");
    session.text("SELECT nextval('s'), set_config('app.tenant', 'seven', false); PREPARE twice(int) AS SELECT 2 * $1");
    session.text("PREPARE gone AS SELECT 1; SET work_mem = '7MB'; SET TimeZone = 'Asia/Tokyo'; SET ROLE clerk");
    session.text("DEALLOCATE gone");
    session.send(&[&parse("named", "SELECT $1::int + 1"), SYNC].concat());
    assert_eq!(session.reply().kinds, "1Z");
    let state = "SELECT pg_backend_pid(), session_user, current_user, currval('s'), lastval(), to_timestamp(0);
        SHOW app.tenant; SHOW work_mem; EXECUTE twice(4); SELECT name FROM pg_prepared_statements ORDER BY 1";
    let expected = session.text(state);
    for fault in [Site::crash, |site: &mut Site| site.switch_over()] {
        session.send(&[&parse("", "SELECT $1::int - 1"), SYNC].concat());
        assert_eq!(session.reply().kinds, "1Z");
        fault(&mut site);
        session.send(&[&execute("", &["5"]), &execute("named", &["5"]), SYNC].concat());
        let reply = session.reply();
        assert_eq!(reply.rows, ["4", "6"], "{reply:?}");
        assert_eq!(session.text(state), expected);
    }
    assert_eq!(session.text("RESET work_mem; RESET ROLE; SHOW work_mem; SELECT current_user"), "5MB\npostgres");
}

#[test]
fn a_pinned_session_ends_with_its_compute() {
    let mut site = Site::start(2, "--park-after 0 --drain-timeout 1s");
    site.connect().text("CREATE EXTENSION hypopg; CREATE TABLE t (a text PRIMARY KEY)");
    site.connect().text("INSERT INTO t VALUES ('a key that is too long for 48 bits')");
    let pins = [
        "CREATE TEMPORARY TABLE scratch (a int)",
        "SELECT pg_advisory_lock(1)",
        "BEGIN; SELECT pg_advisory_lock(2)",
        "LISTEN news",
        "DECLARE held CURSOR WITH HOLD FOR SELECT 1",
        "SELECT * FROM hypopg_create_index('CREATE INDEX ON t (a)')",
        "SELECT setseed(0.5)",
        "SELECT ctid FROM t",
        "SELECT length(set_config('app.large', repeat('x', 11000000), false))",
    ];
    for fault in [Site::crash, |site: &mut Site| site.switch_over()] {
        let sessions = pins.map(|pin| {
            let mut session = site.connect();
            session.text(pin);
            session.text("SELECT 1");
            session
        });
        let mut replicating = Conversation::begin(knock(site.writes, "user\0postgres\0replication\0database\0"));
        replicating.text("IDENTIFY_SYSTEM");
        let mut released = site.connect();
        released.text("LISTEN news; SELECT pg_advisory_lock(3)");
        released.text("UNLISTEN *; SELECT pg_advisory_unlock(3)");
        fault(&mut site);
        // The error must arrive without a request, because a listener sends none.
        for (mut session, pin) in sessions.into_iter().zip(pins) {
            assert_ended(&session.reply(), "57P01", pin);
        }
        // The gateway does not read the frames of replication, so it cannot add an error.
        assert!(replicating.reply().is_closed);
        assert_eq!(released.text("SELECT 1"), "1");
    }
}

#[test]
fn a_large_unnamed_statement_pins_until_it_is_replaced() {
    let mut site = Site::start(2, "--park-after 0");
    let large = format!("SELECT $1::int /* {} */", "x".repeat(10 * WINDOW_BYTES));
    let [mut pinned, mut released] = [(); 2].map(|()| {
        let mut session = site.connect();
        session.send(&[&parse("", &large), SYNC].concat());
        assert_eq!(session.reply().kinds, "1Z");
        session.send(&[&execute("", &["5"]), SYNC].concat());
        assert_eq!(session.reply().rows, ["5"]);
        session
    });
    released.send(&[&parse("", "SELECT 1"), SYNC].concat());
    assert_eq!(released.reply().kinds, "1Z");
    site.crash();
    assert_ended(&pinned.reply(), "57P01", "a large unnamed statement");
    assert_eq!(released.text("SELECT 1"), "1");
}

#[test]
fn an_unnamed_statement_keeps_its_meaning_after_a_change_of_the_settings_that_read_it() {
    let site = Site::start(1, "--park-after 0");
    for (sql, setting) in [
        (r"SELECT length('a\n' || 'b')", "SET standard_conforming_strings = off"),
        ("SELECT length('äbcd')", "SET client_encoding = LATIN1"),
    ] {
        let mut session = site.connect();
        // A named statement changes the setting, because a Query message would remove the unnamed statement.
        session.send(&[&parse("change", setting), &parse("", sql), &execute("change", &[]), SYNC].concat());
        assert_eq!(session.reply().kinds, "112CZ");
        // Without a pin, the session would be parked before this request.
        session.send(&[&execute("", &[]), SYNC].concat());
        assert_eq!(session.reply().rows, ["4"], "{setting}");
        session.send(&[&parse("", "SELECT 1"), SYNC].concat());
        assert_eq!(session.reply().kinds, "1Z");
        await_parked(&site, 1);
        drop(session);
        await_parked(&site, 0);
    }
}

#[test]
fn a_temporary_slot_pins_its_session() {
    let mut site = Site::start(2, "--park-after 0");
    let mut session = site.connect();
    session.text("SELECT 1 FROM pg_create_logical_replication_slot('brief', 'wal2json', true)");
    let reason = session.text("SELECT pinned_by FROM alluvium_sessions WHERE pid = pg_backend_pid()");
    assert_eq!(reason, "temporary replication slots");
    site.crash();
    assert_ended(&session.reply(), "57P01", "a temporary slot");
}

#[test]
fn a_session_is_not_resumed_after_its_role_has_changed() {
    let site = Site::start(1, "--park-after 0");
    let mut admin = site.connect_directly();
    let create = "DROP ROLE IF EXISTS guarded; CREATE ROLE guarded LOGIN PASSWORD 'old'";
    let expire = "ALTER ROLE guarded VALID UNTIL '2001-01-01'";
    for change in ["ALTER ROLE guarded PASSWORD NULL", expire, "ALTER ROLE guarded NOLOGIN", create] {
        admin.text(create);
        let client = site.runtime.block_on(connect(config(site.writes).user("guarded").password("old")));
        // As in PostgreSQL, a new password ends no session.
        for password in ["old", "new"] {
            await_parked(&site, 1);
            admin.text(&format!("ALTER ROLE guarded PASSWORD '{password}'"));
            site.runtime.block_on(client.batch_execute("SELECT 1")).unwrap();
        }
        admin.text(change);
        assert_eq!(state(site.runtime.block_on(client.batch_execute("SELECT 1"))), "57P01", "{change}");
        await_parked(&site, 0);
    }

    admin.text("CREATE ROLE trusted LOGIN");
    let mut session = Conversation::begin(knock(site.writes, "user\0trusted\0"));
    session.text("SELECT 1");
    await_parked(&site, 1);
    admin.text("DROP ROLE trusted; CREATE ROLE trusted LOGIN");
    assert_ended(&session.run("SELECT 1"), "57P01", "another role of the same name");
}

#[test]
fn a_session_ends_when_its_branch_is_restored() {
    let site = Site::start(1, "--park-after 0");
    let mut session = site.connect();
    site.ctl("branch create earlier");
    session.text("CREATE TABLE t (a int)");
    site.ctl("branch restore main --from earlier --yes");
    wait_for("the restore", || site.connect().run("TABLE t").state() == Some("42P01"));
    assert_ended(&session.run("SELECT 1"), "57P01", "a restore");
}
