//! Admission control: a few queries run at a time, in order of arrival. One query keeps all threads busy, so more of them would finish no
//! sooner and would compete for memory.

use std::sync::Arc;
use std::time::Duration;

use metrics::counter;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// The time after which a running query no longer counts against the concurrency limit, so that long queries cannot
/// block short ones indefinitely.
const LONGEST_TURN: Duration = Duration::from_secs(2);

/// Admission control for columnar queries. A few run at a time, in order of arrival.
pub(crate) struct Admission(Arc<Semaphore>);

/// A permit to run one columnar query. Dropping it admits the next query.
pub(crate) struct Turn {
    _ends: oneshot::Sender<()>,
}

impl Admission {
    pub(crate) fn new(queries: usize) -> Admission {
        Admission(Arc::new(Semaphore::new(queries)))
    }

    /// Waits for a permit to run a columnar query. The queue has at most one entry for each connection.
    pub(crate) async fn turn(&self) -> Turn {
        if self.0.available_permits() == 0 {
            counter!("alluvium_columnar_admission_waits_total").increment(1);
        }
        let permit = self.0.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (ends, ended) = oneshot::channel();
        // UNSUPERVISED: the task is only a timer.
        tokio::spawn(async move {
            let _ = timeout(LONGEST_TURN, ended).await;
            drop(permit);
        });
        Turn { _ends: ends }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_query_waits_until_another_ends_or_has_had_its_turn() {
        let admission = Admission::new(2);
        let begun = Instant::now();
        let _first = admission.turn().await;
        let second = admission.turn().await;
        drop(second);
        let _third = admission.turn().await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        admission.turn().await;
        assert_eq!(begun.elapsed(), LONGEST_TURN);
    }
}
