//! The functions of slots, and slots across restarts, branches and restores.

use std::net::SocketAddr;
use std::process::Command;

use super::consumer::Consumer;
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary, wait_for};
use crate::replication::{error_of, run, wait_for_rows};

const SETUP: &str =
    "CREATE TABLE t (id int PRIMARY KEY); SELECT pg_create_logical_replication_slot('s', 'test_decoding');";
const IN_CHILD: &str = "\\c -reuse-previous=on options=-calluvium.branch=child\n";
const PEEK: &str = "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL)";

#[test]
fn functions_read_and_move_a_slot_that_survives_a_kill() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    run(program.address, SETUP);
    let ends =
        [1, 2, 3].map(|id| run(program.address, &format!("INSERT INTO t VALUES ({id}); SELECT pg_current_wal_lsn()")));
    let packed = "pg_logical_slot_peek_changes('s', NULL, upto_nchanges => 1, VARIADIC options => '{include-xids,0}')";
    assert_eq!(run(program.address, &format!("SELECT data FROM {packed} LIMIT 1")), "BEGIN");
    let listed = "SELECT count(*) FROM pg_proc WHERE proname ~ '^pg_logical_slot' AND provariadic = 'text'::regtype";
    assert_eq!(run(program.address, listed), "4");
    let get = "SELECT data FROM pg_logical_slot_get_changes('s', NULL, 1, 'include-xids', '0')";
    assert_eq!(run(program.address, get), "BEGIN\ntable public.t: INSERT: id[integer]:1\nCOMMIT");
    let mut consumer = Consumer::connect(program.address);
    let identity = consumer.query("IDENTIFY_SYSTEM");
    consumer.query("SELECT 1 FROM pg_create_logical_replication_slot(slot_name => 'brief', plugin => 'wal2json', temporary => true)");
    consumer.query("START_REPLICATION SLOT s LOGICAL 0/0");
    program.kill();

    let program = Program::start_with(directory.path(), &["--max-replication-slots", "2"]);
    let address = program.address;
    let control = "SELECT system_identifier, timeline_id FROM pg_control_system(), pg_control_checkpoint()";
    assert_eq!(run(address, control), identity[..2].join("|"));
    assert_eq!(run(address, "SELECT slot_name, active, wal_status FROM pg_replication_slots"), "s|f|reserved");
    assert_eq!(run(address, PEEK), "6");
    assert_eq!(run(address, &PEEK.replacen("NULL", &format!("'{}'", ends[1]), 1)), "3");
    assert_eq!(run(address, &format!("SELECT end_lsn FROM pg_replication_slot_advance('s', '{}')", ends[1])), ends[1]);
    run(
        address,
        &format!(
            "CREATE ROLE plain; CREATE DATABASE d;\n\\c d\n{} INSERT INTO t VALUES (9)",
            SETUP.replace("'s'", "'d'")
        ),
    );
    assert_eq!(run(address, PEEK), "3");
    for (script, state) in [
        ("SELECT pg_create_logical_replication_slot('s', 'pgoutput')", "42710"),
        ("SELECT pg_create_logical_replication_slot('S', 'pgoutput')", "42602"),
        ("SELECT pg_create_logical_replication_slot('third', 'pgoutput')", "53400"),
        ("BEGIN; DELETE FROM t; SELECT pg_create_logical_replication_slot('third', 'pgoutput')", "25001"),
        ("SELECT pg_create_physical_replication_slot('third')", "0A000"),
        ("SELECT pg_drop_replication_slot('missing')", "42704"),
        ("SELECT pg_replication_slot_advance('s', '0/1')", "55000"),
        ("SELECT pg_logical_slot_peek_changes('d', NULL, NULL)", "55000"),
        ("SELECT pg_logical_slot_peek_changes('s', NULL, NULL, 'colour', 'red')", "22023"),
        ("SELECT pg_logical_slot_peek_changes('s', NULL, NULL, 'colour', repeat('red,', 3000000))", "54000"),
        ("SET ROLE plain; SELECT pg_logical_slot_peek_changes('s', NULL, NULL)", "42501"),
        ("SET ROLE plain; SELECT pg_drop_replication_slot('s')", "42501"),
    ] {
        let error = error_of(address, script);
        assert!(error.contains(state), "{script}: {error}");
    }
    assert_eq!(run(address, "DROP DATABASE d; SELECT slot_name FROM pg_replication_slots"), "s");
}

