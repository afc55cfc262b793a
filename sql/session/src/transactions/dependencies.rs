//! The session's part of the rule for commits that are not durable yet: its answers wait for the commits on which they rest.
//!
//! The store records these commits in the session's [`SessionDependencies`](alluvium_base::store::SessionDependencies). The rule
//! and its one exception are described in `compute/engine/src/dependency/mod.rs`.

use std::pin::Pin;

use alluvium_base::error::Result;

use crate::SessionContext;

impl SessionContext {
    /// Whether the answers that the session has produced so far may leave the server.
    #[inline]
    pub fn may_answer(&self) -> bool {
        self.interrupt.dependencies.required() <= self.server.store.visible_lsn()
    }

    /// Whether all commits that the session has seen are visible, so that its answers need no exception to leave.
    #[inline]
    pub fn has_seen_only_visible(&self) -> bool {
        self.interrupt.dependencies.seen() <= self.server.store.visible_lsn()
    }

    /// Resolves when the answers that the session has produced so far may leave the server. If it fails, they must not leave.
    ///
    /// Errors are as for [`Store::wait_visible`](alluvium_base::store::Store::wait_visible).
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
}
