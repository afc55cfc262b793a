//! [`Fates`]: what becomes of an object that does not reach the target, and whether the user must consent to that.
//!
//! | object | fate |
//! |---|---|
//! | one that `--skip` or `--skip-schema` names, and most that depend on it | left out, with a warning |
//! | an extension without rows and without a table for them; a privilege or comment on an object that the target lacks | dropped, with a warning |
//! | any other that has rows, or protects them | stops the import until `--skip` names it |
//! | any other | stops the import, unless `--skip-unsupported` is given |

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError, SqlState};
use postgres_protocol::escape::escape_literal;

use crate::dump::Definition;
use crate::layout::with_relations;
use crate::server::{Server, text_array};
use crate::state::Plan;
use crate::{Finding, Level, StartOptions, large_objects, locale};

/// The kinds of definition that hold rows or protect them.
const GUARDING_KINDS: [&str; 8] =
    ["TABLE", "TABLE ATTACH", "SEQUENCE", "POLICY", "ROW SECURITY", "CONSTRAINT", "FK CONSTRAINT", "CHECK CONSTRAINT"];
/// The errors of a statement that names an object which does not exist.
const UNDEFINED: [SqlState; 4] = [
    SqlState::UNDEFINED_TABLE,
    SqlState::UNDEFINED_OBJECT,
    SqlState::UNDEFINED_FUNCTION,
    SqlState::INVALID_SCHEMA_NAME,
];

/// The names of all tables, routines and types.
const BARE_NAMES: &str =
    "SELECT relname FROM pg_class UNION SELECT proname FROM pg_proc UNION SELECT typname FROM pg_type";
/// The label and the body of each routine whose dependencies the catalogs do not record.
const BODIES: &str = "SELECT concat(CASE prokind WHEN 'p' THEN 'PROCEDURE ' ELSE 'FUNCTION ' END, oid::regprocedure), prosrc
    FROM pg_proc WHERE oid >= 16384 AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')";
/// The unquoted name of each relation.
const PLAIN_NAMES: &str = "SELECT nspname || '.' || relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace";

/// A table, routine or type that belongs to an extension of the source.
struct Member {
    /// The unquoted name, with its schema.
    name: String,
    bare_name: String,
    /// Whether the member is a table that takes space.
    has_rows: bool,
    /// Whether the member is a table whose rows a dump would lack.
    is_undumped_table: bool,
    /// Whether the member is a table for the user's rows. Even if it is empty, it can get rows before the cutover.
    is_dumped_table: bool,
}

/// An object that the target lacks.
struct Missing {
    /// The unquoted name, as an error message would have it.
    name: String,
    /// The label of the definition that was named or refused first.
    cause: String,
    /// Whether the user names that definition, and so gives up the objects that depend on it.
    takes_dependents: bool,
}

/// The judge of the definitions that a trial does not create.
pub(crate) struct Fates {
    /// The labels of `--skip`.
    named: BTreeSet<String>,
    /// The labels of `--skip` that no object has had so far.
    unmatched: BTreeSet<String>,
    /// The members of the source's extensions, by the label of the extension.
    members: BTreeMap<String, Vec<Member>>,
    /// The labels of the extensions that the target does not get.
    missing_extensions: BTreeSet<String>,
    missing: Vec<Missing>,
    findings: Vec<Finding>,
}

/// Returns whether `text` has `name` as a whole name, or as the schema of one.
fn mentions(text: &str, name: &str) -> bool {
    let is_in_name = |character: char| character.is_alphanumeric() || character == '_';
    text.match_indices(name).any(|(at, _)| {
        !text[..at].ends_with(|before| is_in_name(before) || before == '.')
            && !text[at + name.len()..].starts_with(is_in_name)
    })
}

/// Returns the statement for an `hnsw` index in place of one that a managed service's own access method builds.
pub fn as_hnsw(sql: &str) -> Option<String> {
    let methods = ["scann", "diskann", "vchordrq"];
    let (head, rest) = methods.iter().find_map(|method| sql.split_once(&format!(" USING {method} ")))?;
    let (rest, condition) = rest.trim_end().trim_end_matches(';').split_once(" WHERE ").unwrap_or((rest, ""));
    let keys = rest.split(" WITH (").next()?.trim_end().trim_end_matches(';').strip_suffix(')')?;
    let (column, class) = keys.rsplit_once(' ').unwrap_or((keys, "vector_cosine_ops"));
    let class = match class.rsplit('.').next()? {
        "cosine" => "vector_cosine_ops",
        "l2" => "vector_l2_ops",
        "dot_product" => "vector_ip_ops",
        _ => class,
    };
    let condition = if condition.is_empty() { String::new() } else { format!(" WHERE {condition}") };
    Some(format!("{head} USING hnsw {column} {class}){condition}"))
}

