//! Compaction throttling: spreads rewrites over time while the log is written at a transactional rate.
//!
//! The shards of a branch flush together, so their merges fall due together. At full speed these take all cores and the disk for
//! seconds, and commits on the same machines wait. The idea is that of PostgreSQL's cost-based vacuum delay: work a little, then pause.
//! Rewrites run at full speed while the log is idle, during a bulk load, and when merges lag behind flushes.
//! The last also holds for the jobs of other shards while the lagging shard waits for their permits.

use std::sync::Arc;
use std::time::Duration;

use alluvium_storage::Lsn;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout};

use crate::metrics as names;

/// The time for which a throttled job works between two pauses.
const SLICE: Duration = Duration::from_millis(4);
/// The maximum time that is charged for one slice of work. A longer slice has waited for the object store.
const LONGEST_SLICE: Duration = Duration::from_millis(25);
/// All throttled jobs of a process together work for this part (1/n) of the time.
const WORK_SHARE: u32 = 5;
/// The log's rate is measured over one to two times this.
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// The log write rate above which the workload counts as a bulk load.
const BULK_BYTES_PER_SECOND: f64 = (4 << 20) as f64;
/// The interval at which a job that waits for a permit checks whether its shard's merges lag.
const LAG_CHECK: Duration = Duration::from_millis(500);

/// The state that the throttles of a process share. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ThrottleBudget {
    /// The time until which the throttled jobs have used their share.
    used_until: Arc<Mutex<Option<Instant>>>,
    /// The time until which no job is slowed.
    suspended_until: Arc<Mutex<Option<Instant>>>,
}

/// The state of a shard that decides whether its jobs are throttled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// The LSN up to which the shard has read the log.
    pub ingested: Lsn,
    /// Whether merges lag behind flushes.
    pub merges_lag: bool,
}

/// The throttle of one job.
pub struct Throttle {
    budget: ThrottleBudget,
    demand: Box<dyn Fn() -> Demand + Send + Sync>,
    state: Mutex<State>,
}

struct State {
    slice_began: Instant,
    /// The log's end at two times, the older first.
    samples: [(Instant, Lsn); 2],
}

impl Throttle {
    pub(crate) fn new(budget: ThrottleBudget, demand: impl Fn() -> Demand + Send + Sync + 'static) -> Throttle {
        let now = Instant::now();
        let state = Mutex::new(State { slice_began: now, samples: [(now, demand().ingested); 2] });
        Throttle { budget, demand: Box::new(demand), state }
    }

    /// Waits for a permit to run the job. If the shard's merges lag meanwhile, the jobs that hold the permits are not slowed.
    /// Their pauses would otherwise slow the writers of this shard.
    pub(crate) async fn wait_for_permit<'a>(&self, permits: &'a Semaphore) -> SemaphorePermit<'a> {
        let mut acquire = std::pin::pin!(permits.acquire());
        loop {
            if let Ok(permit) = timeout(LAG_CHECK, &mut acquire).await {
                return permit.expect("the semaphore is never closed");
            }
            if (self.demand)().merges_lag {
                *self.budget.suspended_until.lock() = Some(Instant::now() + 2 * LAG_CHECK);
            }
        }
    }

    /// Whether the job is to be slowed now.
    pub(crate) fn is_active(&self) -> bool {
        let now = Instant::now();
        let Demand { ingested, merges_lag } = (self.demand)();
        let is_suspended = self.budget.suspended_until.lock().is_some_and(|until| now < until);
        let samples = &mut self.state.lock().samples;
        if now - samples[1].0 >= RATE_WINDOW {
            *samples = [samples[1], (now, ingested)];
        }
        let (since, from) = samples[0];
        let bytes = ingested.0.saturating_sub(from.0) as f64;
        !merges_lag && !is_suspended && bytes > 0.0 && bytes < BULK_BYTES_PER_SECOND * (now - since).as_secs_f64()
    }

    /// Pauses if the job has worked for a slice and is to be slowed. To be called between small steps.
    pub(crate) async fn pace(&self) {
        let now = Instant::now();
        let worked = now - self.state.lock().slice_began;
        if worked < SLICE {
            return;
        }
        if self.is_active() {
            let worked = worked.min(LONGEST_SLICE);
            let until = {
                let mut used_until = self.budget.used_until.lock();
                let began = used_until.map_or(now - worked, |until| until.max(now - worked));
                *used_until.insert(began + worked * WORK_SHARE)
            };
            metrics::counter!(names::COMPACTION_THROTTLED).increment((until - now).as_micros() as u64);
            sleep_until(until).await;
        }
        self.state.lock().slice_began = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// The seconds that so many jobs take for one second of work each, beside a log that grows at this rate.
    async fn seconds(jobs: usize, log_bytes_per_second: f64, merges_lag: bool) -> u64 {
        let began = Instant::now();
        let budget = ThrottleBudget::default();
        let ingested = move || Lsn((began.elapsed().as_secs_f64() * log_bytes_per_second) as u64);
        let job = async |_| {
            let throttle = Throttle::new(budget.clone(), move || Demand { ingested: ingested(), merges_lag });
            for _ in 0..500 {
                sleep(Duration::from_millis(2)).await;
                throttle.pace().await;
            }
        };
        join_all((0..jobs).map(job)).await;
        began.elapsed().as_secs_f64().round() as u64
    }

    #[tokio::test(start_paused = true)]
    async fn jobs_beside_transactions_share_a_fifth_of_the_time() {
        assert_eq!(seconds(1, 100e3, false).await, 5);
        assert_eq!(seconds(4, 100e3, false).await, 20);
    }

    #[tokio::test(start_paused = true)]
    async fn jobs_run_at_full_speed_when_idle_in_a_bulk_load_or_behind() {
        assert_eq!(seconds(4, 0.0, false).await, 1);
        assert_eq!(seconds(4, 50e6, false).await, 1);
        assert_eq!(seconds(4, 100e3, true).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_is_not_slowed_while_a_lagging_shard_waits_for_its_permit() {
        for merges_lag in [false, true] {
            let began = Instant::now();
            let budget = ThrottleBudget::default();
            let ingested = move || Lsn(began.elapsed().as_millis() as u64);
            let running = Throttle::new(budget.clone(), move || Demand { ingested: ingested(), merges_lag: false });
            let waiting = Throttle::new(budget, move || Demand { ingested: ingested(), merges_lag });
            let permits = Semaphore::new(0);
            assert!(timeout(3 * LAG_CHECK, waiting.wait_for_permit(&permits)).await.is_err());
            assert_eq!(running.is_active(), !merges_lag);
            sleep(3 * LAG_CHECK).await;
            assert!(running.is_active());
        }
    }
}
