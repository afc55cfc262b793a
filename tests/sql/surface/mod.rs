//! The settings, system relations and functions of the server, compared with those of a running PostgreSQL.
//!
//! Each name of PostgreSQL exists here, or is listed with the reason for its absence. A test also fails for an entry of a list that is no
//! longer needed.

mod captures;
mod columns;
#[path = "../../../sql/catalog/build/description.rs"]
mod description;
mod functions;
mod relations;
mod settings;

use std::collections::BTreeMap;

use tokio_postgres::Client;

use crate::harness::postgres::Postgres;
use crate::harness::{self, Program};

/// The results of a query with two columns of text, by the first column.
type Facts = BTreeMap<String, String>;

/// A server of each kind, with a superuser's connection to it.
struct Servers {
    ours: Client,
    theirs: Client,
    program: Program,
    _postgres: Postgres,
    _directory: tempfile::TempDir,
}

impl Servers {
    async fn start() -> Servers {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let program = Program::start(directory.path());
        let postgres = Postgres::start();
        let ours = program.connect().await;
        let theirs = harness::connect(&harness::config(postgres.address)).await;
        Servers { ours, theirs, program, _postgres: postgres, _directory: directory }
    }

    /// Returns our results of a query, and those of PostgreSQL.
    async fn facts(&self, query: &str) -> [Facts; 2] {
        let of = async |client: &Client| -> Facts {
            client.query(query, &[]).await.expect(query).iter().map(|row| (row.get(0), row.get(1))).collect()
        };
        [of(&self.ours).await, of(&self.theirs).await]
    }

    /// Asserts that our server refuses a statement with 0A000 and gives this reason.
    async fn check_refusal(&self, statement: &str, reason: &str) {
        let error = self.ours.batch_execute(statement).await.expect_err(statement);
        let error = error.as_db_error().expect("an error of the server");
        assert_eq!((error.code().code(), error.detail()), ("0A000", Some(reason)), "{statement}");
    }
}

/// Asserts that the keys for which both servers have a fact, but not the same, are exactly the `expected` ones.
fn check_differences(facts: &[Facts; 2], expected: &[&str]) {
    let [ours, theirs] = facts;
    let shared = ours.iter().filter_map(|(key, own)| Some((key.as_str(), [own, theirs.get(key)?])));
    let different: BTreeMap<_, _> = shared.filter(|(_, [own, other])| own != other).collect();
    assert!(different.keys().eq(expected), "expected differences in {expected:?}, found {different:#?}");
}

/// Returns the keys of `facts` that `others` lacks.
fn only_in<'a>(facts: &'a Facts, others: &Facts) -> Vec<&'a str> {
    facts.keys().filter(|key| !others.contains_key(*key)).map(String::as_str).collect()
}
