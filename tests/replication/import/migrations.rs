//! Migrations that change rows outside the stream. `benches/replication/migrations` generates many more.

use serde_json::json;
use tokio::runtime::Runtime;

use super::load::Load;
use super::{BYPASS, CUTOVER, Move, START};
use crate::harness::{config, connect};
use crate::replication::{run, wait_for_rows};

const TABLES: &str = "DELETE FROM customers WHERE id > 5;
    REFRESH MATERIALIZED VIEW total; REFRESH MATERIALIZED VIEW doubled;
    SET ROLE shop; CREATE TABLE prices (id int PRIMARY KEY, price bigint);
    INSERT INTO prices SELECT n, n FROM generate_series(1, 20) n; CREATE TABLE staging (id int PRIMARY KEY)";
/// This changes every row, and no definition.
const REWRITE: &str = "ALTER TABLE prices ALTER price TYPE bigint USING price * 100";
const ROWS: &str = "TABLE prices ORDER BY id";
const ALTERED: &str = r#""public"."prices" has been created, altered or rewritten"#;

#[test]
fn rewritten_tables_are_copied_again_in_both_directions() {
    let import = Move::new("postgres", "app");
    run(import.source, TABLES);
    import.ctl(&START);
    import.at_target(&format!("{BYPASS} INSERT INTO staging VALUES (1)"));
    import.fails(&["cutover"], &["has rows that differ", "--risk-wrong-rows"]);
    import.ctl(&["copy", "staging"]);
    import.ctl(&["verify"]);

    run(import.source, REWRITE);
    let status = import.status();
    assert_eq!((&status["marked"], &status["verified_at"]), (&json!([ALTERED]), &json!(null)));
    import.fails(&["cutover"], &[ALTERED]);
    import.fails(&["verify"], &["differs"]);
    import.fails(&["cutover"], &["has rows that differ"]);
    let load = Load::start(&import);
    import.ctl(&["copy", "prices", "orders", "audit"]);
    load.check(|query| run(import.source, query));
    assert_eq!(import.status()["marked"], json!([]));

    let tokens = "ALTER TABLE prices ADD token uuid DEFAULT gen_random_uuid()";
    run(import.source, tokens);
    import.at_target(&format!("{BYPASS} {tokens}"));
    import.ctl(&["--accept-schema"]);
    import.ctl(&["verify"]);
    run(import.source, "TRUNCATE staging; VACUUM FULL prices");
    import.ctl(&CUTOVER);
    assert_eq!(import.at_target(ROWS), run(import.source, ROWS));
    assert_eq!(import.status()["marked"], json!([]));

    import.at_target(REWRITE);
    import.ctl(&["rollback"]);
    assert_eq!(run(import.source, ROWS), import.at_target(ROWS));
}

#[test]
fn late_migrations_and_writes_by_hand_outdate_a_verification() {
    let import = Move::new("postgres", "postgres");
    run(import.source, TABLES);
    import.ctl(&START);
    import.ctl(&["verify"]);

    // The lock keeps the cutover in its pause, after all checks that precede the fence.
    let runtime = Runtime::new().unwrap();
    let blocker = runtime.block_on(connect(&config(import.target)));
    runtime.block_on(blocker.batch_execute("BEGIN READ WRITE; LOCK recent IN SHARE MODE")).unwrap();
    let mut cutover = import.run_until(&["cutover", "--timeout", "60s"], "pausing writes");
    wait_for_rows(import.target, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1");
    run(import.source, "BEGIN READ WRITE; ALTER TABLE prices ALTER id TYPE int USING id + 100; COMMIT");
    drop(blocker);
    assert!(!cutover.wait().unwrap().success());
    let status = import.status();
    assert!(status["problems"][0].as_str().unwrap().contains(ALTERED), "{status}");

    // The target still has this key, so the subscription stops.
    run(import.source, "INSERT INTO prices VALUES (1, 1)");
    import.ctl(&["copy", "prices"]);
    import.ctl(&["verify"]);

    // A verification cannot see the rows of a transaction that is still open.
    let writer = runtime.block_on(connect(&config(import.target)));
    runtime.block_on(writer.batch_execute(BYPASS)).unwrap();
    runtime.block_on(writer.batch_execute("BEGIN; INSERT INTO staging VALUES (1)")).unwrap();
    import.ctl(&["verify"]);
    runtime.block_on(writer.batch_execute("COMMIT")).unwrap();
    import.fails(&["cutover"], &["a write by hand"]);
    import.at_target(&format!("{BYPASS} DELETE FROM staging"));
    import.ctl(&["verify"]);

    import.at_target(&format!("{BYPASS} SET ROLE shop; DELETE FROM prices"));
    import.fails(&["cutover"], &["a write by hand"]);
    import.ctl(&["cutover", "--risk-wrong-rows"]);
}
