//! Roles: CREATE, ALTER and DROP ROLE (USER, GROUP), and membership.

use super::CommandTag;
use super::drop::missing;
use super::syntax::Words;
use super::work::Work;
use crate::catalog::object::{Object, ObjectKind};
use crate::catalog::{BOOTSTRAP_ROLE_OID, Oid, Role, class, is_predefined};
use crate::error::{Result, SqlError, SqlState};
use crate::scram;
use crate::types::{DataType, Datum};

/// CREATE ROLE, USER or GROUP; the words stand behind the kind.
pub(super) fn create(work: &mut Work<'_>, words: &mut Words, login: bool) -> Result<CommandTag> {
    let name = words.name()?;
    work.require_superuser_or(|role| role.create_role, "permission denied to create role")?;
    refuse_reserved(&name)?;
    work.lock_name(0, &format!("role {name}"))?;
    if work.catalog.role_by_name(&name).is_some() {
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists")));
    }
    let plain = Role { login, ..Role::plain(work.allocate_oid()?, name) };
    words.take(&["with"]);
    let (role, members) = options(work, words, plain)?;
    let creator = work.current_role()?;
    for (wanted, what) in
        [(role.superuser, "superusers"), (role.replication, "replication users"), (role.bypass_rls, "bypassrls users")]
    {
        if wanted {
            creator.require_superuser(&format!("must be superuser to create {what}"))?;
        }
    }
    let oid = role.oid;
    work.put(Object::Role(role))?;
    work.join(oid, &members)?;
    Ok(CommandTag("CREATE ROLE".into()))
}

fn refuse_reserved(name: &str) -> Result<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
            .with_detail("Role names starting with \"pg_\" are reserved."));
    }
    if matches!(name, "public" | "none" | "current_user" | "current_role" | "session_user") {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
    }
    Ok(())
}

/// Notes an option of a statement; 42601 if it has been given before.
pub(super) fn note_option<'w>(given: &mut Vec<&'w str>, option: &'w str) -> Result<()> {
    if given.contains(&option) {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    given.push(option);
    Ok(())
}

/// The number after CONNECTION LIMIT; -1 is no limit.
pub(super) fn connection_limit(words: &mut Words) -> Result<i32> {
    let limit = words.integer()?;
    let valid = i32::try_from(limit).ok().filter(|limit| *limit >= -1);
    valid.ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {limit}")))
}

/// Memberships that CREATE and ALTER ROLE make.
#[derive(Default)]
struct Memberships {
    /// Roles that it becomes a member of.
    of: Vec<Oid>,
    /// Roles that become members of it, each with whether it gets the admin option.
    members: Vec<(Oid, bool)>,
}

/// Applies role options.
fn options(work: &Work<'_>, words: &mut Words, mut role: Role) -> Result<(Role, Memberships)> {
    let mut memberships = Memberships::default();
    let (exists, mut given) = (work.catalog.role(role.oid).is_some(), Vec::new());
    while !words.is_end() {
        if words.peek("unencrypted") {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "UNENCRYPTED PASSWORD is no longer supported"));
        }
        if exists && ["in", "role", "admin", "sysid"].iter().any(|word| words.peek(word)) {
            return Err(words.error());
        }
        let Some(word) = words.take_any(&[
            "superuser",
            "nosuperuser",
            "createdb",
            "nocreatedb",
            "createrole",
            "nocreaterole",
            "inherit",
            "noinherit",
            "login",
            "nologin",
            "replication",
            "noreplication",
            "bypassrls",
            "nobypassrls",
            "encrypted",
            "password",
            "connection",
            "valid",
            "in",
            "role",
            "user",
            "admin",
            "sysid",
        ]) else {
            return Err(words.error());
        };
        let yes = !word.starts_with("no");
        let option = word.trim_start_matches("no");
        note_option(&mut given, if option == "encrypted" { "password" } else { option })?;
        match option {
            "superuser" => role.superuser = yes,
            "createdb" => role.create_db = yes,
            "createrole" => role.create_role = yes,
            "inherit" => role.inherit = yes,
            "login" => role.login = yes,
            "replication" => role.replication = yes,
            "bypassrls" => role.bypass_rls = yes,
            "encrypted" => {
                words.expect(&["password"])?;
                role.password = password(work, words)?;
            }
            "password" => role.password = password(work, words)?,
            "connection" => {
                words.expect(&["limit"])?;
                role.connection_limit = connection_limit(words)?;
            }
            "valid" => {
                words.expect(&["until"])?;
                let text = words.string()?;
                role.valid_until_us = match crate::types::text::parse(&text, DataType::TIMESTAMPTZ, work.context.eval)?
                {
                    Datum::Timestamptz(microseconds) => Some(microseconds),
                    other => return Err(SqlError::internal(format!("{other:?} is no timestamptz"))),
                };
            }
            "in" => {
                if words.take_any(&["role", "group"]).is_none() {
                    return Err(words.error());
                }
                for name in words.list(Words::name)? {
                    memberships.of.push(work.role_named(&name)?.oid);
                }
            }
            "sysid" => {
                words.integer()?;
                work.notice(SqlState::SUCCESSFUL_COMPLETION, "SYSID can no longer be specified");
            }
            _ => {
                for name in words.list(Words::name)? {
                    memberships.members.push((work.role_named(&name)?.oid, word == "admin"));
                }
            }
        }
    }
    Ok((role, memberships))
}

