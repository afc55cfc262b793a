//! Segments that hold a column in different forms, and paths of documents.
//! `tests/sql/differential/types.grammar` compares all types with PostgreSQL on small tables.

use super::*;

/// Checks that both engines answer alike, and that columns have read all rows. Returns the bytes that they read.
fn check_read(session: &mut Session, query: &str) -> usize {
    let explained = check(session, query);
    assert!(!explained.contains("left to the row engine") && !explained.contains("not used"), "{query}\n{explained}");
    let bytes = explained.split("changed rows, ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
    bytes.unwrap_or_else(|| panic!("{query}\n{explained}"))
}

#[test]
fn an_odd_value_widens_only_its_segment() {
    let directory = tempfile::tempdir().unwrap();
    // Most columns go through the disk.
    let session = &mut connect(&server_with(&empty_store(), directory.path(), 20_000, MUCH));
    run(session, EVENTS);
    let early = "SELECT sum(n), max(at) FROM e WHERE id < 99";
    let narrow = check_read(session, early);
    for change in [
        "n = 'NaN', at = 'infinity', note = repeat('long', 300000) WHERE id = 8500",
        "n = 1e50, at = '294276-01-01' WHERE id = 8600",
        "n = n * 1.0 WHERE id > 8800",
    ] {
        run(session, &format!("UPDATE e SET {change}"));
    }
    for query in [
        "SELECT m, sum(n), avg(n), min(n) = 0, max(at), min(u::text), length(max(note)), min(c), max(b) FROM e GROUP BY 1",
        "SELECT min(id), count(*) FROM e WHERE n > 20 AND b <> '3' GROUP BY n, u",
        "SELECT extract(year FROM at), count(*) FROM e GROUP BY 1",
        "SELECT CASE WHEN id > 5 THEN c END, max(CASE WHEN id > 9 THEN c ELSE NULL END) FROM e GROUP BY 1",
    ] {
        check_read(session, query);
    }
    // Reads the table again, so that the odd values are in its last segment and not in patches.
    check_read(session, "SELECT count(j) FROM e");
    assert_eq!(check_read(session, early), narrow);
    // The segment with bytes has no bounds. The others keep theirs.
    for (filter, skipped) in [("at < '2024-03-01'", "1 skipped"), ("n > 30", "2 skipped")] {
        let explained = check(session, &format!("SELECT sum(n), max(at) FROM e WHERE {filter}"));
        assert!(explained.contains(skipped), "{explained}");
    }
}

#[test]
fn paths_are_read_without_their_documents_and_follow_changes() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, EVENTS);
    let paths = "SELECT j ->> 'os', count(*) FROM e WHERE j -> 'none' IS NULL GROUP BY 1";
    assert!(10 * check_read(session, paths) < check_read(session, "SELECT count(j) FROM e"));
    run(
        session,
        r#"UPDATE e SET j = '{"os": [1.0], "none": null}' WHERE id < 9; UPDATE e SET j = '{"os": 2}' WHERE id = 9"#,
    );
    check_read(session, paths);
    run(session, "ALTER TYPE mood ADD VALUE 'numb' BEFORE 'calm'");
    run(session, "UPDATE e SET m = 'numb' WHERE id % 1000 = 0");
    check_read(session, "SELECT j #>> '{os}', max(m), count(*) FROM e WHERE m < 'calm' GROUP BY 1");
}

/// Checks a query, and returns the values that were converted to bytes and the values that were computed row by row.
fn slow_work(session: &mut Session, query: &str) -> [usize; 2] {
    let explained = check(session, query);
    let is_by_rows = explained.contains("not used") || explained.contains("left to the row engine");
    assert!(explained.contains("changed rows") && !is_by_rows, "{query}\n{explained}");
    [" values converted to bytes", " values computed row by row"].map(|unit| {
        explained.split_once(unit).map_or(0, |(before, _)| before.rsplit(' ').next().unwrap().parse().unwrap())
    })
}

/// Checks queries, each with the most values that it may convert to bytes, and that it may compute row by row.
fn check_slow_work(session: &mut Session, queries: &[(&str, usize, usize)]) {
    for (query, most_widened, most_computed) in queries {
        let [widened, computed] = slow_work(session, query);
        assert!(
            widened <= *most_widened && computed <= *most_computed,
            "{query}: {widened} converted, {computed} by rows"
        );
    }
}

