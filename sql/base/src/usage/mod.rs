//! [`Usage`]: the counts of one session that have not reached the server's totals.
//!
//! ```text
//! operator ── each row ──▶ execution ── at its end ──▶ session ── when they are read, or many ──▶ server
//! ```
//!
//! Only the last step writes memory that sessions share (`sql/monitoring/src/usage/mod.rs`). A reader takes it for every
//! session, so the counts of an idle one are visible.

mod counters;
mod cpu_meter;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hashbrown::HashMap;
use parking_lot::Mutex;

pub use self::counters::{AccessPath, Counter, Counters, DatabaseUsage, IoUsage, Pages, SessionCounts, SessionTimes};
pub use self::cpu_meter::CpuMeter;
use crate::interrupt::Interrupt;
use crate::supervision::with_current;

/// The number of access paths that a session adds before it flushes its counts to the server.
const MAX_PENDING_PATHS: usize = 128;

/// A counter that only the session writes, which saves a locked instruction.
#[derive(Default)]
struct OwnCounter(AtomicU64);

impl OwnCounter {
    #[inline]
    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    #[inline]
    fn set(&self, count: u64) {
        self.0.store(count, Ordering::Relaxed);
    }

    #[inline]
    fn add(&self, count: u64) {
        self.set(self.get().wrapping_add(count));
    }
}

/// The statistics of one session that have not yet been added to the server's totals.
#[derive(Default)]
pub struct Usage {
    hits: OwnCounter,
    reads: OwnCounter,
    read_wait_us: OwnCounter,
    deadlocks: OwnCounter,
    /// The start of the running statement, in microseconds since 2000-01-01 UTC.
    statement_started_us: OwnCounter,
    active_us: OwnCounter,
    idle_us: OwnCounter,
    idle_in_transaction_us: OwnCounter,
    /// The number of transactions that have ended.
    transaction: OwnCounter,
    /// The number of access paths (pairs of a table and an index) that have been added since [`Usage::end_transaction`]
    /// last returned true.
    new_paths: OwnCounter,
    pending: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    paths: HashMap<AccessPath, Entry>,
    /// The session's own counters at the last [`Usage::take`].
    taken: SessionCounts,
    /// The session's times at the last [`Usage::take_times`].
    taken_times: SessionTimes,
}

#[derive(Default)]
struct Entry {
    /// The last transaction that has used the access path. Its counts are in `last`.
    transaction: u64,
    last: Counters,
    earlier: Counters,
}

impl Entry {
    #[inline]
    fn advance_to(&mut self, transaction: u64) {
        if std::mem::replace(&mut self.transaction, transaction) != transaction {
            self.earlier += std::mem::take(&mut self.last);
        }
    }
}

impl Usage {
    /// Returns the session's page accesses so far. Unlike per-thread counters, these counts remain correct when a
    /// statement moves to another thread.
    #[inline]
    pub fn pages(&self) -> Pages {
        Pages { hits: self.hits.get(), reads: self.reads.get() }
    }

    /// Returns the page hits and reads since an earlier result of [`Usage::pages`].
    #[inline]
    pub fn pages_since(&self, earlier: Pages) -> Pages {
        Pages { hits: self.hits.get().wrapping_sub(earlier.hits), reads: self.reads.get().wrapping_sub(earlier.reads) }
    }

    /// Counts a statement that is ended to break a deadlock.
    pub fn count_deadlock(&self) {
        self.deadlocks.add(1);
    }

    /// Sets the time that is recorded for the following scans.
    #[inline]
    pub fn begin_statement(&self, now_us: i64) {
        self.statement_started_us.set(now_us.max(0).cast_unsigned());
    }

    /// Adds to the time that the session has spent in each state.
    #[inline]
    pub fn add_times(&self, more: SessionTimes) {
        self.active_us.add(more.active_us);
        self.idle_us.add(more.idle_us);
        self.idle_in_transaction_us.add(more.idle_in_transaction_us);
    }

    /// Returns the times that have been added since the last call. Any thread may call it.
    pub fn take_times(&self) -> SessionTimes {
        let taken = &mut self.pending.lock().taken_times;
        let more = SessionTimes {
            active_us: self.active_us.get().saturating_sub(taken.active_us),
            idle_us: self.idle_us.get().saturating_sub(taken.idle_us),
            idle_in_transaction_us: self.idle_in_transaction_us.get().saturating_sub(taken.idle_in_transaction_us),
        };
        *taken += more;
        more
    }

