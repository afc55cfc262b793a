//! [`Arbiters`]: the search of ON CONFLICT for a row that a proposed one conflicts with.
//!
//! As in PostgreSQL, the search holds nothing while it waits, and begins again afterwards. If it finds no conflict, the keys of all
//! arbiters stay claimed, so that the insertion meets none either. The table's other keys that precede an arbiter are awaited
//! before that, because PostgreSQL takes the keys of a row in the order of its indexes.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyClaim, LockedRow, ProbedLocks, RowLockMode, WaitPolicy};
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::recheck::concurrent_update;
use crate::Context;
use crate::row_writer::TargetRow;
use crate::table::{AwaitedKey, Exclusion, RunContext, TableAccess, UniqueKey, version_of};

/// The unique keys and exclusion constraints of ON CONFLICT, for one proposed row.
pub(super) struct Arbiters<'a> {
    /// The table that would store the row.
    pub(super) access: &'a TableAccess,
    pub(super) keys: &'a [UniqueKey],
    /// The exclusion constraints that act as arbiters. DO UPDATE has none.
    pub(super) exclusions: &'a [Exclusion],
    /// The proposed row, in the layout of the table that would store it.
    pub(super) row: &'a [Datum],
    pub(super) cx: &'a Context,
}

/// The outcome of one search for DO NOTHING.
enum Search<'a> {
    Free,
    /// The key of a conflicting row.
    Conflict(Bytes),
    /// Another transaction is writing this value of a unique key.
    BusyKey(UniqueKey, Vec<u8>),
    /// Another transaction is writing values that this constraint excludes.
    BusyExclusion(&'a Exclusion),
}

