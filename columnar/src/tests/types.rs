//! Segments that hold a column in different forms, and paths of documents.
//! `tests/differential/types.grammar` compares all types with PostgreSQL on small tables.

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
    let session = &mut connect(&server_with(&Arc::default(), directory.path(), (20_000, MUCH), None));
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
    let session = &mut connect(&server_with(&Arc::default(), directory.path(), (MUCH, MUCH), None));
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

/// Checks a query, and returns the rows that were converted to bytes and the values that were computed row by row.
fn slow_work(session: &mut Session, query: &str) -> [usize; 2] {
    let explained = check(session, query);
    assert!(explained.contains("changed rows") && !explained.contains("not used"), "{query}\n{explained}");
    [" rows converted to bytes", " values computed row by row"].map(|unit| {
        explained.split_once(unit).map_or(0, |(before, _)| before.rsplit(' ').next().unwrap().parse().unwrap())
    })
}

#[test]
fn an_odd_value_slows_only_its_segment() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&Arc::default(), directory.path(), (MUCH, MUCH), None));
    run(session, EVENTS);
    run(
        session,
        "CREATE TABLE moods AS SELECT m, m::text AS name FROM unnest(enum_range(NULL::mood)) m; ANALYZE moods",
    );
    // The last segment has 808 rows. Of its rows only the infinite ones are left to the row engine.
    run(
        session,
        "UPDATE e SET n = 'NaN', at = 'infinity' WHERE id = 8500; UPDATE e SET at = '-infinity' WHERE id = 8600",
    );
    for (query, by_rows) in [
        ("SELECT sum(n), avg(n * 2), min(n), max(n), stddev(n), count(n), count(DISTINCT u) FROM e", 0),
        ("SELECT n, count(*), sum(id) FILTER (WHERE n > 3) FROM e WHERE n <> 1 GROUP BY n", 0),
        ("SELECT DISTINCT n FROM e", 0),
        ("SELECT name, n > 5, sum(n) FROM e JOIN moods USING (m) GROUP BY ROLLUP (1, 2)", 0),
        ("SELECT date_trunc('month', at), sum(n) FROM e GROUP BY 1", 0),
        // Two rows and two fields, each computed as a key and as the value that the group shows.
        ("SELECT extract(year FROM at), date_part('month', at), max(n) FROM e GROUP BY 1, 2", 8),
        ("SELECT id FROM e WHERE extract(year FROM at::date) > 2024", 2),
        ("SELECT id FROM e ORDER BY date_part('epoch', at) DESC LIMIT 3", 2),
    ] {
        let [widened, computed] = slow_work(session, query);
        assert!(widened == 0 && computed <= by_rows, "{query}: {widened} converted, {computed} by rows");
    }
    // In the same segment: a number with another scale, and a time that only bytes hold.
    run(session, "UPDATE e SET n = 1e-3, at = '294276-01-01' WHERE id = 8700");
    let [widened, computed] = slow_work(session, "SELECT extract(year FROM at), sum(n), min(at) FROM e GROUP BY 1");
    assert!(widened <= 809 && computed <= 2 * 809, "{widened} converted, {computed} by rows");
    // A computed time beyond Arrow's calendar has no column, so the row engine answers.
    assert!(check(session, "SELECT date_trunc('year', at), sum(n) FROM e GROUP BY 1").contains("not used"));
    // The distinct values of the two kinds of segments have different keys, so all are read as bytes.
    assert!(slow_work(session, "SELECT count(DISTINCT n) FROM e")[0] >= 8192);
}
