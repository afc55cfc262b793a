//! Imitations of consumers that the gate cannot install. Each uses the commands and functions of the real one, and checks the answers
//! that it relies on. They run against PostgreSQL too, so that they expect nothing else.

use std::net::SocketAddr;
use std::path::Path;

use alluvium_decoding::protocol::{Message, OldRow, Value};
use alluvium_storage::Lsn;

use super::consumer::Consumer;
use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::tools::OLDER_POSTGRES_PROGRAMS;
use crate::replication::{run, wait_for_rows};

#[test]
fn imitated_clients_get_what_they_need() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    // One of the clients needs `wal2json`.
    let postgres = Postgres::start_with(Path::new(OLDER_POSTGRES_PROGRAMS), &["wal_level=logical"]);
    let clients: [fn(SocketAddr); 5] = [dlt, electric, powersync, supabase_realtime, peerdb];
    for address in [postgres.address, program.address] {
        for client in clients {
            run(address, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (0, 'old')");
            client(address);
            wait_for_rows(address, "SELECT count(*) FROM pg_replication_slots WHERE active", "0");
            run(address, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots");
            run(address, "DROP PUBLICATION p; DROP TABLE t");
        }
    }
}

fn lsn_of(address: SocketAddr, query: &str) -> Lsn {
    run(address, query).parse().expect("an LSN")
}

/// It copies the snapshot into a table, finds the end of a run by peeking, and orders the versions of a row by their positions.
fn dlt(address: SocketAddr) {
    let mut consumer = Consumer::connect(address);
    consumer.query("CREATE PUBLICATION p WITH (publish = 'insert, update, delete');");
    consumer.query("ALTER PUBLICATION p ADD TABLE public.t;");
    let snapshot = consumer.query(r#"CREATE_REPLICATION_SLOT "s" LOGICAL "pgoutput""#).remove(2);
    run(address, "BEGIN; INSERT INTO t VALUES (1); UPDATE t SET v = 'new' WHERE id = 1; COMMIT");
    let import = format!("START TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'");
    assert_eq!(run(address, &format!("{import}; CREATE TABLE copied AS TABLE t; COMMIT; TABLE copied")), "0|old");
    let last = "SELECT max(lsn) - '0/0'
        FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'publication_names', 'p', 'proto_version', '1')";
    let end = Lsn(run(address, last).parse().expect("a number"));
    consumer.query(r#"START_REPLICATION SLOT "s" LOGICAL 0/00000000 ("publication_names" 'p', "proto_version" '1')"#);
    let [inserted, updated, committed] = (*b"IUC").map(|kind| consumer.next_of(kind).0);
    assert!(inserted < updated && updated < committed && committed == end, "{inserted} {updated} {committed} {end}");
    consumer.stop();
    run(address, &format!("SELECT * FROM pg_replication_slot_advance('s', '{end}')"));
    assert_eq!(run(address, last), "");
}

/// It adds tables to a running stream, and drops the transactions that the snapshot of its first read has seen.
fn electric(address: SocketAddr) {
    let mut consumer = Consumer::connect(address);
    assert_eq!(consumer.query("IDENTIFY_SYSTEM")[1], "1");
    assert_eq!(
        consumer.query("SELECT setting, unit FROM pg_settings WHERE name = 'wal_sender_timeout'"),
        ["60000", "ms"]
    );
    consumer.query("SELECT pg_advisory_lock(hashtext('s'))");
    consumer.query(r#"CREATE PUBLICATION "p""#);
    assert_eq!(consumer.refusal("SELECT pg_drop_replication_slot('s')"), "42704");
    let create = r#"CREATE_REPLICATION_SLOT "s" LOGICAL pgoutput NOEXPORT_SNAPSHOT"#;
    let created = consumer.query(create);
    assert_eq!(consumer.refusal(create), "42710");
    assert_eq!(consumer.query("SELECT confirmed_flush_lsn, NULL FROM pg_replication_slots"), created[1..3]);
    consumer.query("SET IntervalStyle = 'iso_8601'");
    consumer.start(Lsn::ZERO);
    assert_eq!(run(address, "SELECT pg_try_advisory_lock(hashtext('s'))"), "f");
    run(address, "ALTER TABLE t ADD span interval DEFAULT '1 day'");
    run(address, "BEGIN; ALTER PUBLICATION p ADD TABLE t; ALTER TABLE t REPLICA IDENTITY FULL; COMMIT");
    let mut writer = Consumer::connect(address);
    writer.query("INSERT INTO t VALUES (1)");
    writer.query("BEGIN; DELETE FROM t WHERE id = 0");
    let snapshot = run(address, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_current_snapshot()");
    writer.query("COMMIT");
    for is_seen in ["t", "f"] {
        let (_, begin) = consumer.next_of(b'B');
        let Ok(Message::Begin { xid, .. }) = Message::decode(&begin) else { panic!("not a Begin") };
        assert_eq!(run(address, &format!("SELECT pg_visible_in_snapshot('{xid}', '{snapshot}')")), is_seen);
    }
    let (_, delete) = consumer.next_of(b'D');
    let Ok(Message::Delete { old: OldRow::Full(old), .. }) = Message::decode(&delete) else { panic!("no whole row") };
    assert!(matches!(old[..], [Value::Text(b"0"), Value::Text(b"old"), Value::Text(b"P1D")]), "{old:?}");
}

/// It emits a message to move the stream past a position that it has read.
fn powersync(address: SocketAddr) {
    run(address, "CREATE PUBLICATION p FOR ALL TABLES");
    let mut consumer = Consumer::connect(address);
    consumer.query("CREATE_REPLICATION_SLOT s LOGICAL pgoutput");
    let health = "PREPARE peek (varchar, varchar) AS SELECT 1
        FROM pg_catalog.pg_logical_slot_peek_binary_changes($1, NULL, 1000, 'proto_version', '1', 'publication_names', $2);
        EXECUTE peek ('s', 'p'); SELECT wal_status FROM pg_replication_slots";
    assert_eq!(run(address, health), "reserved");
    consumer.query("START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p', messages 'true')");
    let head = lsn_of(address, "INSERT INTO t VALUES (1); SELECT pg_current_wal_lsn()");
    let ping = lsn_of(address, "SELECT * FROM pg_logical_emit_message(false, 'powersync', 'ping'::varchar)");
    let mark = lsn_of(address, "SELECT pg_logical_emit_message(true, 'mark', '')");
    let [committed, pinged, marked] = (*b"CMM").map(|kind| consumer.next_of(kind).0);
    assert!(committed <= head && head < ping && ping == pinged, "{committed} {head} {ping} {pinged}");
    assert!((ping..=marked).contains(&mark), "{mark} must lie between all earlier changes and the message");
}

/// It polls a temporary slot of wal2json through a function, and streams binary values from another.
fn supabase_realtime(address: SocketAddr) {
    let ensure = "SELECT CASE WHEN EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'w') THEN 'found' ELSE
        (SELECT 'made' FROM pg_create_logical_replication_slot(slot_name => 'w', plugin => 'wal2json', temporary => true)) END;";
    let setup = "CREATE PUBLICATION p FOR TABLE t;
        CREATE FUNCTION poll(slot name, most int) RETURNS SETOF jsonb LANGUAGE sql SET log_min_messages = fatal AS $$
        WITH listed AS (SELECT string_agg(schemaname || '.' || tablename, ',') AS tables FROM pg_publication_tables)
        SELECT data::jsonb FROM listed, pg_logical_slot_get_changes(slot, NULL, most, 'format-version', '2',
            'include-transaction', 'false', 'include-pk', 'true', 'include-timestamp', 'true', 'include-type-oids', 'true',
            'actions', 'insert,update,delete', 'add-tables', tables) WHERE tables <> '' $$;";
    let poll =
        "SELECT c ->> 'action', c #>> '{pk,0,typeoid}', (c ->> 'timestamp')::timestamptz <= now() FROM poll('w', 1) c;";
    let script = format!("{setup} {ensure} {ensure} UPDATE t SET v = ''; DELETE FROM t; {poll} {poll} {poll}");
    assert_eq!(run(address, &script), "made\nfound\nU|23|t\nD|23|t");

    let mut consumer = Consumer::connect(address);
    consumer.query("CREATE_REPLICATION_SLOT s TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT");
    consumer.query("START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '2', publication_names 'p', binary 'true')");
    run(address, "INSERT INTO t VALUES (7)");
    let (_, insert) = consumer.next_of(b'I');
    let Ok(Message::Insert { new, .. }) = Message::decode(&insert) else { panic!("not an Insert") };
    assert!(matches!(new[..], [Value::Binary([0, 0, 0, 7]), Value::Null]), "{new:?}");
    drop(consumer);
    wait_for_rows(address, "SELECT count(*) FROM pg_replication_slots", "0");
}

/// It copies ranges of `ctid` at the slot's snapshot, resumes one byte after its last commit, and watches its lag.
fn peerdb(address: SocketAddr) {
    run(
        address,
        "INSERT INTO t SELECT generate_series(1, 999); CREATE PUBLICATION p FOR TABLE t WITH (publish_via_partition_root = true)",
    );
    let mut consumer = Consumer::connect(address);
    consumer.query("SET idle_in_transaction_session_timeout = 0");
    let snapshot = consumer.query("CREATE_REPLICATION_SLOT s  LOGICAL pgoutput ").remove(2);
    run(address, "INSERT INTO t VALUES (-1); INSERT INTO t VALUES (-2)");
    let ranges = format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT '{snapshot}';
         SELECT format('SELECT count(*) FROM t WHERE ctid BETWEEN %L AND %L', min(ctid), max(ctid))
         FROM (SELECT ntile(2) OVER (ORDER BY ctid) AS part, ctid FROM t) parts GROUP BY part \\gexec"
    );
    assert_eq!(run(address, &ranges), "500\n500");
    consumer.start(Lsn::ZERO);
    let (_, commit) = consumer.next_of(b'C');
    let Ok(Message::Commit { commit_lsn, .. }) = Message::decode(&commit) else { panic!("not a Commit") };
    consumer.stop();
    let mut consumer = Consumer::connect(address);
    consumer.start(commit_lsn.advance(1));
    assert_eq!(consumer.transaction().0, ["-2"]);
    let lag = "SELECT wal_status, redo_lsn > '0/0', round((pg_current_wal_lsn() - restart_lsn) / 1024 / 1024), state
        FROM pg_control_checkpoint(), pg_replication_slots JOIN pg_stat_replication ON pid = active_pid";
    wait_for_rows(address, lag, "reserved|t|0|streaming");
}
