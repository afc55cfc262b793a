//! Conflicts, gaps, branches and holds: the ways in which a subscription stops.

use std::process::Command;

use super::Pair;
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary, state};
use crate::replication::{connection_string, error_of, run, start_peer, wait_for_rows};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY)";
const IDS: &str = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM t";

#[test]
fn a_conflict_stops_at_its_transaction_which_can_be_skipped() {
    let pair = Pair::start(TABLE);
    let source = pair.source;
    let target = pair.target;
    run(source, "INSERT INTO t VALUES (0)");
    pair.subscribe();
    // The transactions then arrive together.
    run(target, "ALTER SUBSCRIPTION s DISABLE; UPDATE t SET id = 3");
    run(source, "DELETE FROM t; INSERT INTO t VALUES (1); INSERT INTO t VALUES (2), (3); INSERT INTO t VALUES (4)");
    run(target, "ALTER SUBSCRIPTION s ENABLE");
    pair.wait_for("state, error_code, error_table, error_key, missing_rows", "failed|23505|public.t|(id)=(3)|1");
    assert_eq!(run(target, IDS), "1 3");
    let hidden = "SELECT error_code, error_message, error_detail, error_key FROM alluvium_subscriptions";
    assert_eq!(run(target, &format!("CREATE ROLE plain; SET ROLE plain; {hidden}")), "23505|||");
    assert!(error_of(target, "ALTER SUBSCRIPTION s SKIP (lsn = '0/1')").contains("22023"));
    let lsn = run(target, "SELECT error_lsn FROM alluvium_subscriptions");
    run(target, &format!("ALTER SUBSCRIPTION s SKIP (lsn = '{lsn}')"));
    wait_for_rows(target, IDS, "1 3 4");
    pair.wait_for("state, error_code, (SELECT subskiplsn FROM pg_subscription)", "streaming||0/0");
    assert_eq!(run(target, "SELECT apply_error_count > 0, sync_error_count FROM pg_stat_subscription_stats"), "t|0");

    run(target, "ALTER SUBSCRIPTION s SET (disable_on_error)");
    run(source, "ALTER TABLE t ADD extra int; INSERT INTO t VALUES (5, 5)");
    pair.wait_for("state, error_code, error_key", "disabled|55000|(id)=(5)");
    run(target, "ALTER TABLE t ADD extra int; ALTER SUBSCRIPTION s ENABLE");
    wait_for_rows(target, IDS, "1 3 4 5");
}

#[test]
fn a_row_that_enters_a_filter_without_its_long_value_is_mended_by_a_new_copy() {
    let pair = Pair::start("CREATE TABLE t (id int PRIMARY KEY, note text); CREATE TABLE other (id int PRIMARY KEY)");
    let source = pair.source;
    let target = pair.target;
    run(source, "DROP PUBLICATION p; CREATE PUBLICATION p FOR TABLE other, t WHERE (id > 10)");
    run(source, "INSERT INTO t SELECT 1, string_agg(md5(n::text), '') FROM generate_series(1, 200) n");
    pair.subscribe();
    run(source, "UPDATE t SET id = 11; INSERT INTO other VALUES (1)");
    pair.wait_for("state, error_code, error_message LIKE '%column \"note\"%'", "failed|55000|t");

    run(source, "ALTER TABLE t REPLICA IDENTITY FULL; ALTER PUBLICATION p DROP TABLE t");
    run(target, "ALTER SUBSCRIPTION s REFRESH PUBLICATION");
    run(source, "ALTER PUBLICATION p ADD TABLE t WHERE (id > 10)");
    run(target, "ALTER SUBSCRIPTION s REFRESH PUBLICATION");
    wait_for_rows(target, "SELECT t.id, length(note), other.id FROM t, other", "11|6400|1");
}

#[test]
fn a_gap_or_another_source_stops_the_subscription() {
    let pair = Pair::start(TABLE);
    pair.subscribe();
    run(pair.target, "ALTER SUBSCRIPTION s DISABLE");
    wait_for_rows(pair.source, "SELECT active FROM pg_replication_slots", "f");
    run(pair.source, "INSERT INTO t VALUES (1); SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())");
    run(pair.source, "INSERT INTO t VALUES (2)");
    run(pair.target, "ALTER SUBSCRIPTION s ENABLE");
    pair.wait_for("state, error_code, error_detail LIKE '%applied only up to%'", "failed|55000|t");
    let other = start_peer();
    run(pair.target, &format!("ALTER SUBSCRIPTION s CONNECTION '{}'", connection_string(other.address)));
    pair.wait_for("error_detail LIKE '%system identifier%'", "t");
    assert_eq!(run(pair.target, IDS), "");
}

