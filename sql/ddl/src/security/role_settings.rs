//! ALTER ROLE … SET and RESET, for one role or all roles, in one database or all databases.
//!
//! A role's settings for a database are stored in the role's row, so DROP DATABASE must remove them. It is ordered with their
//! writers by the lock on references to the database, which both take before the lock of any role. The database's own lock is
//! not used, because every role could then hold up ALTER DATABASE.

use alluvium_base::error::Result;
use alluvium_base::store::{RowLockMode, TableLockMode};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Oid, Role, denied_action};
use alluvium_syntax::ast::{Ident, RoleSpec, SettingClause};

use crate::databases::{database, stored_settings, system};
use crate::transaction::DdlTransaction;

/// Runs the statement. `None` stands for all roles, or for all databases.
pub(super) fn alter(
    work: &mut DdlTransaction<'_>,
    role: Option<&RoleSpec>,
    within: Option<&Ident>,
    clause: &SettingClause,
) -> Result<()> {
    let Some(role) = role else { return alter_all(work, within, clause) };
    let within = within.map(|named| keep_database(work, &named.name)).transpose()?;
    let mut role = super::role::lock_alterable(work, role)?;
    if role.oid != work.context.role {
        work.require_manager_of(&role, "alter")?;
    }
    let budget_right = within.is_none().then(|| work.require_may_change_budget(&role));
    let stored = match within {
        Some(oid) => role.database_settings.entry(oid).or_default(),
        None => &mut role.settings,
    };
    stored_settings::change_with_budget(work, stored, clause, budget_right)?;
    role.database_settings.retain(|_, stored| !stored.is_empty());
    work.put(Object::Role(role))
}

fn alter_all(work: &mut DdlTransaction<'_>, within: Option<&Ident>, clause: &SettingClause) -> Result<()> {
    if let Some(Ident { name, .. }) = within {
        let mut found = database::lock(work, name)?.ok_or_else(|| database::undefined(name))?;
        stored_settings::change(work, &mut found.settings, clause)?;
        return work.put(Object::Database(found));
    }
    if !work.current_role()?.superuser {
        return Err(denied_action(
            "alter setting",
            "Only roles with the SUPERUSER attribute may alter settings globally.",
        ));
    }
    let mut settings = system::lock(work)?;
    stored_settings::change_with_budget(work, &mut settings.of_all_roles, clause, Some(Ok(())))?;
    work.put(Object::SystemSettings(settings))
}

/// Looks up a database, and protects it from DROP DATABASE until the transaction ends.
fn keep_database(work: &mut DdlTransaction<'_>, name: &str) -> Result<Oid> {
    work.require_primary()?;
    let oid = work.catalog.database_by_name(name).ok_or_else(|| database::undefined(name))?.oid;
    work.lock_references_to(oid, RowLockMode::KeyShare)?;
    work.refresh()?;
    work.catalog.database(oid).map(|_| oid).ok_or_else(|| database::undefined(name))
}

/// Removes the settings that roles have for a database that is being dropped.
pub(crate) fn forget_database(work: &mut DdlTransaction<'_>, database: Oid) -> Result<()> {
    work.lock_references_to(database, RowLockMode::Exclusive)?;
    work.refresh()?;
    let roles = work.catalog.roles().filter(|role| role.database_settings.contains_key(&database));
    for oid in roles.map(|role| role.oid).collect::<Vec<_>>() {
        work.lock(oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        // The role may have been dropped during the wait.
        let Some(role) = work.catalog.role(oid) else { continue };
        let mut role = Role::clone(role);
        role.database_settings.remove(&database);
        work.put(Object::Role(role))?;
    }
    Ok(())
}
