//! Replication connections: snapshots, positions, replicas, and consumers that misbehave.

use std::net::SocketAddr;
use std::process::Stdio;

use alluvium_storage::Lsn;

use super::consumer::Consumer;
use crate::harness::Program;
use crate::harness::tools::client_program;
use crate::replication::{error_of, run, wait_for_rows};

const SCHEMA: &str = "CREATE TABLE t (id int PRIMARY KEY, n numeric); CREATE PUBLICATION p FOR TABLE t;";
const SLOT: &str = "SELECT pg_create_logical_replication_slot('s', 'pgoutput');";

/// A stream of the slot, once that is free.
fn stream(address: SocketAddr, timeout: &str) -> Consumer {
    wait_for_rows(address, "SELECT active FROM pg_replication_slots", "f");
    let mut consumer = Consumer::connect(address);
    consumer.query(&format!("SET wal_sender_timeout = '{timeout}'"));
    consumer.start(Lsn::ZERO);
    consumer
}

#[test]
fn a_stream_begins_exactly_after_its_snapshot_on_the_primary_and_on_a_replica() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    run(program.address, SCHEMA);
    let endless = "DO $$ BEGIN FOR i IN 1..1000000 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END $$";
    let writer = client_program("psql", program.address).args(["-Xc", endless]).stderr(Stdio::null()).spawn();
    let mut writer = writer.expect("psql starts");
    for address in [program.address, program.address_of("reads")] {
        wait_for_rows(address, "SELECT count(*) > 0 FROM t", "t");
        let mut consumer = Consumer::connect(address);
        let created = consumer.query("CREATE_REPLICATION_SLOT s LOGICAL pgoutput");
        let import = format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{}';", created[2]);
        let next = run(address, &format!("{import} SELECT max(id) + 1 FROM t"));
        consumer.start(Lsn::ZERO);
        assert_eq!(consumer.transaction().0, [next]);
        assert!(error_of(address, &import).contains("42704"), "the next command ends the export");
        assert!(error_of(program.address, "SELECT pg_drop_replication_slot('s')").contains("55006"));
        consumer.stop();
        consumer.query("DROP_REPLICATION_SLOT s WAIT");

        let create = "CREATE_REPLICATION_SLOT s TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')";
        assert_eq!(consumer.refusal(create), "25000");
        consumer.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ");
        consumer.query(create);
        let next = consumer.query("SELECT max(id) + 1 FROM t; COMMIT");
        consumer.start(Lsn::ZERO);
        assert_eq!(consumer.transaction().0, next);
        drop(consumer);
        wait_for_rows(program.address, "SELECT count(*) FROM pg_replication_slots", "0");
    }
    program.kill();
    writer.wait().expect("psql ends");
}

#[test]
fn a_stream_resumes_at_the_confirmed_or_the_requested_position() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    run(
        address,
        &format!("{SCHEMA} {SLOT} INSERT INTO t VALUES (1); INSERT INTO t VALUES (2); INSERT INTO t VALUES (3)"),
    );
    let mut consumer = stream(address, "0");
    let [first, second, third] = [(); 3].map(|()| consumer.transaction());
    consumer.confirm(first.1);
    let progress = "SELECT r.state, flush_lsn, confirmed_flush_lsn, backend_type, flush_lag IS NOT NULL
        FROM pg_stat_replication r JOIN pg_stat_activity USING (pid) JOIN pg_replication_slots ON active_pid = pid";
    wait_for_rows(address, progress, &format!("streaming|{0}|{0}|walsender|t", first.1));
    for (from, expected) in [(Lsn::ZERO, &second), (second.1.advance(1), &third)] {
        consumer.stop();
        consumer.start(from);
        assert_eq!(consumer.transaction(), *expected);
    }
    for _ in 0..5 {
        // This closes the last connection, whose slot is then still being released.
        consumer = Consumer::connect(address);
        consumer.start(third.1);
    }

    let unpublished = "CREATE TABLE other AS SELECT 1; SELECT pg_current_wal_lsn()";
    let current: Lsn = run(address, unpublished).parse().expect("an LSN");
    consumer.await_keepalive(|end, _| end >= current);
    consumer.confirm(Lsn::MAX);
    consumer.await_keepalive(|_, _| true);
    consumer.stop();
    run(address, "INSERT INTO t VALUES (4)");
    consumer.start(Lsn::ZERO);
    assert_eq!(consumer.transaction().0, ["4"], "only sent commits can be confirmed");
    program.stop();
    assert_eq!(consumer.0.error(), "57P01");
}

