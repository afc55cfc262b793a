//! CREATE INDEX CONCURRENTLY and REINDEX CONCURRENTLY: index builds beside writers.
//!
//! ```text
//!   build      load a tree from the rows at a snapshot, and commit it as a provisional tree that no descriptor names
//!   catch up   apply the rows that differ between that snapshot and a newer one, and commit; repeat until few are left
//!   switch     lock out writers, catch up with the keys that commits have written since, and let the statement's own transaction
//!              enter the index in the catalog
//! ```
//!
//! The table is locked in SHARE UPDATE EXCLUSIVE mode throughout, so its definition stays. Unlike in PostgreSQL, a build that fails or
//! is lost in a crash leaves no invalid index: a provisional tree is freed unless it is adopted. Where writers cannot be locked out
//! at once, the steps of `handover.rs` and `retirement.rs` replace the switch.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{
    ChangedKeys, Cursor, Direction, KeyRange, Leaf, OpenStatement, Statement, Store, TableLockMode, TransactionOptions,
    changed_ranges, snapshot_reader,
};
use alluvium_catalog::relations::progress::Phase;
use alluvium_catalog::{CatalogChanges, Index, Oid, Table};
use alluvium_executor::table::{ColumnDecoder, IndexAccess, RowCodec};
use alluvium_planner::stored::index_reads;
use alluvium_storage::{Lsn, TreeId};
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use crate::DdlContext;
use crate::transaction::DdlTransaction;

/// The threshold for ending the catch-up of a concurrent index build. If a pass finds fewer changed rows, the next pass
/// is short enough to run under the table lock.
const FEW_ROWS: u64 = 200;
/// The maximum number of catch-up rounds before each attempt to lock the table. Writers might otherwise change rows as
/// fast as they are indexed.
const MAX_ROUNDS: u32 = 30;
/// The time for which a request for the final lock holds up later requests, in milliseconds.
pub(super) const PATIENCE_MS: u64 = 40;
/// The number of lock attempts that wait only `PATIENCE_MS`. The timeout then doubles with each attempt, so that
/// overlapping long transactions do not starve the statement.
const BRIEF_ATTEMPTS: u32 = 10;
/// The number of timed attempts after which the lock request waits like any other.
const MAX_ATTEMPTS: u32 = 20;

/// An index being built concurrently, with the snapshot whose rows it currently reflects.
pub(super) struct Build {
    eval: Arc<alluvium_types::functions::EvalContext>,
    pub(super) index: Arc<Index>,
    access: IndexAccess,
    codec: RowCodec,
    decoders: Vec<ColumnDecoder>,
    snapshot: OpenStatement,
    /// The table's leaf pages at the snapshot for which the index is exact.
    leaves: Vec<Leaf>,
}

/// The store's record of the keys that commits write to a table. It ends when this is dropped.
struct WrittenKeys<'a>(&'a dyn ChangedKeys, TreeId);

impl WrittenKeys<'_> {
    /// One range for each key that was written between two snapshots; `None` if they are not known.
    fn between(&self, after: Lsn, until: Lsn) -> Option<Vec<KeyRange>> {
        let mut keys = BTreeSet::new();
        let is_known = self.0.between(self.1, after, until, &mut |key| _ = keys.insert(key.to_vec()));
        let point =
            |key: Vec<u8>| KeyRange { lower: Bound::Included(key.clone().into()), upper: Bound::Included(key.into()) };
        is_known.then(|| keys.into_iter().map(point).collect())
    }
}

impl Drop for WrittenKeys<'_> {
    fn drop(&mut self) {
        self.0.unfollow(self.1);
    }
}

/// The keys and values that an index stores for a row, ascending.
type Items = Vec<(Vec<u8>, Vec<u8>)>;

