//! COMMIT and ROLLBACK inside a procedure or a DO block.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::Nested;

impl Nested<'_> {
    /// Notes that a statement runs in the transaction, whose modes are then fixed.
    pub(super) fn note_started(&mut self) -> Result<()> {
        self.session.as_mut().map_or(Ok(()), |session| session.runner().map(drop))
    }

    /// Ends the transaction and begins the next one, with the same modes if `chain`.
    pub fn end_transaction(&mut self, commit: bool, chain: bool) -> Result<()> {
        let refusal = |message| SqlError::new(SqlState::INVALID_TRANSACTION_TERMINATION, message);
        let Some(session) = self.session.as_mut().filter(|_| self.may_commit) else {
            return Err(refusal("invalid transaction termination"));
        };
        if session.savepoints() > 0 {
            return Err(refusal(match commit {
                true => "cannot commit while a subtransaction is active",
                false => "cannot roll back while a subtransaction is active",
            }));
        }
        let restarted = session.restart_transaction(commit, chain);
        self.refresh();
        restarted
    }
}
