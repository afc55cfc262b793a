//! The cleanup of temporary objects at commit and on DISCARD.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_ddl::DdlContext;

use super::Session;

impl Session {
    fn has_temporary_objects(&self) -> bool {
        self.context.connection.temporary.is_used()
    }

    /// Runs the ON COMMIT actions of temporary tables. Fails with 0A000 if a permanent object would be left with a
    /// reference to a temporary one.
    pub(crate) fn run_on_commit(&self) -> Result<()> {
        if !self.has_temporary_objects() {
            return Ok(());
        }
        // A transaction in the past has written nothing, and its catalog lacks the tables.
        let runner = self.block.runner().filter(|runner| !runner.transaction.reads_history());
        let Some(runner) = runner else { return Ok(()) };
        if !self.context.connection.temporary.on_commit().is_empty() {
            // Cursors end with the transaction, and can read the old rows until then.
            runner.with_ddl(|context| {
                alluvium_ddl::run_on_commit(&DdlContext {
                    tables_in_use: &[],
                    spill_space: context.spill_space.clone(),
                    ..*context
                })
            })?;
        }
        if !self.context.has_changed_catalog() {
            return Ok(());
        }
        let catalog = self.context.catalog()?;
        let Some(object) = self.context.connection.changes.lock().permanent_user_of_temporary(&catalog)? else {
            return Ok(());
        };
        Err(SqlError::unsupported(format!("a dependency of permanent {object} on a temporary object"))
            .with_hint("Remove the dependency before the transaction commits."))
    }

    /// Executes DISCARD TEMP.
    pub(crate) fn discard_temporary_objects(&mut self) -> Result<()> {
        if !self.has_temporary_objects() {
            return Ok(());
        }
        if self.transaction()?.reads_history() {
            let message = "cannot execute DISCARD TEMP in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        let schema = self.context.connection.temporary.schema().to_owned();
        self.runner()?.with_unrepaired_ddl(|context| alluvium_ddl::drop_temporary_schema(context, &schema))
    }
}
