//! The notices and answers of a session. They wait for the commits on which they rest.
//!
//! The store records these commits in the session's [`SessionDependencies`](alluvium_base::store::SessionDependencies). The rule
//! and its one exception are described in `compute/engine/src/dependency/mod.rs`.

use std::pin::Pin;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError};

use super::SessionContext;
use crate::features::notices::Notice;
use crate::format::Severity;

impl SessionContext {
    /// Returns whether the responses that the session has produced so far may be sent to the client. Responses wait for
    /// the commits on which they depend.
    #[inline]
    pub fn may_answer(&self) -> bool {
        self.interrupt.dependencies.required() <= self.server.store.visible_lsn()
    }

    /// Returns whether all commits that the session has seen are visible to new snapshots. Its responses may then be
    /// sent without relying on any exception.
    #[inline]
    pub fn has_seen_only_visible(&self) -> bool {
        self.interrupt.dependencies.seen() <= self.server.store.visible_lsn()
    }

    /// Resolves when the answers that the session has produced so far may leave the server. If it fails, they must not leave.
    ///
    /// Errors are as for [`Durability::wait_visible`](alluvium_base::store::Durability::wait_visible).
    pub fn wait_to_answer(&self) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        self.server.store.wait_visible(self.interrupt.dependencies.required())
    }

    /// Waits on this thread until all commits that the session has seen are visible. This precedes a write of rows to a place that
    /// no crash undoes, such as a file.
    ///
    /// Errors: those of the interrupt, and 08007 if the log does not confirm a commit.
    pub(crate) fn block_until_all_visible(&self) -> Result<()> {
        self.interrupt.dependencies.require_all();
        if self.may_answer() {
            return Ok(());
        }
        self.server.store.block_until_durable(self.interrupt.dependencies.required())
    }

    /// Whether the client has asked for notices of a severity.
    pub(crate) fn is_sent(&self, severity: Severity) -> bool {
        use alluvium_settings::MessageLevel;
        let level = match severity {
            Severity::Debug => MessageLevel::Debug,
            Severity::Log => MessageLevel::Log,
            Severity::Notice => MessageLevel::Notice,
            Severity::Warning => MessageLevel::Warning,
            Severity::Info | Severity::Error | Severity::Fatal => MessageLevel::Error,
        };
        level >= self.settings().typed().client_min_messages
    }

    /// Sends a notice to the client, if its severity is asked for. The running calls are added to its context.
    pub fn notify(&self, severity: Severity, notice: SqlError) {
        self.statement.raised_notices.fetch_add(1, Ordering::Relaxed);
        if !self.is_sent(severity) {
            return;
        }
        if !self.statement.discards_notices.load(Ordering::Relaxed) {
            self.decline("the query raises a notice");
            // The exception for the next holder of a lock does not cover notices.
            self.interrupt.dependencies.require_all();
            let notice = self.statement.call_stack.lines(0).into_iter().fold(notice, SqlError::add_context);
            self.connection.notices.push(severity, &notice);
            // The connection then sends what it has for the client, this notice included.
            self.interrupt.announce_output();
        }
    }

    /// Runs work that the client has not asked for, and discards its notices.
    pub fn without_notices<T>(&self, work: impl FnOnce() -> T) -> T {
        let earlier = self.statement.discards_notices.swap(true, Ordering::Relaxed);
        let result = work();
        self.statement.discards_notices.store(earlier, Ordering::Relaxed);
        result
    }

    /// Runs work whose notices are discarded, and returns `None` if there were any.
    pub(crate) fn unless_notifying<T>(&self, work: impl FnOnce() -> Option<T>) -> Option<T> {
        let before = self.statement.raised_notices.load(Ordering::Relaxed);
        self.without_notices(work).filter(|_| self.statement.raised_notices.load(Ordering::Relaxed) == before)
    }

    /// Removes and returns the notices that have been queued since the last call.
    pub fn take_notices(&self) -> Vec<Notice> {
        self.connection.notices.take()
    }

    /// Takes the pending notices, for a caller that sends them while their statement runs. Returns `None` if there are
    /// notices that `SessionContext::may_answer` does not yet allow to be sent.
    pub fn take_notices_that_may_leave(&self) -> Option<Vec<Notice>> {
        self.connection.notices.take_if(|| self.may_answer())
    }
}
