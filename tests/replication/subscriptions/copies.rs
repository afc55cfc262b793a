//! The initial copy: its snapshot, and partitions whose bounds differ from those of the source.

use super::{Pair, create};
use crate::replication::{run, wait_for_rows, wait_until_equal};

#[tokio::test(flavor = "multi_thread")]
async fn tables_share_a_snapshot_unless_one_is_rewritten_before_its_turn() {
    let tables = ["a", "b", "c", "rewritten"];
    let pair = Pair::start(&tables.map(|name| format!("CREATE TABLE {name} (id int)")).join(";"));
    let insertions = tables.map(|name| format!("INSERT INTO {name} VALUES (1)")).join(";");
    run(pair.source, &insertions);
    let holder = crate::harness::connect(&crate::harness::config(pair.target)).await;
    holder.batch_execute("BEGIN; LOCK a, b").await.unwrap();
    run(pair.target, &create(pair.source));
    wait_for_rows(pair.target, "SELECT count(*) FROM pg_locks WHERE NOT granted", "2");
    run(pair.source, &format!("{insertions}; ALTER TABLE rewritten ALTER id TYPE int USING id + 1"));
    holder.batch_execute("COMMIT").await.unwrap();
    wait_until_equal(pair.source, pair.target, &tables);
    assert_eq!(
        run(pair.target, "SELECT count(*) FROM pg_subscription_rel GROUP BY srsublsn ORDER BY srsublsn"),
        "3\n1"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_whose_columns_swap_names_before_its_turn_gets_a_later_snapshot() {
    let pair = Pair::start("CREATE TABLE a (id int); CREATE TABLE b (id int); CREATE TABLE c (x int, y int)");
    run(pair.source, "INSERT INTO c VALUES (1, 2)");
    let holder = crate::harness::connect(&crate::harness::config(pair.target)).await;
    holder.batch_execute("BEGIN; LOCK a, b").await.unwrap();
    run(pair.target, &create(pair.source));
    wait_for_rows(pair.target, "SELECT count(*) FROM pg_locks WHERE NOT granted", "2");
    run(pair.source, "INSERT INTO c VALUES (3, 4)");
    run(pair.source, "ALTER TABLE c RENAME x TO z; ALTER TABLE c RENAME y TO x; ALTER TABLE c RENAME z TO y");
    holder.batch_execute("COMMIT").await.unwrap();
    wait_for_rows(pair.target, "SELECT x, y FROM c ORDER BY x", "2|1\n4|3");
}

#[test]
fn rows_of_other_partitions_are_written_through_the_root() {
    let tables = ["copied", "streamed"];
    let for_both = |script: &str| tables.map(|name| script.replace('@', name)).join(";");
    let pair = Pair::start(&for_both("CREATE TABLE @ (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)"));
    for (address, bound) in [(pair.source, 10), (pair.target, 5)] {
        let low = format!("CREATE TABLE @_low PARTITION OF @ FOR VALUES FROM (0) TO ({bound})");
        run(address, &for_both(&format!("{low}; CREATE TABLE @_high PARTITION OF @ DEFAULT")));
    }
    run(pair.source, "INSERT INTO copied SELECT generate_series(1, 20)");
    pair.subscribe();
    run(pair.source, "INSERT INTO streamed SELECT generate_series(1, 20)");
    wait_until_equal(pair.source, pair.target, &tables);

    let pair = pair.restart(crate::harness::Program::start);
    run(pair.source, &for_both("UPDATE @ SET n = id; DELETE FROM @ WHERE id = 7; UPDATE @ SET id = 0 WHERE id = 8"));
    run(pair.source, "TRUNCATE streamed; INSERT INTO streamed VALUES (6)");
    wait_until_equal(pair.source, pair.target, &tables);
    pair.wait_for("errors, missing_rows", "0|0");
    run(pair.source, "TRUNCATE copied_low");
    pair.wait_for("error_code", "0A000");
}
