//! The background task that runs the steps of vector indexes, and their metrics.

use std::sync::Arc;
use std::time::Duration;

use alluvium_session::{Server, StepRound, VectorStepper};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The pause after a round that has left no work, and the time between two checks of the running steps.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs until it is dropped. A round that is running then is interrupted.
pub struct VectorStepTask {
    stepper: Arc<VectorStepper>,
    task: JoinHandle<()>,
}

impl VectorStepTask {
    /// Starts it on the current runtime.
    pub fn start(server: &Arc<Server>) -> Self {
        let stepper = Arc::new(VectorStepper::new(server.clone()));
        Self { task: tokio::spawn(run(stepper.clone())), stepper }
    }
}

impl Drop for VectorStepTask {
    fn drop(&mut self) {
        self.stepper.stop();
        self.task.abort();
    }
}

async fn run(stepper: Arc<VectorStepper>) {
    let mut last = StepRound::default();
    loop {
        if !last.has_more {
            sleep(PAUSE).await;
        }
        let own = stepper.clone();
        let mut round = tokio::task::spawn_blocking(move || own.run_round());
        let outcome = loop {
            stepper.supervise();
            if let Ok(outcome) = timeout(PAUSE, &mut round).await {
                break outcome;
            }
        };
        last = outcome.inspect_err(|error| tracing::error!(%error, "a round of steps failed")).unwrap_or_default();
        for (outcome, steps) in [("placed", last.placed), ("reshaped", last.reshaped), ("failed", last.failed)] {
            metrics::counter!("alluvium_vector_steps_total", "outcome" => outcome).increment(steps);
        }
    }
}
