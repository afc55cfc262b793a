//! Checks of the unique keys that are not deferrable.
//!
//! A check waits for the transactions that are writing the key, or the row that has it. That is PostgreSQL's rule: an update of other
//! columns counts, and a mere lock does not. While it waits it holds nothing of the key, so the awaited transaction can give the key up
//! and take it again.

use alluvium_base::error::Result;
use alluvium_base::store::{KeyClaim, ProbedLocks, RowLockMode, Statement, UniqueKeys, WaitPolicy};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use bytes::Bytes;

use super::{TableAccess, UniqueKey};
use crate::table::foreign_key::concurrent_update;
use crate::table::{Entry, IndexAccess, WriteContext};

impl TableAccess {
    /// The bytes of a row's unique key. `None` if the row needs none: a column is NULL, or the index is partial.
    pub(crate) fn unique_key(&self, unique: UniqueKey, row: &[Datum], eval: &EvalContext) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::new();
        let is_exclusive = match unique {
            UniqueKey::Primary => self.primary_key(row, &mut key)?,
            UniqueKey::Index(position) => {
                self.indexes[position].entry_key(eval, row, &[], &mut key)? == Entry::Exclusive
            }
        };
        Ok(is_exclusive.then_some(key))
    }

    /// Returns the key of the row that holds a unique key, given the `value` stored under that unique key.
    pub(crate) fn row_key_of<'a>(&self, unique: UniqueKey, key: &'a [u8], value: &'a [u8]) -> Result<&'a [u8]> {
        match unique {
            UniqueKey::Primary => Ok(key),
            UniqueKey::Index(position) => self.indexes[position].row_key(key, value),
        }
    }

    /// Locks a unique key value before it is inserted. The key is reported as taken only once no other transaction is
    /// writing the row that has it.
    pub(crate) fn claim(
        &self,
        statement: &Statement,
        unique: UniqueKey,
        key: &[u8],
        wait: WaitPolicy,
    ) -> Result<KeyClaim> {
        let tree = self.unique_tree(unique);
        let mut awaited_entry = None;
        // Each further round needs a commit that changes the entry.
        loop {
            let claim = statement.claim_key(tree, key, wait)?;
            // The claim of a primary key has waited for the writers of its row.
            let (KeyClaim::Taken(entry), UniqueKey::Index(_)) = (&claim, unique) else { return Ok(claim) };
            if awaited_entry.as_ref() == Some(entry) {
                return Ok(claim);
            }
            let row_key = self.row_key_of(unique, key, entry)?;
            if wait == WaitPolicy::Block {
                let has_key = || self.has_key(&**statement.transaction(), unique, key, row_key);
                let has_waited = statement.wait_for_writer_while(self.table.tree, row_key, &has_key)?;
                awaited_entry = has_waited.then(|| entry.clone());
            } else if statement.wait_for_writer(self.table.tree, row_key, wait)? {
                awaited_entry = Some(entry.clone());
            } else {
                return Ok(KeyClaim::Busy);
            }
            statement.interrupt().check()?;
        }
    }

    /// Whether the row at `row_key` has a unique key in the newest state.
    pub(in crate::table) fn has_key(
        &self,
        transaction: &dyn UniqueKeys,
        unique: UniqueKey,
        key: &[u8],
        row_key: &[u8],
    ) -> Result<bool> {
        let Some(value) = transaction.get_latest(self.unique_tree(unique), key)? else { return Ok(false) };
        Ok(self.row_key_of(unique, key, &value)? == row_key)
    }

    /// Locks the row that has a unique key and returns the row's key, or claims the unique key if no row has it.
    /// Under REPEATABLE READ, 40001 if the row loses the key while its lock is awaited.
    pub(crate) fn lock_or_claim(
        &self,
        statement: &Statement,
        unique: UniqueKey,
        key: &[u8],
        mode: RowLockMode,
    ) -> Result<Option<Bytes>> {
        let tree = self.unique_tree(unique);
        if unique == UniqueKey::Primary {
            return Ok(statement.lock_or_claim(tree, key, mode)?.map(|_| Bytes::copy_from_slice(key)));
        }
        // Each further round needs a commit that takes the key from a row.
        loop {
            statement.interrupt().check()?;
            let Some(entry) = statement.get_latest(tree, key)? else {
                if statement.claim_key(tree, key, WaitPolicy::Block)? == KeyClaim::Free {
                    return Ok(None);
                }
                continue;
            };
            let row_key = self.row_key_of(unique, key, &entry)?;
            // PostgreSQL searches anew after it has waited for a writer. If it has waited for a mere lock, a change of the row is a conflict.
            let must_keep_key = !statement.options().isolation.is_by_statement()
                && statement.wait_for_writer(self.table.tree, row_key, WaitPolicy::Skip)?;
            let has_key = || self.has_key(&**statement.transaction(), unique, key, row_key);
            let still_has_key = statement.keep_locks_if(ProbedLocks::Rows, &mut || {
                Ok(statement.lock_while(self.table.tree, row_key, mode, &has_key)? && has_key()?)
            })?;
            if still_has_key {
                return Ok(Some(Bytes::copy_from_slice(row_key)));
            }
            if must_keep_key {
                return Err(concurrent_update());
            }
        }
    }

    /// Claims a unique key, or returns the value currently stored under it. That value is the row for a primary key,
    /// and the entry's value for an index. Fails with 40001 if the key is free now but taken in the snapshot.
    pub(in crate::table) fn holder(
        &self,
        statement: &Statement,
        unique: UniqueKey,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let tree = self.unique_tree(unique);
        let holder = match unique {
            UniqueKey::Index(at) if self.indexes[at].index().is_unchecked() => {
                Self::lock_entry(statement, &self.indexes[at], key)?;
                statement.get_latest(tree, key)?
            }
            _ => match self.claim(statement, unique, key, WaitPolicy::Block)? {
                KeyClaim::Free => None,
                KeyClaim::Taken(holder) => Some(holder),
                KeyClaim::Busy => unreachable!("a blocking request is never skipped"),
            },
        };
        if holder.is_none() {
            statement.check_key_reuse(tree, &[key])?;
        }
        Ok(holder)
    }

    /// Locks a unique key value for a row, and returns whether the row may use it.
    pub(in crate::table) fn may_take(&self, statement: &Statement, unique: UniqueKey, key: &[u8]) -> Result<bool> {
        let is_unchecked = matches!(unique, UniqueKey::Index(at) if self.indexes[at].index().is_unchecked());
        Ok(self.holder(statement, unique, key)?.is_none() || is_unchecked)
    }

    /// Locks a unique key value for a row. Fails with 23505 if another row has it.
    pub(super) fn require_free(
        &self,
        context: WriteContext<'_>,
        unique: UniqueKey,
        key: &[u8],
        row: &[Datum],
    ) -> Result<()> {
        if self.may_take(context.statement, unique, key)? {
            Ok(())
        } else {
            Err(self.duplicate(unique, row, context.eval))
        }
    }

    /// Locks the entry of a unique index that is about to be removed or replaced, so that claims of its key wait.
    pub(super) fn lock_entry(statement: &Statement, index: &IndexAccess, key: &[u8]) -> Result<()> {
        // An unchecked index may lag behind its table, so a writer of a key need not hold the row that its entry names.
        if index.index().is_unchecked() {
            return statement.lock_key(index.tree(), key);
        }
        statement.lock_name(index.tree(), key, RowLockMode::Delete, WaitPolicy::Block).map(drop)
    }
}
