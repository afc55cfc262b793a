//! The Execute message.

use alluvium_base::error::Result;
use alluvium_session::{Fetched, PipelineEffect, Request, SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::arrived::Rest;
use super::timers::Timer;
use super::{Connection, Mode};
use crate::backend;
use crate::gateway::journal::LastCommit;
use crate::rows::Rows;

/// An Execute message that has begun.
pub(super) struct Execute {
    /// The number of rows that may still be returned.
    limit: u64,
    timer: Option<Timer>,
    effect: PipelineEffect,
    /// The outcome of the first fetch, if that has run.
    fetched: Option<Fetched>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Begins to run a portal to its end, or for `max_rows` rows if that is positive.
    #[inline]
    pub(super) fn begin_execute(&mut self, portal: &str, max_rows: i32) -> Execute {
        self.begin_portal_activity(portal);
        self.session.begin_request(Request::Execute(portal));
        let limit = u64::try_from(max_rows).ok().filter(|rows| *rows > 0).unwrap_or(u64::MAX);
        Execute { limit, timer: self.statement_timer(), effect: self.session.pipeline_effect(portal), fetched: None }
    }

    /// Handles an Execute message for the unnamed portal, up to its first wait.
    #[inline]
    pub(super) fn execute_at_once(&mut self, max_rows: i32) -> Result<Option<Rest>> {
        let mut execute = self.begin_execute("", max_rows);
        if self.session.should_catch_up(Request::Execute(""))
            || self.is_output_full()
            || !self.hooks.admits_at_once(self.session.scheduling_class(""))
        {
            return Ok(Some(Rest::Execute(execute)));
        }
        self.expect_commit(|| LastCommit::Statement, false);
        let limit = &mut execute.limit;
        match self
            .run_at_once(|session, output| session.fetch("", limit, &mut Rows::new(output).awaiting_locks(true)))?
        {
            Fetched::Complete(tag)
                if execute.effect != PipelineEffect::Commits
                    && !self.session.has_unacknowledged_commit()
                    && (self.is_commit_next() || self.session.context().may_answer()) =>
            {
                self.session.note_executed(execute.effect);
                self.session.count_commit();
                self.complete(&tag);
                Ok(None)
            }
            fetched => Ok(Some(Rest::Execute(Execute { fetched: Some(fetched), ..execute }))),
        }
    }

    /// Continues an Execute message to its end.
    pub(super) async fn finish_execute(&mut self, portal: &str, execute: Execute) -> Result<()> {
        let Execute { mut limit, timer, effect, fetched: mut first } = execute;
        if first.is_none() {
            if self.session.should_catch_up(Request::Execute(portal)) {
                self.catch_up().await?;
            }
            if self.is_output_full() {
                self.flush_rows().await?;
            }
            self.expect_commit(|| LastCommit::Statement, false);
        }
        loop {
            let fetch = |session: &mut Session, output: &mut _, awaits_locks| {
                session.fetch(portal, &mut limit, &mut Rows::new(output).awaiting_locks(awaits_locks))
            };
            let fetched = match first.take() {
                Some(Fetched::Queued(wait)) => self.fetch_rows(SchedulingClass::Point, Some(wait), fetch).await?,
                Some(fetched) => fetched,
                None => self.fetch_rows(self.session.scheduling_class(portal), None, fetch).await?,
            };
            // A procedure later in the pipeline must neither commit nor undo the work of any earlier message.
            if !matches!(fetched, Fetched::Paused | Fetched::Empty) {
                self.session.note_executed(effect);
            }
            match fetched {
                Fetched::Paused => self.flush_rows().await?,
                Fetched::Queued(_) => unreachable!("the fetch has awaited its locks"),
                Fetched::Suspended => {
                    self.await_dependencies_of_portal().await?;
                    backend::portal_suspended(&mut self.output);
                    self.follow_encoding();
                    self.note_end_of_answer();
                    break;
                }
                Fetched::Empty => {
                    backend::empty_query(&mut self.output);
                    break;
                }
                Fetched::Complete(tag) => {
                    if effect == PipelineEffect::Commits {
                        self.end_group(Some(&tag), false).await?;
                    }
                    self.await_commit().await?;
                    self.await_dependencies_of_portal().await?;
                    self.complete(&tag);
                    break;
                }
                Fetched::CopyIn { columns, binary } => {
                    backend::copy_response(&mut self.output, b'G', columns, binary);
                    self.mode = Mode::CopyIn { simple: false, _timer: timer };
                    break;
                }
                Fetched::CopyOut { columns, binary } => {
                    backend::copy_response(&mut self.output, b'H', columns, binary);
                    let tag = self.copy_out().await?;
                    self.complete(&tag);
                    break;
                }
            }
        }
        Ok(())
    }
}
