//! The client's DECLARE, FETCH, MOVE and CLOSE. Unlike those of a routine, they also reach the portals of the protocol.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::{CursorRows, Keep};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{DeclareCursor, FetchDirection, Ident, ParsedStatement};
use alluvium_types::functions::system::information::CursorEntry;
use parking_lot::Mutex;

use super::Session;
use super::portal::State;
use super::utility::{Utility, done};
use crate::features::cursors::{cannot_run, missing_cursor};
use crate::plans::nested_statement::Parameters;
use crate::runner::cursors::{Fetching, duplicate_cursor, walk};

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
        if self.portals.contains_key(&declare.name.name) {
            return Err(duplicate_cursor(&declare.name.name));
        }
        // The query may read the session's portals.
        self.list_portals();
        self.runner()?.declare_cursor(declare, parsed, parameters)?;
        done("DECLARE CURSOR")
    }

    /// Executes FETCH and MOVE.
    pub(crate) fn fetch_cursor(&mut self, name: &str, direction: FetchDirection, moves: bool) -> Result<Utility> {
        let eval = self.context.eval_context();
        let fetching = match self.context.connection.cursors.get(name) {
            Some(cursor) => Fetching::of(&cursor, direction, moves, &eval)?,
            None => {
                let cursor = self.cursor(name)?;
                cursor.lock().follow_settings(&eval);
                Fetching { cursor, walk: walk(direction), moves, name: name.to_owned() }
            }
        };
        Ok(Utility::Running(State::Fetch(Box::new(fetching))))
    }

    /// Converts a portal into a cursor that SQL statements read from now on, and returns its rows.
    fn cursor(&mut self, name: &str) -> Result<Arc<Mutex<CursorRows>>> {
        let portal = self.portals.get(name).ok_or_else(|| missing_cursor(name))?;
        if let State::Cursor(rows) = &portal.state {
            return if rows.lock().has_failed() { Err(cannot_run(name)) } else { Ok(rows.clone()) };
        }
        if portal.columns.is_none() || !portal.prepared.has_plan() {
            return Err(cannot_run(name));
        }
        if matches!(portal.state, State::New) {
            self.leave_template(name)?;
            let portal = self.portals.get(name).expect("still there");
            let prepared = portal.prepared.clone();
            let parameters = portal.parameters.clone();
            let keep = Keep::UpTo(self.context.settings().typed().work_mem_bytes);
            let state = self.start_cursor(&prepared, parameters, keep)?;
            self.set_started(name, state);
        }
        let portal = self.portals.get_mut(name).expect("still there");
        portal.state = match std::mem::replace(&mut portal.state, State::Done) {
            State::Running(running) => running.into_cursor(portal.rows, Keep::Nothing),
            state => state,
        };
        match &portal.state {
            State::Cursor(rows) => Ok(rows.clone()),
            _ => Err(cannot_run(name)),
        }
    }

    /// Captures the portals of the protocol for `pg_cursors`.
    pub(crate) fn list_portals(&self) {
        let cursors = self.portals.iter().filter_map(|(name, portal)| {
            let scrollable = match &portal.state {
                // One that is running is being read: no lock can be had, nor is it a cursor of SQL's.
                State::Cursor(rows) => rows.try_lock().is_some_and(|rows| rows.is_scrollable()),
                _ => false,
            };
            Some(CursorEntry {
                name: name.to_owned(),
                statement: portal.text().to_owned(),
                holdable: false,
                binary: false,
                scrollable,
                creation_time_us: portal.made_us?,
            })
        });
        *self.context.statement.portals.lock() = cursors.collect();
    }

    /// Columns that a FETCH from the cursor gives.
    pub(crate) fn cursor_columns(&self, name: &str) -> Result<Option<Arc<[OutputColumn]>>> {
        match self.portals.get(name) {
            Some(portal) => Ok(portal.columns.clone()),
            None => Ok(Some(self.context.connection.cursors.require(name)?.columns.clone())),
        }
    }

    /// Runs CLOSE. `None` closes all cursors.
    pub(crate) fn close_cursor(&mut self, cursor: Option<&Ident>) -> Result<()> {
        match cursor {
            None => {
                self.portals.retain(|portal| portal.is_simple());
                self.context.connection.cursors.retain(|_| false);
            }
            Some(Ident { name, .. }) if self.portals.remove(name).is_some() => {}
            Some(Ident { name, .. }) => self.context.connection.cursors.close(name)?,
        }
        Ok(())
    }
}
