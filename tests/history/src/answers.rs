//! Answers to the client, and the reads that they confirm.
//!
//! A commit releases its locks before it is durable, so a statement can read a commit that a failover then loses. The client must not
//! learn of such a commit. There is one exception: a result is provisional while its transaction holds a lock, because the former
//! holder's commit may not be durable yet. Every other answer is *final*, and confirms all that the transaction has read before it.
//! The commits that it confirms must survive failovers unless they were asynchronous, and all later snapshots of the primary must show them.

use crate::{Operation, Statement, Transaction};

/// The kind of a message to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Rows or a command tag.
    Result,
    /// An error. This excludes the errors which say that the outcome of a commit is unknown or that the primary has been replaced.
    Error,
}

impl Transaction {
    /// Records that the client got an answer at the time `at`, after all statements so far. A rollback that precedes the answer must
    /// have been recorded by [`Transaction::undo_from`]. If a test never calls this, only its commits confirm reads.
    pub fn tell(&mut self, answer: Answer, at: u64) {
        if answer == Answer::Result && self.holds_lock() {
            return;
        }
        for statement in &mut self.statements {
            statement.confirmed.get_or_insert((answer, at));
        }
    }

    /// Whether a statement that has not been rolled back has taken a lock.
    fn holds_lock(&self) -> bool {
        let kept = self.statements.iter().filter(|statement| statement.undone_at.is_none());
        kept.flat_map(|statement| &statement.operations).any(Operation::takes_lock)
    }
}

impl Statement {
    /// The time of the first final answer after this statement.
    pub(crate) fn confirmed_at(&self) -> Option<u64> {
        self.confirmed.map(|(_, at)| at)
    }
}
