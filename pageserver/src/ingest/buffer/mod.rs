//! Records not yet in a layer, by page, in memory.

mod group;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::record::Record;
use alluvium_storage::{Lsn, PageNo};
use bytes::{Bytes, BytesMut};
use parking_lot::{RwLock, RwLockWriteGuard};

use self::group::{GROUP_PAGES, PageGroup, Position};
pub use self::scan::BufferScan;
use crate::commit_times::{Probe, probe_commits};
use crate::ingest::decode::PageBatch;

/// The size at which a buffer is frozen regardless of the settings. It leaves room for a batch of the maximum size.
pub const MAX_BUFFER_BYTES: usize = 1 << 30;
/// Overhead of a page group beyond its records.
const GROUP_BYTES: usize = size_of::<PageGroup>() + 32;

/// One page's record: the end of its batch, and its bytes.
pub type BufferedRecord = (Lsn, Bytes);

#[derive(Debug, Default)]
struct Contents {
    /// The page groups, keyed by page number divided by [`GROUP_PAGES`].
    groups: HashMap<u64, Box<PageGroup>, BuildHasherDefault<NumberHasher>>,
    /// Memory held by groups and commits, roughly.
    bytes: usize,
    end_lsn: Lsn,
    /// Records that free a page.
    freed_pages: u64,
    /// Every batch, also those without a record for this shard.
    commits: Vec<Commit>,
}

/// The group of a page, and which of its pages it is.
fn split(page: PageNo) -> (u64, usize) {
    (page.0 / GROUP_PAGES as u64, page.0 as usize % GROUP_PAGES)
}

impl Contents {
    fn insert(&mut self, start_lsn: Lsn, batch: PageBatch<'_>) {
        let PageBatch { end_lsn, commit_time_us, records } = batch;
        assert!(end_lsn > self.end_lsn, "batch ending at {end_lsn} after {}", self.end_lsn);
        self.commits.push(Commit { lsn: end_lsn, time_us: commit_time_us });
        self.bytes += size_of::<Commit>();
        let distance = end_lsn.since(start_lsn);
        for &(page, bytes) in records {
            let (group, page) = split(page);
            let group = self.groups.entry(group).or_insert_with(|| {
                self.bytes += GROUP_BYTES;
                Box::default()
            });
            self.bytes += group.push(page, distance, bytes);
            self.freed_pages += u64::from(Record::bytes_free_page(bytes));
        }
        self.end_lsn = end_lsn;
    }
}

/// All records with `start < LSN ≤ end`. Filled by one ingester while many read; once frozen it no longer changes.
#[derive(Debug)]
pub struct RecordBuffer {
    start_lsn: Lsn,
    contents: RwLock<Contents>,
}

impl RecordBuffer {
    /// Creates an empty buffer for records above `start_lsn`.
    pub fn new(start_lsn: Lsn) -> RecordBuffer {
        let contents = Contents { end_lsn: start_lsn, ..Contents::default() };
        RecordBuffer { start_lsn, contents: RwLock::new(contents) }
    }

    /// Returns the exclusive lower bound of the records' LSNs.
    pub fn start_lsn(&self) -> Lsn {
        self.start_lsn
    }

    /// Returns the inclusive upper bound of the records' LSNs.
    pub fn end_lsn(&self) -> Lsn {
        self.contents.read().end_lsn
    }

    /// Memory held, roughly.
    pub fn bytes(&self) -> usize {
        self.contents.read().bytes
    }

    /// Bytes of the records of a page and all higher ones, roughly.
    pub fn bytes_from(&self, page: PageNo) -> usize {
        let contents = self.contents.read();
        contents.groups.iter().filter(|(group, _)| **group > split(page).0).map(|(_, group)| group.bytes()).sum()
    }

    /// The number of records that free a page.
    pub fn freed_pages(&self) -> u64 {
        self.contents.read().freed_pages
    }

    /// Calls `fill` with a callback that inserts a batch, and returns the result of `fill`. Batches must be complete
    /// and in log order.
    pub fn insert<T>(&self, fill: impl FnOnce(&mut dyn FnMut(PageBatch<'_>)) -> T) -> T {
        let mut contents = self.contents.write();
        let filled = fill(&mut |batch| contents.insert(self.start_lsn, batch));
        // Ingest returns at once with its next batches, so waiting readers must get the lock first.
        RwLockWriteGuard::unlock_fair(contents);
        filled
    }

    /// Records that the buffer has all records up to `end_lsn`.
    pub fn advance(&self, end_lsn: Lsn) {
        let mut contents = self.contents.write();
        contents.end_lsn = contents.end_lsn.max(end_lsn);
    }

    /// Returns the buffer's commits in log order.
    pub fn commits(&self) -> Vec<Commit> {
        self.contents.read().commits.clone()
    }

    /// Searches the buffer's commits above an LSN for a moment.
    pub(crate) fn probe(&self, above: Lsn, moment: Moment) -> Vec<Probe> {
        let commits = &self.contents.read().commits;
        probe_commits(&commits[commits.partition_point(|commit| commit.lsn <= above)..], moment).collect()
    }

    /// A page's records with `above < LSN ≤ up_to`, oldest first. They share one allocation of their own.
    pub fn records(&self, page: PageNo, above: Option<Lsn>, up_to: Lsn) -> Vec<BufferedRecord> {
        let (group, page) = split(page);
        let distance = |lsn: Lsn| lsn.0.checked_sub(self.start_lsn.0);
        let Some(up_to) = distance(up_to) else { return Vec::new() };
        let contents = self.contents.read();
        let Some(group) = contents.groups.get(&group) else { return Vec::new() };
        let places = group.trace(page, above.and_then(distance), up_to);
        let wanted = || {
            let mut position = Position::default();
            let places = &places;
            (0..places.len()).map(move |number| group.record(places, number, &mut position))
        };
        let mut memory = BytesMut::with_capacity(wanted().map(|(_, bytes)| bytes.len()).sum());
        let own = |(distance, bytes)| {
            memory.extend_from_slice(bytes);
            (self.start_lsn.advance(distance), memory.split().freeze())
        };
        wanted().map(own).collect()
    }
}

/// A hasher for page numbers. They are allocated sequentially and not chosen by clients, so one multiplication is
/// enough.
#[derive(Clone, Copy, Debug, Default)]
struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        let mixed = (self.0 ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.0 = mixed ^ mixed >> 32;
    }
}
