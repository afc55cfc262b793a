//! Retry backoff with a deadline.

use std::time::Duration;

use alluvium_logstore_api::client::LogError;
use tokio::time::Instant;

/// Retry backoff with a deadline.
pub(super) struct Attempts {
    /// The time for which attempts may keep failing.
    pub(super) patience: Duration,
    first_pause: Duration,
    last_pause: Duration,
    pause: Duration,
    /// The deadline of the current series of attempts. `None` between a success and the next attempt.
    deadline: Option<Instant>,
}

impl Attempts {
    pub(super) fn new(patience: Duration, first_pause: Duration, last_pause: Duration) -> Attempts {
        Attempts { patience, first_pause, last_pause, pause: first_pause, deadline: None }
    }

    /// Returns the deadline of the current series of attempts, and starts a series if there is none.
    pub(super) fn deadline(&mut self) -> Instant {
        let patience = self.patience;
        *self.deadline.get_or_insert_with(|| Instant::now() + patience)
    }

    /// Records a success, which resets the deadline for later attempts.
    pub(super) fn succeeded(&mut self) {
        (self.deadline, self.pause) = (None, self.first_pause);
    }

    /// Waits after an attempt that failed with `error`. Returns that error if no time is left for another attempt.
    pub(super) async fn pause(&mut self, error: LogError) -> Result<(), LogError> {
        if Instant::now() + self.pause >= self.deadline() {
            return Err(error);
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(self.last_pause);
        Ok(())
    }
}
