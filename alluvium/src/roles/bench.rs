//! `alluvium bench`: standard workloads against any server that speaks Postgres' protocol.

use std::path::PathBuf;
use std::time::Duration;

use alluvium_process::{CommandError, Context, command_error, shell, size};
use alluvium_workload::benchmark;
use alluvium_workload::benchmark::{Benchmark, Orders, Run};
use alluvium_workload::report::Report;
use clap::{Args, Subcommand};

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

impl BenchCommand {
    fn benchmark(&self) -> Benchmark {
        match self {
            BenchCommand::Tpcb { scale, run, .. } => Benchmark::Tpcb { scale: *scale, run: run.settings() },
            BenchCommand::Tpcc { orders, run, .. } => {
                Benchmark::Tpcc { orders: orders.settings(), run: run.settings() }
            }
            BenchCommand::Tpch { scale, rounds, .. } => Benchmark::Tpch { scale: *scale, rounds: *rounds },
            BenchCommand::Mixed { orders, run, analysts, .. } => {
                Benchmark::Mixed { orders: orders.settings(), run: run.settings(), analysts: *analysts }
            }
        }
    }
}

impl RunArguments {
    fn settings(&self) -> Run {
        Run { clients: self.clients, time: self.time }
    }
}

impl OrderArguments {
    fn settings(&self) -> Orders {
        Orders { warehouses: self.warehouses, thinks: self.think, pipelines: self.pipeline, percent: self.percent }
    }
}

/// Runs a workload to its end.
pub fn run(arguments: BenchArguments) -> Result<(), CommandError> {
    shell::run(4, serve(arguments.command))
}

async fn serve(command: BenchCommand) -> Result<(), CommandError> {
    let (BenchCommand::Tpcb { server, .. }
    | BenchCommand::Tpcc { server, .. }
    | BenchCommand::Tpch { server, .. }
    | BenchCommand::Mixed { server, .. }) = &command;
    if let BenchCommand::Tpch { scale, load_only: true, .. } = command {
        return Ok(benchmark::load_tpch(&server.url, scale).await?);
    }
    let other = match &server.compare {
        None => None,
        Some(url) if url.contains("://") => {
            println!("running the baseline on {}", without_password(url));
            Some(command.benchmark().run(url).await?)
        }
        Some(file) => {
            let text = alluvium_base::text_file::read(file).context(file)?;
            let read: Report =
                serde_json::from_str(&text).with_context(|| format!("{file} is not a benchmark report"))?;
            Some(read)
        }
    };
    let report = command.benchmark().run(&server.url).await?;
    if let Some(other) = &other {
        if other.workload != report.workload {
            return Err(command_error!("workload {} cannot be compared with {}", report.workload, other.workload));
        }
        println!("{}", report.beside(other));
    }
    let json = serde_json::to_string_pretty(&report).expect("a report is JSON");
    for (path, text) in [(&server.json, json), (&server.html, report.html(other.as_ref()))] {
        if let Some(path) = path {
            std::fs::write(path, text).context(path.display())?;
        }
    }
    Ok(())
}

fn without_password(url: &str) -> &str {
    url.rsplit_once('@').map_or(url, |(_, host)| host)
}
