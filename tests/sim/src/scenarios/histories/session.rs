//! Sessions that read and append to a few lists, and record what they saw and were told.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    Interrupt, IsolationLevel, RowLockMode, StatementOutcome, Store, TableLockMode, TransactionOptions, WaitPolicy,
};
use alluvium_base::testing::Sequential;
use alluvium_history::{Isolation, Operation, Outcome, Transaction as Told};
use alluvium_storage::Lsn;
use bytes::Bytes;

use super::{Node, Run};
use crate::pages::tables::{ITEM, key, list, list_value};
use crate::threads::block_on;

/// Lists in use at a time. The first of them is the hot one.
const AT_A_TIME: u64 = 5;
/// Appends after which other lists are used: the checker's time grows with their length.
const APPENDS: u64 = 60;
/// Rows beside a list, which split and merge leaves. They are enough for a commit to be staged.
const BALLAST_ROWS: u32 = 8;
const TABLE: u64 = 1;
/// Marks the safe snapshots of a standby, which may be older than its others, as those of another replica.
const SAFE_SNAPSHOTS: u64 = 1 << 32;

/// The key of a list (position 0), or of a row beside it.
fn row(number: u64, position: u32) -> Vec<u8> {
    key(ITEM, number as u32, position)
}

/// Runs the transactions of one session until the node stops.
pub(super) fn serve(node: &Node, process: u32) {
    let run = &node.link.run;
    while !node.is_stopping.load(Ordering::Relaxed) {
        let isolation = match run.below(5) {
            0 | 1 => Isolation::ReadCommitted,
            2 => Isolation::RepeatableRead,
            _ => Isolation::Serializable,
        };
        Running::begin(node, process, isolation).complete();
        block_on(run.sim.sleep(1 + run.below(30)));
    }
}

/// Reads all lists in one snapshot.
pub(super) fn read_all(node: &Node) -> BTreeMap<u64, Vec<u64>> {
    let mut running = Running::begin(node, 1, Isolation::RepeatableRead);
    let mut lists = BTreeMap::new();
    let read = running.statement(|running| {
        for number in 0..running.hot_list() + AT_A_TIME {
            lists.insert(number, running.read(number)?);
        }
        Ok(())
    });
    read.expect("no fault");
    lists
}

/// A transaction while it runs.
struct Running<'a> {
    node: &'a Node,
    run: &'a Run,
    transaction: Sequential,
    /// Its place in the history, where it stands from its beginning: the process may end at any wait.
    place: usize,
    /// Those of the open statement.
    operations: Vec<Operation>,
    appended: Vec<u64>,
    /// The longest chain of undurable commits that it has read.
    chain: u64,
}

impl<'a> Running<'a> {
    fn begin(node: &'a Node, process: u32, isolation: Isolation) -> Self {
        let level = match isolation {
            Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
            Isolation::RepeatableRead => IsolationLevel::RepeatableRead,
            Isolation::Serializable => IsolationLevel::Serializable,
        };
        let options = TransactionOptions { isolation: level, read_only: process == 1 };
        let transaction = node.compute.begin(options, Arc::new(Interrupt::of_process(process))).expect("it begins");
        let is_safe = node.compute.is_replica() && isolation == Isolation::Serializable;
        let source = if is_safe { node.number + SAFE_SNAPSHOTS } else { node.number };
        let run = &*node.link.run;
        let transactions = &mut run.record.lock().history.transactions;
        transactions.push(Told::begun(source, isolation));
        let (transaction, place) = (Sequential::new(transaction), transactions.len() - 1);
        Running { node, run, transaction, place, operations: Vec::new(), appended: Vec::new(), chain: 0 }
    }

    fn complete(mut self) {
        let worked = if self.transaction.options().read_only { self.query() } else { self.update() };
        // Otherwise the drop rolls it back.
        let outcome = worked.and_then(|()| if self.percent(95) { self.commit() } else { Ok(()) });
        if let Err(error) = outcome {
            self.failed(&error);
        }
    }

    fn percent(&self, chance: u64) -> bool {
        self.run.below(100) < chance
    }

    fn told<T>(&self, change: impl FnOnce(&mut Told) -> T) -> T {
        change(&mut self.run.record.lock().history.transactions[self.place])
    }

    fn hot_list(&self) -> u64 {
        self.run.record.lock().values / APPENDS * AT_A_TIME
    }

    fn pick(&self) -> u64 {
        self.hot_list() + if self.percent(35) { 0 } else { self.run.below(AT_A_TIME) }
    }

    /// Lets other threads run, sometimes.
    fn think(&self) {
        if self.percent(25) {
            block_on(self.run.sim.sleep(1 + self.run.below(5)));
        }
    }

