//! [`Lag`]: how far a read replica is behind the log, as the log and the replica's readers are told.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_storage::Lsn;
use tokio::time::Instant;

/// A read replica's replay lag, as reported to the log and to the replica's readers.
pub(crate) struct Lag {
    began: Instant,
    /// The latest time whose durable log is fully applied, in microseconds after `began`.
    current_us: AtomicU64,
    /// The last measured delay between log becoming durable and being applied, in microseconds.
    delay_us: AtomicU64,
    /// The age that the end of the log already had at `current_us`, in microseconds. Zero unless the log is read from backups.
    backup_age_us: AtomicU64,
    /// End of the log as it was last heard of.
    log_end: AtomicU64,
    /// The time of the log's last response, in microseconds after `began`.
    heard_us: AtomicU64,
}

impl Default for Lag {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            current_us: AtomicU64::new(0),
            delay_us: AtomicU64::new(0),
            backup_age_us: AtomicU64::new(0),
            log_end: AtomicU64::new(0),
            heard_us: AtomicU64::new(0),
        }
    }
}

impl Lag {
    /// How old the state is that readers see, at most.
    pub(crate) fn age(&self) -> Duration {
        let current = Duration::from_micros(self.current_us.load(Ordering::Acquire));
        self.began.elapsed().saturating_sub(current) + Duration::from_micros(self.backup_age_us.load(Ordering::Acquire))
    }

    /// How much of the log is not applied, in bytes.
    pub(crate) fn bytes(&self, applied: Lsn) -> u64 {
        self.log_end.load(Ordering::Acquire).saturating_sub(applied.0)
    }

    /// Time since the log last answered.
    pub(crate) fn silence(&self) -> Duration {
        self.began.elapsed().saturating_sub(Duration::from_micros(self.heard_us.load(Ordering::Acquire)))
    }

    /// Notes an answer of the log.
    pub(crate) fn heard(&self, log_end: Lsn) {
        self.log_end.fetch_max(log_end.0, Ordering::AcqRel);
        self.heard_us.store(self.began.elapsed().as_micros() as u64, Ordering::Release);
    }

    /// Notes the age of the end that was applied last, for a log that is read from backups.
    pub(crate) fn set_backup_age(&self, age: Duration) {
        self.backup_age_us.store(age.as_micros() as u64, Ordering::Release);
    }

    pub(crate) fn reached(&self, at: Instant) {
        let current = at.saturating_duration_since(self.began).as_micros() as u64;
        self.current_us.fetch_max(current, Ordering::AcqRel);
        self.delay_us.store(at.elapsed().as_micros() as u64, Ordering::Release);
    }

    /// Returns the delay between log becoming durable and being applied. `ahead` is the time since which some log has
    /// been unapplied.
    pub(crate) fn delay(&self, ahead: Option<Instant>) -> Duration {
        let last = Duration::from_micros(self.delay_us.load(Ordering::Acquire));
        ahead.map_or(last, |since| since.elapsed().max(last))
    }
}
