//! Repository style checks. They read the repository's files and Cargo's dependency graph.
//!
//! Each test lists *all* offenders, with the file and the rule, so that one run is enough to mend them.

mod defaults;
mod dependencies;
mod imports;
mod manual;
mod scripts;
mod style;
mod workspace;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use self::workspace::{MEMBERS, member};

/// Crates, lowest first: one may depend on those before it.
const CRATES: &[&str] = &[
    "proto",
    "proto/transport",
    "storage",
    "storage/blocking",
    "storage/objects",
    "storage/layers",
    "logstore/api",
    "logstore",
    "pageserver/api",
    "pageserver/directory",
    "pageserver",
    "control/cluster",
    "compute/pagecache",
    "compute/cachenode",
    "control/backup",
    "sql/base",
    "protocol",
    "compute/engine",
    "sql/vector",
    "sql/spatial",
    "sql/syntax",
    "sql/types",
    "sql/catalog",
    "sql/planner",
    "sql/executor",
    "sql/settings",
    "sql/ddl",
    "sql/plpgsql",
    "sql/decoding",
    "sql/monitoring",
    "sql/notifications",
    "sql/session",
    "services/advisor",
    "services/jobs",
    "services/maintenance",
    "services/replication",
    "sql",
    "compute/budgets",
    "compute/failover",
    "compute/wire",
    "compute/http",
    "compute/gateway",
    "compute/node",
    "compute/columnar",
    "control/import",
    "control/api",
    "control/process",
    "control/ctl",
    "server/admin",
    "server/frontend",
    "server/embedded",
    "benches/workload",
    "alluvium",
    "tests/features",
    "tests/faults/attacks",
    "tests/history",
    "tests/sql/schedules",
    "tests/sim",
];

/// The top-level folders that hold crates, lowest first.
const FOLDERS: &[&str] = &[
    "proto",
    "storage",
    "logstore",
    "pageserver",
    "sql",
    "protocol",
    "services",
    "control",
    "compute",
    "server",
    "benches",
    "alluvium",
    "tests",
];

/// Text that must not stand in a crate's own code (its tests aside), with the reason.
const FORBIDDEN_TEXT: &[(&str, &[&str], &str)] = &[
    ("storage", &["tokio::net", "std::net", "TcpStream"], "storage opens no socket"),
    ("storage", &["Instant::now", "SystemTime::now"], "storage reads no clock"),
    ("sql", &["thread_local!"], "a statement's context is passed, since its thread may change"),
    ("services", &["thread_local!"], "a statement's context is passed, since its thread may change"),
    ("sql", &["tokio::", "std::net", "TcpStream"], "sql opens no socket and starts no task"),
    ("services", &["tokio::net", "std::net", "TcpStream"], "the client in `protocol` has the sockets"),
    (
        "logstore",
        &["storage::page", "storage::btree", "storage::record", "storage::row", "storage::key"],
        "the log service knows bytes, epochs and positions, never pages",
    ),
    ("logstore", &["SystemTime"], "the log service knows no wall clock"),
    ("logstore/src/core", &["std::fs", "std::thread", "tokio::", "Instant::now"], "the Raft core does no I/O"),
    (
        "logstore/src/state_machine",
        &["std::fs", "std::thread", "tokio::", "Instant::now"],
        "the state machine does no I/O",
    ),
    (
        "compute/http/src",
        &["TcpStream::connect", "lookup_host"],
        "the HTTP port contacts no address that a client names",
    ),
    ("compute/engine/src", &["std::fs::", "tokio::fs"], "compute keeps no durable local state"),
    (
        "compute/failover/src",
        &["tokio::net", "std::net", "SystemTime", "WallClock::default"],
        "the host has the sockets and the clock",
    ),
    (
        "compute/node/src",
        &["tokio::net", "std::net", "SystemTime", "WallClock::default", "tokio::spawn", "tokio::task"],
        "the environment has the sockets, the clock and the threads",
    ),
    ("pageserver", &["std::fs::", "tokio::fs"], "a page server's disk is a cache, which `layers` keeps"),
    ("compute/cachenode/src", &["std::fs::", "tokio::fs"], "a cache node has only memory"),
    ("compute/pagecache/src", &["std::fs::", "tokio::fs"], "the host has the disk cache's file"),
    ("control/api/src", &["ObjectStore", "pageserver_api::client", "pageserver::grpc"], "the API calls no tier itself"),
    ("proto/src", &["fn ", "impl "], "proto holds no logic"),
];

