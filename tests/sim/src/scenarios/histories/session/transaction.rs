//! [`Running`]: a transaction from its beginning to its last answer, and its record in the history.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Durability, IsolationLevel, SavepointId, StatementOutcome, Store, TransactionOptions};
use alluvium_base::testing::Sequential;
use alluvium_history::{Answer, Isolation, Operation, Outcome, Transaction as Told};
use alluvium_storage::Lsn;

use super::Session;
use super::constraints::is_violation;
use crate::scenarios::histories::{Histories, Node, Run};
use crate::threads::block_on;

/// Marks the safe snapshots of a standby, which may be older than its others, as those of another replica.
const SAFE_SNAPSHOTS: u64 = 1 << 32;

/// A transaction while it runs.
pub(super) struct Running<'s, 'a> {
    pub session: &'s mut Session<'a>,
    pub node: &'a Node,
    pub run: &'a Run,
    pub transaction: Sequential,
    /// Its place in the history, where it stands from its beginning: the process may end at any wait.
    pub place: usize,
    /// Those of the open statement.
    pub operations: Vec<Operation>,
    pub appended: Vec<u64>,
    /// The longest chain of undurable commits that it has read.
    pub chain: u64,
}

impl<'s, 'a> Running<'s, 'a> {
    /// Begins a transaction, and enters it into the history. The first session of a node only reads.
    pub fn begin(session: &'s mut Session<'a>, isolation: Isolation) -> Self {
        let level = match isolation {
            Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
            Isolation::RepeatableRead => IsolationLevel::RepeatableRead,
            Isolation::Serializable => IsolationLevel::Serializable,
        };
        let node = session.node;
        let options = TransactionOptions { isolation: level, read_only: session.interrupt.process() == 1 };
        let transaction = Sequential::new(node.compute.begin(options, session.interrupt.clone()).expect("it begins"));
        let is_safe = node.compute.is_replica() && isolation == Isolation::Serializable;
        let source = if is_safe { node.number + SAFE_SNAPSHOTS } else { node.number };
        let run = &*node.link.run;
        let transactions = &mut run.record.lock().history.transactions;
        let place = transactions.len();
        transactions.push(Told::begun(source, isolation));
        Running { session, node, run, transaction, place, operations: Vec::new(), appended: Vec::new(), chain: 0 }
    }

    /// Runs the transaction to its end, and gives the client its last answer.
    pub fn complete(mut self) {
        let worked = if self.transaction.options().read_only { self.query() } else { self.update() };
        let outcome = worked.and_then(|()| {
            if self.percent(95) {
                return self.commit();
            }
            self.roll_back();
            self.answer(Answer::Result)
        });
        if let Err(error) = outcome {
            self.failed(&error);
        }
        self.session.count_transaction();
    }

    /// Draws whether an event with this probability happens.
    pub fn percent(&self, chance: u64) -> bool {
        self.run.below(100) < chance
    }

    /// Reads or changes the transaction's record in the history.
    pub fn told<T>(&self, change: impl FnOnce(&mut Told) -> T) -> T {
        change(&mut self.run.record.lock().history.transactions[self.place])
    }

    /// Counts a situation if it has occurred.
    pub fn count(&self, has_occurred: bool, situation: impl FnOnce(&mut Histories) -> &mut u64) {
        *situation(&mut self.run.record.lock().counts) += u64::from(has_occurred);
    }

    /// Lets other threads run, sometimes.
    pub fn think(&self) {
        if self.percent(25) {
            block_on(self.run.sim.sleep(1 + self.run.below(5)));
        }
    }

