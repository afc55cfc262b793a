//! The search for cliffs: conditions that PostgreSQL answers cheaply must be cheap in every order, spelling and wrapping.
//!
//! The database has a locale, and its tables have keys of text and UUID. A seed creates views, routines, policies or a partial index,
//! runs one query, and rolls back. The servers are compared in their answers, the rows that they read and the functions that they call.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tokio_postgres::Client;

use super::work::{self, Outcome, Verdict};
use super::{POSTGRES_SESSION, SESSION, entries, execute_for_tables, file};
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;
use crate::harness::{Program, config, connect};
use crate::sql::differential::grammar::Grammar;

const GATE_SEEDS: u64 = 150;
/// Further seeds of the gate, which have once found a fault. Each has a list and a wide range whose values are known only at execution.
const MENDED_SEEDS: [u64; 3] = [1061, 1209, 2668];
const TABLES: [&str; 3] = ["by_text", "by_uuid", "by_time"];
/// The number of rows in each table.
const ROWS: u64 = 9_000;

async fn execute(client: &Client, script: &str) {
    execute_for_tables(client, script, &TABLES).await;
}

/// Creates the database with its tables, and returns a session in it.
async fn load(address: SocketAddr) -> Client {
    let mut config = config(address);
    let create = "CREATE DATABASE cliffs TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'";
    execute(&connect(&config).await, create).await;
    let client = connect(config.dbname("cliffs")).await;
    execute(&client, &file("cliffs.sql")).await;
    execute(&client, "VACUUM ANALYZE").await;
    execute(&client, SESSION).await;
    client
}

/// Advances the sequence that counts the calls, and returns its value.
async fn next_call(client: &Client) -> Result<u64, String> {
    Ok(work::lines(client, "SELECT nextval('calls')").await?.concat().parse().expect("a number"))
}

/// Begins a transaction, and runs the statements. Returns the work of the last one, which is the query.
async fn run(client: &Client, statements: &[String]) -> Outcome {
    let (query, definitions) = statements.split_last().expect("a seed has a query");
    work::lines(client, &format!("BEGIN; {}", definitions.join("; "))).await?;
    let before = next_call(client).await?;
    let mut work = work::run(client, query, true).await?;
    // The query has run twice.
    work.calls = (next_call(client).await? - before - 1) / 2;
    Ok(work)
}

/// A server that counted too few calls would pass every comparison.
async fn assert_calls_are_counted(client: &Client) {
    let outcome = run(client, &["SELECT count(*) FROM by_uuid WHERE seen(position)".to_owned()]).await;
    assert_eq!(outcome.map(|work| work.calls), Ok(ROWS));
    execute(client, "ROLLBACK").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_are_cheap_in_every_order_spelling_and_wrapping() {
    let seeds = Seeds::from_environment(GATE_SEEDS);
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().expect("a temporary directory");
    // Statistics must not change at a moment that differs between runs.
    let program = Program::start_with(directory.path(), &["--memory", "2GiB", "--autovacuum", "off"]);
    let (ours, theirs) = tokio::join!(load(program.address), load(postgres.address));
    execute(&theirs, POSTGRES_SESSION).await;
    tokio::join!(assert_calls_are_counted(&ours), assert_calls_are_counted(&theirs));

    let grammar = Grammar::parse(&file("cliffs.grammar"));
    let mut findings = BTreeMap::new();
    let mut queries = 0;
    let mut cheap_with_rows = 0;
    for seed in seeds.iter().chain(MENDED_SEEDS.into_iter().filter(|_| seeds.is_gate)) {
        let statements: Vec<String> = grammar.steps(seed).into_iter().map(|step| step.text).collect();
        let (our_outcome, their_outcome) = tokio::join!(run(&ours, &statements), run(&theirs, &statements));
        let (verdict, reason) = work::compare(&our_outcome, &their_outcome);
        queries += 1;
        cheap_with_rows +=
            u64::from(their_outcome.is_ok_and(|work| !work.rows.is_empty() && work.rows_read * work::FACTOR < ROWS));
        // The grammar has no partial functions, so PostgreSQL must answer every query.
        if verdict != Verdict::Passed {
            let script = statements.join("; ");
            println!("-- {verdict:?}, ALLUVIUM_SEED={seed}: {reason}\n{script}");
            work::print_plans(&ours, &theirs, statements.last().expect("a seed has a query"), verdict).await;
            findings.insert(script, verdict);
        }
        tokio::join!(execute(&ours, "ROLLBACK"), execute(&theirs, "ROLLBACK"));
    }

    println!(
        "{} findings in {queries} queries; {cheap_with_rows} have rows and are cheap in PostgreSQL",
        findings.len()
    );
    assert!(findings.values().all(|verdict| verdict.is_about_work()), "answers or errors differ");
    if seeds.is_gate {
        let failed: BTreeSet<String> = findings.into_keys().collect();
        assert_eq!(failed, entries("known_cliffs.txt").into_iter().collect(), "the findings are not the known ones");
    } else {
        assert!((findings.len() as u64) * 100 < queries, "1 % of the queries or more do too much work");
    }
    // The share says nothing when a few seeds are repeated.
    assert!(queries < GATE_SEEDS || cheap_with_rows * 2 > queries, "too few queries could show a cliff");
    program.stop();
}
