//! Transaction control statements.

use alluvium_base::store::IsolationLevel;

use super::Ident;

/// A statement that begins or ends a transaction block or a savepoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum TransactionControl {
    /// `BEGIN`, or `START TRANSACTION` if `start`. They differ in their command tags only.
    Begin { modes: TransactionModes, start: bool },
    /// `COMMIT` or `END`.
    Commit { chain: bool },
    /// `ROLLBACK` or `ABORT`.
    Rollback { chain: bool },
    /// `SAVEPOINT name`.
    Savepoint(Ident),
    /// `RELEASE SAVEPOINT name`.
    Release(Ident),
    /// `ROLLBACK TO SAVEPOINT name`.
    RollbackTo(Ident),
}

/// The modes of BEGIN and SET TRANSACTION. A mode that is not written is `None`; of several, the last one counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionModes {
    /// `ISOLATION LEVEL`.
    pub isolation: Option<IsolationLevel>,
    /// `READ ONLY` or `READ WRITE`.
    pub read_only: Option<bool>,
    /// `DEFERRABLE` or `NOT DEFERRABLE`.
    pub deferrable: Option<bool>,
}
