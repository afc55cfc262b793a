//! ALTER DEFAULT PRIVILEGES.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Acl, Securable};
use alluvium_catalog::{DefaultPrivileges, Oid, Role};
use alluvium_syntax::ast::AlterDefaultPrivileges;

use super::privilege::Change;
use crate::transaction::DdlTransaction;

/// `ALTER DEFAULT PRIVILEGES [FOR ROLE …] [IN SCHEMA …] GRANT … | REVOKE …`.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterDefaultPrivileges) -> Result<()> {
    let roles: Vec<Oid> = match statement.roles.as_slice() {
        [] => vec![work.context.role],
        roles => roles.iter().map(|role| Ok(work.role(role)?.oid)).collect::<Result<_>>()?,
    };
    let schemas: Vec<Oid> = match statement.schemas.as_slice() {
        [] => vec![0],
        schemas => schemas.iter().map(|schema| work.schema(&schema.name)).collect::<Result<_>>()?,
    };
    let (change, kind) = Change::of_defaults(work, &statement.grant)?;
    if matches!(kind, Securable::Schema | Securable::LargeObject) && schemas != [0] {
        let message = format!("cannot use IN SCHEMA clause when using GRANT/REVOKE ON {}S", kind.word().to_uppercase());
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    for role in roles {
        if !work.catalog.acts_as(work.context.role, role) {
            let message = "permission denied to change default privileges";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        work.lock(role, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        for schema in schemas.iter().copied() {
            alter_one(work, role, schema, kind, &change)?;
        }
    }
    Ok(())
}

fn alter_one(work: &mut DdlTransaction<'_>, role: Oid, schema: Oid, kind: Securable, change: &Change) -> Result<()> {
    let found = work.catalog.role(role).ok_or_else(|| SqlError::internal("a locked role no longer exists"))?;
    let mut changed = Role::clone(found);
    let database = work.context.database;
    let same = |known: &DefaultPrivileges| known.database == database && known.schema == schema && known.kind == kind;
    let stored = changed.default_privileges.iter().find(|known| same(known)).map(|known| known.privileges.clone());
    // In one schema only additions are kept, so that list begins empty.
    let as_kind = if schema == 0 { kind } else { Securable::Column };
    let mut acl = Acl::of(as_kind, role, &stored.unwrap_or_default(), None);
    change.change_defaults(work, kind, role, &mut acl)?;
    changed.default_privileges.retain(|known| !same(known));
    let mut privileges = acl.grants(None);
    privileges.retain(|grant| schema == 0 || !grant.privileges.is_empty());
    changed.default_privileges.push(DefaultPrivileges { database, schema, kind, privileges });
    forget_defaults(&mut changed);
    work.put(Object::Role(changed))
}

/// Removes a role's default privilege entries that only restate the built-in defaults.
pub(crate) fn forget_defaults(role: &mut Role) {
    let owner = role.oid;
    role.default_privileges.retain(|defaults| {
        let kind = if defaults.schema == 0 { defaults.kind } else { Securable::Column };
        Acl::of(kind, owner, &defaults.privileges, None) != Acl::of(kind, owner, &[], None)
    });
}

impl DdlTransaction<'_> {
    /// Drops the default privileges of a schema.
    pub fn forget_defaults_in(&mut self, schema: Oid) -> Result<()> {
        let database = self.context.database;
        let here = |known: &DefaultPrivileges| known.database == database && known.schema == schema;
        self.forget_defaults_where(here)
    }

    /// Removes the matching default privileges of all roles.
    pub fn forget_defaults_where(&mut self, here: impl Fn(&DefaultPrivileges) -> bool + Copy) -> Result<()> {
        let with_some = |role: &&Arc<Role>| role.default_privileges.iter().any(here);
        for role in self.catalog.roles().filter(with_some).cloned().collect::<Vec<_>>() {
            let mut changed = Role::clone(&role);
            changed.default_privileges.retain(|known| !here(known));
            self.put(Object::Role(changed))?;
        }
        Ok(())
    }
}