#[test]
fn hostile_and_stalled_consumers_harm_only_themselves() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    run(address, &format!("{SCHEMA} {SLOT} CREATE ROLE plain LOGIN"));
    assert_eq!(Consumer::open(address, "plain", "database").error(), "42501");
    assert_eq!(Consumer::open(address, "postgres", "true").error(), "0A000");
    let mut consumer = Consumer::connect(address);
    for (options, state) in [
        ("proto_version '1'", "22023"),
        ("proto_version '5', publication_names 'p'", "0A000"),
        ("proto_version '3', publication_names 'p', two_phase 'on'", "0A000"),
        ("proto_version '1', publication_names 'missing'", "42704"),
    ] {
        assert_eq!(consumer.refusal(&format!("START_REPLICATION SLOT s LOGICAL 0/0 ({options})")), state, "{options}");
    }
    drop(consumer);
    let malformed: [&[u8]; 4] = [b"d\0\0\0\x04", b"d\0\0\0\x06r\0", b"d\x10\0\0\0", b"Q\0\0\0\x05\0"];
    for bytes in malformed {
        let mut consumer = stream(address, "0");
        consumer.0.send(bytes);
        assert_eq!(consumer.0.error(), "08P01", "{}", bytes.escape_ascii());
    }
    let mut silent = stream(address, "1s");
    silent.await_keepalive(|_, reply_requested| reply_requested);
    assert_eq!(silent.0.error(), "08006");

    // The text of this transaction has 100 MB, of which only the socket's share may be decoded.
    run(address, "INSERT INTO t SELECT i, 1e-5000 FROM generate_series(1, 20000) i");
    let mut stalled = stream(address, "0");
    wait_for_rows(address, "SELECT total_bytes > 0 FROM pg_stat_replication_slots", "t");
    stalled.confirm(Lsn(1));
    wait_for_rows(address, "SELECT state, flush_lsn FROM pg_stat_replication", "catchup|0/1");
    run(address, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots");
    wait_for_rows(address, "SELECT count(*) FROM pg_stat_replication", "0");
    assert_eq!(run(address, "SELECT total_txns, total_bytes < 50e6 FROM pg_stat_replication_slots"), "0|t");
    assert_eq!(stream(address, "0").transaction().0.len(), 20_000);
}

#[test]
fn a_position_plus_the_length_of_its_message_passes_no_unsent_commit() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let columns = "ADD a text, ADD b bytea, ADD c timestamptz[], ADD d jsonb, REPLICA IDENTITY FULL";
    run(program.address, &format!("{SCHEMA} ALTER TABLE t {columns}"));
    let transactions = [
        "INSERT INTO t VALUES (1)",
        "INSERT INTO t SELECT g, g / 7.0, repeat('x', 100) FROM generate_series(2, 21) g",
        "UPDATE t SET b = repeat('x', 900)::bytea WHERE id = 1",
        "UPDATE t SET c = array_fill(now(), '{50}') WHERE id = 2",
        "UPDATE t SET d = (SELECT jsonb_object_agg(g, false) FROM generate_series(1, 99) g) WHERE id = 3",
        "INSERT INTO t VALUES (0, 0, repeat('\"', 400000))",
        "DELETE FROM t WHERE id = 0",
        "SELECT pg_logical_emit_message(true, 'p', repeat('x', 999))",
        "TRUNCATE t",
    ];
    for (plugin, options, commit) in [
        ("pgoutput", "(proto_version '1', publication_names 'p', messages 'on')", "C"),
        ("test_decoding", "", "COMMIT"),
        ("wal2json", r#"("format-version" '2', "include-timestamp" 'on', "include-lsn" 'on')"#, r#"{"action":"C""#),
    ] {
        let mut consumer = Consumer::connect(program.address);
        assert_eq!(consumer.query("SHOW wal_segment_size"), ["16MB"]);
        consumer.query(&format!("CREATE_REPLICATION_SLOT {plugin} TEMPORARY LOGICAL {plugin}"));
        run(program.address, &transactions.join(";"));
        consumer.query(&format!("START_REPLICATION SLOT {plugin} LOGICAL 0/0 {options}"));
        let mut confirmed = Lsn::ZERO;
        for transaction in transactions {
            let mut is_commit = false;
            while !is_commit {
                let (position, message) = consumer.next_message();
                is_commit = message.starts_with(commit.as_bytes());
                assert!(!is_commit || confirmed < position, "{plugin}: {confirmed} passes {position}: {transaction}");
                confirmed = confirmed.max(position.advance(message.len() as u64));
            }
        }
    }
}
