//! Roles: CREATE, ALTER and DROP ROLE (USER, GROUP), and membership.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::scram;
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Oid, Role, class, denied_action, is_predefined};
use alluvium_syntax::ast::{
    AlterRole, CreateRole, DropRole, Ident, RoleAction, RoleAttribute, RoleOption, RoleOptionKind, RoleSpec,
};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{DataType, Datum};
use md5::{Digest, Md5};

use super::membership::{MembershipChange, MembershipOptions};
use crate::drop::missing;
use crate::transaction::DdlTransaction;

/// CREATE ROLE, USER or GROUP.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateRole) -> Result<()> {
    let name = statement.name.name.clone();
    if !work.has_create_role()? {
        return Err(denied_action("create role", "Only roles with the CREATEROLE attribute may create roles."));
    }
    refuse_reserved(&name)?;
    work.lock_name(0, &format!("role {name}"))?;
    if work.catalog.role_by_name(&name).is_some() {
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists")));
    }
    let settings = work.inherited_budget();
    let plain = Role { login: statement.is_user, settings, ..Role::plain(work.allocate_unique_oid()?, name) };
    let (role, members) = options(work, &statement.options, plain)?;
    work.require_attributes_of(&role)?;
    work.require_no_further_login(None, &role)?;
    let oid = role.oid;
    work.put(Object::Role(role))?;
    for group in members.of.iter().copied() {
        work.change_members(group, &[oid], MembershipChange::Grant(MembershipOptions::default()), None)?;
    }
    if !work.current_role()?.superuser {
        work.grant_to_creator(oid)?;
    }
    work.add_listed_members(oid, &members)
}

fn refuse_reserved(name: &str) -> Result<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
            .with_detail("Role names starting with \"pg_\" are reserved."));
    }
    Ok(())
}

/// Notes an option of a statement; 42601 if it has been given before.
pub(crate) fn note_option<'w>(given: &mut Vec<&'w str>, option: &'w str) -> Result<()> {
    if given.contains(&option) {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    given.push(option);
    Ok(())
}

/// The number after CONNECTION LIMIT; -1 is no limit.
pub(crate) fn connection_limit(limit: i64) -> Result<i32> {
    let valid = i32::try_from(limit).ok().filter(|limit| *limit >= -1);
    valid.ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {limit}")))
}

/// Memberships that CREATE and ALTER ROLE make.
#[derive(Default)]
struct Memberships {
    /// The roles that the created or altered role becomes a member of.
    of: Vec<Oid>,
    /// The roles that become members of the created or altered role. Each is flagged if it gets the admin option.
    members: Vec<(Oid, bool)>,
}

/// Applies role options.
fn options(work: &DdlTransaction<'_>, options: &[RoleOption], mut role: Role) -> Result<(Role, Memberships)> {
    let mut memberships = Memberships::default();
    let mut given = Vec::new();
    for option in options {
        match &option.kind {
            RoleOptionKind::Attribute(attribute, value) => {
                note_option(&mut given, attribute.sql())?;
                *match attribute {
                    RoleAttribute::Superuser => &mut role.superuser,
                    RoleAttribute::CreateDb => &mut role.create_db,
                    RoleAttribute::CreateRole => &mut role.create_role,
                    RoleAttribute::Inherit => &mut role.inherit,
                    RoleAttribute::Login => &mut role.login,
                    RoleAttribute::Replication => &mut role.replication,
                    RoleAttribute::BypassRls => &mut role.bypass_rls,
                } = *value;
            }
            RoleOptionKind::Password(text) => {
                note_option(&mut given, "PASSWORD")?;
                role.password = text.as_ref().map_or(Ok(None), |text| password(work, text, &role.name))?;
            }
            RoleOptionKind::ConnectionLimit(limit) => {
                note_option(&mut given, "CONNECTION LIMIT")?;
                role.connection_limit = connection_limit((*limit).into())?;
            }
            RoleOptionKind::ValidUntil(text) => {
                note_option(&mut given, "VALID UNTIL")?;
                role.valid_until_us = match alluvium_types::text::parse(text, DataType::TIMESTAMPTZ, work.context.eval)?
                {
                    Datum::Timestamptz(microseconds) => Some(microseconds),
                    other => return Err(SqlError::internal(format!("{other:?} is not a timestamptz"))),
                };
            }
            RoleOptionKind::InRoles(roles) => {
                note_option(&mut given, "IN ROLE")?;
                memberships.of = work.role_oids(roles)?;
            }
            RoleOptionKind::Members(roles) | RoleOptionKind::Admins(roles) => {
                let admin = matches!(option.kind, RoleOptionKind::Admins(_));
                note_option(&mut given, if admin { "ADMIN" } else { "ROLE" })?;
                memberships.members.extend(work.role_oids(roles)?.into_iter().map(|member| (member, admin)));
            }
            RoleOptionKind::SysId(_) => {
                work.notice(SqlState::SUCCESSFUL_COMPLETION, "SYSID can no longer be specified")
            }
        }
    }
    Ok((role, memberships))
}

