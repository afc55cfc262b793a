//! [`CurrentReads`]: the wait until a replica has every acknowledged commit.
//!
//! ```text
//!   statements   a     b   c              d
//!   requests     ├──── 1 ─────┤├──── 2 ─────┤├──── 3 ─────┤      1 serves a; 2 serves b and c; 3 serves d
//! ```
//!
//! A commit is acknowledged only when the log has it, and the log's answer about its end is linearizable. So it is enough to ask for
//! that end and to replay up to it. One request is in flight. A statement never relies on a request that was sent before the
//! statement arrived, because a commit may lie between the two.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;
use metrics::counter;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::Standby;

/// The number of times that a request can give way to arriving statements.
const GATHERING_ROUNDS: usize = 8;

/// The outcome of a request for the end of the log.
#[derive(Clone)]
pub(crate) enum Answer {
    /// Every commit that was acknowledged before the request ends at or before this LSN.
    End(Lsn),
    /// The request has failed for this reason, and a later one may succeed.
    Unknown(String),
    /// Clients may be committing to another log than the one that this replica follows.
    Closed,
}

/// The state that waiting statements share with the task that asks the log. Requests are numbered from 1.
#[derive(Default)]
pub(crate) struct CurrentReads {
    /// The last request that has begun.
    begun: AtomicU64,
    /// The last request for which a statement has waited.
    wanted: AtomicU64,
    is_wanted: Notify,
    /// The last request that has ended.
    answered: watch::Sender<Option<(u64, Answer)>>,
    /// Whether statements have waited recently, so that the replica needs the log without delay.
    pub(crate) is_in_use: watch::Sender<bool>,
    waits: AtomicU64,
    waited_us: AtomicU64,
    failures: AtomicU64,
}

impl CurrentReads {
    /// Returns the answer to a request that begins after this call.
    async fn next_answer(&self) -> Answer {
        let request = self.begun.load(Ordering::SeqCst) + 1;
        if self.wanted.fetch_max(request, Ordering::SeqCst) < request {
            self.is_wanted.notify_one();
        }
        let mut answers = self.answered.subscribe();
        loop {
            if let Some((number, answer)) = &*answers.borrow_and_update()
                && *number >= request
            {
                return answer.clone();
            }
            answers.changed().await.expect("the sender is a field of `self`");
        }
    }

    /// Waits until a statement needs a request, and returns its number. The caller must send the request afterwards.
    pub(crate) async fn begin_request(&self) -> u64 {
        while self.wanted.load(Ordering::SeqCst) <= self.requests() {
            self.is_wanted.notified().await;
        }
        self.gather().await;
        self.begun.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Lets the tasks that are ready run first, so that more statements share a request. A request takes as much CPU time as about
    /// nine point selects. No timer is used, so an idle replica sends its request at once.
    async fn gather(&self) {
        // The count starts at 1, so that the request is sent at once if only one statement is waiting.
        let mut waiters = 1;
        for _ in 0..GATHERING_ROUNDS {
            if std::mem::replace(&mut waiters, self.answered.receiver_count()) == waiters {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Wakes the statements that wait for a request.
    pub(crate) fn end_request(&self, number: u64, answer: Answer) {
        self.answered.send_replace(Some((number, answer)));
    }

    /// The number of requests that have begun.
    fn requests(&self) -> u64 {
        self.begun.load(Ordering::SeqCst)
    }

    /// Copies the counters to the metrics recorder.
    pub(crate) fn publish(&self) {
        counter!("alluvium_replica_current_reads_total").absolute(self.waits.load(Ordering::Relaxed));
        counter!("alluvium_replica_current_read_failures_total").absolute(self.failures.load(Ordering::Relaxed));
        counter!("alluvium_replica_current_read_requests_total").absolute(self.requests());
        counter!("alluvium_replica_current_read_wait_us_total").absolute(self.waited_us.load(Ordering::Relaxed));
    }
}

impl Standby {
    /// Implements [`ReplicationStatus::wait_current`](alluvium_base::store::ReplicationStatus::wait_current).
    pub(crate) async fn wait_current(&self, limit: Duration) -> Result<()> {
        if self.is_regional {
            return Err(SqlError::unsupported("alluvium.replica_reads = current on a regional standby")
                .with_hint("Set alluvium.replica_reads to 'any', and limit the age of rows with alluvium.max_lag."));
        }
        let reads = &self.current_reads;
        let began = Instant::now();
        let mut last = None;
        let outcome = timeout(limit, self.catch_up(&mut last)).await;
        reads.waits.fetch_add(1, Ordering::Relaxed);
        reads.waited_us.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        if matches!(outcome, Ok(true)) {
            return Ok(());
        }
        reads.failures.fetch_add(1, Ordering::Relaxed);
        let limit_ms = limit.as_millis();
        Err(not_current(&match last {
            None => format!("The log service has not answered within {limit_ms} ms."),
            Some(Answer::Unknown(reason)) => {
                format!("The log service has not answered within {limit_ms} ms: {reason}.")
            }
            Some(Answer::End(end)) => format!("The WAL has not been replayed up to {end} within {limit_ms} ms."),
            Some(Answer::Closed) => "Its branch has been restored, deleted or moved to another region.".to_owned(),
        }))
    }

    /// Returns true when the replica is current, or false if it cannot become so. `last` keeps the latest answer of the log.
    async fn catch_up(&self, last: &mut Option<Answer>) -> bool {
        loop {
            match *last.insert(self.current_reads.next_answer().await) {
                Answer::End(end) => {
                    // The log may end within a batch, so the applied LSN need never reach that end.
                    self.wait_until_read(end).await;
                    return true;
                }
                Answer::Unknown(_) => {}
                Answer::Closed => return false,
            }
        }
    }
}

/// The error of a current read that might miss a commit.
pub(crate) fn not_current(detail: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "this replica cannot confirm that it is current")
        .with_detail(detail)
        .with_hint("Try again, connect to the primary, or set alluvium.replica_reads to 'any'.")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn statements_share_the_next_request_and_never_the_one_in_flight() {
        let standby = Standby::default();
        let reads = &standby.current_reads;
        assert!(reads.begin_request().now_or_never().is_none());
        let mut early = pin!(standby.wait_current(LIMIT));
        assert!(poll!(&mut early).is_pending());
        let first = reads.begin_request().await;
        let mut late = pin!(futures::future::try_join_all((0..10).map(|_| standby.wait_current(LIMIT))));
        assert!(poll!(&mut late).is_pending());
        reads.end_request(first, Answer::End(Lsn::ZERO));
        early.await.unwrap();
        assert!(poll!(&mut late).is_pending());

        reads.end_request(reads.begin_request().await, Answer::Unknown("no leader".to_owned()));
        assert!(poll!(&mut late).is_pending());
        reads.end_request(reads.begin_request().await, Answer::End(Lsn(20)));
        standby.note_read(Lsn(19));
        assert!(poll!(&mut late).is_pending());
        standby.note_read(Lsn(20));
        late.await.unwrap();
        assert!(reads.begin_request().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn every_doubt_is_an_error() {
        for (answer, detail) in [
            (Answer::End(Lsn(1)), "not been replayed"),
            (Answer::Unknown("no leader".to_owned()), "no leader"),
            (Answer::Closed, "restored"),
        ] {
            let standby = Standby::default();
            let reads = &standby.current_reads;
            let answering = async { reads.end_request(reads.begin_request().await, answer) };
            let error = tokio::join!(standby.wait_current(LIMIT), answering).0.unwrap_err();
            assert!(error.code() == "55000" && format!("{error:?}").contains(detail), "{error:?}");
        }
    }
}