/// Of these, DataFusion or Parquet brings a version of its own, whose types never leave it.
const OF_DATAFUSION: &[&str] = &["lz4_flex", "object_store", "parking_lot"];

/// Of these there is one version in the lock file, because their types cross crates.
const SINGLE_VERSION: &[&str] =
    &["arrow", "bytes", "lz4_flex", "metrics", "object_store", "parking_lot", "prost", "tokio", "tonic"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate lies in the workspace").to_owned()
}

/// Every file of the repository with its path from the root, build products and hidden folders aside.
fn files() -> Vec<(String, PathBuf)> {
    fn walk(directory: &Path, root: &Path, found: &mut Vec<(String, PathBuf)>) {
        let entries = fs::read_dir(directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
        for entry in entries {
            let path = entry.expect("a directory's entries can be read").path();
            let name = path.file_name().expect("an entry has a name").to_string_lossy().into_owned();
            let shown = path.strip_prefix(root).expect("found below the root").to_string_lossy().into_owned();
            let hidden = name.starts_with('.') && name != ".ci" && !name.ends_with(".toml");
            if hidden || name == "target" || name == "alluvium-data" {
                continue;
            }
            if path.is_dir() {
                walk(&path, root, found);
            } else {
                found.push((shown, path));
            }
        }
    }
    let root = root();
    let mut found = Vec::new();
    walk(&root, &root, &mut found);
    found.sort();
    assert!(found.len() > 100, "the repository's files are not at {}", root.display());
    found
}

/// Files whose names end so, with their text.
fn texts(suffixes: &[&str]) -> Vec<(String, String)> {
    let matching = files().into_iter().filter(|(shown, _)| suffixes.iter().any(|suffix| shown.ends_with(suffix)));
    matching.filter_map(|(shown, path)| Some((shown, fs::read_to_string(path).ok()?))).collect()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Whether a Rust file holds tests or their help, not the program.
fn is_test(path: &str) -> bool {
    path.starts_with("tests/")
        || ["/tests/", "/tests.rs", "_tests.rs", "/testing/", "/testing.rs", "/benches/"]
            .iter()
            .any(|part| path.contains(part))
}

#[track_caller]
fn report(rule: &str, offenders: &[String]) {
    assert!(offenders.is_empty(), "{rule}:\n  {}", offenders.join("\n  "));
}

#[test]
fn every_file_begins_with_what_it_is_for() {
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]) {
        let header: String = text
            .lines()
            .take_while(|line| line.starts_with("//!"))
            .map(|line| &line[3..])
            .collect::<Vec<_>>()
            .join(" ");
        if header.trim().len() < 4 {
            offenders.push(format!("{path}: no `//!` header that says what the file is for"));
        }
        if text.lines().all(|line| line.trim().is_empty() || line.starts_with("//")) {
            offenders.push(format!("{path}: holds nothing"));
        }
    }
    report("Rust files begin with a header and then hold something", &offenders);
}

/// The binary declares the options of the servers and joins the libraries. Logic in it could be used neither by the simulator nor by
/// `ctl`, and it is compiled last, while the other cores are idle. Meet the limit by moving an idea to a library, not by joining lines.
#[test]
fn the_binary_only_wires() {
    const MAX_BINARY_LINES: usize = 4_000;
    let sources = texts(&[".rs"]).into_iter().filter(|(path, _)| path.starts_with("alluvium/src/"));
    let lines: usize = sources.map(|(_, text)| text.lines().count()).sum();
    assert!((1..=MAX_BINARY_LINES).contains(&lines), "alluvium/src has {lines} of at most {MAX_BINARY_LINES} lines");
}

