//! The Execute message, and the measurement of its work.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::log_writes::LogWrites;
use alluvium_executor::Source;
use alluvium_monitoring::statement_statistics::Call;

use super::rows::{Pulled, complete_tag};
use super::{Fetched, RowSink};
use crate::client::Session;
use crate::client::block::Block;
use crate::context::prospect::CommitProspect;
use crate::features::cursors::missing_portal;
use crate::features::portal::{EarlierFetches, Portal, State};

impl Session {
    /// Handles an Execute message. It runs the portal, giving at most `limit` rows to `sink`; `limit` is counted down.
    /// On an error the caller must call [`Session::statement_failed`].
    pub fn fetch(&mut self, name: &str, limit: &mut u64, sink: &mut dyn RowSink) -> Result<Fetched> {
        self.count_without_commit();
        self.has_open_work = true;
        self.fetches_in_group = self.fetches_in_group.saturating_add(1);
        let fetched = self.with_portal(name, |session, portal| session.fetch_measured(name, portal, limit, sink));
        self.spare_eval.release();
        match fetched? {
            Some(fetched) => Ok(fetched),
            // An error has ended the portals of its transaction.
            None => self.check_not_failed().and_then(|()| Err(missing_portal(name))),
        }
    }

    fn fetch_measured(
        &mut self,
        name: &str,
        portal: &mut Portal,
        limit: &mut u64,
        sink: &mut dyn RowSink,
    ) -> Result<Fetched> {
        portal.is_paused = false;
        let reads_before = self.context.server.store.page_reads();
        let writes_before = LogWrites::of_thread();
        let begun_us = (self.context.server.clock)();
        self.context.interrupt.begin_work();
        let pulled = self.advance(name, portal, limit, sink).map_err(|error| self.fetch_failed(portal, error))?;
        portal.is_paused = matches!(pulled, Pulled::Other(Fetched::Paused | Fetched::Queued(_)));
        if !portal.is_paused {
            self.context.forget_catch_up();
        }
        if self.context.interrupt.has_run_long() {
            // The statement may have been taken for point work. Its next executions and its commit are not.
            portal.statement.prepared.note_long_execution();
            self.context.note_work(!matches!(self.block, Block::Idle), false);
        }
        let mut reads = self.context.server.store.page_reads() - reads_before;
        let mut writes = LogWrites::of_thread() - writes_before;
        let ended_us = (self.context.server.clock)();
        let mut spent_us = ended_us.saturating_sub(begun_us).max(0);
        if let Some(earlier) = portal.meter.earlier.take() {
            spent_us +=
                earlier.spent_us + earlier.queued_us.map_or(0, |since_us| begun_us.saturating_sub(since_us).max(0));
            reads += earlier.reads;
            writes += earlier.writes;
        }
        let (tag, rows) = match pulled {
            // As in PostgreSQL, the tag counts the rows of the last Execute message only.
            Pulled::Counted(command, rows) => (complete_tag(command, rows.saturating_sub(portal.earlier_rows)), rows),
            Pulled::Other(Fetched::Complete(tag)) => {
                let rows = tag.rsplit_once(' ').and_then(|(_, count)| count.parse().ok());
                (tag, rows.unwrap_or(0))
            }
            Pulled::Other(unfinished) => {
                let queued_us = matches!(unfinished, Fetched::Queued(_)).then_some(ended_us);
                portal.meter.earlier = Some(Box::new(EarlierFetches { spent_us, reads, writes, queued_us }));
                if matches!(unfinished, Fetched::Suspended) {
                    portal.earlier_rows = portal.rows;
                }
                return Ok(unfinished);
            }
        };
        portal.earlier_rows = portal.rows;
        if !portal.meter.is_off && !portal.statement.prepared.unchecked {
            let call = Call { begun_us, spent_us, rows, reads, writes, ..Call::default() };
            self.count_statement(name, &portal.statement, portal.meter.plan.take(), call);
        }
        Ok(Fetched::Complete(tag))
    }

    /// Fails a portal whose start has failed, so that it does not run again after a rollback to a savepoint. A failed transaction
    /// refuses a portal before its start.
    #[cold]
    fn fetch_failed(&self, portal: &mut Portal, error: SqlError) -> SqlError {
        if matches!(portal.state, State::Ready) && error.state() != SqlState::IN_FAILED_SQL_TRANSACTION {
            portal.state = State::Failed;
        }
        self.with_schema_name(error)
    }

    /// Adds the name of the schema to an error that knows its OID.
    pub(crate) fn with_schema_name(&self, error: SqlError) -> SqlError {
        let fields = error.fields();
        let (Some(oid), None) = (fields.schema_oid, &fields.schema) else { return error };
        let Ok(catalog) = self.context.catalog() else { return error };
        match catalog.schema_name(oid) {
            Some(name) => error.with_schema(name),
            None => error,
        }
    }

    fn advance(&mut self, name: &str, portal: &mut Portal, limit: &mut u64, sink: &mut dyn RowSink) -> Result<Pulled> {
        let Some(ast) = portal.statement.ast() else { return Ok(Pulled::Other(Fetched::Empty)) };
        let is_ready = matches!(portal.state, State::Ready);
        // A paused statement keeps the prospect that its plan has given it.
        if is_ready || self.context.commit_prospect() != CommitProspect::Later {
            self.foresee_statement(ast);
        }
        if !is_ready {
            self.check_acceptable(Some(ast))?;
            self.follow_settings(portal);
        } else if let Some(fetched) = self.start_to_fetch(name, portal, *limit)? {
            return Ok(Pulled::Other(fetched));
        } else if portal.is_bulk && sink.pauses_before_bulk() {
            return Ok(Pulled::Other(Fetched::Paused));
        }
        let pulled = self.pull(name, portal, limit, sink);
        if pulled.is_err() && matches!(portal.state, State::Running(_) | State::Export(_)) {
            portal.state = State::Failed;
        }
        pulled
    }

    /// Makes a started portal compute and show its further rows with the present settings. The client has been told of a new
    /// `client_encoding` or `DateStyle`, and reads the rows accordingly.
    fn follow_settings(&self, portal: &mut Portal) {
        let changes = Some(self.context.connection.settings.changes());
        // A routine that has read the cursor may have left its own settings in it.
        if std::mem::replace(&mut portal.settings_changes, changes) == changes
            && !matches!(portal.state, State::Cursor(_))
        {
            return;
        }
        let present = self.context.eval_context();
        match &mut portal.state {
            State::Running(running) => {
                if let Source::Execution(execution) = &mut running.source {
                    execution.follow_settings(&present);
                }
                running.eval = Arc::new(running.eval.with_settings_of(&present));
            }
            State::Cursor(rows) => rows.lock().follow_settings(&present),
            State::Fetch(fetching) => fetching.cursor.lock().follow_settings(&present),
            State::Rows { eval, .. } => *eval = present,
            State::Ready | State::Export(_) | State::Done | State::Failed => {}
        }
    }
}
