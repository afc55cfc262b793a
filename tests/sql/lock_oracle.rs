//! The oracle of locks: concurrent transactions must answer, wait, deadlock and lock rows as in PostgreSQL.
//!
//! The generator and the comparison are the crate in `schedules/`. `docs/internals/suites.md` describes long searches.

use std::num::NonZeroUsize;

use alluvium_schedules::Search;

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;

const GATE_SEEDS: u64 = 300;
const JOBS: NonZeroUsize = NonZeroUsize::new(4).expect("not zero");

#[tokio::test]
async fn generated_schedules_behave_as_in_postgres() {
    let seeds = Seeds::from_environment(GATE_SEEDS);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let postgres = Postgres::start();
    let search = Search {
        reference: postgres.address,
        candidate: program.address,
        jobs: JOBS,
        without: vec![],
        max_examples: 5,
    };
    let report = search.run(seeds.iter()).await.unwrap_or_else(|error| panic!("{error}"));
    println!("{report}");
    assert_eq!(report.differences(), 0, "the output has the shrunk schedules");
    // About one schedule in a hundred meets a known difference. Many more would mean that an entry of the list hides a new fault.
    let known = report.known_differences();
    assert!(known <= report.schedules.max(GATE_SEEDS) / 25, "{known} schedules ended in a known difference");
    if seeds.is_gate {
        // Schedules whose sessions never meet, or which end early, would pass on any server.
        assert!(report.waits >= 100, "only {} statements waited", report.waits);
        assert!(report.deadlocks >= 5, "only {} schedules had a deadlock", report.deadlocks);
        assert!(report.complete >= GATE_SEEDS * 3 / 4, "only {} schedules were compared to their end", report.complete);
    }
    program.stop();
}