    /// Runs a statement, records it, and mostly answers it.
    pub fn statement<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.statement_since(self.run.tick(), body)
    }

    /// A statement whose snapshot may have been taken at any time after `begun`.
    pub fn statement_since<T>(&mut self, begun: u64, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.transaction.begin_statement()?;
        let outcome = body(self);
        // A violation rests on what the statement has read, so these reads belong to the history.
        if outcome.as_ref().err().is_none_or(is_violation) {
            let ended = self.run.tick();
            let operations = std::mem::take(&mut self.operations);
            self.told(|told| told.statement(begun, ended, operations));
        }
        let result = outcome?;
        self.transaction.end_statement(StatementOutcome::Keep);
        self.answer_mostly()?;
        self.think();
        Ok(result)
    }

    /// Gives the client an answer, once the engine allows it.
    fn answer(&self, answer: Answer) -> Result<()> {
        self.session.wait_before(answer).inspect_err(|_| match answer {
            Answer::Result => self.count(true, |counts| &mut counts.results_withdrawn),
            Answer::Error => self.count(true, |counts| &mut counts.errors_withdrawn),
        })?;
        let now = self.run.tick();
        self.told(|told| told.tell(answer, now));
        Ok(())
    }

    /// The statements of a function or a pipeline follow each other without an answer. The wait before an answer would otherwise hide
    /// a next snapshot that is too old.
    fn answer_mostly(&self) -> Result<()> {
        if self.percent(60) { self.answer(Answer::Result) } else { Ok(()) }
    }

    /// Runs a few steps, some of them under a savepoint.
    fn update(&mut self) -> Result<()> {
        for _ in 0..1 + self.run.below(3) {
            let first = self.told(|told| told.statements.len());
            let savepoint = self.percent(25).then(|| self.transaction.savepoint());
            match (self.step(), savepoint) {
                (Ok(()), Some(savepoint)) if self.percent(30) => {
                    self.roll_back_to(savepoint, first);
                    self.answer_mostly()?;
                }
                (Err(error), Some(savepoint)) if is_violation(&error) => {
                    self.roll_back_to(savepoint, first);
                    self.count(true, |counts| &mut counts.caught_errors);
                    // A client that catches the error is told of it. A function that catches it returns a result instead.
                    if self.percent(50) { self.answer(Answer::Error)? } else { self.answer_mostly()? }
                }
                (outcome, _) => outcome?,
            }
        }
        Ok(())
    }

    /// Draws one step of a transaction that may write.
    fn step(&mut self) -> Result<()> {
        // Other sessions wait for a session's lock, so its holder mostly does the work for which it took the lock.
        if self.session.lock.is_some() && self.percent(70) {
            return self.update_under_advisory_lock();
        }
        match self.run.below(100) {
            0..18 => self.statement(Self::read_some),
            18..60 => self.lock_and_append(),
            60..63 => self.violate_check(),
            63..77 => self.insert(),
            77..91 => self.refer(),
            _ => self.update_under_advisory_lock(),
        }
    }

    /// Returns to a savepoint that was made before the statement with the number `first`.
    fn roll_back_to(&self, savepoint: SavepointId, first: usize) {
        self.transaction.rollback_to(savepoint);
        self.told(|told| told.undo_from(first));
    }

    fn roll_back(&self) {
        self.transaction.end_statement(StatementOutcome::Discard);
        self.transaction.rollback();
        // A commit whose outcome is unknown may have kept its appends.
        self.told(|told| {
            if told.outcome == Outcome::Aborted {
                told.undo_from(0);
            }
        });
    }

    /// Commits, and waits for the log as a SQL session does.
    fn commit(&mut self) -> Result<()> {
        let asked = self.run.tick();
        let is_asynchronous = self.percent(self.node.asynchronous_percent);
        self.told(|told| {
            told.asked = Some(asked);
            told.outcome = Outcome::Unknown;
            told.is_asynchronous = is_asynchronous;
        });
        if is_asynchronous {
            self.transaction.allow_asynchronous_commit();
        }
        let committed = self.transaction.commit().inspect_err(|error| {
            if error.state() != SqlState::TRANSACTION_RESOLUTION_UNKNOWN {
                self.told(|told| told.outcome = Outcome::Aborted);
            }
        })?;
        if let Some(lsn) = committed {
            self.run.record.lock().applied.extend(self.appended.iter().map(|value| (*value, (lsn, self.chain + 1))));
            self.count(self.chain >= 2, |counts| &mut counts.chained_commits);
            self.unlock_behind_commit(lsn);
            if !is_asynchronous || lsn > self.node.compute.visible_lsn() {
                self.wait_until_durable(lsn)?;
            }
        }
        self.session.wait_before(Answer::Result)?;
        let now = self.run.tick();
        self.told(|told| told.outcome = Outcome::Committed(now));
        let isolation = self.told(|told| told.isolation);
        self.count(!self.appended.is_empty(), |counts| match isolation {
            Isolation::ReadCommitted => &mut counts.read_committed,
            Isolation::RepeatableRead => &mut counts.repeatable_read,
            Isolation::Serializable => &mut counts.serializable,
        });
        Ok(())
    }

    fn wait_until_durable(&self, lsn: Lsn) -> Result<()> {
        let is_empty = self.appended.is_empty();
        self.count(is_empty, |counts| &mut counts.empty_commits_waited);
        self.node.compute.block_until_durable(lsn).inspect_err(|error| {
            assert!(error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "after a commit: {error}");
            self.count(is_empty, |counts| &mut counts.empty_commits_failed);
        })
    }

    /// Rolls back, and tells the client an error. Panics if the error is not one that the scenario can cause.
    fn failed(&self, error: &SqlError) {
        assert!(!self.node.compute.is_replica(), "transaction {} on a standby: {error}", self.place);
        self.count(error.message().contains("read/write"), |counts| &mut counts.dangerous_structures);
        self.roll_back();
        let is_conflict = [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED].contains(&error.state());
        let outcome = if is_conflict || is_violation(error) {
            self.answer(Answer::Error)
        } else {
            // This error says only that the primary has been replaced, so it confirms no read.
            self.assert_fenced(error);
            self.session.wait_before(Answer::Error)
        };
        if let Err(error) = outcome {
            self.assert_fenced(&error);
        }
    }

    fn assert_fenced(&self, error: &SqlError) {
        let is_end = [SqlState::TRANSACTION_RESOLUTION_UNKNOWN, SqlState::ADMIN_SHUTDOWN].contains(&error.state());
        let is_replaced = self.run.record.lock().history.primaries.keys().any(|later| *later > self.node.number);
        assert!(is_end && is_replaced, "transaction {}: {error}", self.place);
    }
}
