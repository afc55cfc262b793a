//! Checker E: whether a history of transactions that append to lists and read them could have come about under the isolation
//! levels that they ran at.
//!
//! A list records its writers, and their order: a reader of `[3, 1, 7]` has seen three versions before this one. So the lists
//! that were read give the order of the versions of each key, and with it who overwrote, who read from and who read before
//! whom. The anomalies are those of Atul Adya's thesis ("Weak Consistency", 1999); that lists make them visible from outside is the
//! idea of Elle (Kyle Kingsbury and Peter Alvaro, 2020).
//!
//! All levels here are made of snapshots, so what they promise can be said of points in time. A transaction that commits does
//! so at one point, *c*. Under REPEATABLE READ it reads as of one point, *s*; under READ COMMITTED each statement has its
//! own, one after the other; all before *c*. What was read and told says which point lies before which:
//!
//! ```text
//!   ww   B appends behind A               c(A) → c(B), and c(A) → s(B) under REPEATABLE READ (else B had to fail)
//!   wr   B reads what A appended          c(A) → s(B)
//!   rw   B appends behind what A read     s(A) → c(B)
//!   told A was told before B asked        c(A) → c(B), and c(A) → s(B) on one primary
//! ```
//!
//! The history is possible if nothing lies before itself. A circle is an anomaly, and its arrows give it its name ([`Anomaly`]). Two
//! transactions that each read before the other wrote (write skew) make no circle: snapshots allow it. Under SERIALIZABLE, which is
//! REPEATABLE READ otherwise, a committed transaction also has a place in a serial order, which ww, wr and rw among such transactions must follow.
//!
//! READ COMMITTED is held to what Postgres shows, which is a little more than Adya's PL-2: a statement sees one snapshot, snapshots do
//! not go back within a transaction, and what a statement found under a lock the statements after it see too.
//!
//! The check of a constraint reads the newest state at a point of its own. Later READ COMMITTED statements must see what it found.
//!
//! A check, or a snapshot that follows a lock, may hold commits that are not durable. Other transactions need to see them, and they need
//! to last, only once its own transaction has committed or has given a final [`Answer`]. Histories with asynchronous commits are checked
//! by [`History::check_losses`].

mod anomaly;
mod answers;
mod graph;
mod guarded;
mod lists;
mod losses;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use anomaly::{Anomaly, Finding};
pub use answers::Answer;
pub use losses::Losses;

/// The requests and results of a test's transactions. Times are numbers from one counter, drawn when something happens.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In any order; findings name them by their place here.
    pub transactions: Vec<Transaction>,
    /// When each primary began to start, before it asked for its epoch. What was acknowledged by then by any, it shows. One that is
    /// not named here owes nothing to others.
    pub primaries: BTreeMap<u64, u64>,
}

/// One transaction.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// Where it ran.
    pub primary: u64,
    /// On a replica: the primary whose LSN this transaction waited for, and a time before that LSN was read. It sees what
    /// had ended there by then. It may also see a commit that the log has confirmed to the replica and not yet to the primary.
    pub read_after: Option<(u64, u64)>,
    pub isolation: Isolation,
    /// Whether it ran with `synchronous_commit = off`.
    pub is_asynchronous: bool,
    pub statements: Vec<Statement>,
    /// When its commit was asked for, if ever.
    pub asked: Option<u64>,
    pub outcome: Outcome,
}

/// The isolation levels that Alluvium has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// The outcome reported to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// At that time.
    Committed(u64),
    /// Or it never asked for a commit.
    Aborted,
    /// It asked for a commit and got no answer, or 08007.
    Unknown,
}

/// One statement that succeeded, or that failed because of what it had read.
#[derive(Clone, Debug)]
pub struct Statement {
    pub begun: u64,
    pub ended: u64,
    /// The number of the first statement that no longer sees what it appended, if it was taken back.
    pub undone_at: Option<usize>,
    /// The first final answer that followed it, and the time of that answer. See [`Transaction::tell`].
    pub confirmed: Option<(Answer, u64)>,
    pub operations: Vec<Operation>,
}

/// The effect of a statement. No key is given the same value twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Append {
        key: u64,
        value: u64,
    },
    /// The whole list, as the statement's snapshot and what the transaction has appended before give it.
    Read {
        key: u64,
        list: Vec<u64>,
    },
    /// The whole list under its row's lock: under READ COMMITTED the newest, whatever the snapshot.
    ReadNewest {
        key: u64,
        list: Vec<u64>,
    },
    /// A [`Operation::Read`] whose snapshot was taken under an exclusive advisory lock. Every writer of the list holds that lock
    /// from before its append until its transaction has ended.
    ReadGuarded {
        key: u64,
        list: Vec<u64>,
    },
    /// The newest list at any isolation level, as the check of a foreign key or a unique key finds it. The row need not stay locked.
    /// An empty list is a key that does not exist.
    Check {
        key: u64,
        list: Vec<u64>,
    },
    /// A lock that a commit may have released before it was durable. It is held until the transaction ends or the statement is rolled
    /// back. [`Operation::Append`] and [`Operation::ReadNewest`] imply such a lock.
    Lock,
}

impl Operation {
    /// Whether the transaction holds a lock from this operation on.
    fn takes_lock(&self) -> bool {
        matches!(self, Operation::Append { .. } | Operation::ReadNewest { .. } | Operation::Lock)
    }
}

impl History {
    /// Finds the anomalies.
    pub fn check(&self) -> Vec<Finding> {
        let mut findings = self.check_order();
        findings.extend(guarded::find_lost_updates(self));
        findings.sort();
        findings.dedup();
        findings
    }

    /// Finds the anomalies of single reads, and the cycles among reads and commits.
    fn check_order(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let lists = lists::Lists::new(self, &mut findings);
        graph::find_circles(self, &lists, &mut findings);
        findings
    }
}

impl Transaction {
    /// One that has just begun.
    pub fn begun(primary: u64, isolation: Isolation) -> Transaction {
        let statements = Vec::new();
        let outcome = Outcome::Aborted;
        Transaction { primary, read_after: None, isolation, is_asynchronous: false, statements, asked: None, outcome }
    }

    /// Whether it has appended anything that it did not take back.
    fn has_written(&self) -> bool {
        let kept = self.statements.iter().filter(|statement| statement.undone_at.is_none());
        kept.flat_map(|statement| &statement.operations).any(|done| matches!(done, Operation::Append { .. }))
    }

    /// Whether the snapshot of a statement may have been taken after a lock or a check. A statement that locks rows locks their table
    /// first.
    fn may_read_undurable(&self, statement: usize) -> bool {
        let taken_by = if self.isolation == Isolation::ReadCommitted { statement } else { 0 };
        let mut operations = self.statements[..=taken_by].iter().flat_map(|statement| &statement.operations);
        operations.any(|done| done.takes_lock() || matches!(done, Operation::Check { .. }))
    }

    /// Adds a statement that did this between two times.
    pub fn statement(&mut self, begun: u64, ended: u64, operations: Vec<Operation>) {
        assert!(begun < ended, "a statement from {begun} to {ended}");
        self.statements.push(Statement { begun, ended, undone_at: None, confirmed: None, operations });
    }

    /// Rolls back the appends and locks of the statements from this number on.
    pub fn undo_from(&mut self, first: usize) {
        let now = self.statements.len();
        for statement in &mut self.statements[first..] {
            statement.undone_at.get_or_insert(now);
        }
    }
}
