//! The counters of tables, indexes and databases, with the meanings of PostgreSQL's cumulative statistics.

use std::ops::{AddAssign, Index, IndexMut};

/// A table, and the index through which it is read. Both are OIDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct AccessPath {
    pub table: u32,
    /// The OID of the index, or 0 if the table itself is scanned or written.
    pub index: u32,
}

impl AccessPath {
    /// Returns the access path that reads a table without an index.
    #[inline]
    pub fn of_table(table: u32) -> Self {
        Self { table, index: 0 }
    }
}

/// The kind of a cumulative statistics counter in [`Counters`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// Sequential scans of a table, or searches of an index.
    Scans,
    /// The rows or index entries that scans have read, before any filter.
    Returned,
    /// The table rows that were fetched by keys from an index. The rows of a bitmap scan are counted for the table.
    Fetched,
    Inserted,
    Updated,
    Deleted,
    /// The number of reads of the table's pages that were cache hits.
    TableHits,
    /// The table's pages that were not in memory.
    TableReads,
    /// The number of reads of the index's pages that were cache hits.
    IndexHits,
    /// The index's pages that were not in memory.
    IndexReads,
    /// The start of the last statement that has scanned the relation, in microseconds since 2000-01-01 UTC, or 0. A sum
    /// of counters has the latest of their times.
    LastScanUs,
}

/// The counters of an [`AccessPath`], a relation or a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters([u64; Counter::LastScanUs as usize + 1]);

impl Counters {
    /// Creates counters with the given values. All other counters are 0.
    pub fn of<const N: usize>(counts: [(Counter, u64); N]) -> Self {
        let mut counters = Self::default();
        counts.into_iter().for_each(|(counter, count)| counters[counter] = count);
        counters
    }

    /// Splits the counters of an access path between its table and its index, and returns each part with the relation's
    /// OID.
    pub fn by_relation(mut self, path: AccessPath) -> impl Iterator<Item = (u32, Self)> {
        if path.index == 0 {
            return std::iter::once((path.table, self)).chain(None);
        }
        let pages = [Counter::TableHits, Counter::TableReads].map(|page| (page, std::mem::take(&mut self[page])));
        std::iter::once((path.table, Self::of(pages))).chain(Some((path.index, self)))
    }

    /// Adds page hits and page reads to the table's counters.
    #[inline]
    pub fn add_table_pages(&mut self, pages: Pages) {
        self[Counter::TableHits] += pages.hits;
        self[Counter::TableReads] += pages.reads;
    }

    /// Adds page hits and page reads to the index's counters.
    #[inline]
    pub fn add_index_pages(&mut self, pages: Pages) {
        self[Counter::IndexHits] += pages.hits;
        self[Counter::IndexReads] += pages.reads;
    }
}

impl Index<Counter> for Counters {
    type Output = u64;

    #[inline]
    fn index(&self, counter: Counter) -> &u64 {
        &self.0[counter as usize]
    }
}

impl IndexMut<Counter> for Counters {
    #[inline]
    fn index_mut(&mut self, counter: Counter) -> &mut u64 {
        &mut self.0[counter as usize]
    }
}

impl AddAssign for Counters {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        let last_scan_us = self[Counter::LastScanUs].max(other[Counter::LastScanUs]);
        self.0.iter_mut().zip(other.0).for_each(|(own, more)| *own = own.wrapping_add(more));
        self[Counter::LastScanUs] = last_scan_us;
    }
}

/// Counts of page accesses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pages {
    /// The number of accesses to pages that were in memory.
    pub hits: u64,
    /// The number of pages read from the disk cache, a cache node or a page server.
    pub reads: u64,
}

/// The statistics of one or more sessions that are not attributed to a relation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    pub pages: Pages,
    /// The waits for pages that were not in memory, microseconds.
    pub read_wait_us: u64,
    /// Statements that were ended to break a deadlock.
    pub deadlocks: u64,
}

impl AddAssign for SessionCounts {
    fn add_assign(&mut self, other: Self) {
        self.pages.hits += other.pages.hits;
        self.pages.reads += other.pages.reads;
        self.read_wait_us += other.read_wait_us;
        self.deadlocks += other.deadlocks;
    }
}

/// The time that sessions have spent in each state. A period counts when it has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionTimes {
    pub active_us: u64,
    pub idle_us: u64,
    pub idle_in_transaction_us: u64,
}

impl AddAssign for SessionTimes {
    fn add_assign(&mut self, other: Self) {
        self.active_us += other.active_us;
        self.idle_us += other.idle_us;
        self.idle_in_transaction_us += other.idle_in_transaction_us;
    }
}

/// A row of `pg_stat_database`.
#[derive(Clone, Copy, Debug, Default)]
pub struct DatabaseUsage {
    /// The totals over the database's tables and indexes, including dropped ones.
    pub relations: Counters,
    pub counts: SessionCounts,
    /// The number of client transactions that have committed.
    pub committed: u64,
    /// The number of client transactions that have rolled back.
    pub rolled_back: u64,
    /// Sessions that clients have begun.
    pub sessions: u64,
    /// The times of the sessions of clients.
    pub times: SessionTimes,
    pub temporary_files: u64,
    pub temporary_bytes: u64,
    /// The last reset, microseconds since 2000-01-01 UTC; `None` if there was none.
    pub reset_us: Option<i64>,
}

/// The rows of `pg_stat_io`.
#[derive(Clone, Copy, Debug, Default)]
pub struct IoUsage {
    pub clients: SessionCounts,
    /// The counters of the server's own sessions, such as those of automatic ANALYZE and of subscriptions.
    pub background: SessionCounts,
    /// The time of the last reset, in microseconds since 2000-01-01 UTC. `None` if there has been no reset.
    pub reset_us: Option<i64>,
}
