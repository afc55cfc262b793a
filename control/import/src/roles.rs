//! The definitions that a dump lacks: roles, memberships, and the properties of the database.
//!
//! `pg_dumpall` is not used, because it would overwrite roles that the target has. No stream carries these definitions, so the plan
//! remembers those that were applied, and [`synchronize`] repeats the source's later changes. [`carry_back`] repeats those that the
//! target has had since the cutover.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_base::scram::is_md5_hash;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::password::scram_sha_256;
use serde::{Deserialize, Serialize};

use crate::dump::{self, Definition};
use crate::server::{Server, text_array};
use crate::session::powers::{self, REPLICATES, Reach};
use crate::session::settings::{Settings, is_same, search_path};
use crate::session::{self, Mismatch};
use crate::state::{Plan, State};
use crate::{Address, Context, Finding, Level, failure, schema};

/// Returns the expression for the attributes of the role `r`, as options of ALTER ROLE. If the importing role is no superuser, the
/// source's superusers belong to its provider, and lose LOGIN.
fn attributes() -> String {
    format!(
        "(SELECT string_agg(CASE WHEN is_set THEN word ELSE 'NO' || word END, ' ')
         FROM (VALUES (rolsuper, 'SUPERUSER'), (rolinherit, 'INHERIT'), (rolcreaterole, 'CREATEROLE'), (rolcreatedb, 'CREATEDB'),
             (rolcanlogin AND (NOT rolsuper OR current_setting('is_superuser') = 'on'), 'LOGIN'), ({REPLICATES}, 'REPLICATION'),
             (rolbypassrls, 'BYPASSRLS')) a (is_set, word))
         || ' CONNECTION LIMIT ' || rolconnlimit"
    )
}

/// The first version in which a membership has the options INHERIT and SET, and CREATEROLE needs the ADMIN option.
const MEMBERSHIP_OPTIONS_VERSION: u32 = 16;
/// The first version with privileges on parameters.
const PARAMETER_PRIVILEGES_VERSION: u32 = 15;
/// The beginning of the label of a privilege on a parameter.
const PARAMETER_LABEL: &str = "PARAMETER ";
/// The locale of the United States.
const US_LOCALE: &str = "en_US.UTF-8";

/// The record of a role or database property that has been applied.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Applied {
    /// The hash of the definition's statements. It is empty while it is unknown whether they have committed.
    hash: String,
    /// The statements that undo the definition.
    undo: String,
    /// The roles that the definition concerns.
    roles: Vec<String>,
}

/// The source's current roles, memberships and database properties.
#[derive(Default)]
pub(crate) struct Globals {
    /// The definitions in the order in which they are applied. Several may share a label.
    pub definitions: Vec<Definition>,
    /// Warnings about the roles that will differ.
    pub findings: Vec<Finding>,
    records: BTreeMap<String, Applied>,
}

impl Globals {
    /// Reads all that the target of a move gets from its source: the result of [`Globals::read`], and the meaningful settings of the
    /// source's configuration, which become settings of the database.
    pub fn for_target(context: &Context, source: &mut Server, target: &mut Server, plan: &Plan) -> Result<Self> {
        let mut globals = Self::read(source, target, &context.source, plan)?;
        let wanted = Settings::read(source)?;
        let present = Settings::read(target)?;
        let subject: String =
            source.value(&format!("SELECT format('DATABASE %I', {})", escape_literal(target.database())))?;
        for (name, value) in wanted.configured(&present) {
            let label = format!("SETTING {name} of {subject}");
            // The target shows an applied value, so that one must not be taken for its own.
            if !plan.globals.contains_key(&label)
                && present.effective(name, None).is_some_and(|present| is_same(name, value, present))
            {
                continue;
            }
            let parts = match name.as_str() {
                "search_path" => search_path(value),
                // The target's encoding is UTF8, whatever the source's is.
                "lc_monetary" if is_same(name, value, US_LOCALE) => vec![US_LOCALE.to_owned()],
                _ => vec![value.clone()],
            };
            let list = Vec::from_iter(parts.iter().map(|part| escape_literal(part))).join(", ");
            let name = escape_identifier(name);
            globals.add(
                label,
                &[],
                format!("ALTER {subject} SET {name} TO {list}"),
                format!("ALTER {subject} RESET {name}"),
            );
        }
        Ok(globals)
    }

