//! [`Contact`]: the log's latest confirmation that this compute is still the primary.
//!
//! Reads are answered from memory, so a primary that is cut off from the log would not notice that another compute has
//! taken over, and would answer with old rows for as long as it lives. So the log is asked for the branch's epoch all the
//! time, and a statement begins only if the log has confirmed it within the *read lease*. Otherwise it waits. A new primary
//! serves only when the lease of the old one is over.
//!
//! Doubt is a pause: sessions stay open, and only a higher epoch ends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_logstore_api::client::{BranchStatus, LogClient, LogError, StatusCaller};
use alluvium_storage::{BranchId, Epoch, Lsn};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metrics::{counter, gauge, histogram};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use crate::blocking::block_on;
use crate::log::load_window::LoadWindow;
use crate::log::shipper::{Destination, Shipper};
use crate::positions::Positions;

/// How long a statement waits for the log before it fails.
const PATIENCE: Duration = Duration::from_secs(5);
/// The interval at which a waiting statement checks whether this compute has stopped.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The number of heartbeats sent within the silence limit, so that one or two may be lost.
const QUESTIONS: u32 = 4;
/// The minimum number of heartbeats sent within the read lease.
const QUESTIONS_IN_LEASE: u32 = 3;

/// The time without a statement after which the read lease need not outlast a slow response. Only [`QUESTIONS`] then
/// determines the heartbeat rate.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// The maximum number of unanswered heartbeats.
const MAX_OPEN_QUESTIONS: usize = 64;

/// The state of a primary whose epoch the log has not confirmed in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// The time since the log last confirmed the primary's epoch.
    pub silence: Duration,
    /// Statements have begun to give up waiting.
    pub is_overdue: bool,
}

/// When the log last confirmed this compute's epoch.
pub(crate) struct Contact {
    /// The maximum time without a confirmation. `None` if this compute cannot be partitioned from the log.
    limit: Option<Duration>,
    /// The time without a confirmation from the log after which statements wait. It is set whenever `limit` is set, and
    /// never exceeds it.
    lease: Option<Duration>,
    began: Instant,
    /// The send time of the last confirmed heartbeat, in microseconds after `began`.
    confirmed_us: AtomicU64,
    heard: Notify,
    /// Whether a statement has begun since the last heartbeat.
    is_used: AtomicBool,
    /// Keeps loads from delaying the confirmations.
    pub(crate) load_window: LoadWindow,
}

impl Contact {
    /// Creates the state of a compute that is about to acquire its epoch.
    pub(crate) fn new(limit: Option<Duration>, lease: Option<Duration>) -> Self {
        Self {
            limit,
            lease: limit.map(|limit| lease.map_or(limit, |lease| lease.min(limit))),
            began: Instant::now(),
            confirmed_us: AtomicU64::new(0),
            heard: Notify::new(),
            is_used: AtomicBool::new(false),
            load_window: LoadWindow::new(limit.is_some()),
        }
    }

    fn confirmed(&self) -> Instant {
        self.began + Duration::from_micros(self.confirmed_us.load(Ordering::Acquire))
    }

    fn silence(&self) -> Duration {
        self.confirmed().elapsed()
    }

    /// Records the confirmation of a heartbeat that was sent at `asked`.
    fn confirm(&self, asked: Instant) {
        let asked_us = asked.saturating_duration_since(self.began).as_micros();
        self.confirmed_us.fetch_max(asked_us as u64, Ordering::AcqRel);
        self.heard.notify_waiters();
    }

    /// Returns `Some` if the log has not confirmed the epoch within the limit.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        let limit = self.limit?;
        let silence = self.silence();
        (silence > limit).then(|| Doubt { silence, is_overdue: silence > limit + PATIENCE })
    }

    /// Waits until the log has confirmed the epoch within the lease. 57P03 when it takes too long.
    #[inline]
    pub(crate) fn check(&self, shipper: &Shipper, runtime: &tokio::runtime::Handle) -> Result<()> {
        // All statements pass here, and a load leaves the cache line shared.
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        match self.lease {
            Some(lease) if self.silence() > lease => {
                let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Log);
                block_on(runtime, self.hear(lease, shipper))?
            }
            _ => Ok(()),
        }
    }

    async fn hear(&self, lease: Duration, shipper: &Shipper) -> Result<()> {
        let began = Instant::now();
        // The lease counts from the statement's arrival: else a log whose every answer takes longer would let none begin.
        while self.confirmed() + lease < began {
            if let Some(failure) = shipper.failure() {
                return Err(failure);
            }
            if began.elapsed() > PATIENCE {
                let message = format!(
                    "this primary is not accepting statements: it has not heard from the log service for {:.1} s",
                    self.silence().as_secs_f64()
                );
                return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
                    .with_detail("Another compute may have taken over, and rows may have changed.")
                    .with_hint("Connect again, to the new primary if there is one."));
            }
            let _ = timeout(LOOK_EVERY, self.heard.notified()).await;
        }
        Ok(())
    }
}

