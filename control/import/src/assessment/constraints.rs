//! Constraints that the source calls valid, although old rows break them.
//!
//! The target does not test an imported row against CHECK constraints or foreign keys. The source has accepted the row, and a second
//! test would have another time and other contents of the tables. Instead, each constraint is tested once against all rows, when
//! the tables agree with each other. One that is broken stops the import, or with the user's consent becomes NOT VALID.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError, SqlState};
use postgres_protocol::escape::escape_literal;

use crate::dump::Definition;
use crate::layout::with_relations;
use crate::server::Server;
use crate::{Context, StartOptions, failure, schema, transfer};

/// A valid CHECK constraint of a table or domain of the target.
pub(crate) struct CheckConstraint {
    pub label: String,
    /// The tables to whose rows the constraint applies.
    pub tables: BTreeSet<String>,
    pub calls_routine: bool,
    /// The statements that mark the constraint NOT VALID.
    invalidate: String,
    /// The statements that validate the constraint again, as its owner.
    validate: String,
    /// For a domain, the statements that test its values at any depth, each as the owner of a table.
    searches: Vec<String>,
}

impl CheckConstraint {
    pub fn read_all(target: &mut Server) -> Result<Vec<Self>> {
        let mut checks = BTreeMap::<String, Self>::new();
        for row in target.rows(&with_relations(include_str!("checks.sql")))? {
            let as_owner = |column: usize| -> Result<String> {
                Ok(Definition { owner: Some(row.parse(1)?), sql: row.parse(column)?, ..Definition::default() }
                    .script(target.version))
            };
            let check = Self {
                label: row.parse(0)?,
                tables: BTreeSet::new(),
                calls_routine: row.text(2)? == "t",
                invalidate: as_owner(4)?,
                validate: as_owner(5)?,
                searches: Vec::new(),
            };
            let check = checks.entry(check.label.clone()).or_insert(check);
            check.tables.insert(row.parse(3)?);
            if let Some(block) = row.optional(6)? {
                check.searches.push(transfer::as_owner(row.text(3)?, &format!("DO {}", escape_literal(block))));
            }
        }
        Ok(checks.into_values().collect())
    }

    /// Tests the rows in an open transaction, and changes nothing. Returns the error of a row, if there is one.
    pub fn violation(&self, target: &mut Server) -> Result<Option<SqlError>> {
        target.run(&format!("SAVEPOINT tested; {}; SET LOCAL alluvium.check_constraints = on", self.invalidate))?;
        let mut outcome = schema::attempt(target, &self.validate)?;
        // As in PostgreSQL, ALTER DOMAIN cannot validate a domain that a column has inside an array, a range or a composite type.
        if !self.searches.is_empty()
            && outcome.as_ref().is_err_and(|error| error.state() == SqlState::FEATURE_NOT_SUPPORTED)
        {
            // `as_owner` expects this table.
            target.run("CREATE TEMPORARY TABLE IF NOT EXISTS incoming (unused text)")?;
            outcome = schema::attempt(target, &self.searches.join(";"))?;
        }
        target.run("ROLLBACK TO tested; RELEASE tested")?;
        Ok(outcome.err())
    }
}

/// Lets the open transaction write rows without testing CHECK constraints. PostgreSQL has no means for that.
pub(crate) fn suspend_checks(server: &mut Server) -> Result<()> {
    if server.is_alluvium { server.run("SET LOCAL alluvium.check_constraints = off") } else { Ok(()) }
}

/// Tests the CHECK constraints against all rows.
pub(crate) fn validate_checks(context: &Context, target: &mut Server, options: &StartOptions) -> Result<()> {
    for check in CheckConstraint::read_all(target)? {
        target.run("BEGIN")?;
        let violation = check.violation(target)?;
        target.run("ROLLBACK")?;
        if let Some(error) = violation {
            require_consent(context, options, &format!("{}: {}", check.label, error.message()))?;
            target.run(&check.invalidate)?;
        }
    }
    Ok(())
}

