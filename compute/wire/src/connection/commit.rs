//! The commit of an implicit transaction, and the wait until a commit is durable.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_session::{Fetched, SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use crate::client_gone;

/// Whether the last statement of a group has ended with locks that its commit releases. Work that may be on a fiber then commits
/// at once, so that the next holder of a hot row does not wait for a change of threads. Deferred checks do not run early: their
/// notices would overtake the statement's rows.
pub(super) fn is_due(session: &Session, fetched: &Result<Option<Fetched>>) -> bool {
    matches!(fetched, Ok(Some(Fetched::Complete(_))))
        && session.has_implicit_transaction()
        && session.commit_may_lock()
        && !session.has_deferred_checks()
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Commits an implicit transaction and awaits it.
    pub(super) async fn end_group(&mut self) -> Result<()> {
        if self.session.has_implicit_transaction() {
            let class = SchedulingClass::of(self.session.commit_is_quick());
            let class = self.hooks.place(class, || self.session.commit_may_lock());
            self.run_with_notices(class, |session, _| session.end_statement_group()).await.0?;
        } else {
            self.session.end_statement_group()?;
        }
        self.await_commit().await?;
        // A procedure may have seen commits in a transaction that it has rolled back.
        self.await_dependencies().await
    }

    /// Awaits the durability of a commit that the client is about to hear of.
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