impl Fates {
    /// Finds the schemas, tables and sequences that the options leave out, and records them in the plan. A dump must omit them,
    /// because the importing role may be unable to read them.
    pub fn read(source: &mut Server, options: &StartOptions, plan: &mut Plan) -> Result<Self> {
        let named: BTreeSet<String> = options.skipped.iter().cloned().collect();
        plan.skipped_labels.clone_from(&named);
        let mut fates = Self {
            unmatched: named.clone(),
            named,
            members: BTreeMap::new(),
            missing_extensions: BTreeSet::new(),
            missing: Vec::new(),
            findings: Vec::new(),
        };
        for row in source.rows(include_str!("sql/members.sql"))? {
            let member = Member {
                name: row.parse(1)?,
                bare_name: row.parse(2)?,
                has_rows: row.text(3)? == "t",
                is_undumped_table: row.text(4)? == "t",
                is_dumped_table: row.text(5)? == "t",
            };
            fates.members.entry(row.parse(0)?).or_default().push(member);
        }
        let schemas = source.names("SELECT nspname FROM pg_namespace WHERE nspname !~ '^pg_'")?;
        for schema in &options.skipped_schemas {
            let label = format!("SCHEMA {schema}");
            if schemas.contains(schema) {
                plan.skipped_schemas.insert(schema.clone());
                fates.findings.push(Finding::new(Level::Warning, &label, "is left out, with all that it contains"));
                fates.missing.push(Missing { name: schema.clone(), cause: label, takes_dependents: true });
            } else {
                fates.findings.push(Finding::new(
                    Level::Error,
                    &label,
                    "is named by --skip-schema, but does not exist",
                ));
            }
        }
        let query = format!(
            "WITH options (labels, schemas) AS (VALUES ({}, {})) SELECT * FROM ({}) skipped ORDER BY 1",
            text_array(&fates.named),
            text_array(&plan.skipped_schemas),
            include_str!("sql/skipped.sql")
        );
        for row in source.rows(&query)? {
            let label = row.text(0)?;
            let cause: String = row.parse(3)?;
            fates.unmatched.remove(label);
            plan.left_out.insert(row.parse(2)?);
            if !cause.starts_with("SCHEMA ") {
                plan.skipped_relations.insert(row.parse(2)?);
            }
            let reason = if cause == label { "is left out".to_owned() } else { format!("goes with {cause}") };
            let rows = row.optional(4)?.map(|rows| format!(" (about {rows} rows)")).unwrap_or_default();
            fates.findings.push(Finding::new(Level::Warning, label, &(reason + &rows)));
            fates.missing.push(Missing { name: row.parse(1)?, cause, takes_dependents: true });
        }
        fates.unmatched.remove(locale::LABEL);
        plan.skips_large_objects = fates.unmatched.remove(large_objects::LABEL);
        if plan.skips_large_objects {
            fates.findings.push(Finding::new(Level::Warning, large_objects::LABEL, "are left out"));
        }
        Ok(fates)
    }

    fn note_missing(&mut self, definition: &Definition, cause: &str, takes_dependents: bool) {
        let mut names = vec![definition.name().to_owned()];
        if definition.kind == "EXTENSION" {
            self.missing_extensions.insert(definition.label.clone());
            names.extend(self.members.get(&definition.label).into_iter().flatten().map(|member| member.name.clone()));
        }
        self.missing.extend(names.into_iter().map(|name| Missing { name, cause: cause.to_owned(), takes_dependents }));
    }

    /// Returns whether `--skip` names a definition, which must then not be tried.
    pub fn leaves_out(&mut self, definition: &Definition) -> bool {
        let label = &definition.label;
        // Roles and settings have no kind. Other definitions need them.
        if definition.kind.is_empty() || !self.named.contains(label) {
            return false;
        }
        self.unmatched.remove(label);
        self.note_missing(definition, label, true);
        self.findings.push(Finding::new(Level::Warning, label, "is left out"));
        true
    }

    /// Judges a definition that the target has refused. `reason` is the beginning of the finding's message.
    pub fn refuse(&mut self, definition: &Definition, error: &SqlError, reason: &str) {
        let label = &definition.label;
        let kind = definition.kind.as_str();
        let mut message = format!("{reason}; {}", error.message());
        // A missing role would leave a privilege in force that the same definition revokes.
        let lacks_object = UNDEFINED.contains(&error.state()) && !error.message().starts_with("role ");
        let needed = self.missing.iter().find(|missing| lacks_object && mentions(error.message(), &missing.name));
        let cause = needed.filter(|missing| missing.takes_dependents).map(|missing| missing.cause.clone());
        // Without a restrictive policy, roles would see more rows than at the source.
        let is_restrictive = kind == "POLICY" && definition.sql.contains(" AS RESTRICTIVE ");
        let is_on_missing_table = is_restrictive && error.state() == SqlState::UNDEFINED_TABLE && {
            let table = definition.name().split(' ').next().unwrap_or_default();
            needed.is_some_and(|missing| missing.name == table)
        };
        if let Some(cause) = cause.filter(|_| kind != "TABLE" && (!is_restrictive || is_on_missing_table)) {
            self.findings.push(Finding::new(Level::Warning, label, &format!("goes with {cause}")));
            return self.note_missing(definition, &cause, true);
        }
        let mut members = self.members.get(label).into_iter().flatten();
        let has_rows = members.any(|member| member.has_rows || member.is_dumped_table);
        let is_constraint = ["CREATE UNIQUE INDEX ", "CREATE CONSTRAINT TRIGGER "]
            .iter()
            .any(|start| definition.sql.starts_with(start));
        let needs_name = has_rows || GUARDING_KINDS.contains(&kind) || is_constraint;
        // Managed services give their own roles settings, memberships and privileges that no application needs.
        // The locale of money, however, decides what each stored amount means.
        let is_harmless = kind.is_empty() && !label.starts_with("SETTING lc_monetary of ")
            || kind == "EXTENSION"
            || lacks_object && ["ACL", "COMMENT"].contains(&kind);
        if label == "EXTENSION pgaudit" {
            message += "; its audit trail ends at the cutover, unless you turn on the audit log of Alluvium";
        }
        if let Some(statement) = as_hnsw(&definition.sql).filter(|_| kind == "INDEX") {
            message += &format!("; after the cutover, run: {statement}");
        }
        self.findings.push(match (needs_name, is_harmless) {
            (true, _) => Finding::to_be_named(label, &message),
            (false, true) => Finding::new(Level::Warning, label, &message),
            (false, false) => Finding::new(Level::Unsupported, label, &message),
        });
        if !kind.is_empty() {
            self.note_missing(definition, label, needs_name);
        }
    }

