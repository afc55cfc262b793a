//! [`KeyPlace`]: the search for a referenced key, and the lock on the row that has it.
//!
//! The newest state of the key decides. Under REPEATABLE READ the snapshot must have the key too, in a row whose
//! keys no commit has updated since. A key that only an uncommitted row
//! has is not found, and is not waited for.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, ProbedLocks, RowLockMode, Statement, Transaction, WaitPolicy};
use alluvium_base::usage::{AccessPath, Counter, Meter};
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::concurrent_update;
use crate::table::{TableAccess, UniqueKey, version_of};

/// The place of a referenced key: in the referenced table, or in the partition that it belongs to. The default is that of a key which
/// no partition can have.
#[derive(Default)]
pub struct KeyPlace<'a>(Option<Place<'a>>);

struct Place<'a> {
    table: Arc<TableAccess>,
    unique: UniqueKey,
    key: Cow<'a, [u8]>,
}

impl<'a> KeyPlace<'a> {
    pub(super) fn new(table: &Arc<TableAccess>, unique: UniqueKey, key: Cow<'a, [u8]>) -> Self {
        Self(Some(Place { table: Arc::clone(table), unique, key }))
    }

    /// Adds the key to a batch.
    pub fn add_to(&self, keys: &mut KeyBatch) {
        self.0.iter().for_each(|place| keys.push(place.tree(), &place.key));
    }

    /// Whether a row has the key as a statement sees it.
    pub fn exists_at(&self, statement: &Statement) -> Result<bool> {
        self.0.as_ref().map_or(Ok(false), |place| Ok(statement.get(place.tree(), &place.key)?.is_some()))
    }

    /// Locks the row that has the key, as a search of an execution. Returns the path on which it is found.
    pub(crate) fn lock(&self, cx: &crate::Context) -> Result<Option<AccessPath>> {
        let Some(place) = &self.0 else { return Ok(None) };
        let path = place.table.unique_path(place.unique);
        let is_found =
            cx.tally.in_key(path, place.unique == UniqueKey::Primary, || place.lock(cx.statement().transaction()))?;
        cx.tally.count_lookup(path, is_found);
        Ok(is_found.then_some(path))
    }

    /// Locks the row that has the key, as a search that follows an execution. Returns whether there is one.
    pub fn lock_later(&self, transaction: &Arc<dyn Transaction>) -> Result<bool> {
        let Some(place) = &self.0 else { return Ok(false) };
        let mut meter = Meter::of_scan(transaction.interrupt(), place.table.unique_path(place.unique));
        let search = || place.lock(transaction);
        let is_found =
            if place.unique == UniqueKey::Primary { meter.in_table(search) } else { meter.in_index(search) }?;
        meter.counters[Counter::Returned] = is_found.into();
        meter.counters[Counter::Fetched] = is_found.into();
        Ok(is_found)
    }

    /// Counts a search that is left out, because an earlier one has locked the row. PostgreSQL's statistics count one for each reference.
    pub fn count_repeated_search(&self, transaction: &dyn Transaction) {
        let Some(place) = &self.0 else { return };
        let mut meter = Meter::of_scan(transaction.interrupt(), place.table.unique_path(place.unique));
        meter.counters[Counter::Returned] = 1;
        meter.counters[Counter::Fetched] = 1;
    }

    /// For a key that was not found: 40001 if the snapshot of a REPEATABLE READ transaction still has it.
    pub fn check_concurrent_removal(&self, transaction: &dyn Transaction) -> Result<()> {
        if let Some(place) = &self.0
            && transaction.snapshot_has(place.tree(), &place.key)? == Some(true)
        {
            return Err(concurrent_update());
        }
        Ok(())
    }
}

impl Place<'_> {
    fn tree(&self) -> TreeId {
        self.table.unique_tree(self.unique)
    }

    /// Locks the row that has the key, and returns whether there is one. If there is none, nothing stays locked.
    fn lock(&self, transaction: &Arc<dyn Transaction>) -> Result<bool> {
        // The snapshot comes first: SERIALIZABLE records the absence of a key there.
        if transaction.snapshot_has(self.tree(), &self.key)? == Some(false) {
            return Ok(false);
        }
        let rows = self.table.tree();
        let origin_at = |row_key: &[u8]| -> Result<Option<u32>> {
            transaction.get_latest(rows, row_key)?.map(|row| Ok(version_of(&row)?.origin)).transpose()
        };
        // The origin of the row that was waited for. As in PostgreSQL, another row that has taken its key meanwhile does not count.
        let mut awaited_origin = None;
        // Each further round needs a commit that gives the row another primary key, or the key to another row.
        while let Some(entry) = transaction.get_latest(self.tree(), &self.key)? {
            let row_key = self.table.row_key_of(self.unique, &self.key, &entry)?;
            let mut is_replaced = false;
            let is_locked = transaction.keep_locks_if(ProbedLocks::Rows, &mut || {
                let mut is_held = transaction.lock_referenced(rows, row_key, WaitPolicy::Skip)?;
                if !is_held {
                    awaited_origin = awaited_origin.or(origin_at(row_key)?);
                    is_held = self.wait_for_row(transaction, row_key)?;
                }
                let Some(now) = transaction.get_latest(self.tree(), &self.key)? else { return Ok(false) };
                let holder = self.table.row_key_of(self.unique, &self.key, &now)?;
                is_replaced = awaited_origin.is_some() && origin_at(holder)? != awaited_origin;
                Ok(is_held && holder == row_key && !is_replaced)
            })?;
            if is_locked || is_replaced {
                return Ok(is_locked);
            }
            transaction.interrupt().check()?;
        }
        Ok(false)
    }

    /// Waits for the lock of a row that another transaction holds, and returns whether it was granted. 40001 if that one moves the row
    /// to another partition.
    fn wait_for_row(&self, transaction: &Arc<dyn Transaction>, row_key: &[u8]) -> Result<bool> {
        let rows = self.table.tree();
        // Only a snapshot from before the wait can tell a move from a deletion.
        let may_move = self.table.table().is_partition() && transaction.options().isolation.is_by_statement();
        let before = may_move.then(|| transaction.begin_query()).transpose()?;
        let row = before.as_ref().map(|before| before.get(rows, row_key)).transpose()?.flatten();
        let is_granted = transaction.lock_referenced(rows, row_key, WaitPolicy::Block)?;
        if let Some((before, row)) = before.as_ref().zip(row) {
            let mut key = Bytes::copy_from_slice(row_key);
            before.follow_row(rows, &mut key, version_of(&row)?.origin, RowLockMode::KeyShare, WaitPolicy::Skip)?;
        }
        Ok(is_granted)
    }
}
