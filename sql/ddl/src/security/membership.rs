//! GRANT and REVOKE of membership in roles.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{DATABASE_OWNER_OID, Membership, Oid, Role};
use alluvium_syntax::ast::GrantRole;

use crate::transaction::DdlTransaction;

/// The options that a statement sets on a role membership. Other options keep their values.
#[derive(Clone, Copy, Default)]
pub(crate) struct MembershipOptions {
    admin: Option<bool>,
    inherit: Option<bool>,
    set: Option<bool>,
}

impl MembershipOptions {
    /// WITH ADMIN OPTION, or no option.
    pub(crate) fn admin(is_admin: bool) -> Self {
        Self { admin: is_admin.then_some(true), ..Self::default() }
    }

    fn of(statement: &GrantRole) -> Result<Self> {
        let mut options = Self::default();
        for (option, value) in &statement.options {
            let slot = match option.name.as_str() {
                "admin" => &mut options.admin,
                "inherit" => &mut options.inherit,
                "set" => &mut options.set,
                name => {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized role option \"{name}\"")));
                }
            };
            *slot = Some(*value);
        }
        Ok(options)
    }

    fn applied_to(self, known: Membership, member: &Role) -> Membership {
        Membership {
            admin_option: self.admin.unwrap_or(known.admin_option),
            inherit_option: match self.inherit {
                // Dumps of PostgreSQL 16 and later write this out for every membership. It stays one that version 15 can describe.
                Some(true) if member.inherit => None,
                given => given.or(known.inherit_option),
            },
            forbids_set: self.set.map_or(known.forbids_set, |may_set| !may_set),
            ..known
        }
    }
}

/// `GRANT role TO role` and `REVOKE role FROM role`. As in PostgreSQL 15, no membership depends on another, so CASCADE and
/// RESTRICT mean the same.
pub(crate) fn execute(work: &mut DdlTransaction<'_>, statement: &GrantRole) -> Result<()> {
    let grant = !statement.revoke;
    let options = MembershipOptions::of(statement)?;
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
                true => work.add_member(role.oid, member, options, grantor)?,
                false => work.remove_member(role.oid, member, (!statement.options.is_empty()).then_some(options))?,
            }
        }
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Fails with 42501 unless the current role may grant membership in `role`. Only a superuser may grant a superuser
    /// role. For other roles, CREATEROLE or the admin option also suffices.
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
    pub(crate) fn add_member(
        &mut self,
        role: Oid,
        member: Oid,
        options: MembershipOptions,
        grantor: Oid,
    ) -> Result<()> {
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
            Some(known) if options.applied_to(*known, found) == *known => {
                let message = format!("role \"{}\" is already a member of role \"{}\"", name(member), name(role));
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
                return Ok(());
            }
            Some(known) => *known = Membership { grantor, ..options.applied_to(*known, found) },
            None => changed.member_of.push(options.applied_to(Membership::new(role, grantor), found)),
        }
        self.put(Object::Role(changed))
    }

    /// Takes a membership, or only some of its options, away.
    pub(crate) fn remove_member(&mut self, role: Oid, member: Oid, options: Option<MembershipOptions>) -> Result<()> {
        let Some(found) = self.catalog.role(member) else { return Ok(()) };
        let mut changed = Role::clone(found);
        if !changed.member_of.iter().any(|of| of.role == role) {
            let name = |oid: Oid| self.catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone());
            self.warning(format!("role \"{}\" is not a member of role \"{}\"", name(member), name(role)));
            return Ok(());
        }
        match options {
            Some(options) => changed
                .member_of
                .iter_mut()
                .filter(|of| of.role == role)
                .for_each(|of| *of = options.applied_to(*of, found)),
            None => changed.member_of.retain(|membership| membership.role != role),
        }
        self.put(Object::Role(changed))
    }
}