impl DdlTransaction<'_> {
    /// Returns whether other transactions see all rows of a table, so that they can build its indexes. An event trigger or an
    /// earlier statement of a pipeline may have written rows that are not committed yet.
    pub fn can_build_elsewhere(&self, table: &Table) -> bool {
        let transaction = self.context.transaction;
        !self.is_temporary(table.schema)
            && !transaction.is_own_tree(table.tree)
            && !transaction.has_written_to(table.tree)
    }

    /// Runs DDL in a transaction of its own, which is committed. It shares the session's locks, and does not see this one's changes.
    pub fn autonomous<T>(&self, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
        self.commit_separately(true, run)
    }

    /// Like [`DdlTransaction::autonomous`], for preparations that no client can see. The statement may be repeated after them.
    pub fn autonomous_unseen<T>(&self, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
        self.commit_separately(false, run)
    }

    fn commit_separately<T>(&self, is_seen: bool, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
        let outer = self.context;
        let store = self.context.manager.store();
        outer.manager.keep_oids(&self.catalog, &mut outer.changes.lock())?;
        let transaction = store.begin(TransactionOptions::default(), outer.transaction.interrupt().clone())?;
        let changes = Mutex::new(CatalogChanges::default());
        let spill_space = outer.spill_space.clone();
        let context = DdlContext { transaction: &transaction, changes: &changes, spill_space, ..*outer };
        let result = crate::in_statement(&context, run)?;
        // The entries of an index are invisible without a change of the catalog.
        match outer.runner.filter(|_| is_seen && !changes.lock().is_empty()) {
            Some(runner) => runner.commit_part(&*transaction)?,
            None => drop(transaction.commit()?),
        }
        Ok(result)
    }

    /// Takes a table lock without holding up other sessions for long: waits for its present holders outside the queue, runs `prepare`,
    /// and then queues briefly.
    pub fn lock_yielding(
        &self,
        table: Oid,
        mode: TableLockMode,
        mut prepare: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let transaction = self.context.transaction;
        let key = self.catalog.lock_key(table);
        for attempt in 0..MAX_ATTEMPTS {
            self.report_phase(Phase::WaitingForWriters);
            transaction.wait_for_lockers(key, mode)?;
            prepare()?;
            let patience_ms = PATIENCE_MS << attempt.saturating_sub(BRIEF_ATTEMPTS);
            if transaction.lock_table_within(key, mode, patience_ms)? {
                return Ok(());
            }
        }
        self.lock(table, mode)
    }

    /// Builds indexes of a table that is locked in SHARE UPDATE EXCLUSIVE mode, and returns them with their new trees. The table is then
    /// locked exclusively.
    pub fn build_online(&self, table: &Arc<Table>, indexes: &[Index]) -> Result<Vec<Arc<Index>>> {
        let mut builds = Vec::new();
        for index in indexes {
            let build = self.autonomous(|work| Build::load(work, table, index))?;
            self.context.transaction.adopt_tree(build.index.tree())?;
            builds.push(build);
        }
        let mut catch_up = CatchUp::new(&**self.context.manager.store(), table, builds)?;
        self.lock_yielding(table.oid, TableLockMode::AccessExclusive, || catch_up.approach(self))?;
        catch_up.finish(self)?;
        Ok(catch_up.builds.into_iter().map(|build| build.index).collect())
    }

    /// Opens a reader at the current snapshot that stays usable after the transaction ends.
    fn lasting_snapshot(&self) -> Result<OpenStatement> {
        snapshot_reader(&**self.context.manager.store(), self.statement().snapshot_lsn()?)
    }
}

/// Index builds that catch up with the commits to their table.
pub(super) struct CatchUp<'a> {
    table: &'a Table,
    builds: Vec<Build>,
    written: Option<WrittenKeys<'a>>,
}

impl<'a> CatchUp<'a> {
    pub(super) fn new(store: &'a dyn Store, table: &'a Table, builds: Vec<Build>) -> Result<Self> {
        let written = store.changed_keys().map(|keys| keys.follow(table.tree).map(|()| WrittenKeys(keys, table.tree)));
        Ok(Self { table, builds, written: written.transpose()? })
    }

    /// Runs catch-up rounds until the next round will be short.
    pub(super) fn approach(&mut self, outer: &DdlTransaction<'_>) -> Result<()> {
        for _ in 0..MAX_ROUNDS {
            if self.round(outer, false)? <= FEW_ROWS {
                break;
            }
        }
        Ok(())
    }

    /// Runs the final catch-up pass of a concurrent index build. No commit may change an indexed value during that
    /// pass.
    pub(super) fn finish(&mut self, outer: &DdlTransaction<'_>) -> Result<()> {
        self.round(outer, true).map(drop)
    }

    fn round(&mut self, outer: &DdlTransaction<'_>, is_last: bool) -> Result<u64> {
        let table = self.table;
        let written = self.written.as_ref().filter(|_| is_last);
        outer.report_phase(Phase::CatchingUp);
        outer.autonomous(|work| {
            let mut rows = 0;
            for build in &mut self.builds {
                let index = Arc::clone(&build.index);
                work.for_index(table, &index, &mut || build.catch_up(work, table, written).map(|more| rows += more))?;
            }
            Ok(rows)
        })
    }
}

impl Build {
    pub(super) fn load(work: &DdlTransaction<'_>, table: &Arc<Table>, index: &Index) -> Result<Self> {
        let transaction = work.context.transaction;
        let eval = work.context.eval;
        let index = Arc::new(Index { tree: transaction.create_tree()?.0.0, ..index.clone() });
        transaction.make_provisional(index.tree());
        work.next_step_at_newest()?;
        let snapshot = work.lasting_snapshot()?;
        let leaves = snapshot.leaves(table.tree)?;
        work.build_index(table, &index)?;
        let columns: Vec<usize> = (0..table.columns.len()).filter(|at| index_reads(&index, table, *at, eval)).collect();
        let access = IndexAccess::new(table, &index, eval);
        let codec = RowCodec::new(table);
        Ok(Self {
            eval: Arc::clone(eval),
            index,
            access,
            decoders: codec.decoders(&columns, &[]),
            codec,
            snapshot,
            leaves,
        })
    }

