//! Forbidden dependencies, checked in the transitive closure of Cargo's graph.
//!
//! Only normal dependencies count, because those of tests and build scripts are not linked into the program. Crates are named
//! without the prefix `alluvium-`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use super::workspace::{cargo, member};
use super::{CRATES, report};

/// Dependencies that the crates in a folder must not have: the absences that ARCHITECTURE.md promises. (Crates of our own that
/// stand above are covered by their order.) The path of a manifest names one crate, without those nested in it.
const FORBIDDEN_DEPENDENCIES: &[(&str, &[&str])] = &[
    // `sql/syntax` is the only parser.
    ("", &["sqlparser", "pg_query"]),
    ("proto/Cargo.toml", &["tokio"]),
    ("proto", &["storage", "serde", "datafusion", "arrow"]),
    ("storage", &["tonic", "axum", "hyper", "raft", "proto", "transport", "rand", "datafusion", "arrow"]),
    ("storage/Cargo.toml", &["tokio", "object_store", "reqwest", "rustls"]),
    ("logstore", &["axum", "object_store", "layers", "rand", "datafusion", "arrow"]),
    ("pageserver", &["axum", "logstore", "raft", "rand", "datafusion", "arrow"]),
    // The contracts of the tiers have no server, no transport and no object store.
    ("logstore/api", &["tonic", "raft", "objects"]),
    ("pageserver/api", &["tonic", "object_store"]),
    ("pageserver/directory", &["tonic", "object_store"]),
    // An edit of compaction, of an object store or of Raft recompiles neither SQL nor the transaction engine.
    (
        "sql",
        &[
            "proto",
            "transport",
            "logstore-api",
            "pageserver-api",
            "compute",
            "tokio",
            "tonic",
            "axum",
            "raft",
            "object_store",
        ],
    ),
    (
        "services",
        &["proto", "transport", "logstore-api", "pageserver-api", "raft", "object_store", "datafusion", "arrow"],
    ),
    (
        "compute/engine",
        &["logstore", "pageserver", "cluster", "tonic", "object_store", "raft", "axum", "datafusion", "arrow"],
    ),
    ("compute/pagecache", &["logstore", "pageserver", "axum", "object_store", "raft", "rand", "datafusion", "arrow"]),
    // An edit of the SQL engine recompiles none of these.
    ("protocol", &["syntax", "types", "tonic", "object_store"]),
    ("compute/engine", &["syntax", "types"]),
    ("compute/failover", &["base", "syntax", "types", "logstore", "pageserver", "rand"]),
    ("compute/http", &["syntax", "types", "compute", "logstore-api", "pageserver-api", "reqwest"]),
    ("compute/gateway", &["syntax", "types", "compute", "logstore-api", "pageserver-api"]),
    ("control", &["syntax", "types", "compute", "raft", "datafusion", "arrow"]),
    ("sql/settings", &["planner", "executor"]),
    ("services/advisor", &["tokio", "tonic", "axum"]),
    ("services/maintenance", &["tokio", "tonic", "axum"]),
    ("compute/columnar", &["compute"]),
    ("compute/wire", &["compute", "logstore-api", "pageserver-api", "datafusion", "arrow"]),
    ("compute/cachenode", &["logstore", "raft", "datafusion", "arrow"]),
    (
        "compute/node",
        &["columnar", "wire", "logstore", "pageserver", "clap", "rand", "tonic", "axum", "raft", "datafusion", "arrow"],
    ),
    ("control/cluster", &["logstore", "pageserver", "tonic"]),
    ("control/backup", &["axum", "rand", "tonic"]),
    ("control/api", &["logstore", "transport", "tonic", "base"]),
    ("control/process", &["clap"]),
    ("server", &["raft", "datafusion", "arrow"]),
    ("server/admin", &["clap"]),
    ("server/frontend", &["clap"]),
    ("alluvium", &["raft", "datafusion", "arrow"]),
];

/// Crates that the crates in a folder must not import themselves, although they depend on them through `sql/base`.
const INDIRECT_ONLY: &[(&str, &str)] = &[
    ("protocol", "storage"),
    ("compute/wire", "storage"),
    ("compute/http", "storage"),
    ("compute/gateway", "storage"),
];

/// Edges of the graph through which some crates get a forbidden dependency indirectly. The lists are separated by spaces.
struct Exception {
    /// The crate at which the edges begin.
    from: &'static str,
    /// The crates at which the edges end.
    to: &'static str,
    /// The forbidden dependencies that may come through the edges.
    brings: &'static str,
    /// The folders of the crates that may get those dependencies.
    into: &'static str,
}