#[test]
fn a_restored_database_stops_at_the_gap() {
    let pair = Pair::start(TABLE);
    let restored = tempfile::tempdir().unwrap();
    let store = format!("file://{}/objects", restored.path().display());
    run(pair.source, "INSERT INTO t VALUES (1)");
    pair.subscribe();
    let pair = pair.restart(|data| {
        for command in [vec!["prepare-store"], vec!["disaster-recovery", "--yes", "--from-dev", data.to_str().unwrap()]]
        {
            succeeded(
                "ctl",
                Command::new(binary()).arg("ctl").args(command).args(["--store", &store]).output().unwrap(),
            );
        }
        Program::start(data)
    });
    let before = run(pair.source, "SELECT pg_current_wal_insert_lsn(); INSERT INTO t VALUES (2)");
    wait_for_rows(pair.source, &format!("SELECT confirmed_flush_lsn > '{before}' FROM pg_replication_slots"), "t");
    let pair = pair.restart(|_| Program::start_with(&restored.path().join("data"), &["--store", &store]));
    run(pair.source, "INSERT INTO t VALUES (3)");
    pair.wait_for("state", "detached");
    run(pair.target, "ALTER SUBSCRIPTION s ENABLE");
    pair.wait_for("state, error_code, error_message LIKE '%without a gap'", "failed|55000|t");
    assert_eq!(run(pair.target, IDS), "1");
}

#[test]
fn a_subscription_stays_in_its_database_and_its_password_in_the_present() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let address = program.address;
    let time = run(
        address,
        "CREATE DATABASE a;\n\\connect a
         CREATE TABLE t (id int); CREATE PUBLICATION p FOR TABLE t;
         CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
         CREATE EVENT TRIGGER e ON sql_drop WHEN TAG IN ('DROP TABLE') EXECUTE FUNCTION f();
         CREATE SUBSCRIPTION s CONNECTION 'password=secret' PUBLICATION p WITH (connect = false, slot_name = NONE);
         SELECT clock_timestamp()",
    );
    assert!(error_of(address, "DROP DATABASE a WITH (FORCE)").contains("logical replication subscription"));
    run(address, "CREATE DATABASE b TEMPLATE a");
    assert!(error_of(address, "\\connect b\nDELETE FROM t").contains("55000"));
    assert!(error_of(address, "\\connect b\nDROP TABLE t").contains("22012"));
    let shown = "SELECT subname, subconninfo FROM pg_subscription";
    assert_eq!(run(address, shown), "s|password=secret");
    assert_eq!(run(address, &format!("SET alluvium.as_of = '{time}'; {shown}")), "s|");
    run(address, "\\connect a\nDROP SUBSCRIPTION s");
    run(address, "DROP DATABASE a; DROP DATABASE b");
}

#[test]
fn a_branch_leaves_the_slot_alone() {
    let pair = Pair::start(TABLE);
    pair.subscribe();
    let api = format!("http://{}", pair.program.address_of("watch"));
    succeeded(
        "ctl",
        Command::new(binary()).args(["ctl", "branch", "--api", &api, "create", "trial"]).output().unwrap(),
    );
    let on_branch = |sql: &str| format!("\\connect -reuse-previous=on \"options=-calluvium.branch=trial\"\n{sql}");
    let shown = on_branch("SELECT state, subenabled FROM alluvium_subscriptions, pg_subscription");
    assert_eq!(run(pair.target, &shown), "detached|f");
    assert!(error_of(pair.target, &on_branch("ALTER SUBSCRIPTION s ENABLE")).contains("55000"));
    run(pair.target, &on_branch("DROP SUBSCRIPTION s"));
    assert!(error_of(pair.target, "BEGIN; DROP SUBSCRIPTION s").contains("25001"));
    run(pair.source, "INSERT INTO t VALUES (1)");
    wait_for_rows(pair.target, IDS, "1");
    assert_eq!(run(pair.target, &on_branch(IDS)), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_stops_at_a_position_until_its_session_ends() {
    let pair = Pair::start(TABLE);
    pair.subscribe();
    let position_after = |sql: &str| run(pair.source, &format!("{sql}; SELECT pg_current_wal_flush_lsn()"));
    let hold = |lsn: &str| format!("SELECT alluvium_hold('s', '{lsn}')");
    let holder = pair.program.connect().await;
    holder.batch_execute("SELECT alluvium_hold('s')").await.unwrap();
    let first = position_after("INSERT INTO t VALUES (1)");
    // Only a keepalive tells that this position has been reached.
    let second = position_after("INSERT INTO t VALUES (2); CREATE ROLE unpublished");
    holder.batch_execute(&hold(&first)).await.unwrap();
    pair.wait_for("state, lag > '100 ms'", "held|t");
    assert_eq!(run(pair.target, IDS), "1");
    assert!(error_of(pair.target, &hold(&second)).contains("55006"));
    assert!(error_of(pair.target, "CREATE ROLE plain; SET ROLE plain; SELECT alluvium_hold('s')").contains("42501"));
    holder.batch_execute(&hold(&second)).await.unwrap();
    assert_eq!(run(pair.target, IDS), "1 2");
    assert!(holder.query_one("SELECT alluvium_release('s')", &[]).await.unwrap().get::<_, bool>(0));
    assert_eq!(state(holder.batch_execute(&hold(&first)).await), "55000");
    holder.batch_execute(&hold(&second)).await.unwrap();
    let last = position_after("INSERT INTO t VALUES (3); DROP ROLE unpublished");
    drop(holder);
    wait_for_rows(pair.target, IDS, "1 2 3");
    // Without a hold, too, the slot follows log that has no published change.
    wait_for_rows(pair.source, &format!("SELECT confirmed_flush_lsn >= '{last}' FROM pg_replication_slots"), "t");
    assert_eq!(run(pair.target, &format!("SELECT remote_lsn >= '{last}' FROM pg_replication_origin_status")), "t");
}