/// The handle of the task that sends heartbeats to the log. Dropping it ends the task.
pub(crate) struct Asking(Option<JoinHandle<()>>);

impl Drop for Asking {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Asking {
    /// Ends the heartbeats.
    pub(crate) fn stop(&self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }

    /// Starts to request confirmations of the epoch, until another compute has a higher epoch or the log has been
    /// rolled back. A request does not wait for earlier responses, because it is also the heartbeat that keeps a
    /// standby from taking over.
    pub(crate) fn start(
        contact: Arc<Contact>,
        shipper: Arc<Shipper>,
        positions: Arc<Positions>,
        to: Destination,
    ) -> Self {
        let Destination { log, branch, epoch } = to;
        let Some((limit, lease)) = contact.limit.zip(contact.lease) else { return Self(None) };
        // UNSUPERVISED: the task sends heartbeats for the whole compute.
        Self(Some(tokio::spawn(async move {
            let log = &*log;
            let asker = &StatusCaller::Writer(epoch);
            let mut rounds = tokio::time::interval((limit / QUESTIONS).min(lease / QUESTIONS_IN_LEASE));
            rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut open = FuturesUnordered::new();
            let mut pauses = Pauses::default();
            let mut used_at = Instant::now();
            let mut written = positions.durable();
            loop {
                let answered: Option<(Instant, Lsn, Option<Result<BranchStatus, LogError>>)> = tokio::select! {
                    biased;
                    Some(answered) = open.next() => Some(answered),
                    _ = rounds.tick() => None,
                };
                pauses.observe(&contact, limit);
                let Some((asked, durable_lsn, answer)) = answered else {
                    if contact.is_used.swap(false, Ordering::Relaxed) {
                        used_at = Instant::now();
                    } else if used_at.elapsed() >= IDLE_AFTER {
                        rounds.reset_after(limit / QUESTIONS);
                    }
                    if open.len() < MAX_OPEN_QUESTIONS {
                        let asked = Instant::now();
                        let durable_lsn = positions.durable();
                        open.push(async move { (asked, durable_lsn, ask(log, branch, asker).await) });
                    }
                    continue;
                };
                let status = match answer {
                    Some(Ok(status)) => status,
                    Some(Err(error @ LogError::RolledBack { .. })) => {
                        return shipper.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, error.to_string()));
                    }
                    // Any other failure shows as silence.
                    _ => continue,
                };
                if status.epoch > epoch {
                    return shipper.fenced();
                }
                if status.epoch < epoch || status.durable_lsn < durable_lsn {
                    return shipper.fail(gone_back(&status, epoch, durable_lsn));
                }
                contact.confirm(asked);
                let before = std::mem::replace(&mut written, positions.durable());
                contact.load_window.adjust(shipper.take_slowest_append(), limit / QUESTIONS, written.since(before));
                pauses.observe(&contact, limit);
            }
        })))
    }
}

/// Sends one status request. Returns `None` if there is no response.
async fn ask(log: &dyn LogClient, branch: BranchId, asker: &StatusCaller) -> Option<Result<BranchStatus, LogError>> {
    let asked = Instant::now();
    let status = timeout(PATIENCE, log.status_for(branch, asker)).await.ok()?;
    if status.is_ok() {
        histogram!("alluvium_compute_log_confirmation_seconds").record(asked.elapsed().as_secs_f64());
    }
    Some(status)
}

fn gone_back(status: &BranchStatus, epoch: Epoch, durable_lsn: Lsn) -> SqlError {
    let message = format!(
        "the log is behind the database: WAL was durable up to {durable_lsn} (primary epoch {epoch}), but \
         now ends at {} (epoch {})",
        status.durable_lsn, status.epoch
    );
    SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
}

/// The logging and counting of the periods in which the primary's epoch is unconfirmed.
#[derive(Default)]
struct Pauses {
    since: Option<Instant>,
}

impl Pauses {
    fn observe(&mut self, contact: &Contact, limit: Duration) {
        let silence = contact.silence();
        gauge!("alluvium_compute_log_silence_seconds").set(silence.as_secs_f64());
        let begins = silence > limit && self.since.is_none();
        counter!("alluvium_compute_log_pauses_total").increment(u64::from(begins));
        if begins {
            self.since = Some(contact.confirmed() + limit);
            tracing::warn!(
                ?silence,
                "cannot confirm with the log service that this node is still the primary; new statements wait"
            );
        } else if let Some(since) = self.since.take_if(|_| silence <= limit) {
            tracing::warn!(
                pause = ?since.elapsed(),
                "the log service confirmed that this node is still the primary; statements resume"
            );
        }
    }
}
