//! [`OperatorMemory`]: the server-wide memory limit for the hash tables, sorts and buffers of all statements.
//!
//! No statement fails at the limit: an operator whose [`Reservation`] may not grow spills. A reservation gets
//! - 256 KiB and its first row in any case, so that every operator makes progress;
//! - its guaranteed share, a 32nd of the limit, while the limit is not reached;
//! - more while less than three quarters of the limit are taken. The last quarter is thus kept for the shares.
//!
//! `work_mem` lowers the first two amounts. It is also the most that a sort or a buffer takes.
//!
//! The first 64 KiB of each session are not counted, so that a short statement writes to no counter that all sessions share.

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};

use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};

/// The minimum memory that a reservation gets, regardless of what other reservations use.
const LEAST_BYTES: usize = 256 << 10;
/// The ratio of the server's operator memory limit to the amount that one operator is guaranteed.
const SHARES: usize = 32;
/// The minimum amount by which a reservation grows, so that the shared counter is rarely updated.
const STEP_BYTES: usize = 16 << 10;
/// The memory that the operators of one session take without the server counting it.
const UNCOUNTED_BYTES: usize = 4 * STEP_BYTES;

/// The memory of a row in a vector, with its spare capacity and the allocator's rounding.
#[inline]
pub(crate) fn owned_bytes(row: &Row) -> usize {
    let bytes = row_bytes(row) + (row.capacity() - row.len()) * size_of::<Datum>();
    bytes + bytes / 8 + size_of::<Row>() / 2
}

/// The memory of the copy of a row in a hash table.
#[inline]
pub(crate) fn hashed_bytes(row: &[Datum]) -> usize {
    let bytes = row_bytes(row);
    bytes + bytes / 8 + size_of::<Row>()
}

/// The server-wide memory limit for hash tables, sorts and buffers, and the bytes that all statements have reserved.
#[derive(Debug)]
struct Totals {
    limit_bytes: AtomicUsize,
    /// It is below zero for a moment if one thread gives back bytes that another thread of its session is about to add.
    taken_bytes: AtomicIsize,
}

/// A handle of the server's memory for hash tables, sorts and buffers. The alignment keeps the handles of sessions in separate
/// cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub struct OperatorMemory {
    totals: Arc<Totals>,
    /// The bytes that were taken through this handle.
    own_bytes: AtomicUsize,
    /// The part of `own_bytes` that `totals` leaves out.
    uncounted_bytes: usize,
}

impl Default for OperatorMemory {
    /// For tests and tools: 1 GiB.
    fn default() -> Self {
        Self::new(1 << 30)
    }
}

impl OperatorMemory {
    /// Creates a memory limit of `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Self {
        let totals = Totals { limit_bytes: AtomicUsize::new(limit_bytes), taken_bytes: AtomicIsize::new(0) };
        Self { totals: Arc::new(totals), own_bytes: AtomicUsize::new(0), uncounted_bytes: 0 }
    }

    /// Returns a session's own handle of the same memory.
    pub fn for_session(&self) -> Self {
        Self { totals: Arc::clone(&self.totals), own_bytes: AtomicUsize::new(0), uncounted_bytes: UNCOUNTED_BYTES }
    }

    /// Changes the limit. Bytes that are already taken stay taken.
    pub fn set_limit(&self, limit_bytes: usize) {
        self.totals.limit_bytes.store(limit_bytes, Ordering::Relaxed);
    }

    #[inline]
    fn limit(&self) -> usize {
        self.totals.limit_bytes.load(Ordering::Relaxed)
    }

    /// Returns the bytes that count against the limit, for all sessions.
    pub fn taken_bytes(&self) -> usize {
        self.totals.taken_bytes.load(Ordering::Relaxed).max(0).cast_unsigned()
    }

    /// Returns the total memory use above which an operator cannot grow beyond its guaranteed share.
    pub fn spill_threshold_bytes(&self) -> usize {
        self.limit() / 4 * 3
    }

    /// Takes so many bytes, even beyond the limit.
    pub fn force_take(&self, bytes: usize) {
        let before = self.own_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.count(before, before + bytes);
    }

    /// Gives back bytes that were taken through this handle.
    pub fn give_back(&self, bytes: usize) {
        let before = self.own_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.count(before, before - bytes);
    }

    /// Applies a change of this handle's bytes to the server's total.
    fn count(&self, before: usize, after: usize) {
        let counted = |own_bytes: usize| own_bytes.saturating_sub(self.uncounted_bytes).cast_signed();
        let change = counted(after) - counted(before);
        if change != 0 {
            self.totals.taken_bytes.fetch_add(change, Ordering::Relaxed);
        }
    }

    /// Takes so many bytes if they fit below [`OperatorMemory::spill_threshold_bytes`].
    #[inline]
    pub fn try_take(&self, bytes: usize) -> bool {
        self.try_take_below(bytes, self.spill_threshold_bytes())
    }

    fn try_take_below(&self, bytes: usize, limit_bytes: usize) -> bool {
        self.force_take(bytes);
        let fits = self.taken_bytes() <= limit_bytes;
        if !fits {
            self.give_back(bytes);
        }
        fits
    }
}

