//! The code in an ordinary role's definitions runs as a superuser only where PostgreSQL runs it so. The generator is the crate in
//! `attacks/`, and `docs/internals/suites.md` describes long searches.

use alluvium_attacks::tripwires::{Report, Search};

use crate::harness::binary;
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;
use crate::harness::tools::setting;

async fn search(seeds: impl Iterator<Item = u64>, is_brief: bool) -> Report {
    let postgres = Postgres::start();
    let max_failures = setting("ALLUVIUM_TRIPWIRES_FAILURES", 1);
    let search = Search { binary: binary().into(), reference: postgres.address, max_failures, is_brief };
    let report = search.run(seeds).await.unwrap_or_else(|error| panic!("{error}"));
    println!("{report}");
    assert!(report.failed_seeds.is_empty(), "the output has the statements and their wires");
    report
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_statement_of_the_superuser_is_valid_and_safe_over_the_fixed_wires() {
    let report = search(0..1, true).await;
    assert!(report.never_succeeded.is_empty(), "the output has the statements that test nothing");
    // Wires that never report would pass on any server.
    assert!(report.legitimate_actions >= 10, "only {} statements have run a wire", report.legitimate_actions);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_wire_runs_as_another_role() {
    let seeds = Seeds::from_environment(1);
    let report = search(seeds.iter(), seeds.is_gate).await;
    // A server that refused the wires would pass.
    assert!(!seeds.is_gate || report.wires >= 60, "the definitions have only {} wires", report.wires);
}
