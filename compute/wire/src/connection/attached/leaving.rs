//! The ways in which a gateway's session leaves a compute without ending.

use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::store::InterruptReason;
use alluvium_protocol::gateway::Report;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::{Connection, End, shutdown_error};
use crate::gateway::attachments::Leave;

/// The longest wait for a gateway to close a detached connection.
const LINGER: Duration = Duration::from_secs(1);

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Whether the session can move unnoticed, and has a reason to leave.
    #[inline]
    pub(in crate::connection) fn must_detach(&self) -> bool {
        let Some(attachment) = &self.attachment else { return false };
        if !attachment.is_at_checkpoint() || attachment.is_staying {
            return false;
        }
        let phase = attachment.checkpoint.phase;
        if !phase.is_idle() {
            // Only a drain moves an empty block, because no timeout of a transaction runs while its session is parked.
            return phase.can_begin_again()
                && attachment.handle.is_asked(Leave::AtIdlePoint)
                && !attachment.is_pinned();
        }
        // A resumed session runs at least one request, so that sessions which compete for slots make progress.
        let yields_slot =
            attachment.handle.is_asked(Leave::ForSlot) && (attachment.messages > 0 || !attachment.is_resumed);
        attachment.handle.is_asked(Leave::AtIdlePoint)
            || (yields_slot || attachment.is_overdue) && !attachment.is_pinned()
    }

    /// Hands the session back to the gateway. Messages that have arrived meanwhile are ignored, and the gateway sends them again.
    pub(in crate::connection) async fn detach(&mut self) -> Result<End, End> {
        if self.attachment().is_pinned() {
            return Err(End::Fatal(shutdown_error()));
        }
        // A session that has been terminated must not escape by moving.
        if self.hooks.interrupt.ends_session() {
            return Err(self.end_by_interrupt());
        }
        self.await_own_commits().await?;
        if self.session.awaits_delivery() {
            self.deliver_before_leaving().await?;
        }
        Report::Detach.encode(&mut self.output);
        self.flush().await?;
        // Closing a socket with unread input resets the connection, which discards the output that is still on its way.
        let _ = tokio::time::timeout(LINGER, tokio::io::copy(&mut self.stream, &mut tokio::io::sink())).await;
        Ok(End::Closed)
    }

    /// Waits until the session's asynchronous commits are durable.
    pub(super) async fn await_own_commits(&mut self) -> Result<(), End> {
        let commit_lsn = self.attachment().journal.notes.lock().commit_lsn;
        let store = &self.session.context().server.store;
        let durable = store.durable_lsn();
        if commit_lsn <= durable.0 {
            return Ok(());
        }
        store.wait_durable(durable.advance(commit_lsn - durable.0)).await.map_err(End::Fatal)
    }

    /// Records that the session has been terminated, unless the gateway or the end of this compute is the cause. A client that does
    /// not read keeps [`Report::End`] from arriving, and its session would be resumed as after a crash.
    pub(in crate::connection) fn note_termination(&self) {
        if let Some(attachment) = &self.attachment
            && self.hooks.interrupt.reason() != Some(InterruptReason::ClientGone)
            && !self.must_abandon(&shutdown_error())
        {
            attachment.handle.forbid_resume();
            self.leave_roster();
        }
    }

    /// Keeps a session that ends from being listed as parked until its gateway has said that it is gone.
    pub(in crate::connection) fn leave_roster(&self) {
        if self.attachment.is_some() {
            let context = self.session.context();
            context.server.activity.roster().forget(context.activity.process);
        }
    }

    fn end_by_interrupt(&self) -> End {
        match self.hooks.interrupt.check() {
            Err(error) if error.state() != SqlState::CONNECTION_FAILURE => End::Fatal(error),
            _ => End::Closed,
        }
    }

    /// Whether an error is the fault of this compute, so that another can give a better answer. The connection then ends without a
    /// word, and the gateway treats it like a crash.
    pub(in crate::connection) fn must_abandon(&self, error: &SqlError) -> bool {
        let Some(attachment) = &self.attachment else { return false };
        if attachment.is_pinned() || self.hooks.has_panicked() {
            return false;
        }
        // Only the log knows whether the answer in the receipt holds.
        if attachment.journal.notes.lock().message.is_answered_in_log && !self.hooks.interrupt.ends_session() {
            return true;
        }
        let may_be_of_compute = matches!(
            error.state(),
            SqlState::ADMIN_SHUTDOWN | SqlState::CANNOT_CONNECT_NOW | SqlState::TRANSACTION_RESOLUTION_UNKNOWN
        );
        may_be_of_compute
            && (attachment.handle.is_asked(Leave::Now)
                || attachment.hosted.as_ref().is_some_and(|hosted| hosted.check_open().is_err())
                || self.session.context().server.store.is_unavailable())
    }
}