/// The known indirect violations. This list must only shrink, so the test fails for each word that is no longer needed.
const EXCEPTIONS: &[Exception] = &[
    // The clients of the clouds use HTTP, and wait for random times between attempts.
    Exception {
        from: "objects",
        to: "object_store reqwest",
        brings: "hyper object_store rand",
        into: "storage logstore pageserver control/backup compute/failover compute/node",
    },
    // These crates run a log node in their process, or use the gRPC client that is beside it.
    Exception {
        from: "logstore",
        to: "raft",
        brings: "raft rand",
        into: "logstore alluvium control/api control/backup control/ctl control/process server",
    },
    // The gRPC server routes its requests with Axum.
    Exception { from: "tonic", to: "axum", brings: "axum", into: "logstore pageserver control/backup" },
    // The generated clients and servers use Tonic, which runs on Tokio.
    Exception { from: "proto", to: "tonic tonic-prost", brings: "tokio", into: "proto" },
    // A backup reads the log's archive and runs a page server, and those crates also have the gRPC services.
    Exception { from: "backup", to: "logstore pageserver", brings: "tonic", into: "control/backup" },
    // The API runs backups.
    Exception { from: "control", to: "backup", brings: "logstore tonic transport", into: "control/api" },
    // The SQL engine and the PostgreSQL client generate random values.
    Exception {
        from: "node",
        to: "advisor catalog decoding jobs maintenance protocol replication session types",
        brings: "rand",
        into: "compute/node",
    },
    // The transaction engine implements the storage traits of `sql/base`.
    Exception { from: "compute", to: "base", brings: "base", into: "compute/failover" },
    // The front end starts the columnar engine.
    Exception { from: "frontend", to: "columnar", brings: "arrow datafusion", into: "server/frontend alluvium" },
    // The binary's tests use the columnar engine, and a dev-dependency cannot be optional.
    Exception { from: "alluvium", to: "columnar", brings: "arrow datafusion", into: "alluvium" },
];

/// A node of the graph. Two versions of a crate can have different dependencies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Package<'a> {
    name: &'a str,
    version: &'a str,
    is_ours: bool,
}

impl Package<'_> {
    /// Whether the package has this name or belongs to its family, as `arrow-array` belongs to `arrow`. Our own crates form no
    /// families, because a contract such as `logstore-api` is allowed where its server is not.
    fn belongs_to(&self, family: &str) -> bool {
        self.name.strip_prefix(family).is_some_and(|rest| rest.is_empty() || !self.is_ours && rest.starts_with('-'))
    }
}

/// The direct dependencies of each package.
struct Graph<'a>(BTreeMap<Package<'a>, BTreeSet<Package<'a>>>);

impl<'a> Graph<'a> {
    /// Reads the output of `cargo tree --prefix depth`.
    fn parse(tree: &'a str) -> Self {
        let mut edges = BTreeMap::<_, BTreeSet<_>>::new();
        let mut ancestors = Vec::new();
        for line in tree.lines().filter(|line| !line.is_empty()) {
            let (depth, rest) = line.split_at(line.find(char::is_alphabetic).expect("a line names a package"));
            let (name, version) = rest.trim_end_matches(" (*)").split_once(' ').expect("a package has a version");
            let is_ours = name.starts_with("alluvium");
            let package = Package { name: name.trim_start_matches("alluvium-"), version, is_ours };
            ancestors.truncate(depth.parse().expect("a line begins with its depth"));
            if let Some(parent) = ancestors.last() {
                edges.entry(*parent).or_default().insert(package);
            }
            edges.entry(package).or_default();
            ancestors.push(package);
        }
        Graph(edges)
    }

    /// Returns the member of the workspace that is in a folder.
    fn member(&self, folder: &str) -> Package<'a> {
        let name = member(folder).name.trim_start_matches("alluvium-");
        let found = self.0.keys().find(|package| package.is_ours && package.name == name);
        *found.unwrap_or_else(|| panic!("Cargo's graph lacks {folder}"))
    }

    /// Returns the packages that belong to a family, or that depend on it by any path.
    fn leading_to(&self, family: &str) -> BTreeSet<Package<'a>> {
        let mut found = BTreeSet::new();
        let mut pending: Vec<_> = self.0.keys().filter(|package| package.belongs_to(family)).collect();
        while let Some(package) = pending.pop() {
            if found.insert(*package) {
                pending.extend(self.0.iter().filter(|(_, direct)| direct.contains(package)).map(|(user, _)| user));
            }
        }
        found
    }

    /// Returns a shortest path to each package of a family that can be reached over the edges that `follows` accepts. An edge
    /// from `start` directly into the family is always followed.
    fn paths(
        &self,
        start: Package<'a>,
        family: &str,
        mut follows: impl FnMut(Package<'a>, Package<'a>) -> bool,
    ) -> Vec<String> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending = VecDeque::from([(start, start.name.to_owned())]);
        while let Some((from, path)) = pending.pop_front() {
            for &to in &self.0[&from] {
                let is_direct = from == start && to.belongs_to(family);
                if (is_direct || follows(from, to)) && seen.insert(to) {
                    let path = format!("{path} -> {}", to.name);
                    if to.belongs_to(family) {
                        found.push(path);
                    } else {
                        pending.push_back((to, path));
                    }
                }
            }
        }
        found
    }
}