    /// Reads the source's roles and database properties, as definitions for the database of `target`. `address` is the
    /// source's address.
    fn read(source: &mut Server, target: &mut Server, address: &Address, plan: &Plan) -> Result<Self> {
        let applied = &plan.globals;
        let existing = target.names("SELECT rolname FROM pg_roles")?;
        let is_foreign = |name: &str| existing.contains(name) && !applied.contains_key(&format!("ROLE {name}"));
        let superusers = "SELECT rolname FROM pg_roles WHERE rolsuper";
        let source_superusers = source.names(superusers)?;
        let promoted = &target.names(superusers)? - &source_superusers;
        let has_passwords = source.exists("SELECT 1 WHERE has_table_privilege('pg_authid', 'SELECT')")?;
        let catalog = if has_passwords { "pg_authid" } else { "pg_roles" };
        let mut globals = Self::default();
        for row in source.rows(&format!(
            "SELECT rolname, {}, rolpassword, rolvaliduntil, rolcreaterole AND NOT rolsuper
             FROM {catalog} r WHERE rolname !~ '^(pg|alluvium_import)_'",
            attributes()
        ))? {
            let name = row.text(0)?;
            let stored = row.optional(2)?;
            let label = format!("ROLE {name}");
            let alter = format!("ALTER ROLE {}", escape_identifier(name));
            if is_foreign(name) {
                globals.warn(&label, "exists at the target, and keeps its password and attributes there");
                if promoted.contains(name) {
                    globals.warn(
                        &label,
                        "is a superuser only at the target, which its sessions, views and definer functions gain",
                    );
                }
                continue;
            }
            let needs_admin = target.version >= MEMBERSHIP_OPTIONS_VERSION;
            if row.text(4)? == "t" && needs_admin != (source.version >= MEMBERSHIP_OPTIONS_VERSION) {
                let managed = if needs_admin { "only the roles on which it has ADMIN" } else { "all ordinary roles" };
                globals.warn(&label, &format!("has CREATEROLE, with which it manages {managed} at the target"));
            }
            let own = address.get("password").filter(|_| address.role() == name);
            // The importing role's own password is known, so it gets a SCRAM verifier in place of its MD5 hash.
            let hash = stored.filter(|stored| is_md5_hash(stored) && own.is_none());
            let verifier = stored.filter(|stored| stored.starts_with("SCRAM-SHA-256$")).or(hash);
            if !existing.contains(name) {
                let own = own.filter(|_| verifier.is_none());
                let password =
                    own.map_or_else(|| "NULL".to_owned(), |own| escape_literal(&scram_sha_256(own.as_bytes())));
                let sql = format!("CREATE ROLE {} PASSWORD {password}", escape_identifier(name));
                globals.definitions.push(Definition { label: label.clone(), sql, ..Definition::default() });
            }
            // DROP ROLE could fail for the objects of other databases.
            globals.add(label, &[name], format!("{alter} {}", row.text(1)?), format!("{alter} NOLOGIN"));
            if let Some(time) = row.optional(3)? {
                let sql = format!("{alter} VALID UNTIL {}", escape_literal(time));
                globals.add(format!("VALIDITY of {name}"), &[name], sql, format!("{alter} VALID UNTIL 'infinity'"));
            }
            let label = format!("PASSWORD of {name}");
            if hash.is_some() {
                globals.warn(
                    &label,
                    "is an MD5 hash; at the target it needs an access rule with the method md5, or set it anew",
                );
            }
            if let Some(verifier) = verifier {
                let sql = format!("{alter} PASSWORD {}", escape_literal(verifier));
                globals.add(label, &[name], sql, format!("{alter} PASSWORD NULL"));
            } else if !has_passwords && let Some(record) = applied.get(&label) {
                // An earlier command was able to read it.
                globals.records.insert(label, record.clone());
            }
        }
        // A dropped role stays an imported one, in case it is created again.
        for label in applied.keys().filter(|label| label.starts_with("ROLE ")) {
            globals.records.entry(label.clone()).or_default();
        }
        let database = escape_literal(target.database());
        let query = include_str!("sql/globals.sql");
        let has_options = target.version >= MEMBERSHIP_OPTIONS_VERSION;
        let foreign = text_array(existing.iter().filter(|name| is_foreign(name)));
        let reserved = target.names("SELECT lower(name) FROM pg_settings WHERE context <> 'user'")?;
        let trusted = powers::trusted_roles(source, plan)?;
        for row in source.rows(&format!(
            "WITH target (name, has_options, foreign_roles) AS (VALUES ({database}, {has_options}, {foreign}))
             SELECT * FROM ({query}) globals"
        ))? {
            let label: String = row.parse(0)?;
            let roles: Vec<&str> = row.optional(4)?.into_iter().chain(row.optional(5)?).collect();
            if let Some((key, role)) = row.optional(3)?.zip(row.optional(4)?).filter(|(_, role)| is_foreign(role)) {
                // A search path, for example, would let a role of the source choose the code that the target's superuser runs.
                let is_safe = source_superusers.contains(role)
                    || !reserved.contains(&key.to_lowercase()) && (trusted.contains(role) || !promoted.contains(role));
                if !is_safe {
                    globals.warn(
                        &label,
                        "is not set, because a role of the source must not choose it for one of the target",
                    );
                    continue;
                }
            }
            globals.add(label, &roles, row.parse(1)?, row.parse(2)?);
        }
        if source.version >= PARAMETER_PRIVILEGES_VERSION {
            globals.add_parameter_privileges(source, &is_foreign)?;
        }
        Ok(globals)
    }

