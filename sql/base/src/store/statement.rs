//! Statements: the values through which a transaction reads and writes rows.
//!
//! A statement reads its own snapshot, merged with the writes that its transaction made before it began. It therefore never meets its
//! own writes (no Halloween problem), nor those of later statements. Several statements may be open at once: cursors, and statements
//! nested in one that is still running.
//!
//! ```text
//! UPDATE  ├─ put a ──────────────── put c ─┤        sees none of a, b, c
//! nested           ├─ put b ─┤                      sees a
//! cursor                       ├───────────────…    sees a and b, however long it stays open
//! ```
//!
//! Statements and savepoints are numbered by one sequence. A rollback to a savepoint ends the statements that began after it, and
//! leaves the view of the others as it is. Of the open statements that may write, only the newest does.

use std::ops::Deref;
use std::sync::Arc;

use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;

use super::range_batch::RangeByRange;
use super::{
    Cursor, CursorMark, Direction, KeyBatch, KeyRange, Leaf, LeafSample, LockedRow, PageProblem, PeekVisitor,
    RangeBatch, RowLockMode, Transaction, WaitPolicy,
};
use crate::error::Result;

/// The position of a statement's beginning in its transaction's sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatementId(pub u64);

/// The snapshot that a statement takes, and whether it may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementMode {
    /// Reads and locks rows. Its snapshot is a new one under READ COMMITTED, else the transaction's.
    Query,
    /// The same snapshot; it may write.
    Write,
    /// May write. Its snapshot holds every commit applied by now, whatever the isolation level.
    WriteAtNewest,
}

impl StatementMode {
    /// The mode of a writer that sees the newest rows of a tree. Every snapshot has those of a temporary one, without a wait for the log.
    pub fn at_newest_of(tree: TreeId) -> Self {
        if tree.is_temporary() { Self::Write } else { Self::WriteAtNewest }
    }
}

/// The end of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementOutcome {
    /// Its writes stay in the transaction.
    Keep,
    /// All writes since its beginning are undone, and later statements and savepoints end. Locks stay.
    Discard,
    /// One [hold](Statement::hold) on it ends.
    Release,
}

/// The place where the last [`Statement::get_near`] ended. It pins nothing, and only the store reads or changes it.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeafHint {
    /// The tree and the LSN for which the page numbers hold.
    pub version: (TreeId, Lsn),
    /// The leaf and its parent.
    pub pages: [Option<PageNo>; 2],
}

