//! The calls by which a DO or CALL of the client ends transactions and uses the client's statements.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::ParsedStatement;

use crate::client::Session;
use crate::client::portal::Fetched;
use crate::client::utility::Utility;
use crate::features::portal::State;
use crate::plans::nested_statement::Parameters;
use crate::plans::prepared::NamedStatement;
use crate::routines::nested::NestedRows;
use crate::routines::nested::client_session::ClientSession;
use crate::routines::nested::utility::row_count;
use crate::runner::Runner;

impl ClientSession for Session {
    fn runner(&mut self) -> Result<&Runner> {
        Session::runner(self)
    }

    fn current_runner(&self) -> Option<&Runner> {
        self.block.runner()
    }

    fn is_in_block(&self, parsed: &ParsedStatement) -> bool {
        Session::is_in_block(self, parsed)
    }

    fn savepoints(&self) -> usize {
        self.block.savepoints()
    }

    fn count_subtransaction(&mut self, change: isize) {
        self.block.count_subtransaction(change);
    }

    fn restart_transaction(&mut self, commit: bool, chain: bool) -> Result<()> {
        Session::restart_transaction(self, commit, chain)
    }

    fn named_statement(&self, name: &str) -> Result<Arc<NamedStatement>> {
        Session::named_statement(self, name)
    }

    fn list_portals(&self) {
        Session::list_portals(self);
    }

    fn run_for_routine(&mut self, parsed: &ParsedStatement, parameters: Parameters<'_>) -> Result<NestedRows> {
        let columns = self.utility_columns(parsed)?;
        match self.run_utility(parsed, parameters.values, parameters.types)? {
            Utility::Fetched(Fetched::Complete(tag)) => Ok(NestedRows::done(row_count(&tag))),
            Utility::Rows { rows, .. } => Ok(NestedRows::listed(columns, rows)),
            Utility::Running(State::Running(running)) => Ok(NestedRows::of(columns, running.into_parts().0)),
            Utility::Running(State::Export(mut export)) => Ok(NestedRows::done(row_count(&export()?))),
            Utility::Fetched(_) | Utility::Running(_) => {
                self.copy_in = None;
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot COPY to/from client in PL/pgSQL"))
            }
        }
    }
}
