//! Steps that read the lists and append to them under row locks.

use alluvium_base::error::Result;
use alluvium_base::store::{Durability, RowLockMode, TableLockMode, WaitPolicy};
use alluvium_history::Operation;
use alluvium_storage::Lsn;
use bytes::Bytes;

use super::transaction::Running;
use crate::pages::tables::{ITEM, key, list, list_value};
use crate::scenarios::histories::feed;

/// Lists in use at a time. The first of them is the hot one.
const AT_A_TIME: u64 = 5;
/// Appends after which other lists are used: the checker's time grows with their length.
const APPENDS: u64 = 60;
/// Rows beside a list, which split and merge leaves. They are enough for a commit to be staged.
const BALLAST_ROWS: u32 = 8;
const TABLE: u64 = 1;

/// The key of a list (position 0), or of a row beside it.
pub(super) fn row(number: u64, position: u32) -> Vec<u8> {
    key(ITEM, number as u32, position)
}

impl Running<'_, '_> {
    /// The number of times that the sessions have moved on to other lists.
    pub(super) fn generation(&self) -> u64 {
        self.run.record.lock().values / APPENDS
    }

    /// Draws one of the lists in use.
    pub(super) fn pick(&self) -> u64 {
        self.generation() * AT_A_TIME + if self.percent(35) { 0 } else { self.run.below(AT_A_TIME) }
    }

    /// The two statements of a read-only transaction.
    pub(super) fn query(&mut self) -> Result<()> {
        let begun = self.run.tick();
        let durable = self.node.compute.durable_lsn();
        // DEFERRABLE, which has an effect only under SERIALIZABLE.
        if self.percent(15) {
            self.transaction.take_safe_snapshot(Lsn::ZERO, None)?;
        }
        self.statement_since(begun, Self::read_some)?;
        let is_older = self.transaction.transaction_snapshot()?.is_some_and(|snapshot| snapshot < durable);
        self.count(is_older, |counts| &mut counts.older_safe_snapshots);
        self.statement(Self::read_some)
    }

    /// An UPDATE, or a SELECT FOR UPDATE and mostly a second statement that writes back what its snapshot shows.
    pub(super) fn lock_and_append(&mut self) -> Result<()> {
        let number = self.pick();
        let mode = if self.percent(2) { TableLockMode::Exclusive } else { TableLockMode::RowExclusive };
        self.transaction.lock_table(TABLE, mode, WaitPolicy::Block)?;
        // A lock before the snapshot lets the higher levels continue a chain, too.
        if self.percent(50) {
            self.transaction.lock_key(self.run.tree(), &row(number, 0))?;
        }
        if self.percent(35) {
            return self.statement(|running| running.lock(number).and_then(|found| running.append(number, found)));
        }
        self.statement(|running| running.lock(number))?;
        if self.percent(30) {
            return Ok(());
        }
        self.statement(|running| running.read(number).and_then(|found| running.append(number, found)))
    }

    /// Reads a few lists. Some of them are those of the unique keys and advisory locks, so that a query can contradict their answers.
    pub(super) fn read_some(&mut self) -> Result<()> {
        for _ in 0..1 + self.run.below(3) {
            let number = match self.run.below(10) {
                0 | 1 => self.pick_parent(),
                2 => self.guarded_list(),
                _ => self.pick(),
            };
            self.read(number)?;
            self.think();
        }
        Ok(())
    }

    /// A list as the statement's snapshot has it.
    pub(super) fn read(&mut self, number: u64) -> Result<Vec<u64>> {
        let (found, lsn) = self.decode(self.transaction.get(self.run.tree(), &row(number, 0))?);
        self.count(lsn > self.node.compute.visible_lsn(), |counts| &mut counts.undurable_reads);
        self.operations.push(Operation::Read { key: number, list: found.clone() });
        Ok(found)
    }

    /// Locks a list, and returns its newest value.
    pub(super) fn lock(&mut self, number: u64) -> Result<Vec<u64>> {
        let row = row(number, 0);
        self.transaction.lock_row(self.run.tree(), &row, RowLockMode::Exclusive, WaitPolicy::Block)?;
        let (found, _) = self.decode(self.transaction.get_latest(self.run.tree(), &row)?);
        self.operations.push(Operation::ReadNewest { key: number, list: found.clone() });
        Ok(found)
    }

    /// The list in a row that was read, and the end of its last value's commit, or zero.
    pub(super) fn decode(&mut self, row: Option<Bytes>) -> (Vec<u64>, Lsn) {
        let found = row.map_or_else(Vec::new, |value| list(&value));
        let applied = found.last().and_then(|value| self.run.record.lock().applied.get(value).copied());
        let (lsn, chain) = applied.unwrap_or_default();
        if lsn > self.node.compute.durable_lsn() {
            self.chain = self.chain.max(chain);
        }
        (found, lsn)
    }

    /// Writes a locked list back with one more value.
    pub(super) fn append(&mut self, number: u64, found: Vec<u64>) -> Result<()> {
        let list = self.write(number, found)?;
        self.operations.push(Operation::ReadNewest { key: number, list });
        Ok(())
    }

    /// Does what [`Running::append`] does, but records no read. Returns the new list.
    pub(super) fn write(&mut self, number: u64, mut found: Vec<u64>) -> Result<Vec<u64>> {
        let tree = self.run.tree();
        let value = {
            let mut record = self.run.record.lock();
            record.lists.insert(number);
            record.values += 1;
            record.values
        };
        found.push(value);
        self.transaction.put(tree, &row(number, 0), self.run.sim.random(|random| list_value(&found, random)).into())?;
        if self.percent(20) {
            for position in 1..=BALLAST_ROWS {
                match self.run.below(16) as usize {
                    0 => self.transaction.delete(tree, &row(number, position))?,
                    size => self.transaction.put(tree, &row(number, position), vec![value as u8; 64 * size].into())?,
                }
            }
        }
        feed::capture(&*self.transaction, number, value)?;
        self.appended.push(value);
        self.operations.push(Operation::Append { key: number, value });
        Ok(found)
    }
}
