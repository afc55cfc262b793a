//! Requests with durable effects outside their transactions, whose compute is lost before they are answered.

use super::{assert_ended, await_sleepers};
use crate::harness::conversation::query;
use crate::harness::gateway::{Session, Site};
use crate::harness::wait_for;

/// Returns a query that consumes the changes of a slot, and counts those of tables.
fn poll(slot: &str) -> String {
    format!(
        "SELECT count(*) AS n FROM pg_logical_slot_get_changes('{slot}', NULL, NULL) WHERE data LIKE 'table public.t:%'"
    )
}

/// Starts a query that then sleeps, unless the sequence `awake` has been used.
fn start_sleeping(mut session: Session, sql: &str) -> Session {
    let seconds = "(SELECT CASE WHEN is_called THEN 0 ELSE 600 END FROM awake)";
    session.send(&query(&format!(
        "WITH q AS MATERIALIZED ({sql}) SELECT q.* FROM q WHERE pg_sleep({seconds} + 0 * length(q::text)) IS NOT NULL"
    )));
    session
}

#[test]
fn a_slot_loses_no_change_and_other_effects_are_not_repeated() {
    let mut site = Site::start(2, "");
    let mut main = site.connect();
    main.text("CREATE TABLE t (a int PRIMARY KEY); CREATE SEQUENCE awake; CREATE SEQUENCE s");
    for slot in ["repeated", "direct", "in_block", "advanced", "delivered", "abandoned", "procedure", "dropped"] {
        main.text(&format!("SELECT pg_create_logical_replication_slot('{slot}', 'test_decoding')"));
    }
    main.text("INSERT INTO t SELECT generate_series(1, 9)");

    // The second poll of each session follows the storing of the first one's position.
    assert_eq!([(); 2].map(|()| main.text(&poll("delivered"))), ["9", "0"]);
    let mut leaving = site.connect();
    assert_eq!(leaving.text(&format!("BEGIN; {}", poll("abandoned"))), "9");
    leaving.send(b"X\0\0\0\x04");
    assert!(leaving.reply().is_closed);
    let mut in_block = site.connect();
    assert_eq!(in_block.text(&format!("BEGIN; {}", poll("in_block"))), "9");

    let advance = "SELECT count(*), pg_replication_slot_advance('advanced', pg_current_wal_lsn()) IS NULL AS b
        FROM pg_logical_slot_peek_changes('advanced', NULL, NULL) WHERE data LIKE 'table public.t:%'";
    let mut repeated = start_sleeping(site.connect(), &poll("repeated"));
    let mut advancing = start_sleeping(site.connect(), advance);
    let mut drawing = start_sleeping(site.connect(), "SELECT nextval('s') > 0");
    let _direct = start_sleeping(site.connect_directly(), &poll("direct"));
    let mut procedure = site.connect();
    main.text("CREATE TABLE sink (n bigint)");
    let copy = format!("INSERT INTO sink {}", poll("procedure"));
    procedure.send(&query(&format!("DO $$BEGIN {copy}; COMMIT; PERFORM pg_sleep(600); END$$")));
    await_sleepers(&site, 5);
    let forbidden = [
        "SELECT setval('s', 100)",
        "SELECT pg_logical_emit_message(false, 'once', '')",
        "SELECT pg_create_restore_point('once')",
        "SELECT pg_drop_replication_slot('dropped')",
        "SELECT pg_create_logical_replication_slot('created', 'pgoutput')",
    ];
    let doubtful = forbidden.map(|sql| start_sleeping(site.connect(), sql));
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    wait_for("all effects", || main.text(sleepers) == "10");
    // The answer of a second consumer must not store the advance of the first.
    assert_eq!([(); 2].map(|()| main.text(&poll("repeated"))), ["0", "0"]);
    main.text("SELECT nextval('awake')");
    site.crash();

    assert_eq!(repeated.reply().rows, ["9"]);
    assert_eq!(advancing.reply().rows, ["9|f"]);
    assert_eq!(drawing.reply().rows, ["t"]);
    assert_eq!(in_block.run("COMMIT").state(), Some("40001"));
    for (mut session, sql) in doubtful.into_iter().zip(forbidden) {
        assert_ended(&session.reply(), "08007", sql);
    }
    let copied =
        "SELECT count(*) FROM pg_logical_slot_peek_changes('procedure', NULL, NULL) WHERE data LIKE 'table public.t:%'";
    assert_eq!(main.text(copied), "0");
    let messages = "SELECT count(*) FROM pg_logical_slot_peek_changes('direct', NULL, NULL) WHERE data LIKE '%once%'";
    assert_eq!(main.text(messages), "1");
    for (slot, left) in [("repeated", "0"), ("direct", "9"), ("in_block", "9"), ("delivered", "0"), ("abandoned", "0")]
    {
        assert_eq!(main.text(&poll(slot)), left, "{slot}");
    }
}
