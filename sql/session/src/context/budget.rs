//! The entry of a session into the budget of its login role. A service enforces the budget.

use alluvium_base::error::Result;
use alluvium_base::memory::{self, LARGE_BYTES};
use alluvium_catalog::Catalog;

use super::SessionContext;

/// The form of the work of a session that enters a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// The session runs one statement after another.
    Statements,
    /// The session's work has no end, so the limits on the number and the time of statements do not apply to it.
    Continuous,
}

impl SessionContext {
    /// Makes the session subject to the budgets of its login role and its branch, until it ends. Only a background session needs this
    /// call, and its interrupt must serve no other session.
    pub fn enter_budget(&self, workload: Workload) -> Result<()> {
        let catalog = self.server.catalogs.committed(self.database)?;
        self.server.services.iter().for_each(|service| service.enter_budget(self, &catalog, workload));
        self.follow_budget(&catalog);
        Ok(())
    }

    /// Tells the budget how much memory outlives the transaction, in settings, prepared statements, cursors and advisory locks.
    #[inline]
    pub(super) fn report_kept_memory(&self) {
        self.interrupt.budget.report_kept_bytes(|| {
            let settings_bytes = self.settings().memory_bytes();
            let statements_bytes = self.connection.named_statements.lock().memory_bytes();
            let locks_bytes = self.connection.advisory_locks.memory_bytes();
            settings_bytes + statements_bytes + locks_bytes + self.connection.portals.memory_bytes()
        });
    }

    /// Fails with 53200 if the budget has no room for a further setting, prepared statement, cursor or advisory lock.
    ///
    /// Other memory is examined at a poll of the interrupt, but a short statement may end without another poll.
    pub(crate) fn check_room_to_keep(&self) -> Result<()> {
        // Only a session with a memory budget counts what it keeps.
        if self.interrupt.budget.kept_bytes() < LARGE_BYTES {
            return Ok(());
        }
        // This is the smallest reservation that is compared with the budget.
        memory::reserve(LARGE_BYTES).map(drop)
    }

    /// Returns whether the login role has a budget.
    pub(crate) fn has_budget(&self) -> Result<bool> {
        let catalog = self.catalog()?;
        Ok(catalog
            .role(self.login_role.oid)
            .is_some_and(|role| alluvium_settings::budget::of_role(&catalog, role).is_some()))
    }

    /// Returns whether another session waits for a lock that this session holds.
    pub(crate) fn holds_awaited_lock(&self) -> bool {
        self.server.store.awaited_locks().iter().any(|lock| lock.holders.contains(&self.interrupt.process()))
    }

    /// Takes up the budgets of a committed catalog.
    pub(crate) fn follow_budget(&self, catalog: &Catalog) {
        self.server.services.iter().for_each(|service| service.follow_budgets(catalog));
        if let Some(role) = catalog.role(self.login_role.oid) {
            self.settings().show_budget(catalog, role);
        }
    }
}
