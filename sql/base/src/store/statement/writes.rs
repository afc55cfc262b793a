//! Writes of a statement. They stay private until the transaction commits.

use alluvium_storage::TreeId;
use bytes::Bytes;

use crate::error::Result;
use crate::store::{Statement, StatementId};

/// The writes of a statement. The engine implements this trait, and other code calls it through [`Statement`].
#[allow(missing_docs)]
pub trait StatementWrites {
    /// `None` deletes.
    fn write(&self, id: StatementId, tree: TreeId, key: &[u8], value: Option<Bytes>) -> Result<()>;
    fn put_all(&self, id: StatementId, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()>;
    fn written_keys(&self, id: StatementId, tree: TreeId) -> Result<Option<Vec<Bytes>>>;
}

impl Statement {
    /// Inserts or replaces. The caller holds the row lock or the claim of the key, or knows the key to be its own (row ids).
    #[inline]
    pub fn put(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<()> {
        self.transaction.write(self.id, tree, key, Some(value))
    }

    /// Deletes; a missing key is no error.
    #[inline]
    pub fn delete(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.transaction.write(self.id, tree, key, None)
    }

    /// [`Statement::put`] for many keys, which ascend. Of equal keys the last counts.
    pub fn put_all(&self, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        self.transaction.put_all(self.id, tree, rows)
    }

    /// The keys of a tree that the transaction wrote before the statement began, in any order and possibly repeated; `None` when they
    /// are too many to be in memory.
    pub fn written_keys(&self, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        self.transaction.written_keys(self.id, tree)
    }
}
