//! The background task that runs the rounds of automatic ANALYZE, and their metrics.

use std::sync::Arc;
use std::time::Duration;

use alluvium_session::{AnalyzeRound, AutoAnalyzer, Server};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two checks of a running round.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until it is dropped. A round that is running then is interrupted.
pub struct AutoAnalyzeTask {
    analyzer: Arc<AutoAnalyzer>,
    task: JoinHandle<()>,
}

impl AutoAnalyzeTask {
    /// Starts it on the current runtime.
    pub fn start(server: &Arc<Server>) -> Self {
        let analyzer = Arc::new(AutoAnalyzer::new(server.clone()));
        Self { task: tokio::spawn(run(analyzer.clone())), analyzer }
    }
}

impl Drop for AutoAnalyzeTask {
    fn drop(&mut self) {
        self.analyzer.stop();
        self.task.abort();
    }
}

async fn run(analyzer: Arc<AutoAnalyzer>) {
    loop {
        sleep(PAUSE).await;
        let own = analyzer.clone();
        let mut round = tokio::task::spawn_blocking(move || own.run_round());
        let outcome = loop {
            match timeout(SUPERVISION_INTERVAL, &mut round).await {
                Ok(outcome) => break outcome,
                Err(_) => analyzer.supervise(),
            }
        };
        match outcome {
            Ok(round) => count(round),
            Err(error) => tracing::error!(%error, "a round of automatic ANALYZE failed"),
        }
    }
}

fn count(round: AnalyzeRound) {
    for (outcome, tables) in [("stored", round.stored), ("unchanged", round.unchanged), ("failed", round.failed)] {
        metrics::counter!("alluvium_auto_analyze_total", "outcome" => outcome).increment(tables);
    }
    metrics::counter!("alluvium_auto_analyze_microseconds_total").increment(round.spent_us.unsigned_abs());
}
