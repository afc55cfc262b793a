//! [`Inbox`]: the notifications that a listener has not yet sent to its client.
//!
//! Only the listener pays for falling behind. Its backlog goes to disk, in a space of its own, and when that fails or the backlog
//! is beyond its limit, its session is terminated. A client that reconnects knows that it may have missed notifications.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_storage::spill::SpillSpace;
use parking_lot::Mutex;

use super::spool::{CurrentFile, Entry, Spool};
use super::{Limits, Notification};

/// A listener that has read within this time may have a backlog of `READER_FACTOR` times the limit, because reading a
/// large commit takes a while.
const READ_WITHIN_US: i64 = 10_000_000;
const READER_FACTOR: usize = 8;
/// The number of blocks that are taken from the backlog at a time.
const TAKEN_BLOCKS: usize = 16;

type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// The notifications that a session has not sent to its client yet, and the channels that it listens to.
pub struct Inbox {
    interrupt: Arc<Interrupt>,
    space: Arc<SpillSpace>,
    backlog: Mutex<Spool>,
    /// Whether a notification has ever arrived. Other sessions end their requests without locking the backlog.
    is_used: AtomicBool,
    /// The file to which the backlog spills.
    file: CurrentFile,
    limits: Limits,
    clock: Clock,
    /// The last time at which the listener took notifications, or had none.
    read_at_us: AtomicI64,
    pub(super) channels: Mutex<BTreeSet<String>>,
}

impl Inbox {
    /// Creates an empty inbox. It wakes or terminates its session through `interrupt`, and spills to `space`.
    pub fn new(interrupt: Arc<Interrupt>, space: Arc<SpillSpace>, clock: Clock, limits: Limits) -> Self {
        Self {
            interrupt,
            space,
            clock,
            limits,
            file: CurrentFile::new(limits.file_blocks),
            read_at_us: AtomicI64::new(0),
            backlog: Mutex::default(),
            is_used: AtomicBool::new(false),
            channels: Mutex::default(),
        }
    }

    /// Adds a copy of one notification.
    pub(super) fn add(&self, entry: Entry<'_>) {
        self.deliver(|backlog| backlog.push(entry, || self.space.clone()));
    }

    /// Adds the notifications of a large commit, if it has any for this listener. They stay in the commit's files.
    pub(super) fn add_shared(&self, commit: &Spool, notified: &BTreeMap<String, Vec<usize>>) {
        let channels: BTreeSet<_> =
            self.channels.lock().iter().filter(|channel| notified.contains_key(*channel)).cloned().collect();
        let blocks: BTreeSet<usize> = channels.iter().flat_map(|channel| &notified[channel]).copied().collect();
        if !blocks.is_empty() {
            let share = |backlog: &mut Spool| backlog.share(commit, &blocks, &Arc::new(channels));
            self.deliver(|backlog| backlog.spill(|| self.space.clone()).map(|()| share(backlog)));
        }
    }

    fn is_too_far_behind(&self, backlog: &Spool) -> bool {
        let has_stopped = || (self.clock)() - self.read_at_us.load(Ordering::Relaxed) > READ_WITHIN_US;
        let bytes = backlog.pinned_bytes(self.limits);
        bytes > READER_FACTOR * self.limits.backlog_bytes || bytes > self.limits.backlog_bytes && has_stopped()
    }

    fn deliver(&self, add: impl FnOnce(&mut Spool) -> Result<()>) {
        let mut backlog = self.backlog.lock();
        if self.interrupt.ends_session() {
            return;
        }
        if backlog.bytes() == 0 {
            *backlog = Spool::writing_to(&self.file);
            self.is_used.store(true, Ordering::Relaxed);
            self.read_at_us.store((self.clock)(), Ordering::Relaxed);
        }
        let added = match self.is_too_far_behind(&backlog) {
            false => add(&mut backlog),
            true => Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many notifications in the NOTIFY queue")),
        };
        match added {
            Ok(()) => self.interrupt.wake_idle(),
            Err(error) => self.terminate(&mut backlog, &error),
        }
    }

    /// Removes the oldest notifications. If more remain, the session is woken again.
    #[inline]
    pub(super) fn take(&self) -> Vec<Notification> {
        if self.is_used.load(Ordering::Relaxed) { self.take_backlog() } else { Vec::new() }
    }

    fn take_backlog(&self) -> Vec<Notification> {
        let mut backlog = self.backlog.lock();
        let mut taken = Vec::new();
        for _ in 0..TAKEN_BLOCKS {
            if backlog.bytes() == 0 {
                return taken;
            }
            let popped = backlog.pop(|Entry { process, channel, payload }| {
                taken.push(Notification { process, channel: channel.to_owned(), payload: payload.to_owned() });
                Ok(())
            });
            if let Err(error) = popped {
                self.terminate(&mut backlog, &error);
            }
        }
        self.read_at_us.store((self.clock)(), Ordering::Relaxed);
        self.interrupt.wake_idle();
        taken
    }

    fn terminate(&self, backlog: &mut Spool, error: &SqlError) {
        let process = self.interrupt.process();
        let reason = error.message();
        tracing::warn!(process, reason, "terminating a listening session: cannot queue its notifications");
        *backlog = Spool::default();
        self.interrupt.raise(InterruptReason::Shutdown);
    }

    /// Returns the size of the backlog as a fraction of its limit, from 0 to 1.
    pub(super) fn usage(&self) -> f64 {
        let backlog = self.backlog.lock();
        (backlog.pinned_bytes(self.limits).max(backlog.bytes()) as f64 / self.limits.backlog_bytes as f64).min(1.0)
    }
}
