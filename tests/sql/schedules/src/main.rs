//! The command line of the oracle of locks. Its exit status is 1 if the servers differ, and 2 if the search could not go on.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::process::ExitCode;

use alluvium_schedules::{Feature, Search};
use clap::Parser;

/// Runs generated schedules on two servers, and compares answers, waits, deadlocks and locked rows.
///
/// Both servers must trust the role postgres. Each job creates a database on each of them, and drops it at the end.
#[derive(Parser)]
struct Arguments {
    /// Address of PostgreSQL
    #[arg(long)]
    reference: SocketAddr,
    /// Address of the server under test
    #[arg(long)]
    candidate: SocketAddr,
    /// First seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of seeds
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// Seeds to run in place of a range, separated by commas
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["from", "seeds"])]
    only: Vec<u64>,
    /// Number of schedules that run at a time. Each has five connections to each server
    #[arg(long, default_value = "4")]
    jobs: NonZeroUsize,
    /// Features to leave out, separated by commas. They change the meaning of the seeds
    #[arg(long, value_delimiter = ',')]
    without: Vec<Feature>,
    /// Maximum number of failing schedules that are shrunk and printed
    #[arg(long, default_value_t = 10)]
    examples: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let search = Search {
        reference: arguments.reference,
        candidate: arguments.candidate,
        jobs: arguments.jobs,
        without: arguments.without,
        max_examples: arguments.examples,
    };
    let count = if arguments.only.is_empty() { arguments.seeds } else { 0 };
    let range = arguments.from..arguments.from.saturating_add(count);
    match search.run(range.chain(arguments.only)).await {
        Ok(report) => {
            print!("{report}");
            if report.differences() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}