    /// Completes the plan's list of relations that are not imported, and returns all findings. `scratch` must have had the trial.
    pub fn conclude(mut self, source: &mut Server, scratch: &mut Server, plan: &mut Plan) -> Result<Vec<Finding>> {
        let created = scratch.names(PLAIN_NAMES)?;
        let relations = "SELECT name, nspname || '.' || relname
            FROM relations r JOIN pg_class c ON c.oid = r.oid JOIN pg_namespace n ON n.oid = r.relnamespace";
        for row in source.rows(&with_relations(relations))? {
            let plain_name = row.text(1)?;
            if !created.contains(plain_name)
                && plan.left_out.insert(row.parse(0)?)
                && !self.missing.iter().any(|missing| missing.name == plain_name)
            {
                let message = "was not created on trial; if it is new at the source, repeat the command";
                self.findings.push(Finding::new(Level::Error, row.text(0)?, message));
            }
        }
        self.judge_extension_tables(&created);
        self.judge_routines(scratch)?;
        for label in &self.unmatched {
            self.findings.push(Finding::new(Level::Error, label, "is named by --skip, but no object has this label"));
        }
        Ok(self.findings)
    }

    /// Returns the findings so far, for a check that cannot try the schema.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }

    /// Reports the tables of imported extensions whose rows no dump would carry.
    fn judge_extension_tables(&mut self, created: &BTreeSet<String>) {
        let imported = self.members.iter().filter(|(label, _)| !self.missing_extensions.contains(*label));
        for (extension, members) in imported {
            for Member { name, .. } in members.iter().filter(|member| member.is_undumped_table) {
                let label = format!("TABLE {name}");
                if self.named.contains(&label) {
                    continue;
                }
                if !created.contains(name) {
                    let message = format!(
                        "belongs to {extension}, whose script does not create it; release it with ALTER EXTENSION ... DROP TABLE"
                    );
                    self.findings.push(Finding::to_be_named(&label, &message));
                } else {
                    let message = format!("belongs to {extension}, and gets only the rows of its script, as in a dump");
                    self.findings.push(Finding::new(Level::Warning, &label, &message));
                }
            }
        }
    }

    /// Reports the imported routines whose bodies name a member of an extension that the target does not get.
    fn judge_routines(&mut self, scratch: &mut Server) -> Result<()> {
        if self.missing_extensions.is_empty() {
            return Ok(());
        }
        let present = scratch.names(BARE_NAMES)?;
        let mut lost = BTreeMap::new();
        for extension in &self.missing_extensions {
            let members = self.members.get(extension).into_iter().flatten();
            let absent = members.filter(|member| !present.contains(&member.bare_name));
            lost.extend(absent.map(|member| (member.bare_name.to_lowercase(), extension)));
        }
        for routine in scratch.rows(BODIES)? {
            let body = routine.optional(1)?.unwrap_or_default().to_lowercase();
            let mut words = body.split(|character: char| !character.is_alphanumeric() && character != '_');
            if let Some((name, extension)) = words.find_map(|word| lost.get_key_value(word)) {
                let message = format!("names {name} of {extension}, which is not imported");
                self.findings.push(Finding::new(Level::Unsupported, routine.text(0)?, &message));
            }
        }
        Ok(())
    }
}

/// Adds to the relations that are left out those that the skipped schemas have got since the check.
pub(crate) fn follow_skipped_schemas(source: &mut Server, plan: &mut Plan) -> Result<()> {
    for schema in &plan.skipped_schemas {
        let schema = escape_literal(schema);
        plan.left_out.extend(source.names(&with_relations(&format!(
            "SELECT name FROM relations WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = {schema})"
        )))?);
    }
    Ok(())
}
