//! The rights to budgets. A role with a budget can change no budget, and cannot get itself another login.

use alluvium_base::error::Result;
use alluvium_catalog::{Oid, Role, denied_action};
use alluvium_settings::budget;

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Returns the session user or the current role if it has a budget, unless the current role is a superuser.
    fn budgeted_actor(&self) -> Option<&Role> {
        if self.catalog.is_superuser(self.context.role) {
            return None;
        }
        let actors = [self.context.session_role, self.context.role].into_iter();
        let mut actors = actors.filter_map(|oid| self.catalog.role(oid));
        actors.find(|role| budget::of_role(&self.catalog, role).is_some()).map(|role| &**role)
    }

    /// Fails with 42501 unless the statement may change the budget of `role`.
    pub(super) fn require_may_change_budget(&self, role: &Role) -> Result<()> {
        if self.budgeted_actor().is_some() {
            return Err(denied_action("alter role", "A role that has a budget may not change any budget."));
        }
        self.require_manager_of(role, "alter")
    }

    /// Fails with 42501 if a role with a budget gives another role the means to log in. Each login role has a budget of its own, so
    /// that would multiply the budget. `before` is `None` for a new role.
    pub(super) fn require_no_further_login(&self, before: Option<&Role>, after: &Role) -> Result<()> {
        let is_unchanged = |before: &Role| before.login && before.password == after.password;
        let is_new_login = after.login && after.oid != self.context.session_role && !before.is_some_and(is_unchanged);
        if is_new_login && self.budgeted_actor().is_some() {
            let action = if before.is_some() { "alter role" } else { "create role" };
            let detail = "A role that has a budget may not give another role the LOGIN attribute or a password.";
            return Err(denied_action(action, detail));
        }
        Ok(())
    }

    /// Fails with 42501 if a session with a budget defines a subscription of another role, whose worker would not use that budget.
    pub(crate) fn require_subscription_within_budget(&self, owner: Oid) -> Result<()> {
        if self.budgeted_actor().is_some_and(|actor| actor.oid != owner) {
            let detail = "A role that has a budget may define only the subscriptions that it owns itself.";
            return Err(denied_action("define subscription", detail));
        }
        Ok(())
    }

    /// Returns the settings with which a new role begins: the budget of its creator. A role needs no login to own a subscription.
    pub(super) fn inherited_budget(&self) -> Vec<(String, String)> {
        let settings = self.budgeted_actor().into_iter().flat_map(|creator| &creator.settings);
        settings.filter(|(name, _)| budget::is_budget(name)).cloned().collect()
    }
}
