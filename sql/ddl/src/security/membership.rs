//! GRANT and REVOKE of membership in roles.
//!
//! Every membership has a grantor, and a chain of grantors with the ADMIN option leads from it to the bootstrap superuser.
//! `pg_dumpall` relies on that chain. A statement that would break the chain fails, or revokes the dependent memberships too.
//!
//! A membership is stored with its member, and is written under the member's lock. A second lock, on the list of a role's
//! members, keeps two transactions from breaking a chain together.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, DATABASE_OWNER_OID, Membership, Oid, Role, denied_action};
use alluvium_syntax::ast::{GrantRole, RoleAttribute};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::split_identifiers;

use super::role_rights::only_holders;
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

    fn applied_to(self, known: Membership) -> Membership {
        Membership {
            admin_option: self.admin.unwrap_or(known.admin_option),
            inherit_option: self.inherit.unwrap_or(known.inherit_option),
            set_option: self.set.unwrap_or(known.set_option),
            ..known
        }
    }
}

/// A change to the members of a role.
#[derive(Clone, Copy)]
pub(crate) enum MembershipChange {
    Grant(MembershipOptions),
    /// The removal of some options, or of the whole membership if `options` is `None`.
    Revoke {
        options: Option<MembershipOptions>,
        cascade: bool,
    },
}

/// `GRANT role TO role` and `REVOKE role FROM role`.
pub(crate) fn execute(work: &mut DdlTransaction<'_>, statement: &GrantRole) -> Result<()> {
    let options = MembershipOptions::of(statement)?;
    let change = if statement.revoke {
        MembershipChange::Revoke {
            options: (!statement.options.is_empty()).then_some(options),
            cascade: statement.cascade,
        }
    } else {
        MembershipChange::Grant(options)
    };
    let grantor = statement.grantor.as_ref().map(|role| work.role(role)).transpose()?.map(|role| role.oid);
    let members = work.role_oids(&statement.members)?;
    for role in &statement.roles {
        let role = work.role_named(&role.name)?.oid;
        work.change_members(role, &members, change, grantor)?;
    }
    Ok(())
}

/// Returns the memberships in a role, each with its member.
fn members_of(catalog: &Catalog, role: Oid) -> Vec<(Oid, Membership)> {
    let all = catalog.roles().flat_map(|member| member.member_of.iter().map(|found| (member.oid, *found)));
    all.filter(|(_, found)| found.role == role).collect()
}

/// Returns the roles that a chain of these memberships with the ADMIN option connects to the bootstrap superuser.
fn valid_grantors(members: &[(Oid, Membership)]) -> Result<BTreeSet<Oid>> {
    let mut grantors = BTreeSet::from([BOOTSTRAP_ROLE_OID]);
    let mut pending = vec![BOOTSTRAP_ROLE_OID];
    while let Some(grantor) = pending.pop() {
        alluvium_base::supervision::poll()?;
        let admins = members.iter().filter(|(_, found)| found.admin_option && found.grantor == grantor);
        pending.extend(admins.map(|(member, _)| *member).filter(|member| grantors.insert(*member)));
    }
    Ok(grantors)
}

fn concurrently_dropped(role: Oid) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role {role} was concurrently dropped"))
}