impl DdlTransaction<'_> {
    /// Returns the name of a role, or its OID if it has been dropped.
    pub(super) fn role_name(&self, role: Oid) -> String {
        self.catalog.role(role).map_or_else(|| role.to_string(), |role| role.name.clone())
    }

    /// Resolves a list of roles. Fails with 42704 if one does not exist.
    pub(super) fn role_oids(&self, roles: &[RoleSpec]) -> Result<Vec<Oid>> {
        roles.iter().map(|role| Ok(self.role(role)?.oid)).collect()
    }

    /// Grants a new or altered role to the members that its statement lists.
    fn add_listed_members(&mut self, role: Oid, memberships: &Memberships) -> Result<()> {
        memberships.members.iter().try_for_each(|(member, is_admin)| {
            self.change_members(role, &[*member], MembershipChange::Grant(MembershipOptions::admin(*is_admin)), None)
        })
    }
}

/// The stored form of a role's password, by `password_encryption`; the empty one has none.
fn password(work: &DdlTransaction<'_>, text: &str, role: &str) -> Result<Option<String>> {
    /// The maximum length of a stored verifier, as in PostgreSQL.
    const MAX_VERIFIER_BYTES: usize = 512;
    if text.len() > MAX_VERIFIER_BYTES && scram::is_verifier(text) {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "encrypted password is too long")
            .with_detail(format!("Encrypted passwords must be no longer than {MAX_VERIFIER_BYTES} bytes.")));
    }
    if text.is_empty() || text == md5_hash("", role) || scram::is_verifier_of(text, "")? {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, "empty string is not a valid password, clearing password");
        return Ok(None);
    }
    if scram::is_verifier(text) {
        return Ok(Some(text.to_owned()));
    }
    let session = work.context.eval.caller()?;
    let method = session.setting("password_encryption");
    if scram::is_md5_hash(text) || method.is_ok_and(|method| method == "md5") {
        let message =
            "MD5 password hashes are deprecated, and work only under access rules with the method md5 or password";
        if !session.setting("md5_password_warnings").is_ok_and(|warns| warns == "off") {
            work.warning_of(SqlState::WARNING_DEPRECATED_FEATURE, message.to_owned());
        }
        if scram::is_md5_hash(text) {
            return Ok(Some(text.to_owned()));
        }
        return Ok(Some(md5_hash(text, role)));
    }
    let mut salt = [0; scram::SALT_BYTES];
    (work.context.random)(&mut salt);
    let iterations = session.setting("scram_iterations").ok().and_then(|count| count.parse().ok());
    scram::verifier(text, &salt, iterations.unwrap_or(scram::ITERATIONS)).map(Some)
}

fn md5_hash(password: &str, role: &str) -> String {
    let digest = Md5::new().chain_update(password).chain_update(role).finalize();
    digest.iter().fold("md5".to_owned(), |hash, byte| hash + &format!("{byte:02x}"))
}

/// ALTER ROLE … RENAME TO.
pub(crate) fn rename(work: &mut DdlTransaction<'_>, name: &str, to: &str) -> Result<()> {
    let mut role = lock(work, &RoleSpec::Name(Ident::new(name)))?;
    if role.oid == work.context.session_role {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
    }
    if role.oid == work.context.role {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "current user cannot be renamed"));
    }
    refuse_reserved(name)?;
    refuse_reserved(to)?;
    work.require_manager_of(&role, "rename")?;
    work.lock_name(0, &format!("role {to}"))?;
    if work.catalog.role_by_name(to).is_some() {
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{to}\" already exists")));
    }
    // The name is the salt of such a hash.
    if role.password.take_if(|stored| scram::is_md5_hash(stored)).is_some() {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, "MD5 password cleared because of role rename");
    }
    work.put(Object::Role(Role { name: to.to_owned(), ..role }))
}

