//! Group commit: how long to delay a flush so that more commits share it.
//!
//! A small group costs the log as much as a larger one, on every node. So when an answer has come, the next group does not leave
//! with the first commit, but when as many transactions wait for it as are still writing. Writers then work in two halves that take
//! turns: one is with the log while the other fills the next group. On two processors that all tiers share, this is a tenth more
//! commits a second from eight writers, with less latency.
//!
//! The delay is bounded. A lone writer's commit is flushed at once. A group is flushed after [`LONGEST`] at the latest, and if
//! that delay added no commit, the next ones are flushed at once. It leaves at once, too, when a transaction that still has work to do waits for it, since that
//! one may hold locks.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_storage::Lsn;

/// The maximum group commit delay after a response from the log. Timers have no finer resolution.
pub(crate) const LONGEST: Duration = Duration::from_millis(1);
/// The maximum exponent of the backoff after useless delays. After this many in a row, only one group in `2^MAX_MISSES`
/// is delayed.
const MAX_MISSES: u32 = 6;

/// The group commit policy, which decides how long to delay a flush so that more commits share it.
#[derive(Default)]
pub(crate) struct GroupCommit {
    writers: Writers,
    /// Whether the log has responded, and the next group may be worth delaying.
    open: AtomicBool,
    /// The LSN awaited by transactions that continue afterwards.
    awaited: AtomicU64,
    /// The number of consecutive useless delays.
    misses: AtomicU32,
    /// The number of groups that are still to be flushed immediately, because recent delays were useless.
    passes: AtomicU32,
}

impl GroupCommit {
    /// Records that the log can accept the next group. Like [`GroupCommit::give_up`], it is called by the shipper's
    /// driver task.
    pub(crate) fn answered(&self) {
        let passes = self.passes.load(Ordering::Relaxed);
        self.passes.store(passes.saturating_sub(1), Ordering::Relaxed);
        self.open.store(passes == 0 && self.writers.count() > 1, Ordering::Relaxed);
    }

    /// Whether commits are held back for others.
    pub(crate) fn is_open(&self) -> bool {
        self.open.load(Ordering::Relaxed)
    }

    /// Ends the delay for the pending group or, if it is empty, for the next commit.
    pub(crate) fn give_up(&self, is_empty: bool) {
        self.open.store(false, Ordering::Relaxed);
        if !is_empty {
            let misses = (self.misses.load(Ordering::Relaxed) + 1).min(MAX_MISSES);
            self.misses.store(misses, Ordering::Relaxed);
            self.passes.store((1 << misses) - 1, Ordering::Relaxed);
        }
    }

    /// Decides whether a group of `commits` commits is flushed now. If the result is true, the caller must flush it.
    /// `shipped` is the end of the previous group. The caller must hold the sequencer lock.
    pub(crate) fn try_leave(&self, commits: usize, shipped: Lsn) -> bool {
        if !self.is_open() {
            return true;
        }
        let complete = commits >= self.writers.count();
        if complete {
            self.misses.store(0, Ordering::Relaxed);
        }
        let leaves = complete || self.awaited.load(Ordering::Acquire) > shipped.0;
        if leaves {
            // Nothing is written otherwise: the driver may be giving up just now.
            self.open.store(false, Ordering::Relaxed);
        }
        leaves
    }

    /// Records that a transaction waits for `lsn` to become durable before it continues.
    pub(crate) fn hurry(&self, lsn: Lsn) {
        self.awaited.fetch_max(lsn.0, Ordering::AcqRel);
    }

    pub(crate) fn writers(&self) -> &Writers {
        &self.writers
    }
}

/// The number of periods with separate counters: the counted periods, the period that expired last, and the next
/// period, which is cleared before it begins.
const PERIODS: usize = 4;
/// The number of recent periods whose writers are expected to commit soon. Group commit does not wait for other
/// transactions, which are idle or reading.
const COUNTED: u32 = 2;

/// The counts of open transactions that have written recently, by the period of their last write. A transaction that
/// races with a change of period may be miscounted until its counter is cleared.
#[derive(Default)]
pub(crate) struct Writers {
    period: AtomicU32,
    counts: [AtomicI32; PERIODS],
}

/// The group commit period in which a transaction last wrote.
#[derive(Debug, Default)]
pub(crate) struct LastWrite(Option<u32>);