impl DdlTransaction<'_> {
    /// Grants or revokes `role`, if the current role may do so. `granted_by` is the grantor that the statement names.
    pub(super) fn change_members(
        &mut self,
        role: Oid,
        members: &[Oid],
        change: MembershipChange,
        granted_by: Option<Oid>,
    ) -> Result<()> {
        // The first check keeps a role without rights from waiting for the lock ahead of others.
        self.choose_grantor(role, change, granted_by)?;
        self.lock_members_of(role)?;
        let grantor = self.choose_grantor(role, change, granted_by)?;
        for member in members.iter().copied() {
            match change {
                MembershipChange::Grant(options) => self.add_member(role, member, options, grantor)?,
                MembershipChange::Revoke { options, .. } => self.remove_member(role, member, options, grantor)?,
            }
        }
        match change {
            MembershipChange::Grant(MembershipOptions { admin: Some(false), .. }) => {
                self.revoke_dependents(role, false)
            }
            MembershipChange::Grant(_) => Ok(()),
            MembershipChange::Revoke { cascade, .. } => self.revoke_dependents(role, cascade),
        }
    }

    /// Gives the current role the ADMIN option on a role that it has created, and the options of `createrole_self_grant`.
    pub(super) fn grant_to_creator(&mut self, role: Oid) -> Result<()> {
        let creator = self.context.role;
        let only_admin = MembershipOptions { admin: Some(true), inherit: Some(false), set: Some(false) };
        self.add_member(role, creator, only_admin, BOOTSTRAP_ROLE_OID)?;
        let setting = self.context.eval.caller()?.setting("createrole_self_grant")?;
        let words = split_identifiers(&setting, ',').expect("the setting has been checked");
        if words.is_empty() {
            return Ok(());
        }
        let has = |option: &str| Some(words.iter().any(|word| word.eq_ignore_ascii_case(option)));
        self.add_member(
            role,
            creator,
            MembershipOptions { admin: None, inherit: has("inherit"), set: has("set") },
            creator,
        )
    }

    /// Removes the memberships of a locked role and those in it, for DROP ROLE. The memberships that it has granted in
    /// other roles remain, and the caller must fail if there are any.
    pub(super) fn dissolve_memberships(&mut self, role: &Role) -> Result<()> {
        self.lock_members_of(role.oid)?;
        for administered in role.member_of.iter().filter(|found| found.admin_option) {
            self.lock_members_of(administered.role)?;
        }
        self.delete_memberships(role.oid, &|_| true)?;
        self.put(Object::Role(Role { member_of: Vec::new(), ..role.clone() }))
    }

    /// Revokes the memberships that these roles have granted, and those that depend on them, for DROP OWNED.
    pub(super) fn revoke_memberships_granted_by(&mut self, grantors: &[Oid]) -> Result<()> {
        let is_meant = |found: &Membership| found.grantor != BOOTSTRAP_ROLE_OID && grantors.contains(&found.grantor);
        let granted = self.catalog.roles().flat_map(|member| &member.member_of).filter(|found| is_meant(found));
        for role in granted.map(|found| found.role).collect::<BTreeSet<_>>() {
            self.lock_members_of(role)?;
            self.delete_memberships(role, &is_meant)?;
            self.revoke_dependents(role, true)?;
        }
        Ok(())
    }

    /// Returns the role in whose name the current role makes a change. Fails with 42501 if it may not make the change.
    fn choose_grantor(&self, role: Oid, change: MembershipChange, granted_by: Option<Oid>) -> Result<Oid> {
        let catalog = &self.catalog;
        let current = self.current_role()?;
        let name = &catalog.role(role).ok_or_else(|| concurrently_dropped(role))?.name;
        let is_grant = matches!(change, MembershipChange::Grant(_));
        if is_grant && role == DATABASE_OWNER_OID {
            let message = format!("role \"{name}\" cannot have explicit members");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let verb = if is_grant { "grant" } else { "revoke" };
        let refused = |detail: String| denied_action(&format!("{verb} role \"{name}\""), detail);
        let is_admin = |member: &Oid| {
            let mut own = catalog.role(*member).into_iter().flat_map(|member| &member.member_of);
            own.any(|found| found.role == role && found.admin_option)
        };
        let nearest = if current.superuser {
            BOOTSTRAP_ROLE_OID
        } else if catalog.is_superuser(role) {
            return Err(refused(only_holders(RoleAttribute::Superuser, verb)));
        } else {
            let detail = format!("Only roles with the ADMIN option on role \"{name}\" may {verb} this role.");
            catalog.inherited_roles(current.oid).into_iter().find(is_admin).ok_or_else(|| refused(detail))?
        };
        let Some(grantor) = granted_by else { return Ok(nearest) };
        let grantor_name = self.role_name(grantor);
        let action = if is_grant { "grant privileges as" } else { "revoke privileges granted by" };
        let detail = if !catalog.acts_as(current.oid, grantor) {
            format!("Only roles with privileges of role \"{grantor_name}\" may {action} this role.")
        } else if is_grant && grantor != BOOTSTRAP_ROLE_OID && !is_admin(&grantor) {
            format!("The grantor must have the ADMIN option on role \"{name}\".")
        } else {
            return Ok(grantor);
        };
        Err(denied_action(&format!("{action} role \"{grantor_name}\""), detail))
    }

    fn lock_members_of(&mut self, role: Oid) -> Result<()> {
        self.lock_name(0, &format!("members of role {role}"))
    }

    /// Locks a role, and returns its newest definition. Returns `None` if it has been dropped meanwhile.
    fn lock_member(&mut self, member: Oid) -> Result<Option<Role>> {
        self.lock(member, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        Ok(self.catalog.role(member).map(|found| Role::clone(found)))
    }

    fn add_member(&mut self, role: Oid, member: Oid, options: MembershipOptions, grantor: Oid) -> Result<()> {
        let mut member = self.lock_member(member)?.ok_or_else(|| concurrently_dropped(member))?;
        if member.oid == DATABASE_OWNER_OID {
            let message = format!("role \"{}\" cannot be a member of any role", member.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if self.catalog.is_member(role, member.oid) {
            let message = format!("role \"{}\" is a member of role \"{}\"", self.role_name(role), member.name);
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        if options.admin == Some(true) && grantor != BOOTSTRAP_ROLE_OID {
            let mut others = members_of(&self.catalog, role);
            others.retain(|(other, _)| *other != member.oid);
            if member.oid == BOOTSTRAP_ROLE_OID || !valid_grantors(&others)?.contains(&grantor) {
                let message = "ADMIN option cannot be granted back to your own grantor";
                return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
            }
        }
        match member.member_of.iter_mut().find(|found| found.role == role && found.grantor == grantor) {
            Some(known) if options.applied_to(*known) == *known => {
                self.notice(SqlState::SUCCESSFUL_COMPLETION, self.grant_message(&member, "already", role, grantor));
                return Ok(());
            }
            Some(known) => *known = options.applied_to(*known),
            None => {
                let new = Membership::new(self.allocate_oid()?, role, grantor);
                member.member_of.push(options.applied_to(Membership { inherit_option: member.inherit, ..new }));
            }
        }
        self.put(Object::Role(member))
    }

    fn remove_member(
        &mut self,
        role: Oid,
        member: Oid,
        options: Option<MembershipOptions>,
        grantor: Oid,
    ) -> Result<()> {
        let Some(mut member) = self.lock_member(member)? else { return Ok(()) };
        let Some(at) = member.member_of.iter().position(|found| found.role == role && found.grantor == grantor) else {
            self.warning(self.grant_message(&member, "not", role, grantor));
            return Ok(());
        };
        match options {
            Some(options) => member.member_of[at] = options.applied_to(member.member_of[at]),
            None => _ = member.member_of.remove(at),
        }
        self.put(Object::Role(member))
    }

    /// Returns the message that a member has `already` been granted a role, or has `not`.
    fn grant_message(&self, member: &Role, adverb: &str, role: Oid, grantor: Oid) -> String {
        let role = self.role_name(role);
        let grantor = self.role_name(grantor);
        format!(
            "role \"{}\" has {adverb} been granted membership in role \"{role}\" by role \"{grantor}\"",
            member.name
        )
    }

    /// Revokes the memberships in a role whose grantors have lost the ADMIN option. Without `cascade`, they cause error 2BP01.
    fn revoke_dependents(&mut self, role: Oid, cascade: bool) -> Result<()> {
        let members = members_of(&self.catalog, role);
        let grantors = valid_grantors(&members)?;
        let is_dependent = |found: &Membership| !grantors.contains(&found.grantor);
        if !cascade && members.iter().any(|(_, found)| is_dependent(found)) {
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist")
                .with_hint("Use CASCADE to revoke them too."));
        }
        self.delete_memberships(role, &is_dependent)
    }

    /// Deletes some memberships in a role whose list of members is locked.
    fn delete_memberships(&mut self, role: Oid, is_meant: &dyn Fn(&Membership) -> bool) -> Result<()> {
        for (member, membership) in members_of(&self.catalog, role) {
            if is_meant(&membership)
                && let Some(mut member) = self.lock_member(member)?
            {
                member.member_of.retain(|found| *found != membership);
                self.put(Object::Role(member))?;
            }
        }
        Ok(())
    }
}
