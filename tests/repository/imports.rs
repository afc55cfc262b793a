//! The direction of imports between the top-level modules of a crate.
//!
//! A path counts wherever it stands in the code, not only in a `use`. Tests may import what they like. The check reads text, so it does
//! not see the call of a method that a higher module has added to a lower module's type.

use std::collections::{BTreeMap, BTreeSet};

use super::{is_test, read, report, texts};

/// Crates with their top-level modules, lowest first. A module may import from those before it. An item that `lib.rs` defines stands
/// above all modules, and an item that it re-exports counts for the module that defines it.
const MODULE_ORDERS: &[(&str, &[&str])] = &[
    (
        "compute/engine",
        &[
            "threads",
            "blocking",
            "sync",
            "positions",
            "snapshot",
            "writes",
            "backpressure",
            "cache",
            "config",
            "dependency",
            "log",
            "lock",
            "serializable",
            "private",
            "feed",
            "sequencer",
            "standby",
            "engine",
            "transaction",
            "feed_access",
            "background",
            "compute",
        ],
    ),
    (
        "compute/wire",
        &[
            "allowed_roles",
            "limits",
            "frontend",
            "backend",
            "rows",
            "logins",
            "departure",
            "client_gone",
            "watchdog",
            "placement",
            "hooks",
            "access",
            "session_counts",
            "branches",
            "gateway",
            "held_answers",
            "connection",
            "config",
            "port",
            "memory_listener",
        ],
    ),
    (
        "sql/session",
        &["format", "plans", "features", "context", "runner", "routines", "client", "functions", "callbacks"],
    ),
];

/// The code of a file, without its comment lines and without the unit tests at its end.
fn code_of(source: &str) -> String {
    let product = source.split_once("\n#[cfg(test)]\nmod tests {").map_or(source, |(product, _)| product);
    product.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_' || character == '*'
}

fn first_name(text: &str) -> &str {
    text.trim_start().split(|character| !is_in_name(character)).next().unwrap_or_default()
}

/// The first name of a path, or of each path in a group such as `{a::{b, c}, d}`.
fn heads(paths: &str) -> Vec<&str> {
    if !paths.starts_with('{') {
        return vec![first_name(paths)];
    }
    let mut found = Vec::new();
    let mut depth = 0;
    for (at, character) in paths.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        match (depth, character) {
            (0, _) => break,
            (1, '{' | ',') => found.push(first_name(&paths[at + 1..])),
            _ => {}
        }
    }
    // A group may end with a comma.
    found.retain(|name| !name.is_empty());
    found
}

/// The names in the crate's root that some code uses. Its module lies `depth` levels below the root.
fn names_of_root(code: &str, depth: usize) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for prefix in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&prefix).filter(|(at, _)| !code[..*at].ends_with(is_in_name)) {
            found.extend(heads(&code[at + prefix.len()..]));
        }
    }
    found
}

/// The names that the code of a `lib.rs` imports, each with the first name of its path.
fn reexports(code: &str) -> BTreeMap<&str, &str> {
    let mut found = BTreeMap::new();
    for (_, path) in code.split(';').filter_map(|item| item.split_once("use ")) {
        let path = path.trim_start_matches("crate::").trim_start_matches("self::");
        let names = path.split([',', '}']).filter_map(|part| part.rsplit(|character| !is_in_name(character)).next());
        found.extend(names.filter(|name| !name.is_empty()).map(|name| (name, first_name(path))));
    }
    found
}

#[test]
fn paths_are_found_in_all_their_forms() {
    let source = "use crate::{a::{x, y}, B,\n};\nuse super::x;\nsuper::super::c::f();\n// crate::x\n#[cfg(test)]\nmod tests { crate::x }";
    assert_eq!(names_of_root(&code_of(source), 2), BTreeSet::from(["B", "a", "c"]));
    assert_eq!(
        reexports("mod a;\npub use a::x::{B, C};\nuse self::d::E;"),
        BTreeMap::from([("B", "a"), ("C", "a"), ("E", "d")])
    );
}

#[test]
fn modules_import_only_from_those_below_them() {
    let sources = texts(&[".rs"]);
    let mut offenders = Vec::new();
    for (folder, order) in MODULE_ORDERS {
        let prefix = format!("{folder}/src/");
        let root = code_of(&read(&format!("{prefix}lib.rs")));
        let reexported = reexports(&root);
        let rank = |module: &str| order.iter().position(|known| *known == module);
        let mut modules = BTreeSet::new();
        for (path, source) in sources.iter().filter(|(path, _)| !is_test(path)) {
            let Some(inner) = path.strip_prefix(&prefix).filter(|inner| *inner != "lib.rs") else { continue };
            let module = first_name(inner);
            modules.insert(module);
            let depth = inner.trim_end_matches("/mod.rs").split('/').count();
            for name in names_of_root(&code_of(source), depth) {
                let imported = rank(name).or_else(|| rank(reexported.get(name)?));
                if imported.is_none() || imported > rank(module) {
                    offenders.push(format!("{path}: imports `{name}`"));
                }
            }
        }
        assert_eq!(modules, order.iter().copied().collect(), "the order of {folder} lists exactly its modules");
    }
    report("a module imports only from the modules below it", &offenders);
}
