//! Checks of deferrable unique keys. Their indexes accept any rows.
//!
//! A transaction must hold the lock of a key's value from its check until its end, so of two writers of one value the second one sees the
//! first. The write takes that lock only if it is free, and never waits. The first writer of a value therefore passes its check at once,
//! and a later one waits in its check, unless it has given the value up again. PostgreSQL waits in the same places.

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange, RowLockMode, Statement, StatementMode, WaitPolicy};
use alluvium_catalog::Oid;
use alluvium_catalog::reach::ReachesSession;
use bytes::Bytes;

use crate::table::{IndexAccess, IndexCursor, RunContext, stored_key, version_of};

/// A key that a row was given under a deferrable unique constraint or an exclusion constraint, and that has yet to be checked.
pub struct WrittenKey {
    /// The OID of the constraint's index.
    pub index: Oid,
    /// The indexed values, without the row's own key.
    pub key: Bytes,
    /// Whether the write reserved the key, so that other writers of conflicting values cannot pass their checks.
    /// Otherwise the check reserves it first.
    pub is_reserved: bool,
}

impl IndexAccess {
    /// Locks the value of a deferrable key. False only with [`WaitPolicy::Skip`].
    pub(crate) fn reserve_value(&self, statement: &Statement, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        statement.lock_name(self.tree(), &stored_key(key), RowLockMode::Exclusive, wait)
    }

    /// 23505 if two rows have a key that was written. `context` is at a snapshot that holds all commits before the write.
    pub fn check_written(&self, context: &RunContext<'_>, written: &WrittenKey) -> Result<()> {
        let range = KeyRange::prefix(written.key.clone());
        if written.is_reserved {
            if self.find_duplicate(context, range.clone())?.is_none() {
                return Ok(());
            }
        } else if self.has_own_row(context, range.clone())? {
            self.reserve_value(context.statement, &written.key, WaitPolicy::Block)?;
        } else {
            return Ok(());
        }
        // No other transaction can commit a further row with the key now, but one may be removing a row. Each further round needs
        // such a commit.
        let mut awaited = Vec::new();
        loop {
            context.statement.interrupt().check()?;
            let newest = context.statement.transaction().begin(StatementMode::at_newest_of(context.table.tree))?;
            let at_newest = RunContext { statement: &newest, ..*context };
            let Some(values) = self.find_duplicate(&at_newest, range.clone())? else {
                newest.finish();
                return Ok(());
            };
            let mut rows = Vec::new();
            self.find_row(&at_newest, range.clone(), |row_key| {
                rows.push(row_key.to_vec());
                Ok(rows.len() == 2)
            })?;
            newest.finish();
            if rows == awaited {
                return Err(self.violation(context.table, &values, context.eval));
            }
            for row_key in &rows {
                context.statement.wait_for_writer(context.table.tree, row_key, WaitPolicy::Block)?;
            }
            awaited = rows;
        }
    }

    /// Whether this transaction has written a row that has an entry in a range.
    fn has_own_row(&self, context: &RunContext<'_>, range: KeyRange) -> Result<bool> {
        self.find_row(context, range, |row_key| {
            let row = context.statement.get(context.table.tree, row_key)?.ok_or_else(|| self.dangling_entry())?;
            context.eval.session()?.is_own_row(version_of(&row)?)
        })
    }

    /// Gives `is_wanted` the keys of the rows that have an entry in a range, and returns whether it has accepted one.
    fn find_row(
        &self,
        context: &RunContext<'_>,
        range: KeyRange,
        mut is_wanted: impl FnMut(&[u8]) -> Result<bool>,
    ) -> Result<bool> {
        let mut cursor = IndexCursor::open(context.statement, self, range, Direction::Forward)?;
        while let Some((key, value)) = cursor.next(self, context)? {
            context.statement.interrupt().check()?;
            if is_wanted(self.row_key(key, value)?)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