/// Tests the foreign keys that refer to a table of which only the rows within its extension's condition are copied. The other rows of
/// the source may be missing. Every other table is copied whole while it is locked, so its keys hold as they do at the source.
pub(crate) fn require_extension_rows(target: &mut Server) -> Result<()> {
    for key in target.rows(
        "SELECT pg_get_userbyid(relowner), format('ALTER TABLE %s ADD %s', conrelid::regclass, pg_get_constraintdef(k.oid)),
             confrelid::regclass
         FROM pg_constraint k JOIN pg_class c ON c.oid = conrelid
         WHERE contype = 'f' AND convalidated AND conparentid = 0 AND confrelid IN (
             SELECT relation FROM pg_extension, unnest(extconfig, extcondition) e (relation, condition) WHERE condition <> '')",
    )? {
        // A second copy of the key tests the rows with the key's own operators, and as the owner of their table.
        let copy = Definition { owner: Some(key.parse(0)?), sql: key.parse(1)?, ..Definition::default() };
        target.run("BEGIN")?;
        let outcome = schema::attempt(target, &copy.script(target.version))?;
        target.run("ROLLBACK")?;
        if let Err(error) = outcome {
            let table = key.text(2)?;
            return Err(failure(format!(
                "{}; insert the missing rows of {table} at the target, because its extension keeps them out of a copy",
                error.message()
            )));
        }
    }
    Ok(())
}

/// Creates an object that is added after the rows have been copied. This may be a foreign key that existing rows
/// violate.
pub(crate) fn create_late(
    context: &Context,
    target: &mut Server,
    definition: &Definition,
    options: &StartOptions,
) -> Result<()> {
    let violations = [SqlState::FOREIGN_KEY_VIOLATION, SqlState::CHECK_VIOLATION];
    let can_be_invalid = ["FK CONSTRAINT", "CHECK CONSTRAINT"].contains(&definition.kind.as_str());
    match schema::create_if_missing(target, definition) {
        Err(error) if can_be_invalid && violations.contains(&error.state()) => {
            require_consent(context, options, error.message())?;
            let sql = without_validation(context, target, definition)?;
            let label = definition.label.clone();
            schema::create_if_missing(
                target,
                &Definition { label, owner: definition.owner.clone(), sql, ..Definition::default() },
            )
        }
        // A foreign key that only the partitions have got is missing for its comment.
        Err(error)
            if options.carries_not_valid
                && error.state() == SqlState::UNDEFINED_OBJECT
                && definition.sql.starts_with("COMMENT ON CONSTRAINT ") =>
        {
            context.say(format!("  left out: {}", error.message()));
            Ok(())
        }
        outcome => outcome,
    }
}

/// The statements that add a constraint as NOT VALID. A partitioned table cannot have such a foreign key, so its partitions get it.
fn without_validation(context: &Context, target: &mut Server, definition: &Definition) -> Result<String> {
    let statement = format!("{} NOT VALID;", definition.sql.trim_end().trim_end_matches(';'));
    // A dump omits ONLY from a foreign key exactly if its table is partitioned.
    let rest = match statement.strip_prefix("ALTER TABLE ") {
        Some(rest) if definition.kind == "FK CONSTRAINT" && !rest.starts_with("ONLY ") => rest,
        _ => return Ok(statement),
    };
    let is_outside_quotes = |at: &usize| rest[..*at].matches('"').count().is_multiple_of(2);
    let end = rest.match_indices('\n').map(|(at, _)| at).find(is_outside_quotes);
    let (table, action) = rest.split_at(end.ok_or_else(|| failure("unexpected output of pg_dump"))?);
    context.say(format!(
        "  only the present partitions of {table} get this key; add it to the table once the rows are corrected"
    ));
    let partitions =
        target.names(&format!("SELECT relid FROM pg_partition_tree({}) WHERE isleaf", escape_literal(table)))?;
    Ok(Vec::from_iter(partitions.iter().map(|partition| format!("ALTER TABLE {partition}{action}"))).concat())
}

fn require_consent(context: &Context, options: &StartOptions, violation: &str) -> Result<()> {
    if !options.carries_not_valid {
        return Err(failure(format!(
            "{violation}\nCorrect the rows at the source and repeat the command, or add --carry-not-valid. The copied rows are kept."
        )));
    }
    context.say(format!("  carried over as NOT VALID: {violation}"));
    Ok(())
}