impl Arbiters<'_> {
    /// Waits for other transactions that are writing those keys of the row that precede an arbiter, if the row is going
    /// to be inserted. Fails with 23505 if such a transaction keeps its key.
    #[inline]
    pub(super) fn wait_for_earlier_keys(&self) -> Result<()> {
        // Each further round needs another transaction that writes one of these keys.
        while let Some(key) = self.busy_earlier_key()? {
            self.cx.poll()?;
            if !self.are_free()? {
                break;
            }
            let waited = self.access.probe_key(self.cx.write_context(), key, self.row, WaitPolicy::Block)?;
            if let (KeyClaim::Taken(_), AwaitedKey::Unique(unique)) = (waited, key) {
                return Err(self.access.duplicate(unique, self.row, self.cx.eval()));
            }
        }
        Ok(())
    }

    /// Returns the row's first non-arbiter key that precedes an arbiter and that another transaction is writing.
    fn busy_earlier_key(&self) -> Result<Option<AwaitedKey>> {
        let keys = self.access.awaited_keys();
        let last_arbiter = keys.iter().rposition(|key| self.is_arbiter(*key)).unwrap_or(0);
        for &key in keys[..last_arbiter].iter().filter(|key| !self.is_arbiter(**key)) {
            if self.access.is_key_busy(self.cx.write_context(), key, self.row)? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    fn is_arbiter(&self, key: AwaitedKey) -> bool {
        match key {
            AwaitedKey::Unique(unique) => self.keys.contains(&unique),
            AwaitedKey::Exclusion(position) => {
                let oid = self.access.indexes()[position].index().oid;
                self.exclusions.iter().any(|exclusion| exclusion.index().index().oid == oid)
            }
        }
    }

    /// Returns whether no row conflicts on any arbiter, and no other transaction is writing a conflicting row. No key
    /// stays locked afterwards.
    fn are_free(&self) -> Result<bool> {
        let mut are_free = false;
        self.cx.statement().keep_locks_if(ProbedLocks::Rows, &mut || {
            are_free = matches!(self.search(WaitPolicy::Skip)?, Search::Free);
            Ok(false)
        })?;
        Ok(are_free)
    }

    /// For DO NOTHING: whether the row conflicts with another, which is left unlocked.
    pub(super) fn has_conflict(&self) -> Result<bool> {
        let statement = self.cx.statement();
        // Each further round needs another transaction that writes a conflicting row.
        loop {
            self.cx.poll()?;
            let mut outcome = Search::Free;
            statement.keep_locks_if(ProbedLocks::Rows, &mut || {
                // Nothing is held before the first claim, so that one may wait.
                outcome = self.search(WaitPolicy::Block)?;
                Ok(matches!(outcome, Search::Free))
            })?;
            match outcome {
                Search::Free => return Ok(false),
                Search::Conflict(row_key) => return self.require_visible(&row_key).map(|()| true),
                Search::BusyKey(unique, key) => {
                    let claim = || self.access.claim(statement, unique, &key, WaitPolicy::Block);
                    let mut waited = KeyClaim::Free;
                    statement.keep_locks_if(ProbedLocks::Rows, &mut || {
                        waited = claim()?;
                        Ok(false)
                    })?;
                    // A row that is updated all the time would be busy again in the next round.
                    if let KeyClaim::Taken(value) = waited {
                        return self.require_visible(self.access.row_key_of(unique, &key, &value)?).map(|()| true);
                    }
                }
                Search::BusyExclusion(exclusion) => {
                    self.in_context(|context| exclusion.wait_for_writers(context, self.row))?
                }
            }
        }
    }

    /// Locks the row's unique keys and exclusion constraint values, stopping at the first that is not free. `wait`
    /// applies to the first key lock.
    fn search(&self, mut wait: WaitPolicy) -> Result<Search<'_>> {
        for &unique in self.keys {
            let Some(key) = self.access.unique_key(unique, self.row, self.cx.eval())? else { continue };
            let claim = || self.access.claim(self.cx.statement(), unique, &key, wait);
            match self.counted(unique, claim, |claim| *claim != KeyClaim::Free)? {
                KeyClaim::Free => wait = WaitPolicy::Skip,
                KeyClaim::Taken(value) => {
                    return Ok(Search::Conflict(Bytes::copy_from_slice(self.access.row_key_of(unique, &key, &value)?)));
                }
                KeyClaim::Busy => return Ok(Search::BusyKey(unique, key)),
            }
        }
        for exclusion in self.exclusions {
            match self.in_context(|context| exclusion.arbitrate(context, self.row))? {
                KeyClaim::Free => {}
                KeyClaim::Taken(row_key) => return Ok(Search::Conflict(row_key)),
                KeyClaim::Busy => return Ok(Search::BusyExclusion(exclusion)),
            }
        }
        Ok(Search::Free)
    }

    /// For DO UPDATE: locks the row that the proposed one conflicts with, and reads its newest version into `existing`.
    pub(super) fn lock_conflicting(&self, lock: RowLockMode, existing: &mut Row) -> Result<Option<TargetRow>> {
        let access = self.access;
        let statement = self.cx.statement();
        // The arbiters of DO UPDATE all have the same columns, so a row that is written beside this one is met at the first of them.
        for &unique in self.keys {
            let Some(key) = access.unique_key(unique, self.row, self.cx.eval())? else { continue };
            let lock_or_claim = || access.lock_or_claim(statement, unique, &key, lock);
            let Some(key) = self.counted(unique, lock_or_claim, Option::is_some)? else { continue };
            // The lock is held already. Under REPEATABLE READ, this raises 40001 unless the snapshot shows the row's newest version.
            let locked = statement.lock_row(access.tree(), &key, lock, WaitPolicy::Block)?;
            if matches!(locked, LockedRow::WrittenByThisStatement | LockedRow::WrittenByLaterStatement) {
                return Err(affects_row_twice());
            }
            let gone = || SqlError::new(SqlState::DATA_CORRUPTED, "a unique key has an entry without a row");
            let bytes = statement.get_latest(access.tree(), &key)?.ok_or_else(gone)?;
            access.codec().decode_all(&bytes, statement, existing)?;
            let out_of_line = access.codec().out_of_line(&bytes)?;
            return Ok(Some(TargetRow {
                key,
                version: version_of(&bytes)?,
                out_of_line,
                lock,
                is_checked: false,
                member: None,
            }));
        }
        Ok(None)
    }

    /// Runs the search of a unique key, and counts it in the statistics.
    fn counted<T>(
        &self,
        unique: UniqueKey,
        search: impl FnOnce() -> Result<T>,
        is_found: impl Fn(&T) -> bool,
    ) -> Result<T> {
        let path = self.access.unique_path(unique);
        let outcome = self.cx.tally.in_key(path, unique == UniqueKey::Primary, search)?;
        self.cx.tally.count_lookup(path, is_found(&outcome));
        Ok(outcome)
    }

    fn in_context<T>(&self, search: impl FnOnce(&RunContext<'_>) -> T) -> T {
        let cx = self.cx;
        search(&RunContext {
            statement: cx.statement(),
            table: self.access.table(),
            work_mem_bytes: cx.exec().work_mem_bytes,
            spill_space: cx.spill_space(),
            eval: cx.eval(),
            on_entry: &|| cx.poll(),
        })
    }

    /// 40001 under REPEATABLE READ unless the newest version of a row is that of the snapshot, or the transaction's own. A row that
    /// the snapshot does not show must not decide what happens.
    fn require_visible(&self, key: &[u8]) -> Result<()> {
        let statement = self.cx.statement();
        let tree = self.access.tree();
        let version = |row: Option<Bytes>| row.as_deref().map(version_of).transpose();
        if statement.snapshot_has(tree, key)?.is_some()
            && version(statement.get(tree, key)?)? != version(statement.get_latest(tree, key)?)?
        {
            return Err(concurrent_update());
        }
        Ok(())
    }
}

#[cold]
fn affects_row_twice() -> SqlError {
    let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
    SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
    )
}
