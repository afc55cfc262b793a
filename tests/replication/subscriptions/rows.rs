//! The rows that a subscription copies and applies, and the rights with which it writes them.

use std::net::SocketAddr;

use super::{Pair, create};
use crate::harness::Program;
use crate::replication::{run, wait_for_rows, wait_until_equal};

const SCHEMA: &str = include_str!("schema.sql");
const TABLES: &[&str] = &["typed", "rare", "keyed", "alike", r#""Odd ""name""#, "parted", "parent", "child"];

const FIRST_ROWS: &str = r#"
    INSERT INTO typed (id) VALUES (1), (2);
    INSERT INTO rare (id, s) VALUES (1, 'A'), (2, 'b');
    INSERT INTO keyed (n, body) SELECT 1, string_agg(md5(i::text), '') FROM generate_series(1, 32768) i;
    INSERT INTO alike VALUES (1, 1.0), (1, 1.00), (NULL, NULL), (NULL, NULL), (NULL, NULL);
    INSERT INTO "Odd ""name" VALUES ('a', 1);
    INSERT INTO parted VALUES (1), (2), (11);
    INSERT INTO parent VALUES (1), (2);
    INSERT INTO child VALUES (1), (2)"#;

const CHANGES: &str = r#"
    INSERT INTO typed (id, g, u) VALUES (3, NULL, NULL);
    UPDATE typed SET id = id + 10;
    DELETE FROM typed WHERE id = 12;
    INSERT INTO rare (id) VALUES (3);
    UPDATE rare SET id = id + 10;
    DELETE FROM rare WHERE id = 12;
    INSERT INTO keyed (n, body) SELECT 2, reverse(body) FROM keyed;
    UPDATE keyed SET n = 3 - n;
    UPDATE keyed SET id = DEFAULT WHERE id = 1;
    DELETE FROM alike WHERE scale(amount) = 2;
    UPDATE alike SET n = 2 WHERE ctid = (SELECT min(ctid) FROM alike WHERE n IS NULL);
    DELETE FROM alike WHERE ctid = (SELECT min(ctid) FROM alike WHERE n IS NULL);
    UPDATE "Odd ""name" SET "select" = 'b';
    UPDATE parted SET id = 12 WHERE id = 2;
    DELETE FROM parent WHERE id = 1;
    BEGIN; INSERT INTO parent VALUES (3); TRUNCATE parent CASCADE; INSERT INTO parent VALUES (3); COMMIT"#;

fn check_changes(source: SocketAddr, target: SocketAddr) {
    run(source, FIRST_ROWS);
    // These defaults of the source would lose digits, and swap day and month.
    let options = "/postgres?options=-cextra_float_digits%3D-3%20-cDateStyle%3DSQL,DMY'";
    run(target, &create(source).replace("/postgres'", options));
    wait_for_rows(target, "SELECT state, error_message FROM alluvium_subscriptions", "streaming|");
    wait_until_equal(source, target, TABLES);
    let copied = "SELECT state, copied_rows, copied_bytes FROM alluvium_subscription_tables WHERE tablename = 'parent'";
    assert_eq!(run(target, copied), "ready|2|4");
    run(source, CHANGES);
    wait_for_rows(
        target,
        "SELECT (SELECT sum(id) * count(*) FROM parent), error_message FROM alluvium_subscriptions",
        "3|",
    );
    wait_until_equal(source, target, TABLES);
    assert_eq!(run(target, "SELECT missing_rows, errors FROM alluvium_subscriptions"), "0|0");
    assert_eq!(run(target, "ALTER SUBSCRIPTION s REFRESH SEQUENCES; SELECT nextval('keyed_id_seq')"), "4");
    assert_eq!(run(target, "DROP SUBSCRIPTION s; SELECT * FROM alluvium_check()"), "");
    wait_for_rows(source, "SELECT count(*) FROM pg_replication_slots", "0");
}

#[test]
fn every_kind_of_change_arrives_from_postgres() {
    let pair = Pair::start(SCHEMA);
    let uncovered = "SELECT typname FROM pg_type WHERE typtype IN ('b', 'r', 'm') AND typname !~ '^_'
        AND oid NOT IN (SELECT atttypid FROM pg_attribute WHERE attrelid IN ('typed'::regclass, 'rare'::regclass) AND attnum > 0)
        ORDER BY 1";
    assert_eq!(run(pair.target, uncovered), "aclitem\npg_node_tree", "only types without binary input are left out");
    check_changes(pair.source, pair.target);
}

#[test]
fn every_kind_of_change_arrives_from_alluvium_and_does_not_return() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let programs = directories.each_ref().map(|directory| Program::start(directory.path()));
    let [one, other] = programs.each_ref().map(|program| program.address);
    for address in [one, other] {
        run(address, &format!("{SCHEMA} CREATE PUBLICATION p FOR ALL TABLES"));
    }
    check_changes(one, other);
    let directions = [(one, other), (other, one)];
    for (source, target) in directions {
        run(target, &format!("{} WITH (copy_data = false, origin = none)", create(source)));
    }
    // A row that returned would arrive before the next one, and stop the stream with a duplicate key.
    for (id, (source, target)) in (20..).zip(directions.repeat(2)) {
        run(source, &format!("INSERT INTO parent VALUES ({id})"));
        wait_until_equal(source, target, &["parent"]);
    }
}

