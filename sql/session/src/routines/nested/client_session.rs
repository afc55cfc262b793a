//! [`ClientSession`]: the calls that a DO or CALL of the client makes to the client's session.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_syntax::ast::ParsedStatement;

use super::NestedRows;
use crate::plans::nested_statement::Parameters;
use crate::plans::prepared::NamedStatement;
use crate::runner::Runner;

/// The operations of the client's session that a routine uses. The session is in a higher layer than routines, so
/// `callbacks` implements this trait.
pub(crate) trait ClientSession: Send {
    /// Returns the statement runner of the transaction, which is begun if there is none. The modes of the transaction
    /// are fixed from then on.
    fn runner(&mut self) -> Result<&Runner>;

    /// Returns the statement runner of the transaction, if statements can run in one.
    fn current_runner(&self) -> Option<&Runner>;

    /// Whether a statement runs in a transaction block, explicit or implicit.
    fn is_in_block(&self, parsed: &ParsedStatement) -> bool;

    /// The number of savepoints, including those of blocks with exception handlers.
    fn savepoints(&self) -> usize;

    /// Records that a PL/pgSQL block with exception handlers begins (1) or ends (-1).
    fn count_subtransaction(&mut self, change: isize);

    /// Commits or rolls back, and begins the next transaction, with the same modes if `chain`.
    fn restart_transaction(&mut self, commit: bool, chain: bool) -> Result<()>;

    /// The statement that PREPARE or the protocol has made under a name.
    fn named_statement(&self, name: &str) -> Result<Arc<NamedStatement>>;

    /// Captures the unnamed portal for `pg_cursors`.
    fn list_portals(&self);

    /// Runs a utility statement as if the client had sent it.
    fn run_for_routine(&mut self, parsed: &ParsedStatement, parameters: Parameters<'_>) -> Result<NestedRows>;
}
