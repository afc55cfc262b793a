//! Replication origins of tools that apply changes with SQL.

use super::{error_of, run, wait_for_rows};
use crate::harness::{Program, config, connect};

/// A script in which `@` stands for the beginning of a call of an origin's function.
fn calls(script: &str) -> String {
    script.replace('@', "SELECT pg_replication_origin_")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_commits_with_its_changes_and_belongs_to_one_session() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    run(address, &calls("CREATE TABLE t (id int); CREATE ROLE plain; @create('tool'); BEGIN; @create('no'); ROLLBACK"));
    let tool = connect(&config(address)).await;
    for (script, position) in [
        ("@session_setup('tool'); @xact_setup('0/10', now())", ""),
        ("INSERT INTO t VALUES (1)", "0/10"),
        ("BEGIN; @xact_setup('0/20', now()); INSERT INTO t VALUES (2); ROLLBACK", "0/10"),
        ("@xact_setup('0/24', now()); SELECT lo_create(5)", "0/24"),
        ("@xact_setup('0/28', now()); SELECT lo_put(5, 0, 'a')", "0/28"),
        ("@xact_setup('0/30', now()); DELETE FROM t; SET TRANSACTION READ ONLY", "0/30"),
        ("SELECT pg_create_logical_replication_slot('s', 'test_decoding')", "0/30"),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE; TRUNCATE t; @xact_setup('0/40', now()); COMMIT", "0/40"),
        ("@xact_setup('0/50', now()); SELECT txid_current()", "0/50"),
        ("@xact_setup('0/1', now()); INSERT INTO t VALUES (3)", "0/50"),
        ("@xact_setup('0/60', now()); @xact_reset(); INSERT INTO t VALUES (4)", "0/50"),
    ] {
        tool.batch_execute(&calls(script)).await.unwrap();
        assert_eq!(run(address, &calls("@progress('tool', true)")), position, "{script}");
    }
    let changes = "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL, 'only-local'";
    assert_eq!(run(address, &format!("{changes}, 'on'); {changes}, 'off')")), "0\n9");
    for (script, code) in [
        ("@session_setup('tool')", "55006"),
        ("@advance('tool', '0/1')", "55006"),
        ("@drop('tool')", "55006"),
        ("@drop('no')", "42704"),
        ("@create('tool')", "23505"),
        ("@create('pg_1')", "42939"),
        ("@create(repeat('x', 513))", "54000"),
        ("@xact_setup('0/1', now())", "55000"),
        ("SET ROLE plain; @create('own')", "42501"),
        ("BEGIN READ ONLY; @create('own')", "25006"),
    ] {
        let error = error_of(address, &calls(script));
        assert!(error.contains(code), "{script}: {error}");
    }
    drop(tool);
    wait_for_rows(address, &calls("@session_setup('tool')"), "");

    program.kill();
    let program = Program::start(directory.path());
    let status = "SELECT local_id, external_id, remote_lsn FROM pg_replication_origin_status";
    assert_eq!(run(program.address, status), "1|tool|0/50");
    assert_eq!(run(program.address, &calls("@drop(roname) FROM pg_replication_origin; @oid('tool')")), "");
}