impl Writers {
    /// Records a write of a transaction.
    #[inline]
    pub(crate) fn wrote(&self, last: &mut LastWrite) {
        let period = self.period.load(Ordering::Relaxed);
        if last.0 != Some(period) {
            self.ended(last);
            last.0 = Some(period);
            self.at(period).fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Stops counting a transaction's last write, because the transaction has ended or writes in a new period.
    pub(crate) fn ended(&self, last: &mut LastWrite) {
        if let Some(period) = last.0.take()
            && self.period.load(Ordering::Relaxed).wrapping_sub(period) < COUNTED
        {
            self.at(period).fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Begins the next period. Must not be called concurrently.
    pub(crate) fn next_period(&self) {
        let next = self.period.load(Ordering::Relaxed).wrapping_add(1);
        self.at(next).store(0, Ordering::Relaxed);
        self.period.store(next, Ordering::Relaxed);
    }

    fn count(&self) -> usize {
        let period = self.period.load(Ordering::Relaxed);
        let counts = (0..COUNTED).map(|back| self.at(period.wrapping_sub(back)).load(Ordering::Relaxed).max(0));
        counts.sum::<i32>() as usize
    }

    fn at(&self, period: u32) -> &AtomicI32 {
        &self.counts[period as usize % PERIODS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Registers `count` transactions that have just written.
    fn writing(group_commit: &GroupCommit, count: usize) -> Vec<LastWrite> {
        let mut writers: Vec<LastWrite> = (0..count).map(|_| LastWrite::default()).collect();
        writers.iter_mut().for_each(|last| group_commit.writers().wrote(last));
        writers
    }

    const SHIPPED: Lsn = Lsn(1_000);

    #[test]
    fn a_group_waits_for_as_many_as_are_still_writing() {
        let group_commit = GroupCommit::default();
        let mut writers = writing(&group_commit, 8);
        assert!(group_commit.try_leave(1, SHIPPED), "nobody has answered yet: the first leaves at once");
        group_commit.answered();
        for commits in 1..4 {
            assert!(!group_commit.try_leave(commits, SHIPPED), "{commits}");
            group_commit.writers().ended(&mut writers.pop().expect("one of eight"));
        }
        group_commit.writers().ended(&mut writers.pop().expect("one of eight"));
        assert!(group_commit.try_leave(4, SHIPPED));
        assert!(group_commit.try_leave(1, SHIPPED), "it has left; the log says when the next may wait");
    }

    #[test]
    fn a_lone_writer_waits_for_nobody() {
        let group_commit = GroupCommit::default();
        let _writer = writing(&group_commit, 1);
        group_commit.answered();
        assert!(group_commit.try_leave(1, SHIPPED));
    }

    #[test]
    fn who_goes_on_afterwards_does_not_wait_for_others() {
        let group_commit = GroupCommit::default();
        let _writers = writing(&group_commit, 8);
        group_commit.hurry(SHIPPED);
        group_commit.answered();
        assert!(!group_commit.try_leave(1, SHIPPED), "that group has left");
        group_commit.hurry(Lsn(SHIPPED.0 + 1));
        assert!(group_commit.try_leave(1, SHIPPED));
    }

    #[test]
    fn waits_in_vain_become_rare() {
        let group_commit = GroupCommit::default();
        let _writers = writing(&group_commit, 8);
        let mut waits = 0;
        for _ in 0..1_000 {
            group_commit.answered();
            if !group_commit.try_leave(1, SHIPPED) {
                group_commit.give_up(false);
                waits += 1;
            }
        }
        assert!((15..25).contains(&waits), "{waits}");
        while !group_commit.is_open() {
            group_commit.answered();
        }
        assert!(group_commit.try_leave(8, SHIPPED));
        group_commit.answered();
        assert!(group_commit.is_open(), "a wait that was worth it makes up for them");
        group_commit.give_up(true);
        group_commit.answered();
        assert!(group_commit.is_open(), "nobody had to wait");
    }

    #[test]
    fn who_has_not_written_lately_is_not_waited_for() {
        let writers = Writers::default();
        let mut idle = LastWrite::default();
        let mut busy = LastWrite::default();
        for period in 0..20 {
            if period == 7 {
                writers.wrote(&mut idle);
            }
            writers.wrote(&mut busy);
            writers.wrote(&mut busy);
            assert_eq!(writers.count(), if (7..9).contains(&period) { 2 } else { 1 }, "{period}");
            writers.next_period();
        }
        writers.ended(&mut idle);
        assert_eq!(writers.count(), 1, "it had not been counted any more");
        writers.ended(&mut busy);
        assert_eq!(writers.count(), 0);
        writers.ended(&mut busy);
        assert_eq!(writers.count(), 0, "once is enough");
    }
}
