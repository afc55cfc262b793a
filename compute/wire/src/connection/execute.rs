//! The Execute message.

use alluvium_base::error::Result;
use alluvium_session::{Fetched, Request, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, Mode};
use crate::backend;
use crate::gateway::journal::LastCommit;
use crate::rows::Rows;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Runs a portal to its end, or for `max_rows` rows if that is positive.
    #[inline]
    pub(super) async fn execute(&mut self, portal: &str, max_rows: i32) -> Result<()> {
        self.begin_portal_activity(portal);
        self.session.begin_request(Request::Execute(portal));
        let mut limit = u64::try_from(max_rows).ok().filter(|rows| *rows > 0).unwrap_or(u64::MAX);
        let timer = self.statement_timer();
        if self.session.should_catch_up(Request::Execute(portal)) {
            self.catch_up().await?;
        }
        if self.is_output_full() {
            self.flush_rows().await?;
        }
        self.expect_commit(|| LastCommit::Statement, false);
        let executed = self.session.portal_statement(portal);
        loop {
            let class = self.session.scheduling_class(portal);
            let fetch = |session: &mut Session, output: &mut _, awaits_locks| {
                session.fetch(portal, &mut limit, &mut Rows::new(output).awaiting_locks(awaits_locks))
            };
            let fetched = self.fetch_rows(class, fetch).await?;
            // A procedure later in the pipeline must neither commit nor undo the work of any earlier message.
            let must_commit =
                !matches!(fetched, Fetched::Paused | Fetched::Empty) && self.session.note_executed(executed.as_deref());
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
                    if must_commit {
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
