//! The command line of both generators. Its exit status is 1 if there is a finding, and 2 if the search could not go on.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use alluvium_attacks::hostile::{Bounds, Family};
use alluvium_attacks::{Error, hostile, tripwires};
use clap::{Args, Parser};
use tokio::time::Instant;

/// Attacks a binary of Alluvium as an ordinary role. It starts the binary itself, on temporary directories.
#[derive(Parser)]
enum Arguments {
    /// Looks for inputs that end the server, exceed its memory or outlast a cancel request
    Hostile {
        #[command(flatten)]
        common: Common,
        /// Families of attacks, separated by commas; by default all. They change the meaning of the seeds
        #[arg(long, value_delimiter = ',')]
        families: Vec<Family>,
        /// The server's --memory
        #[arg(long, default_value_t = 512)]
        memory_mib: u64,
        /// Shortest time after which a statement is stopped. Some get up to eight times as long
        #[arg(long, default_value_t = 300)]
        patience_ms: u64,
        /// Digits of the largest size in the family `calls`
        #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=9))]
        digits: u64,
        /// Use only the functions whose names contain this text
        #[arg(long, default_value = "")]
        name: String,
        /// The binary is a debug build, which gets more time and more stack
        #[arg(long)]
        unoptimised: bool,
        /// Print every attack, and not only those with a finding
        #[arg(long)]
        verbose: bool,
    },
    /// Looks for statements and background tasks that run the code of a schema's owner as another role
    Tripwires {
        #[command(flatten)]
        common: Common,
        /// Address of a PostgreSQL that trusts the role postgres. The search replaces its database `wired` and its role `wired_owner`
        #[arg(long)]
        reference: SocketAddr,
        /// Run each statement on few relations, as the gate does
        #[arg(long)]
        brief: bool,
    },
}

#[derive(Args)]
struct Common {
    /// The binary under test
    #[arg(long)]
    binary: PathBuf,
    /// First seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of seeds
    #[arg(long, required_unless_present = "seconds")]
    seeds: Option<u64>,
    /// Time after which no further seed begins
    #[arg(long)]
    seconds: Option<u64>,
    /// Number of failing seeds after which the search stops
    #[arg(long, default_value_t = 10)]
    failures: usize,
}

impl Common {
    fn seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let begun = Instant::now();
        let duration = self.seconds.map_or(Duration::MAX, Duration::from_secs);
        let end = self.from.saturating_add(self.seeds.unwrap_or(u64::MAX));
        (self.from..end).take_while(move |_| begun.elapsed() < duration)
    }
}

/// Runs a search and prints its totals. Returns whether it has found nothing.
async fn search(arguments: Arguments) -> Result<bool, Error> {
    match arguments {
        Arguments::Hostile { common, families, memory_mib, patience_ms, digits, name, unoptimised, verbose } => {
            let seeds = common.seeds();
            let search = hostile::Search {
                binary: common.binary,
                bounds: if unoptimised { Bounds::unoptimised(memory_mib) } else { Bounds::strict(memory_mib) },
                families: if families.is_empty() { Family::ALL.to_vec() } else { families },
                patience: Duration::from_millis(patience_ms),
                digits,
                name,
                max_failures: common.failures,
                is_verbose: verbose,
            };
            let report = search.run(seeds).await?;
            print!("{report}");
            Ok(report.failed_seeds.is_empty())
        }
        Arguments::Tripwires { common, reference, brief } => {
            let seeds = common.seeds();
            let search =
                tripwires::Search { binary: common.binary, reference, max_failures: common.failures, is_brief: brief };
            let report = search.run(seeds).await?;
            print!("{report}");
            Ok(report.failed_seeds.is_empty())
        }
    }
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> ExitCode {
    match search(Arguments::parse()).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}