#[test]
fn each_crate_has_one_name() {
    let aliases = ["extern crate ", "pub use alluvium_"];
    let has_alias = |line: &str| aliases.iter().any(|alias| line.trim_start().starts_with(alias));
    let sources = texts(&[".rs"]).into_iter().filter(|(_, text)| text.lines().any(has_alias));
    let mut offenders: Vec<_> = sources.map(|(path, _)| path).collect();
    for member in MEMBERS.iter() {
        let has_other_name = member.library.as_ref().is_some_and(|library| *library != member.name.replace('-', "_"));
        if has_other_name || member.dependencies.iter().any(|dependency| dependency.is_renamed) {
            offenders.push(format!("{}/Cargo.toml", member.folder));
        }
    }
    report("no crate is renamed or re-exported", &offenders);
}

#[test]
fn no_crate_depends_on_one_above_it() {
    let listed: BTreeSet<&str> = MEMBERS.iter().map(|member| member.folder.as_str()).collect();
    assert_eq!(listed, CRATES.iter().copied().collect(), "this test knows every member of the workspace");
    let mut offenders = Vec::new();
    for (rank, folder) in CRATES.iter().enumerate() {
        let used = member(folder).dependencies.iter().filter_map(|dependency| dependency.member());
        // The crates of `tests/` help the tests of any other.
        for used in used.filter(|used| used.top_folder() != "tests") {
            if CRATES[rank..].contains(&used.folder.as_str()) {
                offenders.push(format!("{folder}: {}", used.folder));
            }
        }
    }
    report("a crate imports only what stands below it", &offenders);
}

/// The dependencies of tests do not count. The tests of SQL, for example, run on the real transaction engine.
#[test]
fn top_level_folders_import_in_one_direction() {
    let mut offenders = Vec::new();
    let rank = |folder: &str| {
        FOLDERS
            .iter()
            .position(|known| *known == folder)
            .unwrap_or_else(|| panic!("{folder}/ has no place in the order"))
    };
    for member in MEMBERS.iter() {
        let normal = member.dependencies.iter().filter(|dependency| dependency.is_normal);
        for used in normal.filter_map(|dependency| dependency.member()) {
            if rank(used.top_folder()) > rank(member.top_folder()) {
                offenders.push(format!("{}: {}", member.folder, used.folder));
            }
        }
    }
    report("a top-level folder imports only those before it", &offenders);
}

#[test]
fn all_tests_build_with_the_same_features() {
    let unifier = member("tests/features");
    let is_unified = |name: &str| unifier.dependencies.iter().any(|dependency| dependency.name == name);
    let mut offenders = Vec::new();
    // The unifier depends on `proto`, for its build dependencies.
    for member in MEMBERS.iter().filter(|member| !["proto", "tests/features"].contains(&member.folder.as_str())) {
        let dependencies = &member.dependencies;
        if !dependencies.is_empty() && !dependencies.iter().any(|dependency| dependency.name == unifier.name) {
            offenders.push(format!("{}: lacks the dev-dependency `{}`", member.folder, unifier.name));
        }
        for missing in dependencies.iter().filter(|used| used.member().is_none() && !is_unified(&used.name)) {
            offenders.push(format!("{}: {} is not in tests/features/Cargo.toml", member.folder, missing.name));
        }
    }
    report("tests/features unifies the features of all dependencies", &offenders);
}

