//! Options that a subscriber uses only with a publisher of a recent version, in both directions.

use super::{Pair, create};
use crate::replication::{admit_peer, error_of, run, wait_for_rows};

/// Whether the peer has all options. `ALLUVIUM_PEER_PROGRAMS` may name an older version.
fn is_recent(pair: &Pair) -> bool {
    run(pair.source, "SELECT current_setting('server_version_num')::int >= 180000") == "t"
}

#[test]
fn two_servers_subscribe_to_each_other_without_an_echo() {
    let pair = Pair::start("CREATE TABLE log (n int)");
    if !is_recent(&pair) {
        return;
    }
    admit_peer(pair.target);
    run(pair.target, "CREATE PUBLICATION p FOR ALL TABLES");
    let directions = [(pair.source, pair.target), (pair.target, pair.source)];
    for (from, to) in directions {
        run(to, &format!("{} WITH (origin = none, failover)", create(from)));
        wait_for_rows(to, "SELECT srsubstate FROM pg_subscription_rel", "r");
    }
    // The echo of a row would arrive before the next row, which goes in the other direction.
    for (round, (from, to)) in (1..=3).zip(directions.into_iter().cycle()) {
        run(from, &format!("INSERT INTO log VALUES ({round})"));
        wait_for_rows(to, "SELECT max(n), count(*) FROM log", &format!("{round}|{round}"));
    }
    let failover = "SELECT failover FROM pg_replication_slots WHERE slot_name = 's'";
    for (from, to) in directions {
        assert_eq!(run(from, failover), "t");
        run(to, "ALTER SUBSCRIPTION s DISABLE; ALTER SUBSCRIPTION s SET (failover = false)");
        assert_eq!(run(from, failover), "f");
    }
}

#[test]
fn postgres_receives_generated_columns() {
    let pair = Pair::start("CREATE TABLE t (n int, twice int GENERATED ALWAYS AS (2 * n) STORED)");
    if !is_recent(&pair) {
        return;
    }
    run(
        pair.target,
        "INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t WITH (publish_generated_columns = stored)",
    );
    admit_peer(pair.target);
    run(pair.source, &format!("ALTER TABLE t ALTER twice DROP EXPRESSION; {}", create(pair.target)));
    wait_for_rows(pair.source, "TABLE t", "1|2");
    run(pair.target, "INSERT INTO t VALUES (2)");
    wait_for_rows(pair.source, "TABLE t ORDER BY n", "1|2\n2|4");
}

#[test]
fn an_ordinary_role_cannot_use_the_trust_of_the_publisher() {
    let pair = Pair::start("CREATE ROLE mover; GRANT CREATE ON DATABASE postgres TO mover");
    let script = format!("GRANT pg_create_subscription TO mover; SET ROLE mover; {}", create(pair.source));
    let error = error_of(pair.target, &script);
    assert!(error.contains("2F003") && error.contains("does not request a password"), "{error}");
}