/// The part of a [`Transaction`] that depends on a statement. Stores implement it; other code calls it through [`Statement`], which
/// documents the methods. A statement that has ended answers with an error.
#[allow(missing_docs)]
pub trait Statements {
    fn open_statement(&self, mode: StatementMode) -> Result<StatementId>;
    /// Does nothing for a statement that has ended with a rollback or with the transaction.
    fn close_statement(&self, id: StatementId, outcome: StatementOutcome);
    fn hold_statement(&self, id: StatementId) -> Result<()>;
    fn snapshot_lsn(&self, id: StatementId) -> Result<Lsn>;
    fn get(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
    fn get_near(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        hint: &mut LeafHint,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let _ = hint;
        Ok(self.get(id, tree, key)?.inspect(|value| out.extend_from_slice(value)).is_some())
    }
    fn scan(&self, id: StatementId, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>>;
    /// `None` if the ranges must be read one by one.
    fn scan_ranges(&self, id: StatementId, tree: TreeId, ranges: &Arc<RangeBatch>) -> Result<Option<Box<dyn Cursor>>> {
        let _ = (id, tree, ranges);
        Ok(None)
    }
    fn note_read_of_copy(&self, id: StatementId, tree: TreeId);
    fn record_reads(&self, id: StatementId);
    fn lock_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow>;
    fn lock_name(
        &self,
        id: StatementId,
        tree: TreeId,
        name: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<bool> {
        Ok(self.lock_row(id, tree, name, mode, wait)? != LockedRow::Skipped)
    }
    fn follow_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow>;
    fn has_key_update(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<bool>;
    fn mark_cursor(&self, id: StatementId, locks_rows: bool) -> Result<CursorMark>;
    /// `None` deletes.
    fn write(&self, id: StatementId, tree: TreeId, key: &[u8], value: Option<Bytes>) -> Result<()>;
    fn put_all(&self, id: StatementId, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        rows.into_iter().try_for_each(|(key, value)| self.write(id, tree, key, Some(value)))
    }
    fn written_keys(&self, id: StatementId, tree: TreeId) -> Result<Option<Vec<Bytes>>>;
    fn leaves(&self, id: StatementId, tree: TreeId) -> Result<Vec<Leaf>> {
        let _ = (id, tree);
        Ok(Vec::new())
    }
    fn load(&self, id: StatementId, keys: &KeyBatch) -> Result<()> {
        let _ = (id, keys);
        Ok(())
    }
    fn peek(
        &self,
        id: StatementId,
        tree: TreeId,
        range: &KeyRange,
        direction: Direction,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<()> {
        let _ = (id, tree, range, direction, visit);
        Ok(())
    }
    fn sample_leaves(&self, id: StatementId, tree: TreeId, share: f64) -> Result<Option<LeafSample>> {
        let _ = (id, tree, share);
        Ok(None)
    }
    fn check_pages(
        &self,
        id: StatementId,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()> {
        let _ = (id, trees, whole, found);
        Ok(())
    }
}

impl dyn Transaction {
    /// Begins a statement.
    pub fn begin(self: &Arc<Self>, mode: StatementMode) -> Result<OpenStatement> {
        let id = self.open_statement(mode)?;
        let outcome = if mode == StatementMode::Query { StatementOutcome::Keep } else { StatementOutcome::Discard };
        Ok(OpenStatement { statement: Statement { transaction: self.clone(), id }, outcome: Some(outcome) })
    }

    /// Begins a statement that does not write.
    pub fn begin_query(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::Query)
    }

    /// Begins a statement that may write.
    pub fn begin_statement(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::Write)
    }

    /// Begins a statement whose snapshot holds *every* commit applied by now, waiting until they are durable. DDL calls it once it
    /// holds its table locks: locks are released before durability, so an index built at the durable LSN of that moment could miss rows.
    pub fn begin_statement_at_newest(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::WriteAtNewest)
    }
}

/// The owner of a statement. Dropping it ends the statement; one that may write is then discarded, unless it was
/// [finished](OpenStatement::finish).
#[must_use = "dropping it ends the statement"]
pub struct OpenStatement {
    statement: Statement,
    /// `None`: it has been detached.
    outcome: Option<StatementOutcome>,
}

impl OpenStatement {
    /// Ends the statement and keeps its writes.
    pub fn finish(mut self) {
        self.outcome = Some(StatementOutcome::Keep);
    }

    /// Leaves the statement open until its transaction ends.
    pub fn detach(mut self) -> Statement {
        self.outcome = None;
        self.handle()
    }

    /// A handle that reads and writes through it while it is open.
    pub fn handle(&self) -> Statement {
        self.statement.clone()
    }
}

impl Deref for OpenStatement {
    type Target = Statement;

    #[inline]
    fn deref(&self) -> &Statement {
        &self.statement
    }
}

impl Drop for OpenStatement {
    fn drop(&mut self) {
        if let Some(outcome) = self.outcome {
            self.statement.transaction.close_statement(self.statement.id, outcome);
        }
    }
}

/// A handle of a statement; see the module. It dereferences to its transaction.
#[derive(Clone)]
pub struct Statement {
    transaction: Arc<dyn Transaction>,
    id: StatementId,
}

impl Deref for Statement {
    type Target = dyn Transaction;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &*self.transaction
    }
}

impl Statement {
    pub fn transaction(&self) -> &Arc<dyn Transaction> {
        &self.transaction
    }

    /// Keeps its view readable after it has finished, until the result is dropped. A rollback ends it all the same.
    pub fn hold(&self) -> Result<OpenStatement> {
        self.transaction.hold_statement(self.id)?;
        Ok(OpenStatement { statement: self.clone(), outcome: Some(StatementOutcome::Release) })
    }

    /// Makes the snapshot final, as every read does. It may still advance before that.
    pub fn fix_snapshot(&self) -> Result<()> {
        self.hold().map(drop)
    }

    /// The LSN that it reads at, which is final from now on. Waits until it is durable: callers label shared caches and files with it,
    /// and send it to other computes.
    pub fn snapshot_lsn(&self) -> Result<Lsn> {
        self.transaction.snapshot_lsn(self.id)
    }

    /// The value of a key.
    #[inline]
    pub fn get(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.transaction.get(self.id, tree, key)
    }

    /// [`Statement::get`] that appends the value to `out`, and returns whether there is one. A key near the last one of the same
    /// `hint` is found without a descent from the root.
    #[inline]
    pub fn get_near(&self, tree: TreeId, key: &[u8], hint: &mut LeafHint, out: &mut Vec<u8>) -> Result<bool> {
        self.transaction.get_near(self.id, tree, key, hint, out)
    }

    /// Rows of a range, in key order. A tree that did not exist at the snapshot reads as empty
    /// (`sql/catalog/src/snapshot/older_snapshot.rs` keeps plans away from such trees).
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

    /// Makes the reads of a statement that has just begun at the newest snapshot count under SERIALIZABLE, like those of any other.
    pub fn record_reads(&self) {
        self.transaction.record_reads(self.id);
    }

    /// Locks the row at a key until the transaction ends and returns what became of the row since
    /// the statement began. Raises 40001 under REPEATABLE READ when another transaction changed it.
    #[inline]
    pub fn lock_row(&self, tree: TreeId, key: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<LockedRow> {
        self.transaction.lock_row(self.id, tree, key, mode, wait)
    }

    /// [`Statement::lock_row`] that does not read the tree, so the name need not be a row's key. False if the lock was skipped.
    pub fn lock_name(&self, tree: TreeId, name: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<bool> {
        self.transaction.lock_name(self.id, tree, name, mode, wait)
    }

    /// [`Statement::lock_row`] for the row that the snapshot shows at `key`. If commits have moved it since, it is locked at its
    /// new key, which replaces `key`, and is [`LockedRow::Changed`]. 40001 when it cannot be followed.
    ///
    /// Under READ COMMITTED, a row that no longer has its [`origin`](LockedRow::of_origin) is deleted, and a deleted row is left
    /// unlocked. Under REPEATABLE READ, [`RowLockMode::KeyShare`] gets a changed row: the caller raises 40001 if its keys have changed.
    #[inline]
    pub fn follow_row(
        &self,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        self.transaction.follow_row(self.id, tree, key, origin, mode, wait)
    }

    /// Whether a commit since the snapshot has updated a row while it held [`RowLockMode::Exclusive`] on it. As in PostgreSQL, that counts
    /// as a change of the row's keys. The store's memory of such updates is bounded, so the caller must also compare the keys.
    pub fn has_key_update(&self, tree: TreeId, key: &[u8]) -> Result<bool> {
        self.transaction.has_key_update(self.id, tree, key)
    }

    /// Marks the statement, which has just begun, as the query of a cursor. `locks_rows`: it has FOR UPDATE or the like.
    pub fn mark_cursor(&self, locks_rows: bool) -> Result<CursorMark> {
        self.transaction.mark_cursor(self.id, locks_rows)
    }

    /// Inserts or replaces. The caller holds the row lock or the claim of the key, or knows the key to be its own (row ids).
    #[inline]
    pub fn put(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<()> {
        self.transaction.write(self.id, tree, key, Some(value))
    }

    /// Deletes; a missing key is no error.
    #[inline]
    pub fn delete(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.transaction.write(self.id, tree, key, None)
    }

    /// [`Statement::put`] for many keys, which ascend. Of equal keys the last counts.
    pub fn put_all(&self, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        self.transaction.put_all(self.id, tree, rows)
    }

    /// The keys of a tree that the transaction wrote before the statement began, in any order and possibly repeated; `None` when they
    /// are too many to be in memory.
    pub fn written_keys(&self, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        self.transaction.written_keys(self.id, tree)
    }

    /// The leaves of a tree at the snapshot, in key order. None where it did not exist yet, or the store has no pages.
    pub fn leaves(&self, tree: TreeId) -> Result<Vec<Leaf>> {
        self.transaction.leaves(self.id, tree)
    }

    /// Brings the pages of keys and their values into memory, with one round trip for each level of the trees. This changes only
    /// how long later reads take; damage is left for those to report.
    pub fn load(&self, keys: &KeyBatch) -> Result<()> {
        if keys.is_empty() { Ok(()) } else { self.transaction.load(self.id, keys) }
    }

    /// Visits the committed rows of a range, to find keys for [`Statement::load`]. The rows must not decide a result: the
    /// transaction's writes are left out, SERIALIZABLE records no read, and a store without pages visits nothing.
    pub fn peek(&self, tree: TreeId, range: &KeyRange, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.peek_in(tree, range, Direction::Forward, visit)
    }

    /// [`Statement::peek`] in either direction.
    pub fn peek_in(
        &self,
        tree: TreeId,
        range: &KeyRange,
        direction: Direction,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<()> {
        self.transaction.peek(self.id, tree, range, direction, visit)
    }

    /// About `share` (0 to 1) of a tree's leaves, the same ones for the same tree. Reads only inner pages. `None` if the store has no
    /// pages, or the transaction has written to the tree.
    pub fn sample_leaves(&self, tree: TreeId, share: f64) -> Result<Option<LeafSample>> {
        self.transaction.sample_leaves(self.id, tree, share)
    }

    /// Checks the pages of `trees` as of the snapshot: their checksums and structure, that none is free or reached twice, and that
    /// the copies in memory, where there are any, are the stored bytes. `whole`: `trees` are all that the catalog knows, so every
    /// other page must have another use or be free. `found` is told of each problem; its error ends the check. Trees that the
    /// transaction has made are passed over.
    ///
    /// A store without pages has nothing to check.
    pub fn check_pages(
        &self,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()> {
        self.transaction.check_pages(self.id, trees, whole, found)
    }
}
