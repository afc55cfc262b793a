//! The client's DECLARE, FETCH, MOVE and CLOSE. Unlike those of a routine, they also reach the portals of the protocol.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::CursorRows;
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{DeclareCursor, FetchDirection, Ident, ParsedStatement};
use parking_lot::Mutex;

use super::Session;
use super::utility::{Utility, done};
use crate::features::cursors::{Fetching, cannot_run, lock_rows, missing_cursor, walk};
use crate::features::portal::{Portal, State};
use crate::plans::nested_statement::Parameters;

impl Session {
    /// Executes a DECLARE that the client has sent.
    pub(crate) fn declare_cursor(
        &mut self,
        declare: &DeclareCursor,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<Utility> {
        if !declare.hold && !self.is_in_block(parsed) {
            return Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "DECLARE CURSOR can only be used in transaction blocks",
            ));
        }
        // The query may read the session's portals.
        self.list_portals();
        self.runner()?.declare_cursor(declare, parsed, parameters)?;
        done("DECLARE CURSOR")
    }

    /// Executes FETCH and MOVE.
    pub(crate) fn fetch_cursor(&mut self, name: &str, direction: FetchDirection, moves: bool) -> Result<Utility> {
        let cursor = self.with_portal(name, |session, portal| session.share_rows(name, portal))?;
        let cursor = cursor.ok_or_else(|| missing_cursor(name))?;
        let eval = self.context.eval_context();
        lock_rows(&cursor, name)?.follow_settings(&eval);
        let fetching = Fetching { cursor, walk: walk(direction), moves, name: name.to_owned() };
        Ok(Utility::Running(State::Fetch(Box::new(fetching))))
    }

    /// Returns the rows of a portal, which SQL statements read as a cursor from now on.
    fn share_rows(&mut self, name: &str, portal: &mut Portal) -> Result<Arc<Mutex<CursorRows>>> {
        if portal.columns().is_none() || !portal.statement.prepared.has_plan() {
            return Err(cannot_run(name));
        }
        if matches!(portal.state, State::Ready) {
            let plan = self.lock_plan(&mut portal.statement)?;
            self.start_with_plan(name, portal, plan, None)?;
        }
        portal.state = match std::mem::replace(&mut portal.state, State::Done) {
            State::Running(running) => running.into_cursor(portal.rows),
            state => state,
        };
        match &portal.state {
            State::Cursor(rows) => Ok(rows.clone()),
            _ => Err(cannot_run(name)),
        }
    }

    /// Columns that a FETCH from the cursor gives.
    pub(crate) fn cursor_columns(&self, name: &str) -> Result<Option<Arc<[OutputColumn]>>> {
        self.peek_portal(name, |portal| portal.columns().cloned()).ok_or_else(|| missing_cursor(name))
    }

    /// Runs CLOSE. `None` closes all cursors.
    pub(crate) fn close_cursor(&mut self, cursor: Option<&Ident>) -> Result<()> {
        let portals = &self.context.connection.portals;
        match cursor {
            None => {
                portals.close_all();
                self.close_portal("");
            }
            Some(Ident { name, .. }) if portals.contains(name) && portals.cursor(name).is_none() => {
                portals.remove(name)
            }
            Some(Ident { name, .. }) => portals.close_cursor(name)?,
        }
        Ok(())
    }
}
