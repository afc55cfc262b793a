//! [`KeyPlace`]: the search for a referenced key, and the lock on the row that has it.
//!
//! The newest state of the key decides. Under REPEATABLE READ the snapshot must have the key too, in a row whose
//! keys no commit has updated since. A key that only an uncommitted row
//! has is not found, and is not waited for.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyBatch, LockedRow, ProbedLocks, RowLockMode, Statement, Transaction, WaitPolicy};
use alluvium_base::usage::{AccessPath, Counter, Meter};
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{RecentEntry, concurrent_update};
use crate::table::{TableAccess, UniqueKey, version_of};

/// The location at which a referenced key is looked up, in the referenced table or one of its partitions. The default
/// value represents a key that fits no partition.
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

    /// Locks the row that has the key, and counts the search for the execution. Returns the access path by which the
    /// row was found. `recent` must be an entry of this key.
    pub(crate) fn lock(&self, recent: Option<RecentEntry<'_>>, cx: &crate::Context) -> Result<Option<AccessPath>> {
        let Some(place) = &self.0 else { return Ok(None) };
        let path = place.table.unique_path(place.unique);
        let is_found = cx
            .tally
            .in_key(path, place.unique == UniqueKey::Primary, || place.lock(cx.statement().transaction(), recent))?;
        cx.tally.count_lookup(path, is_found);
        Ok(is_found.then_some(path))
    }

    /// Locks the row that has the key, after the execution has ended. Returns whether the row exists.
    pub fn lock_later(&self, transaction: &Arc<dyn Transaction>) -> Result<bool> {
        let Some(place) = &self.0 else { return Ok(false) };
        let mut meter = Meter::of_scan(transaction.interrupt(), place.table.unique_path(place.unique));
        let search = || place.lock(transaction, None);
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
    fn lock(&self, transaction: &Arc<dyn Transaction>, recent: Option<RecentEntry<'_>>) -> Result<bool> {
        // The snapshot comes first: SERIALIZABLE records the absence of a key there.
        if transaction.snapshot_has(self.tree(), &self.key)? == Some(false) {
            return Ok(false);
        }
        let rows = self.table.tree();
        // Only READ COMMITTED follows a row. Under REPEATABLE READ, every change of the row's keys is a conflict.
        let is_by_statement = transaction.options().isolation.is_by_statement();
        let wait = if is_by_statement { WaitPolicy::Skip } else { WaitPolicy::Block };
        let is_latest = |entry: RecentEntry<'_>| transaction.confirm_latest(self.tree(), &self.key, entry.at);
        // Each further round needs a commit that gives the row another primary key, or the key to another row.
        loop {
            let confirmed = if recent.map_or(Ok(false), is_latest)? { recent } else { None };
            let read = if confirmed.is_some() { None } else { transaction.get_latest(self.tree(), &self.key)? };
            let Some(entry) = confirmed.map(|entry| entry.value).or(read.as_deref()) else { return Ok(false) };
            let row_key = self.table.row_key_of(self.unique, &self.key, entry)?;
            let mut is_granted = false;
            let has_key = transaction.keep_locks_if(ProbedLocks::Rows, &mut || {
                is_granted = transaction.lock_referenced(rows, row_key, wait)?;
                Ok(is_granted
                    && (confirmed.map_or(Ok(false), is_latest)?
                        || self.table.has_key(&**transaction, self.unique, &self.key, row_key)?))
            })?;
            if has_key {
                return Ok(true);
            }
            if !is_granted {
                return transaction.keep_locks_if(ProbedLocks::Rows, &mut || self.wait_for_row(transaction));
            }
            transaction.interrupt().check()?;
        }
    }

    /// Waits for the lock of the row that has the key now, wherever its primary key moves, and returns whether it still has the key. As
    /// in PostgreSQL, another row that has taken the key meanwhile does not count. 40001 if the row moves to another partition.
    fn wait_for_row(&self, transaction: &Arc<dyn Transaction>) -> Result<bool> {
        let rows = self.table.tree();
        // Only a snapshot from before the wait can tell a move from a deletion.
        let before = transaction.begin_query()?;
        let Some(entry) = before.get(self.tree(), &self.key)? else { return Ok(false) };
        let mut row_key = Bytes::copy_from_slice(self.table.row_key_of(self.unique, &self.key, &entry)?);
        let gone = || SqlError::new(SqlState::DATA_CORRUPTED, "a unique key has an entry without a row");
        let origin = version_of(&before.get(rows, &row_key)?.ok_or_else(gone)?)?.origin;
        let locked = before.follow_row(rows, &mut row_key, origin, RowLockMode::KeyShare, WaitPolicy::Block)?;
        Ok(locked != LockedRow::Deleted && self.table.has_key(&**transaction, self.unique, &self.key, &row_key)?)
    }
}