#[test]
fn a_condition_guards_the_creation_of_a_slot() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let create = "pg_create_logical_replication_slot('s', 'pgoutput')";
    let is_missing = "NOT EXISTS (SELECT FROM pg_replication_slots)";
    for ensure in [
        format!("SELECT slot_name FROM {create} WHERE {is_missing}"),
        format!("SELECT ({create}).slot_name WHERE {is_missing}"),
        format!("SELECT CASE WHEN {is_missing} THEN ({create}).slot_name END"),
    ] {
        assert_eq!(run(program.address, &format!("{ensure}; {ensure}; SELECT pg_drop_replication_slot('s')")), "s");
    }
}

#[test]
fn a_slot_is_lost_when_it_retains_too_much() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--max-slot-wal-keep-size", "1MiB"]);
    let address = program.address;
    assert_eq!(run(address, "SHOW max_slot_wal_keep_size"), "1MB");
    run(address, &format!("{SETUP} SELECT pg_logical_emit_message(true, 'p', repeat('x', 2000000))"));
    wait_for_rows(address, "SELECT wal_status, restart_lsn, safe_wal_size FROM pg_replication_slots", "lost||");
    assert!(error_of(address, PEEK).contains("exceeded the maximum reserved size"));
    run(address, &format!("SELECT pg_drop_replication_slot('s'); DROP TABLE t; {SETUP} INSERT INTO t VALUES (1)"));
    assert_eq!(run(address, PEEK), "3");
}

#[test]
fn a_row_that_a_slot_could_not_decode_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // A change may have a 24th of this, which is 11.2 million bytes.
    let program = Program::start_within(directory.path(), "256MiB");
    let address = program.address;
    run(
        address,
        "CREATE TYPE inside AS (a text); CREATE TYPE outside AS (a inside[]);
         CREATE TABLE t (id serial PRIMARY KEY, a text, b bytea, c jsonb, d numeric[], e outside[]);
         SELECT pg_create_logical_replication_slot('s', 'wal2json');
         INSERT INTO t (a) VALUES (repeat('x', 11000000))",
    );
    for statement in [
        "INSERT INTO t (a) VALUES (repeat(chr(1), 2000000))",
        "INSERT INTO t (a, b) VALUES (repeat('x', 6000000), repeat('x', 3000000)::bytea)",
        "SET bytea_output = escape; INSERT INTO t (b) VALUES (repeat('x', 6000000)::bytea)",
        "INSERT INTO t (c) VALUES (to_jsonb(array_fill(1e100000, '{120}')))",
        "INSERT INTO t (d) VALUES (array_fill(1e100000, '{120}'))",
        "INSERT INTO t (e) VALUES (ARRAY[ROW(ARRAY[ROW(repeat('\"', 400000))::inside])::outside])",
        "BEGIN; ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET id = 0",
    ] {
        let error = error_of(address, statement);
        assert!(error.contains("too large for logical replication"), "{statement}: {error}");
    }
    assert_eq!(run(address, PEEK), "1");
}

#[test]
fn wal2json_never_divides_a_transaction() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // A document takes no further row beyond 33.5 million bytes, and each of these rows adds 4.2 million.
    let program = Program::start_within(directory.path(), "256MiB");
    let address = program.address;
    let insert = |rows: u32| {
        run(address, &format!("INSERT INTO t SELECT repeat(chr(1), 700000) FROM generate_series(1, {rows})"))
    };
    let count = |options: &str| format!("SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL{options})");
    run(address, "CREATE TABLE t (a text)");
    run(address, "SELECT pg_create_logical_replication_slot('s', 'wal2json')");
    insert(4);
    assert_eq!(run(address, &count("")), "1");
    insert(9);
    assert!(error_of(address, &count("")).contains("54000"));
    assert_eq!(run(address, &count(", 'write-in-chunks', '1'")), "11", "the beginning, the rows and the end");
}

fn branch(program: &Program, arguments: &[&str]) {
    let api = format!("http://{}", program.address_of("watch"));
    let output = Command::new(binary()).args(["ctl", "branch"]).args(arguments).args(["--api", &api]).output();
    succeeded("ctl", output.expect("it starts"));
}

/// Whether an update of `wide` logs its whole row. `connect` precedes the script.
fn is_captured(address: SocketAddr, connect: &str) -> bool {
    let script = "SELECT pg_current_wal_lsn() AS before \\gset\nUPDATE wide SET n = n + 1; SELECT pg_current_wal_lsn() - :'before' > 1200";
    run(address, &format!("{connect}{script}")) == "t"
}

