//! `alluvium bench`: standard workloads against any server that speaks Postgres' protocol.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_workload::ch::{self, Mixed};
use alluvium_workload::driver::{self, Outcome, Workload, connect};
use alluvium_workload::queries::{ask, mean_ms};
use alluvium_workload::report::Report;
use alluvium_workload::tpcb::{self, TpcB};
use alluvium_workload::tpcc::{self, Size, TpcC};
use alluvium_workload::tpch;
use clap::{Args, Subcommand};
use tokio_postgres::Client;

use crate::options::size;
use crate::process::shell;

/// Settings of `alluvium bench`.
#[derive(Args)]
pub struct BenchArguments {
    #[command(subcommand)]
    command: BenchCommand,
}

/// Each loads its tables if they are not there.
#[derive(Subcommand)]
enum BenchCommand {
    /// Runs TPC-B: short write transactions.
    Tpcb {
        /// Scale factor, about 15 MB per unit.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(i32).range(1..=10_000))]
        scale: i32,
        #[command(flatten)]
        run: RunArguments,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Runs TPC-C: new orders, payments and deliveries. Checks the tables' consistency at the end.
    Tpcc {
        #[command(flatten)]
        orders: OrderArguments,
        #[command(flatten)]
        run: RunArguments,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Runs TPC-H: 22 analytical queries, one at a time.
    Tpch {
        /// Scale factor, in gigabytes of data.
        #[arg(long, default_value_t = 1.0)]
        scale: f64,
        /// Number of runs of each query.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
        rounds: u16,
        /// Load the tables without running queries.
        #[arg(long, conflicts_with_all = ["compare", "json", "html"])]
        load_only: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Runs TPC-C together with analytical queries on its tables (CH-benCHmark).
    Mixed {
        #[command(flatten)]
        orders: OrderArguments,
        #[command(flatten)]
        run: RunArguments,
        /// Number of clients that run analytical queries, in addition to --clients.
        #[arg(long, default_value_t = 1)]
        analysts: u16,
        #[command(flatten)]
        server: ServerArguments,
    },
}

#[derive(Args)]
struct ServerArguments {
    /// Connection URL of the server.
    #[arg(long, default_value = "postgres://postgres@127.0.0.1:5432/postgres")]
    url: String,
    /// Baseline to compare with: the JSON file of an earlier run, or the URL of another server, which is benchmarked first.
    #[arg(long)]
    compare: Option<String>,
    /// File for the report as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// File for the report as an HTML page with charts.
    #[arg(long)]
    html: Option<PathBuf>,
}

#[derive(Args, Clone)]
struct RunArguments {
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Duration of the run.
    #[arg(long, default_value = "60s", value_parser = size::parse_duration)]
    time: Duration,
}

#[derive(Args, Clone)]
struct OrderArguments {
    /// Number of warehouses, about 100 MB each.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=10_000))]
    warehouses: i32,
    /// Use the keying and think times of the specification, which limit a warehouse to 13 new orders a minute.
    #[arg(long)]
    think: bool,
    /// Pipeline independent statements, as libpq's pipeline mode and JDBC batches do.
    #[arg(long)]
    pipeline: bool,
    /// Percentage of TPC-C's items and customers to load, for a quick run.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..=100))]
    percent: i32,
}

/// Runs a workload to its end.
pub fn run(arguments: BenchArguments) -> Result<(), String> {
    shell::run(4, serve(arguments.command))
}

async fn serve(command: BenchCommand) -> Result<(), String> {
    let (BenchCommand::Tpcb { server, .. }
    | BenchCommand::Tpcc { server, .. }
    | BenchCommand::Tpch { server, .. }
    | BenchCommand::Mixed { server, .. }) = &command;
    if let BenchCommand::Tpch { scale, load_only: true, .. } = command {
        return prepare_tpch(&connect(&server.url).await.map_err(told)?, scale).await;
    }
    let other = match &server.compare {
        None => None,
        Some(url) if url.contains("://") => {
            println!("running the baseline on {}", without_password(url));
            Some(once(&command, url).await?)
        }
        Some(file) => {
            let text = std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
            let read: Report =
                serde_json::from_str(&text).map_err(|error| format!("{file} is not a benchmark report: {error}"))?;
            Some(read)
        }
    };
    let report = once(&command, &server.url).await?;
    if let Some(other) = &other {
        if other.workload != report.workload {
            return Err(format!("workload {} cannot be compared with {}", report.workload, other.workload));
        }
        println!("{}", report.beside(other));
    }
    let json = serde_json::to_string_pretty(&report).expect("a report is JSON");
    for (path, text) in [(&server.json, json), (&server.html, report.html(other.as_ref()))] {
        if let Some(path) = path {
            std::fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }
    Ok(())
}

fn without_password(url: &str) -> &str {
    url.rsplit_once('@').map_or(url, |(_, host)| host)
}

/// The message of a server or connection error.
fn told(error: tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |error| error.to_string())
}

async fn is_there(client: &Client, table: &str) -> Result<bool, String> {
    let found = client.query_one("SELECT to_regclass($1::text) IS NOT NULL", &[&table]).await.map_err(told)?;
    Ok(found.get(0))
}

/// Runs a workload on one server.
async fn once(command: &BenchCommand, url: &str) -> Result<Report, String> {
    let client = connect(url).await.map_err(told)?;
    let version: String = client.query_one("SELECT version()", &[]).await.map_err(told)?.get(0);
    let report = match command {
        BenchCommand::Tpcb { scale, run, .. } => {
            if !is_there(&client, "pgbench_accounts").await? {
                println!("loading {scale} branches");
                tpcb::load(&client, *scale).await.map_err(told)?;
            }
            let found = client.query_one("SELECT count(*)::int FROM pgbench_branches", &[]).await.map_err(told)?;
            same_size(found.get::<_, i32>(0) == *scale)?;
            let outcome =
                drive(TpcB { url: url.to_owned(), scale: *scale }, run.clients, run.time, "transactions").await?;
            if !tpcb::check(&client).await.map_err(told)? {
                return Err("the data is inconsistent: the balances do not match the history table".to_owned());
            }
            let name = format!("TPC-B, {scale} branches");
            Report::of_rate(name, version, run.clients.into(), outcome, "transactions a second", 1.0)
        }
        BenchCommand::Tpcc { orders, run, .. } => {
            let workload = prepare(&client, url, orders).await?;
            let outcome = drive(workload, run.clients, run.time, "new orders").await?;
            let name = format!("TPC-C, {} warehouses", orders.warehouses);
            Report::of_rate(name, version, run.clients.into(), outcome, "new orders a minute", 60.0)
        }
        BenchCommand::Mixed { orders, run, analysts, .. } => {
            let workload = prepare(&client, url, orders).await?;
            if !is_there(&client, "supplier").await? {
                ch::load(&client).await.map_err(told)?;
            }
            let (clients, name) = (run.clients.into(), format!("CH-benCHmark, {} warehouses", orders.warehouses));
            let all = run.clients.saturating_add(*analysts);
            let outcome = drive(Mixed { orders: workload, clients }, all, run.time, "new orders").await?;
            Report::of_rate(name, version, clients, outcome, "new orders a minute", 60.0)
        }
        BenchCommand::Tpch { scale, rounds, .. } => return questions(&client, version, *scale, *rounds).await,
    };
    println!("{}", report.text());
    if matches!(command, BenchCommand::Tpcc { .. } | BenchCommand::Mixed { .. }) {
        // The server may have been away meanwhile, and the first connection with it.
        let client = connect(url).await.map_err(told)?;
        let broken = tpcc::check(&client).await.map_err(told)?;
        for (condition, rows) in &broken {
            println!("condition {condition}: violated by {rows} rows");
        }
        if !broken.is_empty() {
            return Err("the benchmark data is inconsistent".to_owned());
        }
    }
    Ok(report)
}

fn same_size(is_same: bool) -> Result<(), String> {
    match is_same {
        true => Ok(()),
        false => Err("the benchmark tables exist with another scale: drop them, or use that scale".to_owned()),
    }
}

/// TPC-C's tables, loaded if they are not there.
async fn prepare(client: &Client, url: &str, orders: &OrderArguments) -> Result<TpcC, String> {
    let full = Size::of(orders.warehouses);
    let (items, customers) = (full.items * orders.percent / 100, full.customers * orders.percent / 100);
    let size = Size { items, customers, ..full };
    if !is_there(client, "warehouse").await? {
        println!("loading {} warehouses", size.warehouses);
        let progress = |warehouse| println!("  loaded warehouse {warehouse}");
        tpcc::load(url, size, 1, progress).await.map_err(told)?;
    }
    let found = "SELECT count(*)::int, (SELECT max(i_id) FROM item) FROM warehouse";
    let found = client.query_one(found, &[]).await.map_err(told)?;
    same_size((found.get::<_, i32>(0), found.get::<_, Option<i32>>(1)) == (size.warehouses, Some(size.items)))?;
    Ok(TpcC { url: url.to_owned(), size, thinks: orders.think, pipelines: orders.pipeline, seed: 1 })
}

/// Runs clients, and tells every ten seconds how they get on.
async fn drive<W: Workload>(workload: W, clients: u16, time: Duration, what: &str) -> Result<Outcome, String> {
    let mut second = 0;
    let progress = |count| {
        second += 1;
        if second % 10 == 0 {
            println!("  {second} s: {count} {what} a second");
        }
    };
    driver::run(Arc::new(workload), clients.into(), time, progress).await.map_err(told)
}

/// TPC-H's tables, loaded if they are not there.
async fn prepare_tpch(client: &Client, scale: f64) -> Result<(), String> {
    if !is_there(client, "tpch.lineitem").await? {
        println!("loading {scale} GB");
        tpch::load(client, scale, |table| println!("  loaded {table}")).await.map_err(told)?;
    }
    client.batch_execute("SET search_path = tpch").await.map_err(told)?;
    let found = client.query_one("SELECT count(*) FROM supplier", &[]).await.map_err(told)?;
    same_size(found.get::<_, i64>(0) == (scale * 10_000.0) as i64)
}

async fn questions(client: &Client, server: String, scale: f64, rounds: u16) -> Result<Report, String> {
    prepare_tpch(client, scale).await?;
    let queries = tpch::QUERIES.map(|(name, query)| (name.to_owned(), query));
    #[expect(clippy::disallowed_methods, reason = "measures a server")]
    let begun = std::time::Instant::now();
    let progress = |name: &str, took: Duration| println!("  {name} {:>10.1} ms", took.as_secs_f64() * 1e3);
    let latencies = ask(client, &queries, rounds.into(), progress).await.map_err(told)?;
    let report = Report {
        workload: format!("TPC-H, {scale} GB"),
        server,
        clients: 1,
        seconds: begun.elapsed().as_secs_f64(),
        result: mean_ms(&latencies),
        unit: "ms a query (geometric mean)".to_owned(),
        latencies,
        repeated: 0,
        by_second: Vec::new(),
    };
    println!("{}", report.text());
    Ok(report)
}
