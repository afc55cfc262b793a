//! Sorts, windows, grouping sets and the other operators over several segments and batches, and with little memory.
//! `tests/differential/analytics.grammar` compares them with PostgreSQL on small tables.

use super::*;

/// Checks that both engines answer alike, and that one part has all of a query's scans, sorts and windows. Returns EXPLAIN ANALYZE.
fn check_whole(session: &mut Session, query: &str) -> String {
    let explained = check(session, query);
    let is_whole = explained.matches("Custom Scan").count() == 1 && !explained.contains("left to the row engine");
    assert!(is_whole && !explained.contains("not used"), "{query}\n{explained}");
    explained
}

/// A query that gives a checksum of another, whose column is `v`.
fn checksum(query: &str) -> String {
    format!("SELECT count(v), sum(v * id) FROM ({query}) AS s")
}

#[test]
fn operators_span_segments_and_batches() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&Arc::default(), directory.path(), (MUCH, MUCH), None));
    run(session, TABLES);
    run(session, "SET timezone = 'Europe/Berlin'");
    for window in [
        "row_number() OVER (ORDER BY amount DESC, id)",
        "rank() OVER (ORDER BY kind) + dense_rank() OVER (PARTITION BY id > 9 ORDER BY day)",
        "sum(amount) OVER (PARTITION BY kind ORDER BY day) - lag(amount, 7, 0) OVER (PARTITION BY kind ORDER BY id)",
        "max(amount) OVER (ORDER BY id ROWS BETWEEN 100 PRECEDING AND 50 FOLLOWING)",
        "avg(amount) OVER (PARTITION BY id % 2 ORDER BY day RANGE '1 day' PRECEDING)",
    ] {
        check_whole(session, &checksum(&format!("SELECT id, {window} AS v FROM t")));
    }
    for query in [
        "SELECT id, kind FROM t ORDER BY amount / 3 DESC, id LIMIT 5 OFFSET 9000",
        "SELECT DISTINCT ON (day) day, id FROM t ORDER BY day, amount DESC, id",
        "SELECT * FROM (SELECT id, rank() OVER (PARTITION BY kind ORDER BY amount) AS place FROM t) AS s WHERE place <= 3",
        "SELECT kind, amount / 3, count(DISTINCT kind), stddev(amount), sum(coalesce(amount, 0)) FROM t GROUP BY CUBE (1, 2)",
        "SELECT count(*), max(kind), sum(amount::float8) FROM t WHERE id < 0 GROUP BY ROLLUP (kind)",
        "SELECT date_trunc('month', day), percentile_cont(0.9) WITHIN GROUP (ORDER BY id), string_agg(kind, '' ORDER BY id) FROM t GROUP BY 1",
        "WITH w AS (SELECT kind, day, sum(amount) AS s FROM t GROUP BY 1, 2) SELECT a.kind, sum(b.s) FROM w a JOIN w b USING (day) GROUP BY 1",
        "SELECT count(*) FROM (SELECT kind FROM t EXCEPT SELECT kind FROM of_kind) AS s",
    ] {
        check_whole(session, query);
    }
}

#[test]
fn only_the_chosen_partitions_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&Arc::default(), directory.path(), (MUCH, MUCH), None));
    run(
        session,
        "CREATE TABLE p (k int, n numeric) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
         CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2); INSERT INTO p VALUES (1, 1.5), (2, 2.25), (2, NULL)",
    );
    for (bound, read) in [(0, 2), (1, 1), (2, 0)] {
        let explained =
            check_whole(session, &format!("SELECT sum(n), count(*) FROM p WHERE k > (SELECT {bound} OFFSET 0)"));
        assert_eq!(explained.matches("1 segments").count(), read, "{explained}");
    }
}

#[test]
fn operators_spill_or_leave_their_part_to_the_row_engine() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&Arc::default(), directory.path(), (MUCH, 16 << 20), None);
    let session = &mut connect(&server);
    run(session, TABLES);
    // 160,000 rows of more than 100 bytes.
    let pairs = "(SELECT a.id * 20000 + b.id AS id, repeat(a.kind, 15) AS pad FROM t a JOIN t b USING (day))";
    let sorted = format!("SELECT id, row_number() OVER (ORDER BY pad, id) AS v FROM {pairs} AS p");
    assert!(check_whole(session, &checksum(&sorted)).contains("bytes spilled"));
    let groups = format!("(SELECT id, min(pad) AS pad FROM {pairs} AS p GROUP BY id)");
    let join = format!(
        "SELECT count(*), max(l.pad), max(r.pad) FROM {groups} l LEFT JOIN {groups} r ON l.id = r.id + 900 AND l.pad < r.pad"
    );
    assert!(check_whole(session, &join).contains("run again with operators that spill"));
    // Another statement has taken all the memory.
    let taken = server.hash_memory.spill_threshold_bytes();
    server.hash_memory.force_take(taken);
    check_whole(session, "SELECT kind, count(*) FROM t GROUP BY 1 ORDER BY 1");
    let explained =
        check(session, "SELECT count(DISTINCT a.id * 20000 + b.id) FROM t a JOIN t b USING (day) WHERE a.id < 4000");
    assert!(explained.contains("not used") && explained.contains("need more memory"), "{explained}");
    server.hash_memory.give_back(taken);
}
