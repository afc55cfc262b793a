//! Backpressure: writers are slowed, smoothly, while a consumer of the log lags.
//!
//! ```text
//!   commit, load ──bytes──► debt of the thread ──paid where no lock is held──► delay = bytes × delay per byte
//!                                                                                       ▲
//!   page servers, archiver, log ──positions──► watch task ──lag──► control law ─────────┘
//! ```
//!
//! Without it a page server that cannot keep up falls behind without bound, and reads of what it has not yet seen wait
//! for as long as it is behind. Each *component* has a lag in bytes, and a limit. Below a quarter of the limit nothing is
//! delayed; between there and the limit the delay per appended byte grows exponentially (see [`control`]), so that
//! the rate settles where the component keeps up. A delay is proportional to the bytes appended: a load that
//! causes the lag feels it, small commits beside it hardly do. Past the limit the delay keeps growing to a bound and no
//! further: writing never stops altogether as long as the log takes it.
//!
//! Loads have a second delay, which keeps the archive within its time (see [`archive_window`]). Small commits never pay it.
//!
//! **What is appended is a debt of the thread that appended it** ([`charge`], under the sequencer's lock: one addition). It
//! is paid outside all locks: by a commit after it has released its row locks and before its client is answered, by a
//! load after each batch of pages. A load's wait ends with an error when its statement is interrupted; a commit's ends
//! early, as what is committed is committed. Reading pays nothing, ever.

pub(crate) mod archive_window;
#[cfg(test)]
mod archive_window_tests;
pub(crate) mod control;
mod slowed_trees;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::store::LogLimit;
use alluvium_base::supervision::{LOG_DEBT_BYTES, check_interrupt};
use metrics::{counter, gauge};
use parking_lot::Mutex;

use self::slowed_trees::SlowedTrees;
use crate::blocking::{INTERRUPT_POLL, blocking};
use crate::threads;

/// The maximum backpressure delay of a commit, so that its session does not appear dead.
const LONGEST_COMMIT_DELAY: Duration = Duration::from_secs(1);
/// The shortest backpressure pause, below which the overhead exceeds the pause itself. Shorter delays are accumulated,
/// and the thread that reaches this sum pauses.
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
/// The factor by which a byte of background work is delayed more than others. The lag then settles where other writers
/// feel only this fraction of the delay.
const BACKGROUND_WEIGHT: u64 = 16;
/// The size from which a commit is delayed as a load.
const LOAD_COMMIT_BYTES: u64 = 256 << 10;

/// The lag limits of the log's consumers, in bytes. Throttling of writers begins at a quarter of a limit. Zero disables
/// a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackpressureConfig {
    /// The limit on log bytes that the slowest page server has not read yet.
    pub ingest_lag_bytes: u64,
    /// The limit on log bytes that have not been written to layer files in the object store yet.
    pub flush_lag_bytes: u64,
    /// The limit on log bytes that have not been archived to the object store yet. It applies only if there is an
    /// archiver. Zero also ends the slowing of loads for the recovery point.
    pub archive_lag_bytes: u64,
}

impl Default for BackpressureConfig {
    fn default() -> Self {
        Self { ingest_lag_bytes: 512 << 20, flush_lag_bytes: 4 << 30, archive_lag_bytes: 4 << 30 }
    }
}

impl BackpressureConfig {
    /// No limits, for measurements without page servers.
    pub const OFF: Self = Self { ingest_lag_bytes: 0, flush_lag_bytes: 0, archive_lag_bytes: 0 };
}

/// Notes that this thread has appended so many bytes to the log.
#[inline]
pub(crate) fn charge(bytes: u64) {
    LOG_DEBT_BYTES.with(|debt| debt.set(debt.get().saturating_add(bytes)));
}

/// Counts this thread's debt as that of background work. The caller must pay it next.
pub(crate) fn charge_as_background() {
    LOG_DEBT_BYTES.with(|debt| debt.set(debt.get().saturating_mul(BACKGROUND_WEIGHT)));
}

/// The throttle that slows writers gradually while a consumer of the log lags.
#[derive(Default)]
pub(crate) struct Backpressure {
    /// The current delay for each appended byte, in picoseconds. Zero while writers are not throttled.
    delay_ps_per_byte: AtomicU64,
    /// The delay that loads pay instead, which is never shorter.
    load_delay_ps_per_byte: AtomicU64,
    /// The running total of the delays that were too short for a pause of their own, in nanoseconds.
    gathered_ns: AtomicU64,
    limits: Mutex<Vec<LogLimit>>,
    slowed: SlowedTrees,
    delayed_us: AtomicU64,
    delays: AtomicU64,
}

impl Backpressure {
    /// The limits that throttle writers now; usually none.
    pub(crate) fn limits(&self) -> Vec<LogLimit> {
        self.limits.lock().clone()
    }

