//! The background tasks that run the rounds of automatic ANALYZE and of the upkeep of indexes, and their metrics.

use std::sync::Arc;
use std::time::Duration;

use alluvium_maintenance::{AutoAnalyzer, Lane, OrderIndexBuilder, VectorStepper};
use alluvium_session::Server;
use tokio::time::{sleep, timeout};

use crate::environment;
use crate::environment::{Environment, Task};

/// The pause between two rounds of ANALYZE.
const ANALYZE_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a round of vector index maintenance that has left no work. The maintenance steps of writers are
/// checked at least this often.
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a search that has found no order index to build.
const BUILD_PAUSE: Duration = Duration::from_secs(1);
/// The time between two checks of a running round.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(100);

/// The background tasks for automatic ANALYZE and the upkeep of indexes. Dropping them interrupts the running
/// rounds.
pub struct MaintenanceTasks {
    analyzer: Arc<AutoAnalyzer>,
    stepper: Arc<VectorStepper>,
    builder: Arc<OrderIndexBuilder>,
    _tasks: [Task; 4],
}

impl MaintenanceTasks {
    /// Starts the tasks for one server.
    pub fn start(environment: &Arc<dyn Environment>, server: &Arc<Server>) -> Self {
        let analyzer = Arc::new(AutoAnalyzer::new(server.clone(), environment.cpu_clock()));
        let stepper = Arc::new(VectorStepper::new(server.clone()));
        let steps = |round: fn(&VectorStepper) -> bool| {
            let rounds = repeat(environment.clone(), stepper.clone(), STEP_PAUSE, round, VectorStepper::supervise);
            // UNSUPERVISED: the task only starts rounds.
            Task::spawn(&**environment, rounds)
        };
        let analyzing = repeat(environment.clone(), analyzer.clone(), ANALYZE_PAUSE, analyze, AutoAnalyzer::supervise);
        let builder = Arc::new(OrderIndexBuilder::new(server.clone()));
        let building = repeat(
            environment.clone(),
            builder.clone(),
            BUILD_PAUSE,
            OrderIndexBuilder::run_round,
            OrderIndexBuilder::supervise,
        );
        let _tasks = [
            // UNSUPERVISED: the task only starts rounds.
            Task::spawn(&**environment, building),
            // UNSUPERVISED: the task only starts rounds.
            Task::spawn(&**environment, analyzing),
            steps(|stepper| step(stepper, Lane::Quick)),
            steps(|stepper| step(stepper, Lane::Slow)),
        ];
        Self { analyzer, stepper, builder, _tasks }
    }
}

impl Drop for MaintenanceTasks {
    fn drop(&mut self) {
        self.analyzer.stop();
        self.stepper.stop();
        self.builder.stop();
    }
}

/// Runs rounds on a blocking thread, and supervises them from this task. A round that returns true is followed without a pause.
async fn repeat<W: Send + Sync + 'static>(
    environment: Arc<dyn Environment>,
    worker: Arc<W>,
    pause: Duration,
    round: fn(&W) -> bool,
    supervise: fn(&W),
) {
    let mut has_more = false;
    loop {
        if !has_more {
            sleep(pause).await;
        }
        let own = worker.clone();
        // UNSUPERVISED: a round runs sessions of its own, and supervises them.
        let mut running = environment::spawn_round(&*environment, move || round(&own));
        let outcome = loop {
            supervise(&worker);
            if let Ok(outcome) = timeout(SUPERVISION_INTERVAL, &mut running).await {
                break outcome;
            }
        };
        has_more =
            outcome.inspect_err(|error| tracing::error!(%error, "a round of maintenance failed")).unwrap_or(false);
    }
}

fn analyze(analyzer: &AutoAnalyzer) -> bool {
    let round = analyzer.run_round();
    for (outcome, tables) in [("stored", round.stored), ("unchanged", round.unchanged), ("failed", round.failed)] {
        metrics::counter!("alluvium_auto_analyze_total", "outcome" => outcome).increment(tables);
    }
    metrics::counter!("alluvium_auto_analyze_microseconds_total").increment(round.spent_us.unsigned_abs());
    false
}

fn step(stepper: &VectorStepper, lane: Lane) -> bool {
    let round = stepper.run_round(lane);
    for (outcome, steps) in [("placed", round.placed), ("reshaped", round.reshaped), ("failed", round.failed)] {
        metrics::counter!("alluvium_vector_steps_total", "outcome" => outcome).increment(steps);
    }
    round.has_more
}
