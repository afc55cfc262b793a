//! After a change of a column's type, the definitions that read the column have the text and the meaning that they have on PostgreSQL.

use super::{Scene, connect};
use crate::harness::postgres::Postgres;

/// The old and the new type of `x`, a value for it, and conditions. The column `y` is like `x`.
const CASES: &[(&str, &str, &str, &[&str])] = &[
    ("varchar(9)", "citext", "A", &["x ~ '^a'", "x IN ('a', 'b')", "x = y", "(x, y) >= ('a', 'a')"]),
    ("varchar(9)", "letter", "A", &["x IN ('a', 'b')", "x LIKE 'a%'", "x COLLATE \"C\" > 'B'"]),
    ("citext", "text", "A", &["x = 'a'"]),
    ("numeric", "int", "1", &["x / 2 > 0", "x / y > 0"]),
    ("int", "text", "2", &["x > 0.5", "x BETWEEN SYMMETRIC 0.5 AND 3.5"]),
    ("numeric", "real", "0.1", &["x IN (0.1, 0.2)"]),
];
const USES: &[&str] = &[
    "ALTER TABLE r ADD CHECK (?)",
    "CREATE UNIQUE INDEX ON r ((?)) WHERE ?",
    "ALTER TABLE r ADD EXCLUDE (y WITH =) WHERE (?)",
    "CREATE STATISTICS s ON (?), y FROM r",
];
const DEFINITIONS: &str = "
    SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'r'::regclass;
    SELECT pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = 'r'::regclass;
    SELECT translate(pg_get_statisticsobjdef(oid), '()', '') FROM pg_statistic_ext";

#[test]
fn definitions_keep_their_casts() {
    let postgres = Postgres::start();
    let mut reference = connect(postgres.address);
    let mut scene = Scene::start(&[]);
    for session in [&mut reference, &mut scene.other] {
        session.text("CREATE EXTENSION citext; CREATE TYPE letter AS ENUM ('a', 'A')");
    }
    for (old, new, value, conditions) in CASES {
        let one = format!("ALTER TABLE r ALTER x TYPE {new} USING x::{new}");
        let both = format!("{one}, ALTER y TYPE {new} USING y::{new}");
        let insert = format!("INSERT INTO r SELECT '{value}', '{}' FROM generate_series(1, 2)", value.to_lowercase());
        for definition in conditions.iter().flat_map(|condition| USES.iter().map(|form| form.replace('?', condition))) {
            for change in [&one, &both] {
                let [expected, found] = [&mut reference, &mut scene.other].map(|session| {
                    session.text(&format!("BEGIN; CREATE TABLE r (x {old}, y {old}); {definition}"));
                    [change.as_str(), DEFINITIONS, &insert, "ROLLBACK"].map(|step| {
                        let reply = session.run(step);
                        (reply.state().map(str::to_owned), reply.rows)
                    })
                });
                assert_eq!(found, expected, "{old}: {definition}; {change}");
            }
        }
    }
}

#[test]
fn a_wider_type_needs_no_rewrite_and_keeps_partial_indexes_usable() {
    let mut scene = Scene::start(&[]);
    let session = &mut scene.migrator;
    session.text(
        "CREATE TABLE r (s varchar(9), n int); CREATE UNIQUE INDEX ON r (s) WHERE s IN ('a', 'b') AND n IN (1, 2)",
    );
    for (length, is_kept) in [(20, true), (5, false)] {
        let plan = session.text(&format!("EXPLAIN ALTER TABLE r ALTER s TYPE varchar(20) USING s::varchar({length})"));
        assert_eq!(plan.contains("catalog only"), is_kept, "{plan}");
    }
    for change in ["s TYPE varchar(20)", "n TYPE bigint", "s TYPE text"] {
        session.text(&format!("ALTER TABLE r ALTER {change}"));
        session.text("INSERT INTO r VALUES ('a', 1) ON CONFLICT (s) WHERE s IN ('a', 'b') AND n IN (1, 2) DO NOTHING");
    }
}

#[test]
fn a_key_keeps_the_equality_of_its_operator_class() {
    let postgres = Postgres::start();
    let mut reference = connect(postgres.address);
    let mut scene = Scene::start(&[]);
    for session in [&mut reference, &mut scene.other] {
        session.text("CREATE EXTENSION citext");
    }
    for (old, class, new) in [
        ("text", "text_pattern_ops", "citext"),
        ("varchar", "varchar_pattern_ops", "citext"),
        ("varchar", "varchar_ops", "citext"),
        ("text", "text_ops", "citext"),
        ("citext", "text_ops", "citext"),
        ("citext", "text_pattern_ops", "text"),
        ("citext", "citext_pattern_ops", "text"),
        ("char(3)", "bpchar_pattern_ops", "text"),
        ("char(3)", "bpchar_pattern_ops", "citext"),
        ("text", "text_pattern_ops", "char(3)"),
        ("text", "text_pattern_ops", "name"),
    ] {
        for unique in ["", "UNIQUE"] {
            let change = format!("ALTER TABLE r ALTER x TYPE {new}, ALTER y TYPE {new}");
            let mut steps = vec![
                change.as_str(),
                "INSERT INTO r VALUES ('A', 'A'), ('a ', 'a') ON CONFLICT DO NOTHING RETURNING x",
                "SELECT x FROM r WHERE x::text LIKE 'a%' ORDER BY x::text COLLATE \"C\"",
                "SELECT count(*) FROM r WHERE x = 'a'",
            ];
            // A key whose equality matters is shown with a cast.
            if unique.is_empty() && class.ends_with("_pattern_ops") {
                steps.insert(1, DEFINITIONS);
            }
            let [expected, found] = [&mut reference, &mut scene.other].map(|session| {
                session.text(&format!(
                    "BEGIN; CREATE TABLE r (x {old}, y {old}); INSERT INTO r VALUES ('a', 'a');
                    CREATE {unique} INDEX ON r (x {class}, y {class}); SET LOCAL enable_seqscan = off"
                ));
                let replies = steps.iter().copied().chain(["ROLLBACK"]).map(|step| session.run(step));
                Vec::from_iter(replies.map(|reply| (reply.state().map(str::to_owned), reply.rows)))
            });
            assert_eq!(found, expected, "{old} to {new}: {unique} {class}");
        }
    }
    let session = &mut scene.other;
    session.text("CREATE TABLE r (x text); CREATE UNIQUE INDEX ON r (x text_pattern_ops)");
    session.text("CREATE TABLE s (x text REFERENCES r (x))");
    assert_eq!(session.run("ALTER TABLE r ALTER x TYPE citext").state(), Some("0A000"));
}
