//! Steps that check constraints as the executor does: unique keys, foreign keys and CHECK.
//!
//! They work on *parents*, which are lists that begin with an INSERT. All sessions use the newest few parents, so a check often meets
//! an INSERT that is not durable yet. Parents are never deleted.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Durability, KeyClaim, ProbedLocks, RowLockMode, TableLockMode, WaitPolicy};
use alluvium_history::Operation;

use super::lists::row;
use super::transaction::Running;

/// The number of the first parent's list.
const FIRST_PARENT: u64 = 1 << 20;
/// The table of the parents. No step locks it strongly, so its lock is never handed over.
const PARENTS: u64 = 2;
/// The suffix that turns a referenced key into the name of a lock that no writer of the parent takes. The executor locks the parent's row.
/// A lock of its own tests more, because the check can then learn of a commit only by its read.
const KEY_LOCK: &[u8] = b"\0foreign key";

/// Whether an error is the violation of a constraint.
pub(super) fn is_violation(error: &SqlError) -> bool {
    [SqlState::UNIQUE_VIOLATION, SqlState::FOREIGN_KEY_VIOLATION, SqlState::CHECK_VIOLATION].contains(&error.state())
}

/// The result of a check of one key.
struct Found {
    exists: bool,
    /// Whether the row comes from a commit that other transactions could not see yet.
    is_undurable: bool,
}

impl Running<'_, '_> {
    /// Draws one of the two newest parents for which an INSERT was tried.
    pub(super) fn pick_parent(&self) -> u64 {
        let newest = self.run.record.lock().newest_parent;
        FIRST_PARENT + newest.saturating_sub(self.run.below(2))
    }

    /// An INSERT of a new parent or a recent one. A duplicate is an error, or is skipped by ON CONFLICT DO NOTHING.
    pub(super) fn insert(&mut self) -> Result<()> {
        if self.percent(45) {
            self.run.record.lock().newest_parent += 1;
        }
        let number = self.pick_parent();
        self.transaction.lock_table(PARENTS, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        self.statement(|running| {
            if running.percent(65) {
                running.claim(number)?;
            } else if !running.claim_or_skip(number)? {
                return Ok(());
            }
            running.transaction.check_key_reuse(running.run.tree(), &[&row(number, 0)])?;
            // An INSERT learns that its key is free from a check. As in PostgreSQL, that is no read for SERIALIZABLE.
            let list = running.write(number, Vec::new())?;
            running.operations.push(Operation::Check { key: number, list });
            Ok(())
        })
    }

    /// Claims a key for a plain INSERT, and fails with 23505 if a row has it.
    fn claim(&mut self, number: u64) -> Result<()> {
        let row = row(number, 0);
        self.operations.push(Operation::Lock);
        let tree = self.run.tree();
        // A batch of rows claims its keys at once, and one by one only if it must wait or has a duplicate.
        if self.percent(50)
            && self
                .transaction
                .keep_locks_if(ProbedLocks::Rows, &mut || self.transaction.claim_absent(tree, &[&row]))?
        {
            return Ok(());
        }
        let claim = self.transaction.claim_key(tree, &row, WaitPolicy::Block)?;
        let found = self.check(number)?;
        self.count(found.is_undurable, |counts| &mut counts.undurable_duplicates);
        assert_eq!(
            found.exists,
            claim != KeyClaim::Free,
            "parent {number} is never deleted, and a claim keeps it absent"
        );
        if found.exists {
            return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, format!("key {number} already exists")));
        }
        Ok(())
    }

    /// Claims a key for ON CONFLICT DO NOTHING. If a row has the key, this holds nothing and returns false.
    fn claim_or_skip(&mut self, number: u64) -> Result<bool> {
        let statement = self.transaction.statement()?;
        statement.keep_locks_if(ProbedLocks::Rows, &mut || {
            statement.claim_key(self.run.tree(), &row(number, 0), WaitPolicy::Block)?;
            let found = self.check(number)?;
            self.count(found.is_undurable, |counts| &mut counts.undurable_conflicts_skipped);
            Ok(!found.exists)
        })
    }

    /// The check of a foreign key, and mostly a statement that reads or updates the parent. A missing parent is 23503.
    pub(super) fn refer(&mut self) -> Result<()> {
        let number = self.pick_parent();
        let found = self.statement(|running| running.find_parent(number))?;
        if self.percent(25) {
            return Ok(());
        }
        self.count(found.is_undurable, |counts| &mut counts.undurable_parents_reread);
        if self.percent(40) {
            return self.statement(|running| running.read(number).map(drop));
        }
        self.transaction.lock_table(PARENTS, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        self.statement(|running| {
            // An UPDATE locks only the rows that its snapshot shows. If the snapshot lacks the parent, the update is lost.
            if running.read(number)?.is_empty() {
                return Ok(());
            }
            running.lock(number).and_then(|newest| running.append(number, newest))
        })
    }

    /// Takes the key lock of a parent, and reads the parent without the lock of its row.
    fn find_parent(&mut self, number: u64) -> Result<Found> {
        let tree = self.run.tree();
        let row = row(number, 0);
        let name = [&row, KEY_LOCK].concat();
        self.transaction.statement()?.lock_name(tree, &name, RowLockMode::Share, WaitPolicy::Block)?;
        // Only checks take a key lock here. No commit can have handed it to its first holder, whose results are therefore final.
        let is_first_holder = self.run.record.lock().referenced.insert((self.node.number, number));
        if !is_first_holder {
            self.operations.push(Operation::Lock);
        }
        let missing = || SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, format!("key {number} is not present"));
        // Under REPEATABLE READ the snapshot must have the parent, too.
        if self.transaction.snapshot_has(tree, &row)? == Some(false) {
            self.operations.push(Operation::Read { key: number, list: Vec::new() });
            return Err(missing());
        }
        let found = self.check(number)?;
        self.count(found.is_undurable, |counts| &mut counts.undurable_parents_found);
        if found.exists { Ok(found) } else { Err(missing()) }
    }

    /// An UPDATE of a list that fails with 23514, whose detail shows the newest row.
    pub(super) fn violate_check(&mut self) -> Result<()> {
        let number = self.pick();
        self.statement(|running| {
            let found = running.lock(number)?;
            Err(SqlError::new(SqlState::CHECK_VIOLATION, format!("the failing row contains {found:?}")))
        })
    }

    /// Reads the newest state of a key, and records it.
    fn check(&mut self, number: u64) -> Result<Found> {
        let visible = self.node.compute.visible_lsn();
        let (list, lsn) = self.decode(self.transaction.get_latest(self.run.tree(), &row(number, 0))?);
        let found = Found { exists: !list.is_empty(), is_undurable: lsn > visible };
        self.operations.push(Operation::Check { key: number, list });
        Ok(found)
    }
}
