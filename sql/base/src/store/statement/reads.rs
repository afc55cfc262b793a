//! Reads of rows at the snapshot of a statement.

use std::sync::Arc;

use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;

use crate::error::Result;
use crate::store::range_batch::RangeByRange;
use crate::store::{Cursor, Direction, KeyRange, Lookups, RangeBatch, Statement, StatementId};

/// The reads of a statement. The engine implements this trait, and other code calls it through [`Statement`].
#[allow(missing_docs)]
pub trait StatementReads {
    fn get(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
    fn get_near(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        hint: &mut LeafHint,
        out: &mut Vec<u8>,
    ) -> Result<bool>;
    fn seek_many(&self, id: StatementId, tree: TreeId, lookups: &mut Lookups) -> Result<()>;
    fn scan(&self, id: StatementId, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>>;
    /// Opens one cursor over a batch of ranges. Returns `None` if the ranges must be read one by one.
    fn scan_ranges(&self, id: StatementId, tree: TreeId, ranges: &Arc<RangeBatch>) -> Result<Option<Box<dyn Cursor>>>;
    fn note_read_of_copy(&self, id: StatementId, tree: TreeId);
    fn record_reads(&self, id: StatementId);
}

impl Statement {
    /// The value of a key.
    #[inline]
    pub fn get(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.transaction.get(self.id, tree, key)
    }

    /// Looks up a key like [`Statement::get`], appends its value to `out`, and returns whether the key exists. A key
    /// near the previous key of the same `hint` is found without descending from the root.
    #[inline]
    pub fn get_near(&self, tree: TreeId, key: &[u8], hint: &mut LeafHint, out: &mut Vec<u8>) -> Result<bool> {
        self.transaction.get_near(self.id, tree, key, hint, out)
    }

    /// Looks up many keys together, which costs less than one by one. Each answer is that of [`Statement::get`].
    ///
    /// No page is fetched. The answers stay [unknown](crate::store::Answer::Unknown) from about the first key on whose pages are not in
    /// memory, or whose value exceeds the limit of `lookups`. So do those for values in overflow pages, and for temporary trees.
    /// Under SERIALIZABLE, all keys count as read.
    pub fn seek_many(&self, tree: TreeId, lookups: &mut Lookups) -> Result<()> {
        self.transaction.seek_many(self.id, tree, lookups)
    }

    /// Rows of a range, in key order. Like every read, this fails with XX000 for a tree that the statement
    /// [predates](Statement::predates), unless its rows have been declared.
    #[inline]
    pub fn scan(&self, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>> {
        self.transaction.scan(self.id, tree, range, direction)
    }

    /// The rows of each range of a batch in turn, ascending within it. Missing pages are loaded together, and all ranges may count as
    /// read under SERIALIZABLE from the start. So this is for callers that read to the end. The cursor [peeks](Cursor::peek) only within a range.
    pub fn scan_ranges(&self, tree: TreeId, ranges: &Arc<RangeBatch>) -> Result<Box<dyn Cursor>> {
        let own = self.transaction.scan_ranges(self.id, tree, ranges)?;
        Ok(own.unwrap_or_else(|| Box::new(RangeByRange::new(self.clone(), tree, Arc::clone(ranges)))))
    }

    /// Records for SERIALIZABLE that the statement reads a tree's rows from a copy, such as its columns. All rows count as read.
    pub fn note_read_of_copy(&self, tree: TreeId) {
        self.transaction.note_read_of_copy(self.id, tree);
    }

    /// Turns on SERIALIZABLE read tracking for a statement that has just begun at the newest snapshot, so that its
    /// reads count like those of any other statement.
    pub fn record_reads(&self) {
        self.transaction.record_reads(self.id);
    }
}

/// The place where the last [`Statement::get_near`] ended. It pins nothing, and only the store reads or changes it.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeafHint {
    /// The tree and the LSN for which the page numbers hold.
    pub version: (TreeId, Lsn),
    /// The leaf and its parent.
    pub pages: [Option<PageNo>; 2],
}