/// The memory of one hash table, sort or buffer. It is given back when the reservation is dropped.
pub struct Reservation {
    /// The server-wide limit, or `None` if the reservation does not count against it.
    memory: Option<Arc<OperatorMemory>>,
    used_bytes: usize,
    /// The bytes taken of the limit; at least `used_bytes`.
    taken_bytes: usize,
    work_mem_bytes: usize,
    most_bytes: usize,
}

impl Reservation {
    /// Creates the reservation of a sort or a buffer, which may grow to `work_mem_bytes`.
    pub fn new(memory: &Arc<OperatorMemory>, work_mem_bytes: usize) -> Self {
        Self::of(Some(Arc::clone(memory)), work_mem_bytes, work_mem_bytes)
    }

    /// Creates the reservation of a hash table, which may use as much memory as is free.
    pub(crate) fn for_hash_table(memory: &Arc<OperatorMemory>, work_mem_bytes: usize) -> Self {
        Self::of(Some(Arc::clone(memory)), work_mem_bytes, usize::MAX)
    }

    /// Creates a reservation of up to `limit_bytes` that does not count against the server's limit.
    pub(crate) fn private(limit_bytes: usize) -> Self {
        Self::of(None, limit_bytes, limit_bytes)
    }

    fn of(memory: Option<Arc<OperatorMemory>>, work_mem_bytes: usize, most_bytes: usize) -> Self {
        Self { memory, used_bytes: 0, taken_bytes: 0, work_mem_bytes, most_bytes }
    }

    /// Counts more bytes if they may be taken; false: the caller must spill. An empty reservation always grows.
    #[inline]
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        if self.used_bytes + bytes > self.taken_bytes && !self.try_take(self.used_bytes + bytes) {
            return false;
        }
        self.used_bytes += bytes;
        true
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Raises `taken_bytes` to at least `needed_bytes`.
    fn try_take(&mut self, needed_bytes: usize) -> bool {
        let least_bytes = LEAST_BYTES.min(self.work_mem_bytes);
        let step_bytes = (self.taken_bytes / 16).max(STEP_BYTES.min(least_bytes));
        let total_bytes = (self.taken_bytes + step_bytes).min(self.most_bytes).max(needed_bytes);
        let added_bytes = total_bytes - self.taken_bytes;
        let is_granted = match &self.memory {
            _ if needed_bytes > self.most_bytes && self.used_bytes > 0 => false,
            None => true,
            Some(memory) if needed_bytes <= least_bytes || self.used_bytes == 0 => {
                memory.force_take(added_bytes);
                true
            }
            Some(memory) if needed_bytes <= (memory.limit() / SHARES).min(self.work_mem_bytes) => {
                memory.try_take_below(added_bytes, memory.limit())
            }
            Some(memory) => memory.try_take(added_bytes),
        };
        if is_granted {
            self.taken_bytes = total_bytes;
        }
        is_granted
    }

    /// Counts bytes that cannot be spilled, even beyond the limit. Other operators then spill earlier.
    pub(crate) fn grow(&mut self, bytes: usize) {
        self.used_bytes += bytes;
        if let Some(memory) = &self.memory {
            memory.force_take(self.used_bytes.saturating_sub(self.taken_bytes));
        }
        self.taken_bytes = self.taken_bytes.max(self.used_bytes);
    }

    /// Marks `bytes` as unused, but keeps them reserved for later rows.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
    }

    /// Marks all bytes as unused, but keeps them reserved for later rows.
    pub(crate) fn reuse(&mut self) {
        self.used_bytes = 0;
    }

    /// Gives all bytes back.
    #[inline]
    pub(crate) fn release(&mut self) {
        if let Some(memory) = self.memory.as_ref().filter(|_| self.taken_bytes > 0) {
            memory.give_back(self.taken_bytes);
        }
        self.used_bytes = 0;
        self.taken_bytes = 0;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_bytes_of_each_session_are_not_counted() {
        let server = OperatorMemory::new(1 << 20);
        let sessions = [server.for_session(), server.for_session()];
        sessions.iter().for_each(|session| session.force_take(UNCOUNTED_BYTES));
        assert_eq!(server.taken_bytes(), 0);
        assert!(sessions[0].try_take(server.spill_threshold_bytes()) && !sessions[1].try_take(1));
        assert_eq!(server.taken_bytes(), server.spill_threshold_bytes());
        sessions[0].give_back(server.spill_threshold_bytes() + 1);
        assert_eq!(server.taken_bytes(), 0);
    }
}
