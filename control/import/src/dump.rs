//! The source's definitions, as `pg_dump` prints them.

use std::collections::BTreeMap;
use std::process::Command;

use alluvium_base::error::Result;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use sha2::{Digest, Sha256};

use crate::state::Plan;
use crate::{Address, failure, fence};

/// The statements that define one object.
#[derive(Default)]
pub struct Definition {
    /// The object type as `pg_dump` names it. It is empty if the definition does not come from `pg_dump`.
    pub kind: String,
    /// The object's type and name, which are unique within a dump.
    pub label: String,
    /// The owner of the object, or of the table that it is a part of. Extensions, casts, roles and jobs have none.
    pub owner: Option<String>,
    /// The statements.
    pub sql: String,
}

impl Definition {
    /// Returns the statements for the target. A definition can call its owner's functions, which must not get the
    /// privileges of the importing role. The statements themselves are still authorized by that role, because an owner
    /// may lack the privilege to create its objects.
    pub(crate) fn script(&self, target_version: u32) -> String {
        let sql = crate::versions::adapt(self, target_version);
        let Some(owner) = &self.owner else { return sql };
        format!("SET alluvium.ddl_owner = {};\n{sql};\nRESET alluvium.ddl_owner", escape_literal(owner))
    }

    /// Returns the unquoted name of the object, with its schema and without the arguments of a routine.
    pub(crate) fn name(&self) -> &str {
        let name = self.label.split_once(&format!("{} ", self.kind)).map_or("", |(_, name)| name);
        let is_routine = ["FUNCTION", "PROCEDURE", "AGGREGATE"].contains(&self.kind.as_str());
        name.split_once('(').filter(|_| is_routine).map_or(name, |(name, _)| name)
    }

    fn is_about_schema(&self) -> bool {
        self.kind == "SCHEMA" || self.label.starts_with("ACL SCHEMA ")
    }

    pub(crate) fn builds_index(&self) -> bool {
        ["INDEX", "CONSTRAINT"].contains(&self.kind.as_str())
    }

    /// Returns whether the object is created after the copy, because it would slow the copy down or reject rows that
    /// the source has. Default privileges must follow all objects, because a dump revokes none of the grants that they add.
    pub(crate) fn follows_copy(&self) -> bool {
        let kinds = ["INDEX ATTACH", "CHECK CONSTRAINT", "FK CONSTRAINT", "TRIGGER", "EVENT TRIGGER", "DEFAULT ACL"];
        // Adding a primary key rewrites the table, and changes find their rows by the replica identity.
        let is_key = self.sql.contains(" PRIMARY KEY (") || self.sql.contains(" REPLICA IDENTITY USING INDEX ");
        kinds.contains(&self.kind.as_str()) || (self.builds_index() && !is_key)
    }
}

/// Runs `pg_dump` for a source of a major version. The objects of the import itself are left out, and so are the schemas and
/// relations that the plan skips. `follows_ddl` says whether the source has the objects that capture its DDL.
pub(crate) fn read(source: &Address, version: u32, plan: &Plan, follows_ddl: bool) -> Result<Vec<Definition>> {
    let given = source.get("options").unwrap_or_default();
    let options = format!("{given} -c standard_conforming_strings=on -c role=none");
    let mut command = Command::new("pg_dump");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command
        .args(["--schema-only", "--no-tablespaces", "--no-publications", "--no-subscriptions", "--no-password"])
        .args(follows_ddl.then_some("--exclude-schema=alluvium"))
        // In double quotes, no character of a pattern is special.
        .args(plan.skipped_schemas.iter().map(|schema| format!("--exclude-schema={}", escape_identifier(schema))))
        .args(plan.skipped_relations.iter().map(|relation| format!("--exclude-table={relation}")))
        .args(["--encoding=UTF8", "--lock-wait-timeout=60000", "--exclude-schema=alluvium_import", "--dbname"])
        .arg(source.with("password", "").with("options", &options).for_libpq())
        .env("PGPASSWORD", source.get("password").unwrap_or_default());
    let failed =
        |reason: &str| failure(format!("cannot run pg_dump, of version {version} or later, from PATH: {reason}"));
    let output = command.output().map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
    }
    let mut definitions =
        str::from_utf8(&output.stdout).ok().and_then(split).ok_or_else(|| failed("unexpected output"))?;
    let own = format!(" {}", fence::TRIGGER);
    definitions.retain(|definition| !(definition.kind == "TRIGGER" && definition.label.ends_with(&own)));
    definitions.retain(|definition| !(follows_ddl && definition.label.starts_with("EVENT TRIGGER alluvium_ddl_")));
    // An owner's functions may need USAGE on a schema while the objects are created, and a dump has all privileges at its end.
    definitions.sort_by_key(|definition| !definition.is_about_schema());
    Ok(definitions)
}

