//! GRANT and REVOKE of membership in roles.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{DATABASE_OWNER_OID, Membership, Oid, Role};
use alluvium_syntax::ast::GrantRole;

use crate::transaction::DdlTransaction;

/// `GRANT role TO role` and `REVOKE role FROM role`. As in PostgreSQL 15, no membership depends on another, so CASCADE and
/// RESTRICT mean the same.
pub(crate) fn execute(work: &mut DdlTransaction<'_>, statement: &GrantRole) -> Result<()> {
    let grant = !statement.revoke;
    for (option, value) in &statement.options {
        match option.name.as_str() {
            "admin" if *value == grant => {}
            "admin" => return Err(SqlError::unsupported("WITH ADMIN FALSE")),
            // Dumps of PostgreSQL 16 and later write out what a membership has anyway.
            "set" if grant && *value => {}
            "inherit"
                if grant
                    && statement
                        .members
                        .iter()
                        .all(|member| work.role(member).is_ok_and(|member| member.inherit == *value)) => {}
            name @ ("inherit" | "set") => {
                return Err(SqlError::unsupported(format!("the {} option of a membership", name.to_uppercase())));
            }
            name => return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized role option \"{name}\""))),
        }
    }
    let admin = statement.options.iter().any(|(option, _)| option.name == "admin");
    let grantor =
        statement.grantor.as_ref().map_or(Ok(work.context.role), |role| work.role(role).map(|role| role.oid))?;
    if grant && grantor != work.context.role {
        work.current_role()?.require_superuser("must be superuser to set grantor")?;
    }
    for role in &statement.roles {
        let role = work.role_named(&role.name)?;
        work.require_admin_of(&role)?;
        for member in &statement.members {
            let member = work.role(member)?.oid;
            work.lock(member, TableLockMode::AccessExclusive)?;
            work.refresh()?;
            match grant {
                true => work.add_member(role.oid, member, admin, grantor)?,
                false => work.remove_member(role.oid, member, admin)?,
            }
        }
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// 42501 unless the current role may grant membership in `role`: for a superuser another superuser, for others also
    /// roles with CREATEROLE or the admin option.
    pub fn require_admin_of(&self, role: &Role) -> Result<()> {
        let current = self.current_role()?;
        if role.superuser {
            return current.require_superuser("must be superuser to alter superusers");
        }
        if current.create_role || self.catalog.is_admin_of(current.oid, role.oid) {
            return Ok(());
        }
        let message = format!("must have admin option on role \"{}\"", role.name);
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Makes `member` a member of `role`.
    pub fn add_member(&mut self, role: Oid, member: Oid, admin_option: bool, grantor: Oid) -> Result<()> {
        let catalog = &self.catalog;
        let name = |oid: Oid| catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone());
        let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        if role == DATABASE_OWNER_OID {
            return invalid(format!("role \"{}\" cannot have explicit members", name(role)));
        }
        if member == DATABASE_OWNER_OID {
            return invalid(format!("role \"{}\" cannot be a member of any role", name(member)));
        }
        if catalog.is_member(role, member) {
            return invalid(format!("role \"{}\" is a member of role \"{}\"", name(role), name(member)));
        }
        let Some(found) = catalog.role(member) else { return Err(SqlError::internal("a role no longer exists")) };
        let mut changed = Role::clone(found);
        match changed.member_of.iter_mut().find(|membership| membership.role == role) {
            Some(known) if known.admin_option || !admin_option => {
                let message = format!("role \"{}\" is already a member of role \"{}\"", name(member), name(role));
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
                return Ok(());
            }
            Some(known) => (known.admin_option, known.grantor) = (true, grantor),
            None => changed.member_of.push(Membership { role, admin_option, grantor }),
        }
        self.put(Object::Role(changed))
    }

    /// Takes a membership, or only its admin option, away.
    pub fn remove_member(&mut self, role: Oid, member: Oid, option_only: bool) -> Result<()> {
        let Some(found) = self.catalog.role(member) else { return Ok(()) };
        let mut changed = Role::clone(found);
        if !changed.member_of.iter().any(|of| of.role == role) {
            let name = |oid: Oid| self.catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone());
            self.warning(format!("role \"{}\" is not a member of role \"{}\"", name(member), name(role)));
            return Ok(());
        }
        match option_only {
            true => changed.member_of.iter_mut().filter(|of| of.role == role).for_each(|of| of.admin_option = false),
            false => changed.member_of.retain(|membership| membership.role != role),
        }
        self.put(Object::Role(changed))
    }
}