impl Work<'_> {
    /// Makes the memberships of a new or altered role.
    fn join(&mut self, role: Oid, memberships: &Memberships) -> Result<()> {
        for of in memberships.of.iter().copied() {
            let found = self.catalog.role(of).cloned().ok_or_else(|| SqlError::internal("a role is gone"))?;
            self.require_admin_of(&found)?;
            self.add_member(of, role, false, self.context.role)?;
        }
        memberships
            .members
            .iter()
            .try_for_each(|(member, admin)| self.add_member(role, *member, *admin, self.context.role))
    }
}

/// The verifier of PASSWORD '…'; PASSWORD NULL is none.
fn password(work: &Work<'_>, words: &mut Words) -> Result<Option<String>> {
    if words.take(&["null"]) {
        return Ok(None);
    }
    let text = words.string()?;
    if text.is_empty() {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, "empty string is not a valid password, clearing password");
        return Ok(None);
    }
    if scram::is_verifier(&text) {
        return Ok(Some(text));
    }
    // Taken as plain text, the hash itself would become the password.
    if text
        .strip_prefix("md5")
        .is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
    {
        return Err(SqlError::unsupported("an MD5-encrypted password")
            .with_hint("Give the password itself, or a SCRAM-SHA-256 verifier."));
    }
    let mut salt = [0; scram::SALT_BYTES];
    (work.context.random)(&mut salt);
    Ok(Some(scram::verifier(&text, &salt)))
}

