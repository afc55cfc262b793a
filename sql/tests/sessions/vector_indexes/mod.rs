//! Vector indexes over generated rows. The same query with `enable_indexscan = off` gives the exact answer.

mod exact;
mod searches;
mod upkeep;

use std::sync::Arc;

use alluvium_compute::testing::empty_store;
use alluvium_session::{Server, Session};

use super::index_scans::run;
use super::{connect, server};

/// A query vector among the rows.
const NEAR: &str = "'[3.1,-1.2,0.4,2.2,-2.9,1.5,0.3,-0.8]'";

/// The vector of a number: 20 clusters in 8 dimensions.
fn vector_of(number: &str) -> String {
    let element =
        |at: u32| format!("3 * sin(({number}) % 20 * {at}.7::float8) + sin(({number})::float8 * ({number}) * {at}.3)");
    format!("array[{}]::vector(8)", Vec::from_iter((1..=8).map(element)).join(", "))
}

/// The statement that inserts rows into a table like `t`.
fn insertion(table: &str, first: u32, last: u32) -> String {
    format!("insert into {table} select i, i % 7, i % 100, {} from generate_series({first}, {last}) i", vector_of("i"))
}

/// A server with the extension, and a table `t`.
struct Bed {
    server: Arc<Server>,
    session: Session,
    _temporary: tempfile::TempDir,
}

impl Bed {
    fn new(rows: u32) -> Self {
        let _temporary = tempfile::tempdir().expect("a temporary directory");
        let server = server(empty_store(), _temporary.path());
        let mut bed = Self { session: connect(&server), server, _temporary };
        bed.run("create extension vector; create table t (id int primary key, tenant int, n int, v vector(8))");
        bed.run(&insertion("t", 1, rows));
        bed
    }

    fn run(&mut self, statement: &str) -> String {
        run(&mut self.session, statement)
    }

    fn rows(&mut self, query: &str) -> Vec<String> {
        let mut lines: Vec<String> = self.run(query).lines().map(str::to_owned).collect();
        lines.pop();
        lines
    }

    fn plan(&mut self, query: &str) -> String {
        self.run(&format!("explain (analyze, costs off, timing off, summary off) {query}"))
    }

    /// A counter of the vector scans of a query.
    fn counter(&mut self, query: &str, label: &str) -> u64 {
        let plan = self.plan(query);
        assert!(plan.contains("Vector Scan"), "{query}\n{plan}");
        plan.lines().filter_map(|line| line.trim().strip_prefix(label)?.strip_prefix(": ")?.parse::<u64>().ok()).sum()
    }

    /// The pending entries of the index on `v` of a table.
    fn pending(&mut self, table: &str) -> u64 {
        self.run("set enable_seqscan = off");
        let pending = self.counter(&format!("select from {table} order by v <-> {NEAR} limit 1"), "Pending Entries");
        self.run("reset enable_seqscan");
        pending
    }

    /// Checks that a query has a vector scan, as many rows as the exact answer, and nine tenths of those in their order.
    /// Returns its plan.
    fn search(&mut self, query: &str) -> String {
        let plan = self.plan(query);
        let found = self.rows(query);
        assert!(plan.contains("Vector Scan"), "{query}\n{plan}");
        self.run("set enable_indexscan = off");
        let exact = self.rows(query);
        assert!(!self.plan(query).contains("Vector Scan"), "{query}");
        self.run("reset enable_indexscan");
        assert_eq!(found.len(), exact.len(), "{query}\n{plan}");
        let shared =
            |of: &[String], with: &[String]| Vec::from_iter(of.iter().filter(|row| with.contains(row)).cloned());
        let hits = shared(&found, &exact);
        assert!(hits.len() * 10 >= exact.len() * 9, "{query}\n{found:?}\n{exact:?}\n{plan}");
        assert_eq!(hits, shared(&exact, &found), "{query}");
        plan
    }

    /// Checks the invariant of the indexes of a table.
    fn check(&mut self, table: &str) {
        assert_eq!(self.run(&format!("select * from alluvium_check('{table}')")), "SELECT 0");
    }
}

/// The query for the ten nearest rows of a table.
fn nearest(table: &str) -> String {
    format!("select id from {table} order by v <-> {NEAR}, id limit 10")
}