/// Whether the crate in `member` is named by a folder or by the path of a manifest.
fn is_in(member: &str, folder: &str) -> bool {
    Path::new(member).join("Cargo.toml").starts_with(folder)
}

/// Returns the forbidden paths that no exception covers, and then the words of the exceptions that cover no path.
fn offenders(graph: &Graph<'_>, rules: &[(&str, &[&str])], exceptions: &[Exception]) -> Vec<String> {
    let has = |list: &str, name: &str| list.split(' ').any(|word| word == name);
    let mut found = Vec::new();
    let mut needed = BTreeSet::new();
    for family in rules.iter().flat_map(|(_, families)| families.iter().copied()).collect::<BTreeSet<_>>() {
        let leading = graph.leading_to(family);
        for member in CRATES {
            if !rules.iter().any(|(folder, families)| families.contains(&family) && is_in(member, folder)) {
                continue;
            }
            found.extend(graph.paths(graph.member(member), family, |from, to| {
                if !leading.contains(&to) {
                    return false;
                }
                for (at, exception) in exceptions.iter().enumerate() {
                    if exception.from == from.name
                        && has(exception.to, to.name)
                        && has(exception.brings, family)
                        && let Some(folder) = exception.into.split(' ').find(|folder| is_in(member, folder))
                    {
                        needed.extend([(at, "to", to.name), (at, "brings", family), (at, "into", folder)]);
                        return false;
                    }
                }
                true
            }));
        }
    }
    for (at, Exception { from, to, brings, into }) in exceptions.iter().enumerate() {
        for (field, list) in [("to", to), ("brings", brings), ("into", into)] {
            let stale = list.split(' ').filter(|word| !needed.contains(&(at, field, *word)));
            found.extend(stale.map(|word| format!("the exception from {from} no longer needs `{field}: {word}`")));
        }
    }
    found
}

#[test]
fn an_exception_covers_only_its_indirect_paths() {
    let check = |below: &str, to: &'static str| {
        let tree = format!("0alluvium-storage v1\n1a v1\n2rand v1\n{below}");
        let exception = Exception { from: "storage", to, brings: "rand", into: "storage" };
        offenders(&Graph::parse(&tree), &[("storage/Cargo.toml", &["rand"])], &[exception])
    };
    assert_eq!(check("1random v1", "a"), [""; 0]);
    assert_eq!(check("1b v1\n2a v1 (*)", "a"), ["storage -> b -> a -> rand"]);
    assert_eq!(check("1b v1\n2rand-core v1", "a"), ["storage -> b -> rand-core"]);
    assert_eq!(check("1b v1", "a b"), ["the exception from storage no longer needs `to: b`"]);
    assert_eq!(check("1rand v1", "a rand")[0], "storage -> rand");
}

#[test]
fn crates_lack_what_they_promise_to_lack() {
    // The graph of `cargo metadata` also has optional dependencies that no feature enables.
    let tree = cargo("tree --locked --workspace --all-features --edges normal --prefix depth --color never");
    let found = offenders(&Graph::parse(&tree), FORBIDDEN_DEPENDENCIES, EXCEPTIONS);
    report("a crate has no forbidden dependency, except indirectly through a listed edge", &found);
}

#[test]
fn the_protocol_knows_no_pages() {
    let imports = |folder: &str, used: &str| {
        let mut normal = member(folder).dependencies.iter().filter(|dependency| dependency.is_normal);
        normal.any(|dependency| dependency.name == member(used).name)
    };
    let offenders = INDIRECT_ONLY.iter().filter(|(folder, used)| imports(folder, used));
    report("a crate does not import", &offenders.map(|(folder, used)| format!("{folder}: {used}")).collect::<Vec<_>>());
}