#[test]
fn sources_lack_what_they_promise_to_lack() {
    let mut offenders = Vec::new();
    let missing = FORBIDDEN_TEXT.iter().filter(|(folder, ..)| !root().join(folder).exists());
    offenders.extend(missing.map(|(folder, ..)| format!("{folder}: has a rule and does not exist")));
    for (path, text) in texts(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path)) {
        for (folder, forbidden, reason) in FORBIDDEN_TEXT {
            // The second file has a thread-local value only in its test, which needs a destructor that runs after a thread's body.
            let may_be_local = ["sql/base/src/supervision.rs", "sql/base/src/thread.rs"].contains(&path.as_str());
            let is_excused = may_be_local && *forbidden == ["thread_local!"];
            if is_excused || path != *folder && !path.starts_with(&format!("{folder}/")) {
                continue;
            }
            for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
                for word in forbidden.iter().filter(|word| line.contains(**word)) {
                    offenders.push(format!("{path}:{}: {word}: {reason}", number + 1));
                }
            }
        }
    }
    report("absences that ARCHITECTURE.md promises", &offenders);
}

/// The numbers of the lines that start a thread or a task, or poll a future on a runtime, without a comment above them that gives the
/// reason. A comment that excuses nothing counts too. Unit tests at the end of the file are left out.
fn unsupervised_work(source: &str) -> Vec<usize> {
    const WAYS: [&str; 6] = ["spawn", "Spawn", "new_multi_thread", "rayon", "pthread_create", ".block_on("];
    let begins_module = |line: &str| line.starts_with("mod ") && line.ends_with('{');
    let mut marks = source.match_indices("\n#[cfg(test)]").map(|(at, _)| at);
    let tests = marks.find(|at| source[*at..].lines().nth(2).is_some_and(begins_module));
    let mut found = Vec::new();
    let mut excuse = None;
    for (number, line) in (1..).zip(source[..tests.unwrap_or(source.len())].lines().map(str::trim)) {
        if line.starts_with("// UNSUPERVISED: ") {
            excuse = Some(number);
        } else if !line.starts_with("//") {
            let starts_work = WAYS.iter().any(|way| line.replace("fn spawn", "").contains(way));
            match excuse.take() {
                None if starts_work => found.push(number),
                Some(comment) if !starts_work => found.push(comment),
                _ => {}
            }
        }
    }
    found
}

/// Clippy's list of banned methods is one for the whole workspace, and the other tiers run no statements.
#[test]
fn statements_reach_other_threads_only_by_a_handoff() {
    const REACHED: [&str; 6] = ["sql/", "protocol/", "services/", "compute/", "server/frontend/", "storage/"];
    /// The first has no SQL, and the second is the model of a test.
    const NOT_REACHED: [&str; 2] = ["compute/failover/", "compute/engine/src/sync/model.rs"];
    assert_eq!(
        unsupervised_work("a.spawn(b);\n// UNSUPERVISED: c\nspawn_blocking(d);\n// UNSUPERVISED: e\nf();"),
        [1, 4]
    );
    assert_eq!(unsupervised_work("\n#[cfg(test)]\nmod a;\nspawn(b);\n#[cfg(test)]\nmod c {\nspawn(d);"), [4]);
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path)) {
        let is_in = |folder: &&str| path.starts_with(folder);
        if REACHED.iter().any(is_in) && !NOT_REACHED.iter().any(is_in) {
            offenders.extend(unsupervised_work(&text).into_iter().map(|number| format!("{path}:{number}")));
        }
    }
    report(
        "work reaches another thread through `alluvium_base::handoff`, or `// UNSUPERVISED:` says why not",
        &offenders,
    );
}

#[test]
fn arrays_and_rows_are_made_by_the_builder() {
    const EXCUSED: [&str; 11] = [
        // The builder itself.
        "sql/types/src/value/",
        "sql/types/src/data_type/row_type.rs",
        // Values that exist already. One that was stored under a larger memory limit must stay readable.
        "sql/types/src/codec/",
        "sql/types/src/collation/mod.rs",
        "sql/types/src/functions/documents/sql_json/table.rs",
        "sql/executor/src/spill/codec.rs",
        "sql/plpgsql/src/trigger.rs",
        // Values that the catalog, the samples or the dimensions of a cube bound.
        "sql/catalog/src/system/",
        "sql/ddl/src/trigger/event/journal.rs",
        "services/advisor/src/views.rs",
        "sql/types/src/functions/extensions/cube/functions.rs",
    ];
    let is_excused = |path: &str| is_test(path) || EXCUSED.iter().any(|start| path.starts_with(start));
    let is_unchecked = |text: &str| text.contains("Array::unchecked") || text.contains("Record::unchecked");
    let offenders = texts(&[".rs"]).into_iter().filter(|(path, text)| is_unchecked(text) && !is_excused(path));
    report("a new array or row is made by `Parts`", &offenders.map(|(path, _)| path).collect::<Vec<_>>());
}

