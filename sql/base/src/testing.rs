//! [`Sequential`]: a test driver for transactions that run one statement at a time.

use std::ops::Deref;
use std::sync::Arc;

use alluvium_storage::TreeId;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::Result;
use crate::store::{
    Cursor, Direction, KeyRange, LockedRow, OpenStatement, RowLockMode, SavepointId, Statement, StatementMode,
    StatementOutcome, Transaction, WaitPolicy,
};

/// A transaction with its current statement. A read or write begins a statement if none is open.
#[derive(Clone)]
pub struct Sequential {
    current: Arc<Mutex<Option<OpenStatement>>>,
    transaction: Arc<dyn Transaction>,
}

impl Deref for Sequential {
    type Target = dyn Transaction;

    fn deref(&self) -> &Self::Target {
        &*self.transaction
    }
}

impl Sequential {
    /// Drives a transaction.
    pub fn new(transaction: Arc<dyn Transaction>) -> Self {
        Self { current: Arc::default(), transaction }
    }

    /// Finishes the current statement and begins another.
    pub fn begin_statement(&self) -> Result<()> {
        self.next(StatementMode::Write).map(drop)
    }

    /// The same at the newest snapshot.
    pub fn begin_statement_at_newest(&self) -> Result<()> {
        self.next(StatementMode::WriteAtNewest).map(drop)
    }

    fn next(&self, mode: StatementMode) -> Result<Statement> {
        self.end_statement(StatementOutcome::Keep);
        let open = self.transaction.begin(mode)?;
        Ok(self.current.lock().insert(open).handle())
    }

    /// Ends the current statement.
    pub fn end_statement(&self, outcome: StatementOutcome) {
        let current = self.current.lock().take();
        if let Some(open) = current.filter(|_| outcome == StatementOutcome::Keep) {
            open.finish();
        }
    }

    /// Discards the current statement and returns to a savepoint.
    pub fn rollback_to(&self, savepoint: SavepointId) {
        self.end_statement(StatementOutcome::Discard);
        self.transaction.rollback_to(savepoint);
    }

    /// The current statement.
    pub fn statement(&self) -> Result<Statement> {
        let current = self.current.lock().as_ref().map(OpenStatement::handle);
        current.map_or_else(|| self.next(StatementMode::Write), Ok)
    }

    /// [`Statement::get`].
    pub fn get(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.statement()?.get(tree, key)
    }

    /// [`Statement::scan`].
    pub fn scan(&self, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>> {
        self.statement()?.scan(tree, range, direction)
    }

    /// [`Statement::lock_row`].
    pub fn lock_row(&self, tree: TreeId, key: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<LockedRow> {
        self.statement()?.lock_row(tree, key, mode, wait)
    }

    /// [`Statement::put`].
    pub fn put(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<()> {
        self.statement()?.put(tree, key, value)
    }

    /// [`Statement::delete`].
    pub fn delete(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.statement()?.delete(tree, key)
    }
}