    /// Adds counts of the running transaction.
    #[inline]
    pub fn add(&self, path: AccessPath, counters: &Counters) {
        let mut pending = self.pending.lock();
        let entry = pending.paths.entry(path).or_insert_with(|| {
            self.new_paths.add(1);
            Entry::default()
        });
        entry.advance_to(self.transaction.get());
        entry.last += *counters;
        if counters[Counter::Scans] > 0 {
            entry.last[Counter::LastScanUs] = self.statement_started_us.get();
        }
    }

    /// The number of transactions that have ended.
    pub fn transactions(&self) -> u64 {
        self.transaction.get()
    }

    /// Makes the statistics counters of the running transaction available for collection, whatever its outcome. Returns
    /// true if the session must now [take](Usage::take) them.
    #[inline]
    pub fn end_transaction(&self) -> bool {
        self.transaction.add(1);
        let is_full = self.new_paths.get() > MAX_PENDING_PATHS as u64;
        if is_full {
            self.new_paths.set(0);
        }
        is_full
    }

    /// Visits the counts of the running transaction by relation. A relation may be visited several times.
    pub fn visit_transaction(&self, mut visit: impl FnMut(u32, Counters)) {
        let pending = self.pending.lock();
        let transaction = self.transaction.get();
        let running = pending.paths.iter().filter(|(_, entry)| entry.transaction == transaction);
        running.flat_map(|(path, entry)| entry.last.by_relation(*path)).for_each(|(oid, more)| visit(oid, more));
    }

    /// Removes the counts of the transactions that have ended, and visits them by relation. Returns the other counts since the last
    /// call. Any thread may call it.
    pub fn take(&self, mut visit: impl FnMut(u32, Counters)) -> SessionCounts {
        let mut pending = self.pending.lock();
        let transaction = self.transaction.get();
        pending.paths.retain(|path, entry| {
            entry.advance_to(transaction);
            std::mem::take(&mut entry.earlier).by_relation(*path).for_each(|(oid, more)| visit(oid, more));
            entry.last != Counters::default()
        });
        pending.paths.shrink_to(MAX_PENDING_PATHS);
        let now = SessionCounts {
            pages: self.pages(),
            read_wait_us: self.read_wait_us.get(),
            deadlocks: self.deadlocks.get(),
        };
        let before = std::mem::replace(&mut pending.taken, now);
        SessionCounts {
            pages: Pages {
                hits: now.pages.hits.saturating_sub(before.pages.hits),
                reads: now.pages.reads.saturating_sub(before.pages.reads),
            },
            read_wait_us: now.read_wait_us.saturating_sub(before.read_wait_us),
            deadlocks: now.deadlocks.saturating_sub(before.deadlocks),
        }
    }
}

/// Counts the use of a page in memory for the session that this thread works for, if any.
#[inline]
pub fn count_hit() {
    with_current(|interrupt| interrupt.usage.hits.add(1));
}

/// Counts pages that were not in memory, for the session that this thread works for, if any.
pub fn count_reads(pages: u64) {
    with_current(|interrupt| interrupt.usage.reads.add(pages));
}

/// Counts the time spent waiting for pages, for the session that this thread works for, if any.
pub fn count_read_wait(wait_us: u64) {
    with_current(|interrupt| interrupt.usage.read_wait_us.add(wait_us));
}

/// The counters of one access path, for code that runs outside a query execution. They are added to the session's
/// counters when the meter is dropped.
pub struct Meter {
    interrupt: Arc<Interrupt>,
    path: AccessPath,
    pub counters: Counters,
}

impl Meter {
    /// Creates a meter that counts the use of a table and index (`path`) for the session of `interrupt`.
    pub fn new(interrupt: &Arc<Interrupt>, path: AccessPath) -> Self {
        Self { interrupt: Arc::clone(interrupt), path, counters: Counters::default() }
    }

    /// Creates a meter for the session of `interrupt`, with one scan already counted.
    pub fn of_scan(interrupt: &Arc<Interrupt>, path: AccessPath) -> Self {
        Self { interrupt: Arc::clone(interrupt), path, counters: Counters::of([(Counter::Scans, 1)]) }
    }

    /// Runs `read`, and counts its page accesses for the index.
    #[inline]
    pub fn in_index<T>(&mut self, read: impl FnOnce() -> T) -> T {
        let before = self.interrupt.usage.pages();
        let result = read();
        self.counters.add_index_pages(self.interrupt.usage.pages_since(before));
        result
    }

    /// Runs `read`, and counts its page accesses for the table.
    #[inline]
    pub fn in_table<T>(&mut self, read: impl FnOnce() -> T) -> T {
        let before = self.interrupt.usage.pages();
        let result = read();
        self.counters.add_table_pages(self.interrupt.usage.pages_since(before));
        result
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.interrupt.usage.add(self.path, &self.counters);
    }
}
