//! The oracle of work: generated queries on large tables must give PostgreSQL's answers, raise no error that it lacks, and
//! read fewer than ten times its rows.
//!
//! `docs/internals/suites.md` describes the files of this folder and the variables for long searches.

mod cliffs;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use tokio_postgres::Client;
use work::{COLUMNAR_PART, FACTOR, Verdict};

use super::differential::grammar::Grammar;
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;
use crate::harness::tools::{repository, setting};
use crate::harness::{Program, config, connect};

const GATE_SEEDS: u64 = 100;
/// Rows of each large table, in the gate and in a search.
const GATE_ROWS: u64 = 10_000;
const ROWS: u64 = 100_000;
const TABLES: [&str; 3] = ["item", "parted", "guarded"];
/// The columns that views pass on.
const COLUMNS: &str = "x.id, x.k, x.parent, x.hot, x.a, x.b, x.made, x.email, x.tags, x.span, x.code, x.d";
/// Plan nodes that the compared queries must have run.
const NODES: [&str; 6] = ["Merge Join", "Memoize", "Incremental Sort", "GroupAggregate", "Merge Append", COLUMNAR_PART];
/// The columnar engine has a pass of its own. The timeout only limits the harm of a very bad plan.
const SESSION: &str = "SET alluvium.columnar = off; SET statement_timeout = '60s'; SET work_mem = '32MB'";
/// PostgreSQL plans for one process, and for data in memory.
const POSTGRES_SESSION: &str = "SET jit = off; SET max_parallel_workers_per_gather = 0; SET random_page_cost = 1.1";

