//! One whole benchmark on one server: it loads the tables if they are missing, runs the clients, and checks the data. Progress and
//! results go to standard output.

use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio_postgres::Client;

use crate::ch::{self, Mixed};
use crate::connection::connect;
use crate::driver::{self, Outcome, Workload};
use crate::queries::{ask, mean_ms};
use crate::report::Report;
use crate::tpcb::{self, TpcB};
use crate::tpcc::{self, Size, TpcC};
use crate::tpch;

/// A benchmark with its settings.
pub enum Benchmark {
    /// TPC-B with `scale` branches.
    Tpcb { scale: i32, run: Run },
    /// TPC-C.
    Tpcc { orders: Orders, run: Run },
    /// TPC-H on `scale` gigabytes. Each query runs `rounds` times.
    Tpch { scale: f64, rounds: u16 },
    /// TPC-C beside `analysts` further clients that run analytical queries.
    Mixed { orders: Orders, run: Run, analysts: u16 },
}

/// The load of a benchmark of transactions.
pub struct Run {
    /// The number of concurrent clients.
    pub clients: u16,
    /// The duration of the run.
    pub time: Duration,
}

/// The settings of TPC-C.
pub struct Orders {
    /// The number of warehouses.
    pub warehouses: i32,
    /// Whether clients pause as the specification prescribes.
    pub thinks: bool,
    /// Whether clients pipeline independent statements.
    pub pipelines: bool,
    /// The percentage of the items and customers that is loaded.
    pub percent: i32,
}

/// The reason why a benchmark has no result.
#[derive(Debug, thiserror::Error)]
pub enum BenchmarkError {
    /// The connection or a statement has failed.
    #[error("{}", told(.0))]
    Server(#[from] tokio_postgres::Error),
    /// The tables are those of an earlier run with other settings.
    #[error("the benchmark tables exist with another scale: drop them, or use that scale")]
    OtherScale,
    /// The server has broken the invariant of TPC-B.
    #[error("the data is inconsistent: the balances do not match the history table")]
    WrongBalances,
    /// The server has broken an invariant of TPC-C.
    #[error("the benchmark data is inconsistent")]
    WrongOrders,
}

impl Benchmark {
    /// Runs the benchmark on the server at `url`.
    pub fn run<'a>(&'a self, url: &'a str) -> LocalBoxFuture<'a, Result<Report, BenchmarkError>> {
        Box::pin(once(self, url))
    }
}

/// Loads the tables of TPC-H if they are missing, and runs no query.
pub fn load_tpch(url: &str, scale: f64) -> LocalBoxFuture<'_, Result<(), BenchmarkError>> {
    Box::pin(async move { prepare_tpch(&connect(url).await?, scale).await })
}