#[test]
fn one_version_of_what_crosses_crates() {
    let lock = read("Cargo.lock");
    let mut versions = BTreeMap::<&str, usize>::new();
    for name in lock.lines().filter_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"')) {
        *versions.entry(name).or_default() += 1;
    }
    let allowed = |name: &str| 1 + usize::from(OF_DATAFUSION.contains(&name));
    let twice = SINGLE_VERSION.iter().filter(|name| versions.get(**name).is_some_and(|&count| count > allowed(name)));
    report("one version each in Cargo.lock", &twice.map(|name| (*name).to_owned()).collect::<Vec<_>>());
}

#[test]
fn one_version_number_everywhere() {
    let version = &member("alluvium").version;
    let others = MEMBERS.iter().filter(|member| member.version != *version);
    let mut offenders: Vec<_> = others.map(|member| format!("{}: has another version", member.folder)).collect();
    let changelog = read("CHANGELOG.md");
    let mut releases = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    if !releases.next().is_some_and(|newest| newest.starts_with(&format!("{version} ("))) {
        offenders.push("CHANGELOG.md: begins with another version".to_owned());
    }
    offenders
        .extend(releases.filter(|older| older.contains("unreleased")).map(|older| format!("CHANGELOG.md: {older}")));
    if !read("deploy/helm/alluvium/Chart.yaml").contains(&format!("\nversion: {version}\nappVersion: {version}\n")) {
        offenders.push("deploy/helm/alluvium/Chart.yaml: has another version".to_owned());
    }
    for (manifest, key) in [("python/pyproject.toml", "\nversion ="), ("node/package.json", "\"version\":")] {
        if !read(&format!("packages/{manifest}")).contains(&format!("{key} \"{version}\"")) {
            offenders.push(format!("packages/{manifest}: has another version"));
        }
    }
    // The OpenAPI document has its crate's version unless it names one.
    if read("control/api/src/admin/openapi.rs").contains("version =") {
        offenders.push("control/api/src/admin/openapi.rs: names a version".to_owned());
    }
    report(&format!("the version is {version} everywhere"), &offenders);
}

/// A failed fsync makes untrue what rests on one, and each of these has its test. Caches and temporary files sync
/// nothing, because nothing rests on them.
#[test]
fn only_the_log_the_local_object_store_and_secrets_are_synced() {
    const SYNCING: [&str; 3] =
        ["control/ctl/src/secrets/mod.rs", "logstore/src/disk/local.rs", "storage/objects/src/durable_local.rs"];
    let calls = ["sync_all", "sync_data", "fsync(", "fdatasync(", "syncfs("];
    let sources = texts(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path));
    let syncing = sources.filter(|(_, text)| calls.iter().any(|call| text.contains(call))).map(|(path, _)| path);
    let syncing: BTreeSet<String> = syncing.collect();
    assert_eq!(syncing.iter().map(String::as_str).collect::<Vec<_>>(), SYNCING);
}

