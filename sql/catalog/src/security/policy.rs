//! Row-level security: the policies of a table, and the roles that are subject to them.

use alluvium_base::error::{Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

use super::acl::PUBLIC_ROLE;
use crate::reach::CatalogAccess;
use crate::stored::Definition;
use crate::{Catalog, Oid, Table};

/// The row-level security of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSecurity {
    /// Whether the policies apply. A row that no permissive policy admits is then denied.
    pub enabled: bool,
    /// Whether the policies also apply to the table's owner.
    pub forced: bool,
    /// The table's policies, sorted by name.
    pub policies: Vec<Policy>,
}

/// A row of `pg_policy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// `pg_policy.oid`
    pub oid: Oid,
    /// The policy's name, which is unique within its table.
    pub name: String,
    /// The statements that the policy applies to.
    pub command: PolicyCommand,
    /// Whether the policy is restrictive. A row must satisfy all restrictive policies and at least one permissive
    /// policy.
    pub restrictive: bool,
    /// The roles that the policy applies to. If PUBLIC is listed, it is the only entry.
    pub roles: Vec<Oid>,
    /// The condition on existing rows (see [`Definition::condition`]).
    pub using: Option<Definition>,
    /// The condition on new rows. Without one, `using` applies to them.
    pub check: Option<Definition>,
}

/// The statements that a policy applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

impl Policy {
    /// Returns the policy's conditions.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.using.iter().chain(&self.check)
    }
}

impl Catalog {
    /// Whether the policies of a table restrict a role.
    pub fn is_subject_to_policies(&self, role: Oid, table: &Table) -> bool {
        let security = &table.row_security;
        security.enabled
            && !self.role(role).is_some_and(|role| role.superuser || role.bypass_rls)
            && (security.forced || !self.acts_as(role, table.owner))
    }

    /// Returns whether a table's policies restrict a role in a session's statement, like
    /// [`Catalog::is_subject_to_policies`]. Fails with 42501 if they do and `row_security` is off.
    pub fn applies_policies(&self, role: Oid, table: &Table, session: &dyn CatalogAccess) -> Result<bool> {
        if !self.is_subject_to_policies(role, table) {
            return Ok(false);
        }
        if self.past.as_ref().is_some_and(|refused| refused.contains(&table.oid)) {
            let message = format!("the policies of table \"{}\" cannot be applied as of that time", table.name);
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_detail("They use a column, view or function that has been created or changed since."));
        }
        if session.setting("row_security")? == "on" {
            return Ok(true);
        }
        let message = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
        let error = SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
        if self.acts_as(role, table.owner) {
            let hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY.";
            return Err(error.with_hint(hint));
        }
        Err(error)
    }

    /// The policies of a table for a role and a command, by name.
    pub fn policies_for<'a>(&self, role: Oid, table: &'a Table, command: PolicyCommand) -> Vec<&'a Policy> {
        // A superuser has the rights of every role, but is never subject to policies.
        let is_for_role = |policy: &Policy| policy.roles.iter().any(|to| *to == PUBLIC_ROLE || self.acts_as(role, *to));
        let applies = |policy: &&Policy| [PolicyCommand::All, command].contains(&policy.command) && is_for_role(policy);
        table.row_security.policies.iter().filter(applies).collect()
    }
}