/// The message of a server or connection error.
fn told(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(error), _) => error.to_string(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

async fn is_there(client: &Client, table: &str) -> Result<bool, BenchmarkError> {
    let found = client.query_one("SELECT to_regclass($1::text) IS NOT NULL", &[&table]).await?;
    Ok(found.get(0))
}

/// Runs a workload on one server.
async fn once(benchmark: &Benchmark, url: &str) -> Result<Report, BenchmarkError> {
    let client = connect(url).await?;
    let version: String = client.query_one("SELECT version()", &[]).await?.get(0);
    let report = match benchmark {
        Benchmark::Tpcb { scale, run } => {
            if !is_there(&client, "pgbench_accounts").await? {
                println!("loading {scale} branches");
                tpcb::load(&client, *scale).await?;
            }
            let found = client.query_one("SELECT count(*)::int FROM pgbench_branches", &[]).await?;
            same_size(found.get::<_, i32>(0) == *scale)?;
            let outcome =
                drive(TpcB { url: url.to_owned(), scale: *scale }, run.clients, run.time, "transactions").await?;
            if !tpcb::check(&client).await? {
                return Err(BenchmarkError::WrongBalances);
            }
            let name = format!("TPC-B, {scale} branches");
            Report::of_rate(name, version, run.clients.into(), outcome, "transactions a second", 1.0)
        }
        Benchmark::Tpcc { orders, run } => {
            let workload = prepare(&client, url, orders).await?;
            let outcome = drive(workload, run.clients, run.time, "new orders").await?;
            let name = format!("TPC-C, {} warehouses", orders.warehouses);
            Report::of_rate(name, version, run.clients.into(), outcome, "new orders a minute", 60.0)
        }
        Benchmark::Mixed { orders, run, analysts } => {
            let workload = prepare(&client, url, orders).await?;
            if !is_there(&client, "supplier").await? {
                ch::load(&client).await?;
            }
            let clients = run.clients.into();
            let name = format!("CH-benCHmark, {} warehouses", orders.warehouses);
            let all = run.clients.saturating_add(*analysts);
            let outcome = drive(Mixed { orders: workload, clients }, all, run.time, "new orders").await?;
            Report::of_rate(name, version, clients, outcome, "new orders a minute", 60.0)
        }
        Benchmark::Tpch { scale, rounds } => return questions(&client, version, *scale, *rounds).await,
    };
    println!("{}", report.text());
    if matches!(benchmark, Benchmark::Tpcc { .. } | Benchmark::Mixed { .. }) {
        // The server may have been away meanwhile, and the first connection with it.
        let client = connect(url).await?;
        let broken = tpcc::check(&client).await?;
        for (condition, rows) in &broken {
            println!("condition {condition}: violated by {rows} rows");
        }
        if !broken.is_empty() {
            return Err(BenchmarkError::WrongOrders);
        }
    }
    Ok(report)
}

fn same_size(is_same: bool) -> Result<(), BenchmarkError> {
    match is_same {
        true => Ok(()),
        false => Err(BenchmarkError::OtherScale),
    }
}

/// Loads the TPC-C tables if they are missing, and returns the workload.
async fn prepare(client: &Client, url: &str, orders: &Orders) -> Result<TpcC, BenchmarkError> {
    let full = Size::of(orders.warehouses);
    let items = full.items * orders.percent / 100;
    let customers = full.customers * orders.percent / 100;
    let size = Size { items, customers, ..full };
    if !is_there(client, "warehouse").await? {
        println!("loading {} warehouses", size.warehouses);
        let progress = |warehouse| println!("  loaded warehouse {warehouse}");
        tpcc::load(url, size, 1, progress).await?;
    }
    let found = "SELECT count(*)::int, (SELECT max(i_id) FROM item) FROM warehouse";
    let found = client.query_one(found, &[]).await?;
    same_size((found.get::<_, i32>(0), found.get::<_, Option<i32>>(1)) == (size.warehouses, Some(size.items)))?;
    Ok(TpcC { url: url.to_owned(), size, thinks: orders.thinks, pipelines: orders.pipelines, seed: 1 })
}

/// Runs the clients of a workload, and reports their progress every ten seconds.
async fn drive<W: Workload>(workload: W, clients: u16, time: Duration, what: &str) -> Result<Outcome, BenchmarkError> {
    let mut second = 0;
    let progress = |count| {
        second += 1;
        if second % 10 == 0 {
            println!("  {second} s: {count} {what} a second");
        }
    };
    driver::run(Arc::new(workload), clients.into(), time, progress).await.map_err(BenchmarkError::Server)
}

/// Loads the TPC-H tables if they are missing.
async fn prepare_tpch(client: &Client, scale: f64) -> Result<(), BenchmarkError> {
    if !is_there(client, "tpch.lineitem").await? {
        println!("loading {scale} GB");
        tpch::load(client, scale, |table| println!("  loaded {table}")).await?;
    }
    client.batch_execute("SET search_path = tpch").await?;
    let found = client.query_one("SELECT count(*) FROM supplier", &[]).await?;
    same_size(found.get::<_, i64>(0) == (scale * 10_000.0) as i64)
}

async fn questions(client: &Client, server: String, scale: f64, rounds: u16) -> Result<Report, BenchmarkError> {
    prepare_tpch(client, scale).await?;
    let queries = tpch::QUERIES.map(|(name, query)| (name.to_owned(), query));
    #[expect(clippy::disallowed_methods, reason = "measures a server")]
    let begun = std::time::Instant::now();
    let progress = |name: &str, took: Duration| println!("  {name} {:>10.1} ms", took.as_secs_f64() * 1e3);
    let latencies = ask(client, &queries, rounds.into(), progress).await?;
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