/// The gate runs only on Linux. Code for one system would compile on another and then misbehave, so it is kept where a reader finds it.
#[test]
fn only_modules_named_system_differ_between_systems() {
    // The catalog's module of that name holds the system catalogs.
    let is_system = |path: &str| path.ends_with("/src/system.rs") || path.contains("/src/system/");
    let is_exempt = |path: &str| is_test(path) || is_system(path) && !path.starts_with("sql/catalog/");
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]).into_iter().filter(|(path, _)| !is_exempt(path)) {
        for (number, line) in (1..).zip(text.lines().map(str::trim_start)) {
            let is_program = !line.starts_with("//") && !line.starts_with("#[cfg(all(test, ");
            if is_program && ["\"/proc/", "\"/proc\"", "target_os"].iter().any(|word| line.contains(word)) {
                offenders.push(format!("{path}:{number}: {line}"));
            }
        }
    }
    report("only a crate's module `system` names `/proc` or `target_os`", &offenders);
}

#[test]
fn nothing_is_left_undone() {
    // Put together here, so that this file does not find itself.
    let forbidden =
        [concat!("#[ig", "nore"), concat!("to", "do!("), concat!("unimpl", "emented!("), concat!("db", "g!(")];
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]) {
        for (number, line) in text.lines().enumerate() {
            for word in forbidden.iter().filter(|word| line.contains(**word)) {
                offenders.push(format!("{path}:{}: {word}", number + 1));
            }
        }
    }
    report("no ignored tests and no stubs", &offenders);
}

/// `test = false` in a manifest saves the second compilation of a crate, but Cargo then ignores its unit tests without a warning.
#[test]
fn no_unit_test_is_in_a_crate_that_builds_none() {
    let sources = texts(&[".rs"]);
    let mut offenders = Vec::new();
    for name in MEMBERS.iter().filter(|member| !member.builds_unit_tests).map(|member| &member.folder) {
        // `cargo clippy --all-targets` would still check the crate a second time, as a benchmark. Cargo's metadata lacks that flag.
        let manifest = read(&format!("{name}/Cargo.toml"));
        let count = |setting: &str| manifest.lines().filter(|line| *line == setting).count();
        if count("bench = false") < count("test = false") {
            offenders.push(format!("{name}/Cargo.toml: `test = false` without `bench = false`"));
        }
        for (path, text) in sources.iter().filter(|(path, _)| path.starts_with(&format!("{name}/src/"))) {
            for (number, line) in text.lines().enumerate() {
                if ["#[test]", "::test]", "::test(", "cfg(test)"].iter().any(|mark| line.contains(mark)) {
                    offenders.push(format!("{path}:{}: {}", number + 1, line.trim()));
                }
            }
        }
    }
    report("a crate with `test = false` has no unit tests, because they would never run", &offenders);
}

/// The numbers of the lines at which code blocks begin that rustdoc would run as tests: fenced blocks that are not marked as `text`,
/// and indented blocks.
fn doc_tests(source: &str) -> Vec<usize> {
    let mut found = Vec::new();
    let mut is_in_fence = false;
    let mut is_after_blank = true;
    for (number, line) in source.lines().enumerate() {
        let line = line.trim_start();
        let Some(text) = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")) else {
            is_after_blank = true;
            continue;
        };
        let fence = ["```", "~~~"].iter().find_map(|fence| text.trim().strip_prefix(fence));
        let is_test = match fence {
            Some(language) => language != "text",
            // One space follows the comment's mark, and four more begin a block.
            None => is_after_blank && text.starts_with("     "),
        };
        if is_test && !is_in_fence {
            found.push(number + 1);
        }
        is_in_fence ^= fence.is_some();
        is_after_blank = text.trim().is_empty();
    }
    found
}

/// The gate runs no doc tests, because that would start rustdoc for every crate.
#[test]
fn no_doc_comment_holds_a_test() {
    assert_eq!(doc_tests("/// ```\n/// f();\n/// ```\n///\n///     g();\n//! ```rust\n//! ```"), [1, 5, 6]);
    assert_eq!(doc_tests("//! ```text\n//!\n//!      a picture\n//! ```\n//! - an item\n//!     goes on"), [0; 0]);
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs"]) {
        offenders.extend(doc_tests(&text).into_iter().map(|number| format!("{path}:{number}")));
    }
    report("a code block in a doc comment is fenced and marked as `text`; examples belong in tests", &offenders);
}