/// Runs the forms of ALTER ROLE, USER or GROUP other than RENAME TO.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterRole) -> Result<()> {
    match (&statement.action, &statement.role) {
        (RoleAction::Setting { database, clause }, role) => {
            super::role_settings::alter(work, role.as_ref(), database.as_ref(), clause)
        }
        (_, None) => Err(SqlError::new(SqlState::SYNTAX_ERROR, "ALTER ROLE ALL takes only SET and RESET")),
        // This form needs no privilege, so it must take no lock.
        (RoleAction::Options(given), Some(role)) if given.is_empty() => work.require_may_alter(&*work.role(role)?, &[]),
        (RoleAction::Options(given), Some(role)) => {
            let role = lock_alterable(work, role)?;
            alter_options(work, &role, given)
        }
        (RoleAction::Members { remove, members }, Some(role)) => {
            let role = lock_alterable(work, role)?;
            work.require_may_alter_members(&role)?;
            let change = match remove {
                true => MembershipChange::Revoke { options: None, cascade: false },
                false => MembershipChange::Grant(MembershipOptions::default()),
            };
            work.change_members(role.oid, &work.role_oids(members)?, change, None)
        }
    }
}

/// Locks a role and returns its newest version. Fails with 42939 for a predefined role.
pub(super) fn lock_alterable(work: &mut DdlTransaction<'_>, role: &RoleSpec) -> Result<Role> {
    let role = lock(work, role)?;
    if is_predefined(role.oid) {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{}\" is reserved", role.name))
            .with_detail("Cannot alter reserved roles."));
    }
    Ok(role)
}

fn alter_options(work: &mut DdlTransaction<'_>, role: &Role, given: &[RoleOption]) -> Result<()> {
    work.require_may_alter(role, given)?;
    let (changed, memberships) = options(work, given, role.clone())?;
    if role.oid == BOOTSTRAP_ROLE_OID && !changed.superuser {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "permission denied to alter role")
            .with_detail("The bootstrap superuser must have the SUPERUSER attribute."));
    }
    work.require_no_further_login(Some(role), &changed)?;
    work.put(Object::Role(changed))?;
    work.add_listed_members(role.oid, &memberships)
}

fn lock(work: &mut DdlTransaction<'_>, role: &RoleSpec) -> Result<Role> {
    let oid = work.role(role)?.oid;
    work.lock(oid, alluvium_base::store::TableLockMode::AccessExclusive)?;
    work.refresh()?;
    Ok(Role::clone(&*work.role(role)?))
}

/// DROP ROLE, USER or GROUP.
pub(crate) fn drop(work: &mut DdlTransaction<'_>, statement: &DropRole) -> Result<()> {
    if !work.has_create_role()? {
        let detail =
            "Only roles with the CREATEROLE attribute and the ADMIN option on the target roles may drop roles.";
        return Err(denied_action("drop role", detail));
    }
    let mut dropped: Vec<Role> = Vec::new();
    for role in &statement.roles {
        let RoleSpec::Name(Ident { name, .. }) = role else {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "cannot use special role specifier in DROP ROLE",
            ));
        };
        if work.catalog.role_by_name(name).is_none() {
            missing(work, statement.if_exists, SqlState::UNDEFINED_OBJECT, "role", name)?;
            continue;
        }
        let role = lock(work, role)?;
        if role.oid == work.context.role {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        if role.oid == work.context.session_role {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "session user cannot be dropped"));
        }
        work.require_manager_of(&role, "drop")?;
        if role.oid == BOOTSTRAP_ROLE_OID || is_predefined(role.oid) {
            let message = format!("cannot drop role {name} because it is required by the database system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        work.dissolve_memberships(&role)?;
        if dropped.iter().all(|known| known.oid != role.oid) {
            dropped.push(role);
        }
    }
    // Dependencies are checked last, because one of the roles may have granted a membership to another.
    for role in dropped {
        let name = &role.name;
        // GRANT takes the locks of these two searches in the same order.
        let large_objects = work.large_objects_of_role(role.oid)?;
        let mut owned = work.settled_dependents_of_role(role.oid)?;
        owned.extend(large_objects);
        let schema = work.context.temporary.schema();
        let registry = work.context.manager.temporary();
        let elsewhere = work.context.changes.lock().owned_elsewhere(role.oid, schema, registry);
        owned.extend(elsewhere.iter().map(|object| format!("owner of {object}")));
        if !owned.is_empty() {
            let message = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(owned.join("\n")));
        }
        work.delete_comments(class::ROLE, role.oid)?;
        work.delete(ObjectKind::Role, role.oid)?;
    }
    Ok(())
}
