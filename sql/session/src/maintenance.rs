//! Commands without a syntax tree: DO, CHECKPOINT, SET CONSTRAINTS, and those that are refused by name.

use super::utility::{Utility, done};
use super::{Session, Severity};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::{Command, ParsedStatement};

impl Session {
    fn nothing_to_do(&self, message: &str, detail: &str) {
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_detail(detail);
        self.notify(Severity::Notice, notice);
    }

    /// A command that the parser carries.
    pub(super) fn run_command(&mut self, command: Command, parsed: &ParsedStatement) -> Result<Utility> {
        match command {
            Command::Refused(head) => Err(SqlError::unsupported(head)),
            Command::Do(body) => {
                self.run_do(&body)?;
                done("DO")
            }
            Command::Checkpoint => {
                if !self.context.catalog()?.acts_as(self.context.role(), crate::catalog::CHECKPOINT_OID) {
                    let message = "must be superuser or have privileges of pg_checkpoint to do CHECKPOINT";
                    return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
                }
                self.nothing_to_do(
                    "CHECKPOINT has nothing to do: a restart replays nothing",
                    "Commits are durable in the log; page servers make pages of it at their own pace.",
                );
                done("CHECKPOINT")
            }
            Command::SetConstraints { names, deferred } => {
                if !self.is_in_block(parsed) {
                    let message = "SET CONSTRAINTS can only be used in transaction blocks";
                    self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
                }
                self.set_constraints(&names, deferred)?;
                done("SET CONSTRAINTS")
            }
        }
    }
}