#[test]
fn an_odd_value_slows_only_its_row() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, EVENTS);
    run(
        session,
        "CREATE TABLE moods AS SELECT m, m::text AS name FROM unnest(enum_range(NULL::mood)) m; ANALYZE moods",
    );
    // Each of the three segments has odd numbers.
    run(
        session,
        "UPDATE e SET n = 'NaN', at = 'infinity' WHERE id = 8500; UPDATE e SET at = '-infinity' WHERE id = 8600;
        UPDATE e SET n = NULL WHERE id % 1000 = 7; UPDATE e SET n = 1e-3 WHERE id = 5; UPDATE e SET n = -1e50 WHERE id = 5000",
    );
    // Each thread has its own first rows.
    let threads = std::thread::available_parallelism().unwrap().get().min(3);
    let queries = [
        ("SELECT sum(n), avg(n * 2), min(n), max(n), stddev(n), count(n), count(DISTINCT u) FROM e", 0, 0),
        ("SELECT n, count(*), sum(id) FILTER (WHERE n > 3) FROM e WHERE n <> 1 GROUP BY n", 0, 0),
        ("SELECT DISTINCT n FROM e", 0, 0),
        ("SELECT m, count(DISTINCT n), percentile_cont(0.5) WITHIN GROUP (ORDER BY n) FROM e GROUP BY 1", 0, 0),
        ("SELECT name, n > 5, sum(n) FROM e JOIN moods USING (m) GROUP BY ROLLUP (1, 2)", 0, 0),
        ("WITH w AS MATERIALIZED (SELECT id, n * 2 AS n FROM e) SELECT sum(n) FROM w WHERE id % 500 <> 0", 0, 0),
        ("SELECT id FROM e WHERE n < 0.25 OR n > 24.5", 0, 0),
        ("SELECT id FROM e WHERE 1 / (n + 0.001) > 9 ORDER BY id", 0, 0),
        ("SELECT id, n * 2 FROM e WHERE n > 24.5", 90, 0),
        ("SELECT id, n FROM e ORDER BY n DESC NULLS LAST, id LIMIT 5", 5 * threads, 0),
        ("SELECT id, n, name FROM e LEFT JOIN moods USING (m) ORDER BY n, id LIMIT 4 OFFSET 1", 5 * threads, 0),
        ("SELECT DISTINCT ON (m) m, n FROM e ORDER BY m, n", 4 * threads, 0),
        (
            "SELECT * FROM (SELECT id, rank() OVER (PARTITION BY m ORDER BY n, id) r FROM e) s WHERE r < 3",
            8 * threads,
            0,
        ),
        ("SELECT date_trunc('month', at), sum(n) FROM e GROUP BY 1", 0, 0),
        // Two rows and two fields, each computed as a key and as the value that the group shows.
        ("SELECT extract(year FROM at), date_part('month', at), max(n) FROM e GROUP BY 1, 2", 0, 8),
        ("SELECT id FROM e WHERE extract(year FROM at::date) > 2024", 0, 2),
        // Two rows, each in its branch and among the first rows of both.
        ("SELECT id FROM e ORDER BY extract(epoch FROM at) DESC LIMIT 3", 3 * threads, 4),
    ];
    check_slow_work(session, &queries);
    // The odd values are in patches, too, and some are deleted.
    run(session, "UPDATE e SET n = 'Infinity' WHERE id = 6; DELETE FROM e WHERE id = 5000");
    check_slow_work(session, &queries[..2]);
    // Operators that need all rows together convert each value once. 1.0 is the same number as 1.00.
    run(session, "INSERT INTO e (id, n) VALUES (0, 1.0)");
    for query in [
        "SELECT id, dense_rank() OVER (ORDER BY n), trim_scale(sum(n) OVER (PARTITION BY m ORDER BY id)) FROM e",
        "SELECT trim_scale(sum(DISTINCT n) FILTER (WHERE n < 99)), trim_scale(percentile_disc(0.5) WITHIN GROUP (ORDER BY n)) FROM e",
        "SELECT name, sum(n) FROM e FULL JOIN moods USING (m) GROUP BY 1",
    ] {
        assert!((8000..9000).contains(&slow_work(session, query)[0]), "{query}");
    }
    // A time that only bytes hold makes its segment or patch odd. The last segment has 808 rows.
    run(session, "UPDATE e SET n = 1e-3, at = '294276-01-01' WHERE id = 8700");
    check_slow_work(session, &[("SELECT extract(year FROM at), sum(n), min(at) FROM e GROUP BY 1", 809, 2 * 809)]);
    // A computed time beyond Arrow's calendar has no column, so the row engine answers.
    assert!(check(session, "SELECT date_trunc('year', at), sum(n) FROM e GROUP BY 1").contains("not used"));
}

#[test]
fn an_odd_value_does_not_slow_other_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    // One partition has a NaN, one has another scale, and one is empty.
    run(
        session,
        "CREATE TABLE p (id int, k int, n numeric, day date) PARTITION BY LIST (k);
        CREATE TABLE p0 PARTITION OF p FOR VALUES IN (0); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
        CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2); CREATE TABLE p3 PARTITION OF p FOR VALUES IN (3);
        INSERT INTO p SELECT g, g % 2, g * 0.125, '2024-01-01'::date + g FROM generate_series(1, 600) g;
        INSERT INTO p VALUES (0, 1, 'NaN', 'infinity'), (-1, 2, 0.3, NULL); ANALYZE p",
    );
    let queries = [
        ("SELECT k, sum(n), count(DISTINCT n), count(*) FROM p GROUP BY 1", 1, 0),
        ("SELECT id, n FROM p ORDER BY n DESC LIMIT 2", 5, 0),
        ("SELECT extract(year FROM day), count(*) FROM p GROUP BY 1", 0, 2),
    ];
    check_slow_work(session, &queries);
}

#[test]
fn long_vectors_are_left_to_the_row_engine_unless_few_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE EXTENSION vector; CREATE TABLE items (id int PRIMARY KEY, kind int, v vector(400));
        INSERT INTO items SELECT g, g % 100, ARRAY[g % 97, g % 89]::vector || (SELECT array_fill(1, ARRAY[398])::vector)
        FROM generate_series(1, 12000) g; ANALYZE items",
    );
    let near = format!("'[{}]'", ["7"; 400].join(","));
    for (condition, is_columnar) in [("true", false), ("kind = 3", true)] {
        let query = format!("SELECT id FROM items WHERE {condition} ORDER BY v <-> {near}, id LIMIT 5");
        assert!(check(session, &query).contains("Custom Scan"));
        let explained = run(session, &format!("SET alluvium.columnar = on; EXPLAIN {query}")).join("\n");
        assert_eq!(explained.contains("Custom Scan"), is_columnar, "{explained}");
    }
}
