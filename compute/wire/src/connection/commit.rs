//! The commit of an implicit transaction, and the wait until a commit is durable.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_session::SchedulingClass;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use super::arrived::Rest;
use crate::client_gone;
use crate::gateway::journal::LastCommit;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Commits an implicit transaction and awaits it. This must be the last work of its message. The caller then answers with
    /// CommandComplete if there is a `tag`, and with ReadyForQuery if the commit `ends_request`.
    pub(super) async fn end_group(&mut self, tag: Option<&str>, ends_request: bool) -> Result<()> {
        if self.session.has_implicit_transaction() {
            self.expect_commit(|| LastCommit::Group(tag.map(str::to_owned)), ends_request);
            let class = SchedulingClass::of(self.session.commit_is_quick());
            self.run_with_notices(class, |session, _| session.end_statement_group()).await?;
        } else {
            self.session.end_statement_group()?;
        }
        self.confirm_group().await
    }

    /// Handles a Sync message up to its first wait.
    #[inline]
    pub(super) fn sync_at_once(&mut self) -> Result<Option<Rest>> {
        if !self.session.has_implicit_transaction() {
            self.session.end_statement_group()?;
        } else if self.hooks.admits_at_once(SchedulingClass::of(self.session.commit_is_quick())) {
            self.expect_commit(|| LastCommit::Group(None), true);
            self.run_at_once(|session, _| session.end_statement_group())?;
        } else {
            return Ok(Some(Rest::Message));
        }
        if self.session.has_unacknowledged_commit() || !self.session.context().may_answer() {
            return Ok(Some(Rest::Commit));
        }
        self.session.count_commit();
        self.ready();
        Ok(None)
    }

    /// Waits for all commits on which the answer to a group of statements rests.
    pub(super) async fn confirm_group(&mut self) -> Result<()> {
        self.await_commit().await?;
        // A procedure may have seen commits in a transaction that it has rolled back.
        self.await_dependencies().await
    }

    /// Waits until a commit is durable, before it is acknowledged to the client.
    pub(super) async fn await_commit(&mut self) -> Result<()> {
        self.await_durable().await?;
        self.session.count_commit();
        Ok(())
    }

    async fn await_durable(&mut self) -> Result<()> {
        let Some(lsn) = self.session.take_commit_lsn() else { return Ok(()) };
        let durable = self.session.context().server.store.wait_durable(lsn);
        let interrupt = &self.hooks.interrupt;
        let _wait = interrupt.waiting(Wait::Log);
        let _running = client_gone::running(self.hooks.watched.as_ref(), false);
        tokio::select! {
            biased;
            durable = durable => {
                durable?;
                self.session.context().server.pass_on_notifications();
                Ok(())
            }
            // Cancels and timeouts come too late: the commit has happened, only its durability is open.
            () = async {
                while !interrupt.ends_session() {
                    self.interrupted.notified().await;
                }
            } => Err(SqlError::new(
                SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
                "the session was ended before its commit was known to be durable",
            )),
        }
    }
}
