//! The Execute message.

use alluvium_base::error::Result;
use alluvium_session::{Fetched, Request, SchedulingClass};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, Mode, commit};
use crate::backend;
use crate::rows::Rows;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Runs a portal to its end, or for `max_rows` rows if that is positive.
    #[inline]
    pub(super) async fn execute(&mut self, portal: &str, max_rows: i32) -> Result<()> {
        self.begin_portal_activity(portal);
        self.session.begin_request(Request::Execute(portal));
        let mut limit = u64::try_from(max_rows).ok().filter(|rows| *rows > 0).unwrap_or(u64::MAX);
        let timer = self.statement_timer();
        if self.is_output_full() {
            self.flush_rows().await?;
        }
        loop {
            let class = self.session.scheduling_class(portal);
            let (place, mut before) = (self.hooks.place(class, || self.session.may_lock_late(portal)), 0);
            let (is_last, mut committed) = (self.is_sync_next && place == SchedulingClass::Normal, None);
            let fetch = self.run_with_notices(place, |session, output| {
                before = output.len();
                let fetched = match class {
                    SchedulingClass::Point => session.fetch_quickly(portal, &mut limit, &mut Rows::new(output)),
                    _ => session.fetch(portal, &mut limit, &mut Rows::new(output)).map(Some),
                };
                // A long commit belongs to the Sync: the statement's timeout does not cover it.
                if is_last && commit::is_due(session, &fetched) && session.commit_is_quick() {
                    committed = Some(session.end_statement_group());
                }
                fetched
            });
            let (fetched, earlier) = fetch.await;
            let Ok(Some(fetched)) = fetched else {
                self.prepare_restart(fetched.err(), earlier + before).await?;
                continue;
            };
            match fetched {
                Fetched::Paused => self.flush_rows().await?,
                Fetched::Suspended => {
                    self.await_dependencies_of_portal(false).await?;
                    backend::portal_suspended(&mut self.output);
                    self.note_end_of_answer();
                    break;
                }
                Fetched::Empty => {
                    backend::empty_query(&mut self.output);
                    break;
                }
                Fetched::Complete(tag) => {
                    // The Sync awaits an early commit, whose error follows the tag as it would there.
                    if committed.is_none() {
                        self.await_commit().await?;
                    }
                    self.await_dependencies_of_portal(committed.is_some()).await?;
                    self.complete(&tag);
                    committed.transpose()?;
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