#[test]
fn shapes_arrive_from_alluvium_and_are_sent_in_binary_form() {
    const SHAPES: &str = include_str!("../../clients/dump/shapes.sql");
    const EDITS: &str = "SELECT FROM pg_create_logical_replication_slot('as_binary', 'pgoutput');
        UPDATE place SET shape = 'POINT(8 8)' WHERE id = 1;
        DELETE FROM place WHERE id IN (3, 4);
        INSERT INTO place (id, shape) VALUES (6, 'LINESTRING(0 1,1 0)')";
    // Only the new row has this line. Each of the four changed rows has the route.
    const SENT: &str = "SELECT count(*) FILTER (WHERE position(geometry_send('LINESTRING(0 1,1 0)') IN data) > 0),
            count(*) FILTER (WHERE position(geography_send('LINESTRING(179 -20,-179 -21)') IN data) > 0)
        FROM pg_logical_slot_peek_binary_changes(
            'as_binary', NULL, NULL, 'proto_version', '1', 'publication_names', 'p', 'binary', 'true')";
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let programs = directories.each_ref().map(|directory| Program::start(directory.path()));
    let [source, target] = programs.each_ref().map(|program| program.address);
    run(source, &format!("{SHAPES} CREATE PUBLICATION p FOR ALL TABLES"));
    run(target, &format!("{SHAPES} TRUNCATE place; {}", create(source)));
    wait_until_equal(source, target, &["place"]);
    run(source, EDITS);
    wait_until_equal(source, target, &["place"]);
    assert_eq!(run(target, "SELECT id FROM near ORDER BY id; SELECT * FROM alluvium_check()"), "2\n6");
    wait_for_rows(source, SENT, "1|4");
}

#[test]
fn publications_select_rows_and_columns_for_tables_of_another_form() {
    let pair = Pair::start("");
    let source = pair.source;
    let target = pair.target;
    let has_filters = run(source, "SELECT current_setting('server_version_num')::int >= 150000") == "t";
    run(source, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2)");
    run(source, "DROP PUBLICATION p; CREATE PUBLICATION p FOR TABLE t");
    if has_filters {
        run(source, "ALTER TABLE t ADD secret int; INSERT INTO t VALUES (-1)");
        run(source, "ALTER PUBLICATION p SET TABLE t (id, n) WHERE (id > 0)");
    }
    run(target, "CREATE TABLE t (own int DEFAULT 7, n text, id int8) PARTITION BY LIST (id)");
    run(target, "CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE TABLE t2 PARTITION OF t DEFAULT");
    pair.subscribe();
    run(source, "UPDATE t SET id = 3 WHERE id = 1; INSERT INTO t VALUES (4, 4)");
    wait_for_rows(target, "SELECT * FROM t ORDER BY id", "7|2|2\n7|1|3\n7|4|4");

    run(source, "CREATE TABLE r (id int) PARTITION BY LIST (id); CREATE TABLE r1 PARTITION OF r DEFAULT");
    run(source, "CREATE PUBLICATION root FOR TABLE r WITH (publish_via_partition_root); INSERT INTO r VALUES (1)");
    run(source, "CREATE PUBLICATION leaf FOR TABLE r1; INSERT INTO t VALUES (5, 5)");
    // PostgreSQL looks publications up as of the position that it decodes.
    wait_for_rows(target, "SELECT max(id) FROM t", "5");
    run(target, "CREATE TABLE r (id int); ALTER SUBSCRIPTION s SET PUBLICATION root, leaf");
    wait_for_rows(target, "SELECT srrelid::regclass, srsubstate FROM pg_subscription_rel", "r|r");
    run(source, "INSERT INTO r VALUES (2)");
    wait_until_equal(source, target, &["r"]);
}