#[test]
fn nothing_tells_where_it_was_made() {
    let forbidden = [concat!("/ro", "ot/"), concat!("/wo", "rk/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".rs", ".md", ".toml", ".proto", ".sql", ".sh", ".yml", ".svg", "/run", "/compare"]) {
        for (number, line) in text.lines().enumerate() {
            for word in forbidden.iter().filter(|word| line.contains(**word)) {
                offenders.push(format!("{path}:{}: {word}", number + 1));
            }
        }
    }
    report("no paths of a developer's machine", &offenders);
}

#[test]
fn source_files_that_documents_name_exist() {
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".md", "/lib.rs"]) {
        let documented = text.lines().enumerate().filter(|(_, line)| path.ends_with(".md") || line.starts_with("//!"));
        for (number, line) in documented {
            let words = line.split(|character: char| !(character.is_alphanumeric() || "_-./".contains(character)));
            let sources = words.map(|word| word.trim_end_matches('.')).filter(|word| word.contains("/src/"));
            for source in sources.filter(|word| !word.starts_with('.') && !root().join(word).exists()) {
                offenders.push(format!("{path}:{}: {source}", number + 1));
            }
        }
    }
    report("paths of source files in Markdown and in crate documentation exist", &offenders);
}

#[test]
fn every_format_version_is_documented() {
    let document = read("docs/internals/formats.md");
    let mut offenders = Vec::new();
    let mut seen = 0;
    for (path, text) in texts(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path)) {
        for line in text.lines() {
            let Some(constant) =
                line.trim_start_matches("pub ").trim_start_matches("pub(crate) ").strip_prefix("const ")
            else {
                continue;
            };
            let Some((name, value)) = constant.trim_end_matches(';').split_once(": u8 = ") else { continue };
            if !name.ends_with("VERSION") {
                continue;
            }
            seen += 1;
            let told = document.lines().any(|line| {
                line.starts_with('|')
                    && line.contains(&format!("`{path}`"))
                    && line.contains(&format!("`{name}`"))
                    && line.contains(&format!("| {value} |"))
            });
            if !told {
                offenders.push(format!("{path}: {name} = {value}"));
            }
        }
    }
    assert!(seen >= 9, "only {seen} version constants were found; has their form changed?");
    report(
        "docs/internals/formats.md has a row with the file, the constant and its value of every format version",
        &offenders,
    );
}

#[test]
fn every_metric_is_documented() {
    let is_name = |text: &str| {
        // Names of metrics have a subject and a unit: at least two underscores.
        text.starts_with("alluvium_")
            && text.matches('_').count() > 1
            && text.chars().all(|character| character.is_ascii_lowercase() || character == '_')
    };
    let mut in_code = BTreeSet::new();
    for (path, text) in texts(&[".rs"]).into_iter().filter(|(path, _)| !is_test(path)) {
        // There, such names are those of SQL objects.
        let names_objects = path.starts_with("sql/types/") || path.starts_with("sql/catalog/");
        if !names_objects && CRATES.iter().any(|name| path.starts_with(&format!("{name}/src/"))) {
            let quoted = text.lines().flat_map(|line| line.split('"').skip(1).step_by(2));
            in_code.extend(quoted.filter(|text| is_name(text)).map(str::to_owned));
        }
    }
    assert!(in_code.len() > 20, "only {in_code:?} were found; have the metrics moved?");
    let document = read("docs/reference/metrics.md");
    let rows = document.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let documented: BTreeSet<String> = rows.filter(|name| is_name(name)).map(str::to_owned).collect();
    let missing = in_code.difference(&documented).map(|name| format!("{name}: not in docs/reference/metrics.md"));
    let gone = documented.difference(&in_code).map(|name| format!("{name}: documented and not in the code"));
    report("docs/reference/metrics.md tells of every metric", &missing.chain(gone).collect::<Vec<_>>());
}