    /// Sets the delay per byte of all writers, the least delay of loads, and the limits that cause them.
    pub(crate) fn decide(&self, delay_ps_per_byte: u64, load_delay_ps_per_byte: u64, limits: Vec<LogLimit>) {
        let before = self.delay_ps_per_byte.swap(delay_ps_per_byte, Ordering::Relaxed);
        self.load_delay_ps_per_byte.store(load_delay_ps_per_byte.max(delay_ps_per_byte), Ordering::Relaxed);
        let mut known = self.limits.lock();
        // The delay of loads comes and goes with each round of the archiver, so it is not logged.
        if before == 0
            && delay_ps_per_byte != 0
            && let Some(first) = limits.first()
        {
            tracing::info!(component = first.component, reason = first.reason, "writes are throttled");
        } else if before != 0 && delay_ps_per_byte == 0 {
            tracing::info!("writes are no longer throttled");
        }
        *known = limits;
    }

    /// Waits out the backpressure delay for the bytes that this thread has loaded, unless interrupted. The caller
    /// must hold no lock.
    pub(crate) fn pay(&self) -> Result<()> {
        let bytes = LOG_DEBT_BYTES.take();
        if self.load_delay_ps_per_byte.load(Ordering::Relaxed) == 0 {
            return Ok(());
        }
        self.wait(bytes, &self.load_delay_ps_per_byte, Duration::MAX)
    }

    /// Waits like [`Backpressure::pay`], but only for the delay of all writers. This is for a load that small commits wait for,
    /// because they would otherwise pay the delay of loads with it.
    pub(crate) fn pay_as_any_writer(&self) -> Result<()> {
        self.wait(LOG_DEBT_BYTES.take(), &self.delay_ps_per_byte, Duration::MAX)
    }

    /// Waits out the backpressure delay of a commit, without affecting its outcome. The wait is bounded, and an
    /// interrupt ends it.
    pub(crate) fn pay_commit(&self) {
        let bytes = LOG_DEBT_BYTES.take();
        let delay = if bytes < LOAD_COMMIT_BYTES { &self.delay_ps_per_byte } else { &self.load_delay_ps_per_byte };
        if delay.load(Ordering::Relaxed) != 0 {
            // An interrupt has nothing left to stop.
            let _ = self.wait(bytes, delay, LONGEST_COMMIT_DELAY);
        }
    }

    /// Waits out the delay for `bytes`, following changes of the delay per byte during the wait.
    #[cold]
    fn wait(&self, bytes: u64, delay_ps_per_byte: &AtomicU64, longest: Duration) -> Result<()> {
        let mut left_bytes = bytes;
        let mut waited = Duration::ZERO;
        while left_bytes > 0 && waited < longest {
            let delay_ps = delay_ps_per_byte.load(Ordering::Relaxed);
            if delay_ps == 0 {
                break;
            }
            let owed = Duration::from_nanos(left_bytes.saturating_mul(delay_ps) / 1000);
            let pause = match owed < SHORTEST_PAUSE {
                true if self.completes_a_pause(owed) => SHORTEST_PAUSE,
                true => break,
                false => owed.min(INTERRUPT_POLL).min(longest - waited),
            };
            check_interrupt()?;
            let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Backpressure);
            blocking(|| threads::sleep(pause));
            waited += pause;
            self.delayed_us.fetch_add(pause.as_micros() as u64, Ordering::Relaxed);
            let paid_bytes = (pause.as_nanos() as u64).saturating_mul(1000) / delay_ps;
            left_bytes = left_bytes.saturating_sub(paid_bytes.max(1));
        }
        if waited > Duration::ZERO {
            self.delays.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Accumulates a delay that is too short for a pause of its own. Returns true for the call that makes the sum long
    /// enough.
    fn completes_a_pause(&self, owed: Duration) -> bool {
        let owed_ns = owed.as_nanos() as u64;
        let pause_ns = SHORTEST_PAUSE.as_nanos() as u64;
        let before = self.gathered_ns.fetch_add(owed_ns, Ordering::Relaxed);
        before / pause_ns != before.wrapping_add(owed_ns) / pause_ns
    }

    pub(crate) fn publish(&self) {
        gauge!("alluvium_backpressure_delay_ns_per_byte")
            .set(self.delay_ps_per_byte.load(Ordering::Relaxed) as f64 / 1000.0);
        gauge!("alluvium_backpressure_load_delay_ns_per_byte")
            .set(self.load_delay_ps_per_byte.load(Ordering::Relaxed) as f64 / 1000.0);
        counter!("alluvium_backpressure_delayed_us_total").absolute(self.delayed_us.load(Ordering::Relaxed));
        counter!("alluvium_backpressure_delays_total").absolute(self.delays.load(Ordering::Relaxed));
    }
}