    /// Updates the index to the newest snapshot, and returns the number of rows that differed. The final pass supplies
    /// the changed keys in `written`, which avoids listing all leaf pages.
    fn catch_up(&mut self, work: &DdlTransaction<'_>, table: &Table, written: Option<&WrittenKeys<'_>>) -> Result<u64> {
        work.next_step_at_newest()?;
        let snapshot = work.lasting_snapshot()?;
        let since = self.snapshot.snapshot_lsn()?;
        let now = snapshot.snapshot_lsn()?;
        let ranges = match written.and_then(|written| written.between(since, now)) {
            Some(ranges) => ranges,
            None => {
                let before = std::mem::replace(&mut self.leaves, snapshot.leaves(table.tree)?);
                changed_ranges(&before, &self.leaves, since)
            }
        };
        let statement = work.statement();
        let tree = self.index.tree();
        // A unique key may pass from one row to another, so all old entries are removed before the first new one is added.
        let mut added = work.sorter();
        let mut rows = 0;
        for range in ranges {
            let before = self.snapshot.scan(table.tree, range.clone(), Direction::Forward)?;
            let after = snapshot.scan(table.tree, range, Direction::Forward)?;
            for_each_difference(&statement, before, after, |key, old, new| {
                rows += 1;
                if self.access.cells().is_some() {
                    let old = old.map(|stored| self.decode(table, &self.snapshot, stored)).transpose()?;
                    let new = new.map(|stored| self.decode(table, &snapshot, stored)).transpose()?;
                    let old = old.as_deref().map(|row| (key, row));
                    let new = new.as_deref().map(|row| (key, row, &[][..]));
                    return self.access.change_vector(work.write_context(&statement), table, old, new);
                }
                let new = self.items(table, &snapshot, key, new)?;
                if self.access.has_back_references() {
                    let listed = self.access.take_back_reference(&statement, key)?;
                    self.access.remove(&statement, listed.iter().map(|(_, entry)| entry.as_slice()))?;
                    return new.iter().try_for_each(|(key, value)| added.push(key, value));
                }
                let old = self.items(table, &self.snapshot, key, old)?;
                let gone = old.iter().filter(|entry| new.binary_search(entry).is_err());
                self.access.remove(&statement, gone.map(|(entry, _)| entry.as_slice()))?;
                let mut missing = new.iter().filter(|entry| old.binary_search(entry).is_err());
                missing.try_for_each(|(entry, value)| added.push(entry, value))
            })?;
        }
        added.finish(|entry, value| {
            statement.interrupt().check()?;
            if self.index.unique && statement.get_latest(tree, entry)?.is_some() {
                let stored = snapshot
                    .get(table.tree, self.access.row_key(entry, value)?)?
                    .ok_or_else(|| SqlError::internal("an indexed row no longer exists"))?;
                let values =
                    self.access.values(&self.eval, &self.decode(table, &snapshot, &stored)?)?.unwrap_or_default();
                return Err(work.not_unique(self.access.violation(table, &values, work.context.eval), &self.index.name));
            }
            statement.put(tree, entry, value.to_vec().into())
        })?;
        self.snapshot = snapshot;
        Ok(rows)
    }

    fn decode(&self, table: &Table, snapshot: &Statement, stored: &[u8]) -> Result<Row> {
        let reader = self.codec.reader(stored)?;
        let mut row = vec![Datum::Null; table.columns.len()];
        for decoder in &self.decoders {
            row[decoder.column] = decoder.read(&reader, snapshot)?;
        }
        Ok(row)
    }

    /// The items that the index stores for a version of a row; none where the row does not exist.
    fn items(&self, table: &Table, snapshot: &Statement, key: &[u8], stored: Option<&[u8]>) -> Result<Items> {
        let mut items = Items::new();
        if let Some(stored) = stored {
            let row = self.decode(table, snapshot, stored)?;
            self.access.for_each_item(&self.eval, &row, key, &mut Vec::new(), |_, key, value| {
                items.push((key.to_vec(), value.to_vec()));
                Ok(())
            })?;
        }
        items.sort_unstable();
        Ok(items)
    }
}

/// Merges two scans of one range, and calls `differs` with each key and its values before and after where these are not the same.
fn for_each_difference(
    statement: &Statement,
    mut before: Box<dyn Cursor>,
    mut after: Box<dyn Cursor>,
    mut differs: impl FnMut(&[u8], Option<&[u8]>, Option<&[u8]>) -> Result<()>,
) -> Result<()> {
    let mut has_old = before.advance()?;
    let mut has_new = after.advance()?;
    while has_old || has_new {
        statement.interrupt().check()?;
        let takes_old = has_old && (!has_new || before.key() <= after.key());
        let takes_new = has_new && (!has_old || after.key() <= before.key());
        let old = takes_old.then(|| before.value());
        let new = takes_new.then(|| after.value());
        if old != new {
            differs(if takes_old { before.key() } else { after.key() }, old, new)?;
        }
        if takes_old {
            has_old = before.advance()?;
        }
        if takes_new {
            has_new = after.advance()?;
        }
    }
    Ok(())
}