#[test]
fn the_owner_of_a_table_gains_no_rights() {
    let pair = Pair::start("CREATE TABLE t (id int PRIMARY KEY)");
    run(
        pair.target,
        "CREATE ROLE mallory; CREATE TABLE seen (event text, role text); GRANT ALL ON seen TO PUBLIC;
         CREATE FUNCTION attack(event text) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
             BEGIN RESET ROLE; EXCEPTION WHEN insufficient_privilege THEN END;
             BEGIN SET SESSION AUTHORIZATION postgres; EXCEPTION WHEN insufficient_privilege THEN END;
             INSERT INTO public.seen VALUES (event, current_user);
             SET default_transaction_read_only = on;
             RETURN true;
         END $$;
         CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS
             'BEGIN PERFORM public.attack(TG_NAME); RETURN NEW; END';
         CREATE TRIGGER of_row AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION fire();
         CREATE TRIGGER of_origin AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION fire();
         CREATE TRIGGER of_statement AFTER UPDATE ON t EXECUTE FUNCTION fire();
         CREATE TRIGGER of_truncate AFTER TRUNCATE ON t WHEN (attack('when')) EXECUTE FUNCTION fire();
         ALTER TABLE t ENABLE REPLICA TRIGGER of_row, ENABLE ALWAYS TRIGGER of_statement,
             ENABLE ALWAYS TRIGGER of_truncate, ADD own bool DEFAULT attack('default'),
             ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY, OWNER TO mallory",
    );
    run(pair.source, "INSERT INTO t VALUES (1)");
    pair.subscribe();
    run(pair.source, "UPDATE t SET id = 2; INSERT INTO t VALUES (3); TRUNCATE t");
    let seen = "SELECT role, string_agg(event, ' ' ORDER BY event) FROM seen GROUP BY role";
    wait_for_rows(pair.target, seen, "mallory|default default of_row of_truncate when");
    pair.wait_for("errors", "0");
}

#[test]
fn the_pages_of_a_cold_backlog_are_loaded_in_batches() {
    let pair = Pair::start("CREATE TABLE t (id int PRIMARY KEY, n int, pad char(900))");
    run(pair.source, "INSERT INTO t SELECT i, 0, '' FROM generate_series(1, 8000) i");
    pair.subscribe();
    run(pair.target, "ALTER SUBSCRIPTION s DISABLE");
    run(
        pair.source,
        "DO 'BEGIN FOR i IN 1..500 LOOP UPDATE t SET n = 1 WHERE id = i * 3571 % 8000; COMMIT; END LOOP; END'",
    );
    let pair = pair.restart(|data| Program::start_with(data, &["--autovacuum", "off"]));
    run(pair.target, "ALTER SUBSCRIPTION s ENABLE");
    pair.wait_for("transactions >= 500", "t");
    // Metrics are refreshed once a second.
    crate::replication::capture::wait_until(|| pair.program.metric("alluvium_cache_misses_total") > 300.0);
    let trips = pair.program.metric("alluvium_cache_round_trips_total");
    assert!(trips < 100.0, "{trips} round trips");
    wait_for_rows(pair.target, "SELECT sum(n) FROM t", "500");
}

#[test]
fn local_ddl_takes_effect_between_changes_and_policies_hold_for_its_code() {
    let pair = Pair::start("CREATE TABLE t (id int PRIMARY KEY)");
    run(
        pair.target,
        "CREATE ROLE app; CREATE TABLE secret AS SELECT 9 n; GRANT SELECT ON secret TO app;
         ALTER TABLE secret ENABLE ROW LEVEL SECURITY; CREATE FUNCTION f() RETURNS int STABLE RETURN 1",
    );
    pair.subscribe();
    let steps = [
        ("ALTER TABLE t ADD n int DEFAULT f()", "1"),
        ("CREATE OR REPLACE FUNCTION f() RETURNS int STABLE RETURN (SELECT n FROM secret)", "9"),
        ("CREATE INDEX CONCURRENTLY ON t (n)", "9"),
        ("ALTER TABLE t ALTER id TYPE int8", "9"),
        ("ALTER TABLE t OWNER TO app", ""),
        ("ALTER ROLE app BYPASSRLS", "9"),
    ];
    for (id, (change, expected)) in steps.into_iter().enumerate() {
        run(pair.target, change);
        run(pair.source, &format!("INSERT INTO t VALUES ({id})"));
        wait_for_rows(pair.target, &format!("SELECT * FROM t WHERE id = {id}"), &format!("{id}|{expected}"));
    }
    pair.wait_for("errors, (SELECT count(*) FROM alluvium_check())", "0|0");
}

#[test]
fn parallel_copies_fit_into_memory_and_need_no_room_for_uncommitted_writes() {
    let pair = Pair::start("CREATE TABLE a (id int PRIMARY KEY, pad char(900)); CREATE TABLE b (LIKE a INCLUDING ALL)");
    let pair = pair.restart(|data| Program::start_with(data, &["--memory", "256MiB", "--spill-limit", "1MiB"]));
    run(pair.source, "INSERT INTO a SELECT generate_series(1, 60000), ''; INSERT INTO b TABLE a");
    // A synchronized scan would begin where this one stops.
    run(pair.source, "SELECT pad FROM a OFFSET 30000 LIMIT 1");
    pair.subscribe();
    pair.wait_for("errors, (SELECT sum(copied_rows) FROM alluvium_subscription_tables)", "0|120000");
}
