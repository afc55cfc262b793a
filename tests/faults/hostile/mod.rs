//! No input of an ordinary role takes the server down. The generator is the crate in `../attacks`, and
//! `docs/internals/suites.md` describes long searches.

mod bystanders;
mod known;

use std::ops::Deref;
use std::time::Duration;

use alluvium_attacks::hostile::{Bounds, Family, Search, Stop, Target, usage};

use crate::harness::limits::are_limits_strict;
use crate::harness::seeds::Seeds;
use crate::harness::tools::setting;
use crate::harness::{Program, binary};

/// The limits of the server under test. The one that was built with the tests is unoptimised, and gets more time and more stack.
fn bounds() -> Bounds {
    let memory_mib = setting("ALLUVIUM_HOSTILE_MEMORY_MIB", 512);
    let bounds = if are_limits_strict() { Bounds::strict(memory_mib) } else { Bounds::unoptimised(memory_mib) };
    let late = Duration::from_millis(setting("ALLUVIUM_HOSTILE_LATE_MS", bounds.late.as_millis() as u64));
    Bounds { late, ..bounds }
}

async fn search(families: &[Family], gate_seeds: u64) {
    let seeds = Seeds::from_environment(gate_seeds);
    let search = Search {
        binary: binary().into(),
        bounds: bounds(),
        families: families.to_vec(),
        patience: Duration::from_millis(setting("ALLUVIUM_HOSTILE_PATIENCE_MS", if seeds.is_gate { 100 } else { 300 })),
        digits: setting("ALLUVIUM_HOSTILE_DIGITS", if seeds.is_gate { 5 } else { 8 }),
        name: setting("ALLUVIUM_HOSTILE_NAME", String::new()),
        max_failures: setting("ALLUVIUM_HOSTILE_FAILURES", 1),
        is_verbose: false,
    };
    let report = search.run(seeds.iter()).await.unwrap_or_else(|error| panic!("{error}"));
    println!("{report}");
    assert!(report.failed_seeds.is_empty(), "the output has the attacks");
    if seeds.is_gate {
        assert!(report.signatures > 500, "{} signatures", report.signatures);
        // Attacks that the server refuses at once would pass on any server. A slow machine may stop those that are valid.
        for family in families {
            let outcomes = &report.outcomes[family];
            assert!(
                outcomes.contains_key("00000") || outcomes.contains_key("57014"),
                "no attack of {family:?} is valid"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_statement_harms_the_server() {
    search(&[Family::Calls], 25).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_expansion_or_document_harms_the_server() {
    search(&[Family::Expansions, Family::Documents], 16).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_file_harms_the_server() {
    search(&[Family::Files], 12).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_change_stops_a_slot() {
    search(&[Family::Slots], 5).await;
}

/// A server for attacks that are written by hand.
struct Server {
    target: Target,
    program: Program,
    _directory: tempfile::TempDir,
}

impl Server {
    async fn start() -> Server {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let bounds = bounds();
        let program = Program::start_within(directory.path(), &format!("{}MiB", bounds.memory_mib));
        let target = Target::attach(program.address, program.id(), bounds).await.expect("the objects are made");
        Server { target, program, _directory: directory }
    }

    /// Runs a statement, which is stopped after `patience` by a cancel request or by its timeout. Returns its SQLSTATE, or what went wrong.
    async fn run(&mut self, statement: &str, patience: Duration, cancels: bool) -> Result<String, String> {
        self.target.run(statement, if cancels { Stop::Cancel(patience) } else { Stop::Timeout(patience) }).await
    }
}

impl Deref for Server {
    type Target = Target;

    fn deref(&self) -> &Target {
        &self.target
    }
}