    /// Adds the privileges on parameters. They apply in all databases, so PUBLIC and the target's own roles do not get them.
    fn add_parameter_privileges(&mut self, source: &mut Server, is_foreign: &dyn Fn(&str) -> bool) -> Result<()> {
        for row in source.rows(
            "SELECT parname, privilege_type, rolname, bool_or(is_grantable)
             FROM pg_parameter_acl, aclexplode(paracl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
             WHERE a.grantee <> 10 GROUP BY 1, 2, 3",
        )? {
            let parameter = row.text(0)?;
            let privilege = row.text(1)?;
            let role = row.optional(2)?;
            let label = format!("{PARAMETER_LABEL}{parameter}, {privilege} for {}", role.unwrap_or("PUBLIC"));
            let Some(role) = role.filter(|role| !is_foreign(role)) else {
                self.warn(&label, "is not granted, because roles of the target would gain it");
                continue;
            };
            let subject = format!("{privilege} ON PARAMETER {}", escape_identifier(parameter));
            let grantee = escape_identifier(role);
            let option = if row.text(3)? == "t" { " WITH GRANT OPTION" } else { "" };
            let undo = format!("REVOKE {subject} FROM {grantee} CASCADE");
            self.add(label, &[role], format!("GRANT {subject} TO {grantee}{option}"), undo);
        }
        Ok(())
    }

    fn add(&mut self, label: String, roles: &[&str], sql: String, undo: String) {
        let roles = roles.iter().copied().map(str::to_owned).collect();
        let record = self.records.entry(label.clone()).or_default();
        *record = Applied { hash: dump::hash(&format!("{}{sql}", record.hash)), undo, roles };
        self.definitions.push(Definition { label, sql, ..Definition::default() });
    }

    fn warn(&mut self, label: &str, message: &str) {
        self.findings.push(Finding::new(Level::Warning, label, message));
    }
}

/// Applies the definitions that are new or have changed at the source, and undoes those that are gone.
pub(crate) fn synchronize(
    context: &Context,
    state: &mut State,
    source: &mut Server,
    target: &mut Server,
) -> Result<()> {
    let old = state.plan.globals.clone();
    let Globals { definitions, findings, records } = Globals::for_target(context, source, target, &state.plan)?;
    let differs = |label: &&String| old.get(*label) != records.get(*label) && !state.plan.refused.contains(*label);
    let changed: BTreeSet<String> = old.keys().chain(records.keys()).filter(differs).cloned().collect();
    if changed.is_empty() {
        return Ok(());
    }
    // After a kill, the roles that this transaction creates must not be taken for the target's own.
    for label in &changed {
        state.plan.globals.entry(label.clone()).or_insert_with(|| records[label].clone()).hash.clear();
    }
    state.enter(state.step)?;
    if !target.is_alluvium {
        target.stop_logging()?;
    }
    target.run("BEGIN")?;
    let reach = Reach::read(target)?;
    for (label, error) in apply(target, &changed, &old, &definitions)? {
        context.say(Finding::new(Level::Warning, &label, &error).to_string());
    }
    // A role with CREATEROLE can take any free name at the source, such as that of a superuser of the target.
    if let Some(promotion) = powers::promotions(source, target, &reach, &state.plan)?.first() {
        target.run("ROLLBACK")?;
        state.plan.globals = old;
        state.enter(state.step)?;
        return Err(failure(format!("{}: {}", promotion.object, promotion.message)));
    }
    target.run("COMMIT")?;
    // The check has reported on the first ones.
    if !old.is_empty() {
        changed.iter().for_each(|label| context.say(format!("  {label} has changed at the source")));
        findings
            .iter()
            .filter(|finding| changed.contains(&finding.object))
            .for_each(|finding| context.say(finding.to_string()));
    }
    state.plan.globals = records;
    state.enter(state.step)
}

/// Replaces the `old` definitions whose labels are in `changed`, in the open transaction. A definition stays if its
/// replacement is refused. Returns the errors by label.
fn apply(
    server: &mut Server,
    changed: &BTreeSet<String>,
    old: &BTreeMap<String, Applied>,
    definitions: &[Definition],
) -> Result<BTreeMap<String, String>> {
    let mut undone: BTreeMap<&String, String> =
        old.iter().map(|(label, record)| (label, record.undo.clone())).collect();
    let mut statements = Vec::new();
    for Definition { label, sql, .. } in definitions {
        // These definitions set every attribute or option. A role may not exist yet, and others may depend on a membership.
        let is_complete = label.starts_with("ROLE ")
            || label.starts_with("MEMBERSHIP ") && server.version >= MEMBERSHIP_OPTIONS_VERSION;
        let undo = undone.remove(label).filter(|_| !is_complete).unwrap_or_default();
        statements.push((label, format!("{undo};{sql}")));
    }
    let mut errors = BTreeMap::new();
    for (label, sql) in undone.into_iter().chain(statements).filter(|(label, _)| changed.contains(*label)) {
        if let Err(error) = schema::attempt(server, &sql)? {
            errors.entry(label.clone()).or_insert_with(|| error.message().to_owned());
        }
    }
    Ok(errors)
}

/// Stores the target's definitions, for [`carry_back`] to compare with.
pub(crate) fn remember_target(
    context: &Context,
    state: &mut State,
    source: &mut Server,
    target: &mut Server,
) -> Result<()> {
    state.plan.target_globals = Globals::read(target, source, &context.target, &state.plan)?.records;
    state.enter(state.step)
}

/// Repeats at the source the changes of the application's roles since [`remember_target`]. Returns the changes that the
/// source still lacks.
///
/// Both servers may have further applications. So a role that was dropped keeps its rights at the source, and the passwords of unrelated
/// roles stay at the target.
pub(crate) fn carry_back(
    context: &Context,
    state: &mut State,
    source: &mut Server,
    target: &mut Server,
) -> Result<Vec<Mismatch>> {
    let old = state.plan.target_globals.clone();
    let Globals { definitions, records, .. } = Globals::read(target, source, &context.target, &state.plan)?;
    let mut roles = target.names("SELECT rolname FROM pg_roles")?;
    roles.retain(|name| state.plan.globals.contains_key(&format!("ROLE {name}")));
    let missing = missing_roles(source, target, &roles)?;
    roles.extend(missing.iter().cloned());
    // The source's machine, and the settings that it reserves for superusers, are not for roles of the target to give away.
    roles.extend(source.names("SELECT rolname FROM pg_roles WHERE rolname ~ '^pg_' AND rolname !~ '_server_'")?);
    let settings = source.names("SELECT lower(name) FROM pg_settings WHERE context = 'user'")?;
    let mut changed = BTreeSet::new();
    let mut lacking = BTreeMap::new();
    for (label, record) in records.iter().chain(&old).collect::<BTreeMap<_, _>>() {
        let subjects = || record.roles.iter().chain(records.get(label).into_iter().flat_map(|new| &new.roles));
        if old.get(label) == records.get(label) && !subjects().any(|name| missing.contains(name)) {
            continue;
        }
        let setting = label.strip_prefix("SETTING ").and_then(|rest| rest.split(' ').next());
        if subjects().all(|name| roles.contains(name))
            && !label.starts_with(PARAMETER_LABEL)
            && setting.is_none_or(|key| settings.contains(&key.to_lowercase()))
        {
            context.say(format!("  {label} has changed at the target"));
            state.plan.target_globals.entry(label.clone()).or_insert_with(|| record.clone()).hash.clear();
            changed.insert(label.clone());
        } else {
            lacking.insert(label.clone(), "it is not copied".to_owned());
        }
    }
    // After a kill, the roles that are created now must not be taken for the source's own.
    state.plan.globals.extend(missing.iter().map(|name| (format!("ROLE {name}"), Applied::default())));
    state.enter(state.step)?;
    source.stop_logging()?;
    source.run("BEGIN")?;
    lacking.extend(apply(source, &changed, &old, &definitions)?);
    source.run("COMMIT")?;
    if lacking.is_empty() {
        return Ok(Vec::new());
    }
    // The user may have repeated a change by hand.
    let mut sibling = source.sibling()?;
    let present = Globals::read(source, &mut sibling, &context.source, &state.plan)?.records;
    let hash = |records: &BTreeMap<String, Applied>, label: &str| records.get(label).map(|record| record.hash.clone());
    lacking.retain(|label, _| hash(&records, label) != hash(&present, label));
    // A role that only the target has, and that has nothing to do with this database, belongs to another application.
    let mut concerned = source.names("SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_'")?;
    concerned.extend(session::connected_roles(target)?);
    concerned.extend(target.names(include_str!("sql/users.sql"))?.into_iter().filter(|role| !role.starts_with("pg_")));
    let mut reasons = BTreeMap::<String, Vec<String>>::new();
    for (label, reason) in lacking {
        let subjects = Vec::from_iter(
            [&records, &old].into_iter().filter_map(|side| side.get(&label)).flat_map(|record| &record.roles),
        );
        let reason = format!("{label} has changed at the target, but not at the source ({reason})");
        match subjects.first() {
            Some(role) if subjects.iter().any(|role| concerned.contains(*role)) => {
                reasons.entry(format!("ROLE {role}")).or_default().push(reason);
            }
            Some(_) => context.say(format!("warning: {reason}")),
            None => reasons.entry(label).or_default().push(reason),
        }
    }
    Ok(reasons.into_iter().map(|(label, reasons)| Mismatch::refusal(label, reasons.join("; "))).collect())
}

/// Returns the ordinary roles that exist only at the target and are needed. A role is needed if it uses the database,
/// or if memberships link it to such a role or to an `imported` role.
fn missing_roles(source: &mut Server, target: &mut Server, imported: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let ordinary = "SELECT rolname FROM pg_roles WHERE NOT rolsuper AND rolname !~ '^(pg|alluvium_import)_'";
    let candidates = &target.names(ordinary)? - &source.names("SELECT rolname FROM pg_roles")?;
    let mut missing = &candidates & &target.names(include_str!("sql/users.sql"))?;
    let links = target.rows("SELECT pg_get_userbyid(member), pg_get_userbyid(roleid) FROM pg_auth_members")?;
    loop {
        let count = missing.len();
        for link in &links {
            let ends = [link.text(0)?, link.text(1)?];
            if ends.iter().any(|name| imported.contains(*name) || missing.contains(*name)) {
                missing.extend(ends.into_iter().filter(|name| candidates.contains(*name)).map(str::to_owned));
            }
        }
        if missing.len() == count {
            return Ok(missing);
        }
    }
}
