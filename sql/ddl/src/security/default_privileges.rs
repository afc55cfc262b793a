//! ALTER DEFAULT PRIVILEGES, and the initial privileges of new objects.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Acl, AclChange, Securable};
use alluvium_catalog::{DefaultPrivileges, Grant, Oid, Role};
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
    if kind == Securable::Schema && schemas != [0] {
        let message = "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS";
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    for role in roles {
        let name = work.catalog.role(role).map_or(String::new(), |role| role.name.clone());
        if !work.catalog.acts_as(work.context.role, role) && !work.catalog.can_set_role(work.context.role, role) {
            let message = format!("must be member of role \"{name}\"");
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

    /// The privileges that a new object of the current database begins with.
    pub fn initial_privileges(&self, kind: Securable, owner: Oid, schema: Oid) -> Result<Vec<Grant>> {
        let Some(role) = self.catalog.role(owner) else { return Ok(Vec::new()) };
        let database = self.context.database;
        let find = |schema: Oid| {
            let known =
                |known: &&DefaultPrivileges| known.database == database && known.schema == schema && known.kind == kind;
            role.default_privileges.iter().find(known)
        };
        let everywhere = find(0);
        let here = if schema == 0 { None } else { find(schema) };
        if everywhere.is_none() && here.is_none() {
            return Ok(Vec::new());
        }
        let mut acl = Acl::of(kind, owner, everywhere.map_or(&[], |found| &found.privileges), None);
        let added = Acl::of(Securable::Column, owner, here.map_or(&[], |found| &found.privileges), None);
        for entry in added.entries() {
            let change =
                AclChange { grantee: entry.grantee, grantor: entry.grantor, held: entry.held, options: entry.options };
            acl.grant(change, &|_, _| false)?;
        }
        Ok(if acl == Acl::of(kind, owner, &[], None) { Vec::new() } else { acl.grants(None) })
    }
}