#[test]
fn a_branch_captures_and_trims_for_its_own_slots_only() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    let in_child = |script: &str| run(address, &format!("{IN_CHILD}{script}"));
    run(address, "CREATE TABLE wide AS SELECT 0 AS n, string_agg(md5(i::text), '') FROM generate_series(1, 40) i");
    run(address, &format!("{SETUP} INSERT INTO t VALUES (1)"));
    branch(&program, &["create", "child"]);
    wait_for("the end of capture in the branch", || !is_captured(address, IN_CHILD));
    assert!(is_captured(address, ""));

    in_child("SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    let end = in_child("SELECT pg_logical_emit_message(false, 'p', repeat('x', 2000000))");
    assert_eq!(in_child(&PEEK.replace("peek", "get")), "1");
    wait_for_rows(address, &format!("{IN_CHILD}SELECT restart_lsn + 1 FROM pg_replication_slots"), &end);
    assert_eq!(in_child("SELECT * FROM alluvium_check()"), "");
    branch(&program, &["delete", "child", "--yes"]);

    assert_eq!(run(address, PEEK), "6");
    run(address, "SELECT pg_drop_replication_slot('s')");
    wait_for("the end of capture", || !is_captured(address, ""));
}

#[test]
fn a_branch_has_no_slot_and_a_restore_loses_all() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    run(address, &format!("{SETUP} INSERT INTO t VALUES (1)"));
    let lsn = run(address, "SELECT pg_current_wal_lsn()");
    branch(&program, &["create", "child"]);
    assert_eq!(run(address, &format!("{IN_CHILD}SELECT count(*) FROM pg_replication_slots")), "0");
    branch(&program, &["restore", "main", "--at", &lsn, "--yes"]);
    wait_for_rows(
        address,
        "SELECT wal_status, timeline_id > 1 FROM pg_replication_slots, pg_control_checkpoint()",
        "lost|t",
    );
    assert!(error_of(address, PEEK).contains("the database was restored"));
    let mut consumer = Consumer::connect(address);
    assert_eq!(consumer.query("TIMELINE_HISTORY 2")[0], "00000002.history");
    assert_eq!(consumer.refusal("TIMELINE_HISTORY 1000000"), "58P01");
}

#[test]
fn slots_and_jobs_go_on_when_a_restore_is_undone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    let remade = "SELECT pg_create_logical_replication_slot('remade', 'test_decoding')";
    run(address, "CREATE EXTENSION pg_cron; SELECT cron.schedule('0 0 1 1 *', 'SELECT')");
    run(address, &format!("{SETUP} {remade}; INSERT INTO t VALUES (1)"));
    let identity = "SELECT system_identifier, timeline_id FROM pg_control_system(), pg_control_checkpoint()";
    let identity_before = run(address, identity);
    let lsn = run(address, "SELECT pg_current_wal_lsn()");
    run(address, "INSERT INTO t VALUES (2)");

    branch(&program, &["restore", "main", "--at", &lsn, "--save-as", "child", "--yes"]);
    let has_stopped_job = || program.admin_get("/v1/clusters/dev/health").contains("job.stopped");
    wait_for("the problem of the job", has_stopped_job);
    // This consumer begins anew in the restored history, so it must not go on with its former slot.
    run(address, &format!("SELECT pg_drop_replication_slot('remade'); {remade}"));
    run(address, &format!("{IN_CHILD}INSERT INTO t VALUES (3)"));

    branch(&program, &["restore", "main", "--from", "child", "--yes"]);
    wait_for_rows(
        address,
        "SELECT slot_name, wal_status FROM pg_replication_slots ORDER BY 1",
        "remade|lost\ns|reserved",
    );
    assert_eq!(run(address, identity), identity_before);
    assert_eq!(run(address, PEEK), "9");
    assert_eq!(run(address, "SELECT detached FROM cron.job_status"), "f");
    wait_for("the end of the problem", || !has_stopped_job());
    let of_copy = "SELECT count(*) FROM t; SELECT detached FROM cron.job_status";
    assert_eq!(run(address, &format!("{IN_CHILD}{of_copy}")), "3\nt");
}

#[test]
fn a_message_that_could_not_be_decoded_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_within(directory.path(), "256MiB");
    let emit = |bytes: usize| format!("SELECT pg_logical_emit_message(true, 'p', repeat(chr(1), {bytes}))");
    run(program.address, &format!("SELECT pg_create_logical_replication_slot('s', 'wal2json'); {}", emit(2_000_000)));
    assert!(error_of(program.address, &emit(8_000_000)).contains("54000"));
    assert_eq!(run(program.address, PEEK), "1");
}

#[test]
fn a_renamed_publication_keeps_its_unread_changes() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    run(
        program.address,
        "CREATE TABLE t (id int); CREATE PUBLICATION p FOR TABLE t; SELECT pg_create_logical_replication_slot('s', 'pgoutput');
         INSERT INTO t VALUES (1); ALTER PUBLICATION p RENAME TO q; INSERT INTO t VALUES (2)",
    );
    let insertions = "SELECT count(*) FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', 'q')
        WHERE get_byte(data, 0) = ascii('I')";
    assert_eq!(run(program.address, insertions), "2");
}