/// ALTER ROLE, USER or GROUP.
pub(super) fn alter(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let tag = CommandTag("ALTER ROLE".into());
    if words.take(&["all"]) {
        return Err(SqlError::unsupported("ALTER ROLE ALL"));
    }
    let name = words.name()?;
    let role = lock(work, &name)?;
    let own = role.oid == work.context.role;
    if words.take(&["rename", "to"]) {
        refuse_predefined(&role, "Cannot rename")?;
        if role.superuser {
            work.current_role()?.require_superuser("must be superuser to rename superusers")?;
        }
        work.require_superuser_or(|role| role.create_role, "permission denied to rename role")?;
        if role.oid == work.context.session_role {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
        }
        if own {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "current user cannot be renamed"));
        }
        let to = words.name()?;
        refuse_reserved(&to)?;
        words.expect_end()?;
        work.lock_name(0, &format!("role {to}"))?;
        if work.catalog.role_by_name(&to).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{to}\" already exists")));
        }
        work.put(Object::Role(Role { name: to, ..role }))?;
        return Ok(tag);
    }
    if let Some(verb @ ("add" | "drop")) = words.take_any(&["add", "drop"]) {
        words.expect(&["user"])?;
        work.require_admin_of(&role)?;
        let names = words.list(Words::name)?;
        words.expect_end()?;
        for name in names {
            let member = work.role_named(&name)?.oid;
            match verb {
                "add" => work.add_member(role.oid, member, false, work.context.role)?,
                _ => work.remove_member(role.oid, member, false)?,
            }
        }
        return Ok(tag);
    }
    if words.take(&["in"]) {
        words.expect(&["database"])?;
        return Err(SqlError::unsupported("ALTER ROLE … IN DATABASE"));
    }
    refuse_predefined(&role, "Cannot alter")?;
    if words.peek("set") || words.peek("reset") {
        if role.superuser {
            work.current_role()?.require_superuser("must be superuser to alter superusers")?;
        } else if !own {
            work.require_superuser_or(|role| role.create_role, "permission denied")?;
        }
        let mut role = role;
        super::stored_settings::change(work, &mut role.settings, words)?;
        work.put(Object::Role(role))?;
        return Ok(tag);
    }
    words.take(&["with"]);
    let (changed, memberships) = options(work, words, role.clone())?;
    let by = work.current_role()?;
    if role.superuser || changed.superuser {
        by.require_superuser("must be superuser to alter superuser roles or change superuser attribute")?;
    } else if role.replication || changed.replication {
        by.require_superuser("must be superuser to alter replication roles or change replication attribute")?;
    } else if role.bypass_rls != changed.bypass_rls {
        by.require_superuser("must be superuser to change bypassrls attribute")?;
    } else if !(own && only_password_differs(&role, &changed) && memberships.members.is_empty()) {
        work.require_superuser_or(|by| by.create_role, "permission denied")?;
    }
    let oid = changed.oid;
    work.put(Object::Role(changed))?;
    work.join(oid, &memberships)?;
    Ok(tag)
}

/// Everyone may change the own password.
fn only_password_differs(role: &Role, changed: &Role) -> bool {
    let attributes = |role: &Role| {
        let flags = [role.login, role.create_db, role.create_role, role.inherit];
        (flags, role.connection_limit, role.valid_until_us)
    };
    role.password != changed.password && attributes(role) == attributes(changed)
}

fn refuse_predefined(role: &Role, what: &str) -> Result<()> {
    if !is_predefined(role.oid) {
        return Ok(());
    }
    Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{}\" is reserved", role.name))
        .with_detail(format!("{what} reserved roles.")))
}

fn lock(work: &mut Work<'_>, name: &str) -> Result<Role> {
    let oid = work.role_named(name)?.oid;
    work.lock(oid, crate::store::TableLockMode::AccessExclusive)?;
    work.refresh()?;
    Ok(Role::clone(&*work.role_named(name)?))
}

/// DROP ROLE, USER or GROUP.
pub(super) fn drop(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let if_exists = words.take(&["if", "exists"]);
    let names = words.list(Words::name)?;
    words.expect_end()?;
    work.require_superuser_or(|role| role.create_role, "permission denied to drop role")?;
    for name in names {
        if work.catalog.role_by_name(&name).is_none() {
            missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "role", &name)?;
            continue;
        }
        let role = lock(work, &name)?;
        if role.oid == work.context.role {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        if role.oid == work.context.session_role {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "session user cannot be dropped"));
        }
        if role.superuser {
            work.current_role()?.require_superuser("must be superuser to drop superusers")?;
        }
        if role.oid == BOOTSTRAP_ROLE_OID || is_predefined(role.oid) {
            let message = format!("cannot drop role {name} because it is required by the database system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        let owned = work.dependents_of_role(role.oid)?;
        if !owned.is_empty() {
            let message = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(owned.join("\n")));
        }
        let members: Vec<_> = work
            .catalog
            .roles()
            .filter(|other| other.member_of.iter().any(|member| member.role == role.oid))
            .map(|other| other.oid)
            .collect();
        members.into_iter().try_for_each(|member| work.remove_member(role.oid, member, false))?;
        work.delete_comments(class::ROLE, role.oid)?;
        work.delete(ObjectKind::Role, role.oid)?;
    }
    Ok(CommandTag("DROP ROLE".into()))
}