/// Divides a script at the comments that introduce its objects. `None` if it is malformed or ambiguous.
pub fn split(mut script: &str) -> Option<Vec<Definition>> {
    let mut definitions = Vec::<Definition>::new();
    let mut counts = BTreeMap::<String, usize>::new();
    while !script.is_empty() {
        let is_skipped = ["--", "\\", "\n", "SET default_table"].iter().any(|start| script.starts_with(start));
        let length = if is_skipped { script.find('\n')? + 1 } else { length_until(script, b'\n')? };
        let (line, rest) = script.split_at(length);
        script = rest;
        if let Some(header) = line.strip_prefix("-- Name: ") {
            let (header, owner) = header.trim_end_matches('\n').split_once("; Owner: ")?;
            // The names in this line are not quoted, so one of them could pass another role off as the owner.
            if owner.contains("; Owner: ") {
                return None;
            }
            let owner = Some(owner.to_owned()).filter(|owner| !["", "-"].contains(&owner.as_str()));
            let (name, header) = header.rsplit_once("; Type: ")?;
            let (kind, schema) = header.split_once("; Schema: ")?;
            let mut label = match schema {
                "-" => format!("{kind} {name}"),
                schema => format!("{kind} {schema}.{name}"),
            };
            let count = counts.entry(label.clone()).or_default();
            *count += 1;
            if *count > 1 {
                label = format!("({count}) {label}");
            }
            definitions.push(Definition { kind: kind.to_owned(), label, owner, sql: String::new() });
        } else if !is_skipped && let Some(definition) = definitions.last_mut() {
            definition.sql += line;
        }
    }
    Some(definitions)
}

/// The length up to and including the first `separator` outside quotes. Text inside a function's body must never be run as a statement.
pub(crate) fn length_until(script: &str, separator: u8) -> Option<usize> {
    let mut end = 0;
    loop {
        end += script[end..].find([char::from(separator), '\'', '"', '$'])?;
        let rest = &script[end..];
        let tag = rest[1..].find(|character: char| !character.is_ascii_alphabetic() && character != '_').unwrap_or(0);
        let quote = match rest.as_bytes()[0] {
            byte if byte == separator => return Some(end + 1),
            b'$' if rest[1 + tag..].starts_with('$') => &rest[..tag + 2],
            // A parameter, such as $1.
            b'$' => {
                end += 1;
                continue;
            }
            _ => &rest[..1],
        };
        end += 2 * quote.len() + rest[quote.len()..].find(quote)?;
    }
}

/// A short hash of a text.
pub(crate) fn hash(text: &str) -> String {
    let digest = Sha256::digest(text.as_bytes());
    format!("{:016x}", digest.iter().take(8).fold(0_u64, |hash, byte| (hash << 8) | u64::from(*byte)))
}

/// The hash of each definition, by label.
pub(crate) fn hashes(definitions: &[Definition]) -> BTreeMap<String, String> {
    definitions.iter().map(|definition| (definition.label.clone(), hash(&definition.sql))).collect()
}

/// Fails with the objects that differ from their earlier [`hashes`].
pub(crate) fn require_unchanged(before: &BTreeMap<String, String>, definitions: &[Definition]) -> Result<()> {
    let after = hashes(definitions);
    let dropped = before.keys().filter(|label| !after.contains_key(*label)).map(|label| format!("dropped: {label}"));
    let others = after.iter().filter_map(|(label, hash)| match before.get(label) {
        None => Some(format!("created: {label}")),
        Some(old) => (old != hash).then(|| format!("changed: {label}")),
    });
    let changes: Vec<String> = dropped.chain(others).collect();
    if changes.is_empty() {
        return Ok(());
    }
    Err(failure(format!(
        "the schema of the source has changed:\n  {}\nMake the same changes at the target, and run `import --accept-schema` or `export --accept-schema`.",
        changes.join("\n  ")
    )))
}
