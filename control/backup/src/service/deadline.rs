//! The deadline of a job. A job that hangs would otherwise keep all later ones of its kind from starting.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::copy::Progress;
use crate::error::BackupError;

/// The time that every job has.
const BASE: Duration = Duration::from_secs(3600);
/// The size of the data for which a job gets one more second.
const BYTES_PER_SECOND: u64 = 256 << 10;

/// Runs a job, and drops it once it has taken too long for the amount of data that `progress` reports.
pub(super) async fn within_deadline<T>(
    progress: &Progress,
    job: impl Future<Output = Result<T, BackupError>>,
) -> Result<T, BackupError> {
    let began = Instant::now();
    let allowed = || BASE + Duration::from_secs(progress.bytes().1 / BYTES_PER_SECOND);
    let mut job = pin!(job);
    // The amount of data is known only after the job has begun, and it can grow.
    while began.elapsed() < allowed() {
        if let Ok(outcome) = timeout_at(began + allowed(), &mut job).await {
            return outcome;
        }
    }
    Err(BackupError::Unavailable(format!(
        "it was stopped at its deadline, after {} minutes",
        began.elapsed().as_secs() / 60
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_job_that_hangs_is_stopped_after_the_time_for_its_data() {
        let progress = Progress::default();
        let began = Instant::now();
        let job = async {
            progress.expect(600 * BYTES_PER_SECOND);
            std::future::pending::<Result<(), BackupError>>().await
        };
        assert!(matches!(within_deadline(&progress, job).await, Err(BackupError::Unavailable(_))));
        assert_eq!(began.elapsed(), BASE + Duration::from_secs(600));
    }
}