fn file(name: &str) -> String {
    let path = repository().join("tests/sql/work_oracle").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The lines of a file that are neither empty nor comments.
fn entries(name: &str) -> Vec<String> {
    file(name).lines().filter(|line| !line.is_empty() && !line.starts_with(['#', '-'])).map(str::to_owned).collect()
}

/// The numbers that the schema and the grammar name.
fn sizes(rows: u64) -> [(&'static str, u64); 3] {
    [("rows", rows), ("half", rows / 2), ("groups", rows / 10)]
}

fn for_each_table(sql: &str, tables: &[&str]) -> Vec<String> {
    let mut statements: Vec<String> = tables.iter().map(|table| sql.replace("{t}", table)).collect();
    statements.dedup();
    statements
}

async fn execute(client: &Client, script: &str) {
    execute_for_tables(client, script, &TABLES).await;
}

async fn become_reader(client: &Client) {
    execute(client, &format!("SET ROLE reader; {SESSION}")).await;
}

async fn execute_for_tables(client: &Client, script: &str, tables: &[&str]) {
    for statement in script.split_terminator(";\n").flat_map(|sql| for_each_table(sql, tables)) {
        client.batch_execute(&statement).await.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    }
}

async fn load(ours: &Client, theirs: &Client, rows: u64) {
    let mut schema = file("schema.sql").replace("{columns}", COLUMNS);
    for (name, size) in sizes(rows) {
        schema = schema.replace(&format!("{{{name}}}"), &size.to_string());
    }
    tokio::join!(execute(ours, &schema), execute(theirs, &schema));
    // With this target the sample is the whole table, so PostgreSQL's plans are the same in every run.
    execute(theirs, "ALTER TABLE {t} ALTER id SET STATISTICS 1000").await;
    execute(theirs, POSTGRES_SESSION).await;
    tokio::join!(execute(ours, "ANALYZE"), execute(theirs, "VACUUM ANALYZE"));
    // A forced query waits for the columnar copies.
    let columns = COLUMNS.split(", ").chain(["x.v"]).map(|column| format!("count({column})")).collect::<Vec<_>>();
    let copy = format!("SET alluvium.columnar = force; SELECT {} FROM {{t}} x", columns.join(", "));
    execute_for_tables(ours, &copy, &[&TABLES[..], &["few"]].concat()).await;
    tokio::join!(become_reader(ours), become_reader(theirs));
}

/// A server that reported too few rows would pass every comparison. These queries have one reasonable plan.
async fn assert_rows_are_counted(client: &Client, rows: u64) {
    for (sql, expected) in [
        ("SELECT email FROM item WHERE v < 0", rows),
        ("SELECT * FROM (SELECT email, v FROM item WHERE b > 9 OFFSET 0) s WHERE v < 0", rows),
        ("SELECT email FROM item WHERE k = 1 AND b + 0 = 12", 10),
        ("SELECT k FROM item WHERE k = 1 AND k + random() < 0", 10),
        ("SELECT y.email FROM item x LEFT JOIN item y ON y.k = x.id AND y.b % 2 = 0 WHERE x.id IN (1, 2)", 22),
        ("SELECT (SELECT sum(y.v) FROM item y WHERE y.k = x.id) FROM item x WHERE x.id IN (1, 2)", 22),
    ] {
        assert_eq!(work::run(client, sql, false).await.map(|work| work.rows_read), Ok(expected), "{sql}");
    }
}

#[derive(Debug, Default)]
struct Totals {
    verdicts: BTreeMap<Verdict, u64>,
    compared: u64,
    with_rows: u64,
}

struct Oracle {
    program: Program,
    ours: Client,
    theirs: Client,
    /// The queries that have failed.
    findings: BTreeMap<String, Verdict>,
    nodes: BTreeMap<String, u64>,
}

impl Oracle {
    /// Compares one query, and prints it with both plans if it fails.
    async fn check(&mut self, origin: &str, sql: &str, is_ordered: bool, totals: &mut Totals) {
        let (ours, theirs) =
            tokio::join!(work::run(&self.ours, sql, is_ordered), work::run(&self.theirs, sql, is_ordered));
        let (mut verdict, mut reason) = work::compare(&ours, &theirs);
        if verdict == Verdict::Passed {
            execute(&self.ours, "RESET alluvium.columnar").await;
            let with_copies = work::run(&self.ours, sql, is_ordered).await;
            (verdict, reason) = work::compare(&with_copies, &theirs);
            reason += ", with columnar copies";
            let nodes = with_copies.into_iter().flat_map(|work| work.nodes).filter(|node| node == COLUMNAR_PART);
            nodes.for_each(|node| *self.nodes.entry(node).or_default() += 1);
        }
        *totals.verdicts.entry(verdict).or_default() += 1;
        if let (Ok(ours), Ok(_)) = (ours, theirs) {
            totals.compared += 1;
            totals.with_rows += u64::from(!ours.rows.is_empty());
            ours.nodes.into_iter().for_each(|node| *self.nodes.entry(node).or_default() += 1);
        }
        if !matches!(verdict, Verdict::Passed | Verdict::NotCompared) {
            println!("-- {verdict:?}, {origin}: {reason}\n{sql}");
            self.findings.insert(sql.to_owned(), verdict);
            work::print_plans(&self.ours, &self.theirs, sql, verdict).await;
        }
        // A panic closes its connection.
        if self.ours.batch_execute(SESSION).await.is_err() {
            self.ours = self.program.connect().await;
            become_reader(&self.ours).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_give_the_answers_of_postgresql_and_read_about_as_few_rows() {
    let seeds = Seeds::from_environment(GATE_SEEDS);
    let rows = setting("ALLUVIUM_WORK_ROWS", if seeds.is_gate { GATE_ROWS } else { ROWS });
    let begun = Instant::now();
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().expect("a temporary directory");
    // Statistics must not change at a moment that differs between runs.
    let program = Program::start_with(directory.path(), &["--memory", "2GiB", "--autovacuum", "off"]);
    let ours = program.connect().await;
    let theirs = connect(&config(postgres.address)).await;
    load(&ours, &theirs, rows).await;
    println!("ALLUVIUM_WORK_ROWS={rows}: loaded in {:.0?}", begun.elapsed());
    assert_rows_are_counted(&theirs, rows).await;
    assert_rows_are_counted(&ours, rows).await;

    let mut oracle = Oracle { program, ours, theirs, findings: BTreeMap::new(), nodes: BTreeMap::new() };
    let mut shapes = Totals::default();
    let mut generated = Totals::default();
    for sql in entries("shapes.sql").iter().flat_map(|sql| for_each_table(sql, &TABLES)) {
        oracle.check("shapes.sql", &sql, true, &mut shapes).await;
    }
    let rules = sizes(rows).map(|(name, size)| format!("{name}: {size}\n")).concat();
    let grammar = Grammar::parse(&(rules + file("queries.grammar").as_str()));
    for seed in seeds.iter() {
        for step in grammar.steps(seed) {
            oracle.check(&format!("ALLUVIUM_SEED={seed}"), &step.text, step.is_ordered, &mut generated).await;
        }
    }

    let Oracle { program, findings, nodes, .. } = oracle;
    let wasteful = generated.verdicts.get(&Verdict::TooManyRowsRead).copied().unwrap_or(0);
    let percent = 100.0 * wasteful as f64 / generated.compared.max(1) as f64;
    println!("shapes: {shapes:?}\ngenerated: {generated:?}\nplan nodes: {nodes:?}\ntime: {:.0?}", begun.elapsed());
    println!(
        "{percent:.2} % of the generated queries that both servers answered read {FACTOR} times PostgreSQL's rows"
    );
    if seeds.is_gate {
        let known: BTreeSet<String> = entries("known_failures.txt").into_iter().collect();
        let failed: BTreeSet<String> = findings.into_keys().collect();
        assert!(failed.is_subset(&known), "new failures: {:#?}", &failed - &known);
        assert!(known.is_subset(&failed), "remove from known_failures.txt: {:#?}", &known - &failed);
    } else {
        assert!(findings.values().all(|verdict| *verdict == Verdict::TooManyRowsRead), "answers or errors differ");
        assert!(percent < 1.0, "too many queries read too many rows");
    }
    // The share says nothing when a few seeds are repeated.
    let queries: u64 = generated.verdicts.values().sum();
    if seeds.is_gate || queries >= GATE_SEEDS {
        assert!(generated.with_rows * 3 > queries.max(GATE_SEEDS) * 2, "too few queries have rows: {generated:?}");
    }
    assert!(!shapes.verdicts.contains_key(&Verdict::NotCompared), "PostgreSQL fails on a query of shapes.sql");
    for node in NODES {
        assert!(nodes.contains_key(node), "no query ran a {node}");
    }
    program.stop();
}
