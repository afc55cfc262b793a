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
