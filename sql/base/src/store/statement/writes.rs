//! Writes of a statement. They stay private until the transaction commits.

use alluvium_storage::TreeId;
use bytes::Bytes;

use crate::error::Result;
use crate::store::{Statement, StatementId};

/// The writes of a statement. The engine implements this trait, and other code calls it through [`Statement`].
#[allow(missing_docs)]
pub trait StatementWrites {
    /// Writes the value of a key, or deletes the key if `value` is `None`.
    fn write(&self, id: StatementId, tree: TreeId, key: &[u8], value: Option<Bytes>) -> Result<()>;
    fn put_all(&self, id: StatementId, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()>;
    fn written_keys(&self, id: StatementId, tree: TreeId) -> Result<Option<Vec<Bytes>>>;
}

impl Statement {
    /// Inserts or replaces the value of a key. The caller must hold the row lock or the claim of the key, or know that
    /// no other transaction uses the key, as with row ids.
    #[inline]
    pub fn put(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<()> {
        self.transaction.write(self.id, tree, key, Some(value))
    }

    /// Deletes a key. A missing key is not an error.
    #[inline]
    pub fn delete(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.transaction.write(self.id, tree, key, None)
    }

    /// Writes many rows like [`Statement::put`]. The keys must be in ascending order. If a key is repeated, its last
    /// value is used.
    pub fn put_all(&self, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        self.transaction.put_all(self.id, tree, rows)
    }

    /// The keys of a tree that the transaction wrote before the statement began, in any order and possibly repeated; `None` when they
    /// are too many to be in memory.
    pub fn written_keys(&self, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        self.transaction.written_keys(self.id, tree)
    }
}
