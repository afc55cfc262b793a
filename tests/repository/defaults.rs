//! No default stands in for a missing session, or for the time zone rules that the operator has chosen.

use super::{is_test, read, report, texts};

/// The traits through which SQL reaches its session and its transaction, with their files.
const SESSION_TRAITS: &[(&str, &str)] = &[
    ("sql/base/src/store/locks.rs", "ObjectLocks"),
    ("sql/base/src/store/row_locks.rs", "RowLocks"),
    ("sql/base/src/store/snapshots.rs", "SnapshotControl"),
    ("sql/base/src/store/statement/locks.rs", "StatementLocks"),
    ("sql/base/src/store/statement/reads.rs", "StatementReads"),
    ("sql/base/src/store/statement/writes.rs", "StatementWrites"),
    ("sql/base/src/store/transaction.rs", "Transaction"),
    ("sql/base/src/store/unique_keys.rs", "UniqueKeys"),
    ("sql/catalog/src/reach/access.rs", "CatalogAccess"),
    ("sql/catalog/src/reach/access.rs", "SessionAccess"),
    ("sql/catalog/src/reach/access.rs", "SnapshotAccess"),
    ("sql/catalog/src/reach/information.rs", "SystemInformation"),
    ("sql/executor/src/large_objects/mod.rs", "LargeObjectSession"),
    ("sql/executor/src/runner.rs", "StatementRunner"),
    ("sql/plpgsql/src/host.rs", "Host"),
    ("sql/types/src/data_type/lookup.rs", "TypeLookup"),
    ("sql/types/src/functions/framework/context/eval.rs", "Dispatcher"),
    ("sql/types/src/functions/framework/context/lookups.rs", "Lookups"),
];

/// Returns the methods of a trait that have a body.
fn methods_with_bodies(source: &str, name: &str) -> Vec<String> {
    let heads = [format!("pub trait {name} "), format!("pub trait {name}:")];
    let from_head = source.lines().skip_while(|line| !heads.iter().any(|head| line.starts_with(head)));
    let code: String =
        from_head.take_while(|line| *line != "}").filter(|line| !line.trim_start().starts_with("//")).collect();
    assert!(!code.is_empty(), "the trait {name} is not in its file");
    let with_bodies = code.split(" fn ").skip(1).filter(|method| method.contains('{'));
    with_bodies.map(|method| method.chars().take_while(|letter| *letter != '(').collect()).collect()
}

#[test]
fn the_traits_of_the_session_have_no_default_bodies() {
    assert_eq!(methods_with_bodies("pub trait T {\n    fn a();\n    fn b() {}\n}\n", "T"), ["b"]);
    let mut offenders = Vec::new();
    for (path, name) in SESSION_TRAITS {
        offenders.extend(methods_with_bodies(&read(path), name).iter().map(|method| format!("{path}: {method}")));
    }
    report("a context that forgets a method must not compile, because a default could allow too much", &offenders);
}

#[test]
fn the_program_takes_no_substitute_for_a_session_or_for_its_time_zones() {
    let words = ["superuser_context(", "TimeZone::get(", "tz::db(", ".in_tz(", "chrono_tz"];
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]) {
        if !is_test(&path) {
            offenders.extend(words.iter().filter(|word| text.contains(**word)).map(|word| format!("{path}: {word}")));
        }
    }
    report("privileges come from a session, and time zones from `ZoneRules`", &offenders);
}