    fn statement<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.statement_since(self.run.tick(), body)
    }

    /// A statement whose snapshot may have been taken at any time after `begun`.
    fn statement_since<T>(&mut self, begun: u64, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.transaction.begin_statement()?;
        let result = body(self)?;
        self.transaction.end_statement(StatementOutcome::Keep);
        let (ended, operations) = (self.run.tick(), std::mem::take(&mut self.operations));
        self.told(|told| told.statement(begun, ended, operations));
        self.think();
        Ok(result)
    }

    fn query(&mut self) -> Result<()> {
        let (begun, durable) = (self.run.tick(), self.node.compute.durable_lsn());
        // DEFERRABLE, which has an effect only under SERIALIZABLE.
        if self.percent(15) {
            self.transaction.take_safe_snapshot(Lsn::ZERO)?;
        }
        self.statement_since(begun, Self::read_some)?;
        let is_older = self.transaction.transaction_snapshot()?.is_some_and(|snapshot| snapshot < durable);
        self.run.record.lock().counts.older_safe_snapshots += u64::from(is_older);
        self.statement(Self::read_some)
    }

    fn update(&mut self) -> Result<()> {
        for _ in 0..1 + self.run.below(3) {
            let first = self.told(|told| told.statements.len());
            let savepoint = self.percent(8).then(|| self.transaction.savepoint());
            if self.percent(30) {
                self.statement(Self::read_some)?;
            } else {
                self.lock_and_append()?;
            }
            if let Some(savepoint) = savepoint {
                self.transaction.rollback_to(savepoint);
                self.told(|told| told.undo_from(first));
            }
        }
        Ok(())
    }

    /// An UPDATE, or a SELECT FOR UPDATE and mostly a second statement that writes back what its snapshot shows.
    fn lock_and_append(&mut self) -> Result<()> {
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

    fn read_some(&mut self) -> Result<()> {
        for _ in 0..1 + self.run.below(3) {
            self.read(self.pick())?;
            self.think();
        }
        Ok(())
    }

    /// A list as the statement's snapshot has it.
    fn read(&mut self, number: u64) -> Result<Vec<u64>> {
        let (found, lsn) = self.decode(self.transaction.get(self.run.tree(), &row(number, 0))?);
        self.run.record.lock().counts.undurable_reads += u64::from(lsn > self.node.compute.visible_lsn());
        self.operations.push(Operation::Read { key: number, list: found.clone() });
        Ok(found)
    }

    /// Locks a list, and returns its newest value.
    fn lock(&mut self, number: u64) -> Result<Vec<u64>> {
        let (tree, row) = (self.run.tree(), row(number, 0));
        self.transaction.lock_row(tree, &row, RowLockMode::Exclusive, WaitPolicy::Block)?;
        let (found, _) = self.decode(self.transaction.get_latest(tree, &row)?);
        self.operations.push(Operation::ReadNewest { key: number, list: found.clone() });
        Ok(found)
    }

    /// The list in a row that was read, and the end of its last value's commit, or zero.
    fn decode(&mut self, row: Option<Bytes>) -> (Vec<u64>, Lsn) {
        let found = row.map_or_else(Vec::new, |value| list(&value));
        let applied = found.last().and_then(|value| self.run.record.lock().applied.get(value).copied());
        let (lsn, chain) = applied.unwrap_or_default();
        if lsn > self.node.compute.durable_lsn() {
            self.chain = self.chain.max(chain);
        }
        (found, lsn)
    }

    /// Writes a locked list back with one more value.
    fn append(&mut self, number: u64, mut found: Vec<u64>) -> Result<()> {
        self.run.record.lock().values += 1;
        let (tree, value) = (self.run.tree(), self.run.record.lock().values);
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
        super::feed::capture(&*self.transaction, number, value)?;
        self.appended.push(value);
        self.operations.push(Operation::Append { key: number, value });
        self.operations.push(Operation::ReadNewest { key: number, list: found });
        Ok(())
    }

    /// Commits, and waits for the log as a SQL session does.
    fn commit(&self) -> Result<()> {
        let (asked, is_asynchronous) = (self.run.tick(), self.percent(self.node.asynchronous_percent));
        self.told(|told| {
            (told.asked, told.outcome) = (Some(asked), Outcome::Unknown);
            told.is_asynchronous = is_asynchronous;
        });
        if is_asynchronous {
            self.transaction.allow_asynchronous_commit();
        }
        if let Some(lsn) = self.transaction.commit()? {
            self.run.record.lock().applied.extend(self.appended.iter().map(|value| (*value, (lsn, self.chain + 1))));
            self.run.record.lock().counts.chained_commits += u64::from(self.chain >= 2);
            if !is_asynchronous || lsn > self.node.compute.visible_lsn() {
                self.wait_until_durable(lsn)?;
            }
        }
        let committed = self.run.tick();
        self.told(|told| told.outcome = Outcome::Committed(committed));
        if !self.appended.is_empty() {
            let isolation = self.told(|told| told.isolation);
            let counts = &mut self.run.record.lock().counts;
            match isolation {
                Isolation::ReadCommitted => counts.read_committed += 1,
                Isolation::RepeatableRead => counts.repeatable_read += 1,
                Isolation::Serializable => counts.serializable += 1,
            }
        }
        Ok(())
    }

    fn wait_until_durable(&self, lsn: Lsn) -> Result<()> {
        let empty = u64::from(self.appended.is_empty());
        self.run.record.lock().counts.empty_commits_waited += empty;
        self.node.compute.block_until_durable(lsn).inspect_err(|error| {
            assert!(error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "after a commit: {error}");
            self.run.record.lock().counts.empty_commits_failed += empty;
        })
    }

    fn failed(&self, error: &SqlError) {
        let is_conflict = [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED].contains(&error.state());
        let is_unknown = error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
        let is_fenced = (is_unknown || error.state() == SqlState::ADMIN_SHUTDOWN)
            && self.run.record.lock().history.primaries.keys().any(|later| *later > self.node.number);
        assert!(!self.node.compute.is_replica() && (is_conflict || is_fenced), "transaction {}: {error}", self.place);
        if !is_unknown {
            self.told(|told| told.outcome = Outcome::Aborted);
        }
        self.run.record.lock().counts.dangerous_structures += u64::from(error.message().contains("read/write"));
    }
}
