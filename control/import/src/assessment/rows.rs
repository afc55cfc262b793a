//! The trial of the source's rows in the scratch database.
//!
//! The rows of a table are written in batches, as its owner. This tries their values, keys, index expressions and partition. Each
//! batch is then tested against the CHECK constraints, its generated columns are compared with those of the source, and it is rolled
//! back. So the space that is needed does not grow with the database.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_protocol::client::Client;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::constraints::{CheckConstraint, suspend_checks};
use super::{Sample, can_query, guarded_tables, orphans, reader};
use crate::layout::with_relations;
use crate::reading::Queries;
use crate::schema::is_transient;
use crate::server::Server;
use crate::{Context, Finding, Level, StartOptions, transfer};

/// The amount of row text after which a batch ends.
const BATCH_BYTES: usize = 8 << 20;
/// The amount of row text that is buffered for one write to the socket.
const WRITE_BYTES: usize = 64 << 10;
/// The limit on the total source size of the smallest tables, which stay loaded for the routines that read them.
const KEPT_BYTES: u64 = 32 << 20;

/// The query for the tables that have none of the errors of `control/import/src/sql/findings.sql`. Such errors would
/// hide rows, or fire triggers.
const READABLE: &str = "SELECT name FROM relations
    WHERE relkind <> 'S' AND has_table_privilege(oid, 'SELECT') AND has_schema_privilege(relnamespace, 'USAGE')
        AND NOT row_security_active(oid) AND oid NOT IN (SELECT tgrelid FROM pg_trigger WHERE tgenabled IN ('A', 'R'))";
const SIZES: &str = "SELECT name, pg_table_size(oid), greatest(reltuples::int8, 0)
    FROM relations r JOIN pg_class USING (oid) WHERE r.relkind = 'r' AND pg_relation_size(oid) > 0 ORDER BY 2, 1";
const COLUMNS: &str = "SELECT name, attname, format_type(atttypid, atttypmod), attgenerated <> ''
    FROM relations JOIN pg_attribute ON attrelid = oid WHERE attnum > 0 AND NOT attisdropped AND attgenerated <> 'v'";
/// The query that checks whether writing a row can call a routine.
const CALLS_ROUTINES: &str = "SELECT 1 FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid >= 16384
    AND classid IN ('pg_constraint'::regclass, 'pg_class'::regclass, 'pg_attrdef'::regclass) LIMIT 1";

/// A table of the source that has rows. All names are quoted.
#[derive(Default)]
struct Table {
    name: String,
    bytes: u64,
    estimated_rows: u64,
    /// The names and types of the columns that are not generated.
    given: Vec<(String, String)>,
    /// The stored generated columns.
    generated: Vec<String>,
}

impl Table {
    /// The tables that both sides have, smallest first.
    fn read_all(source: &mut Server, scratch: &mut Server) -> Result<Vec<Self>> {
        let mut defined = BTreeMap::<String, Self>::new();
        for row in scratch.rows(&with_relations(COLUMNS))? {
            let table = defined.entry(row.parse(0)?).or_default();
            let column = escape_identifier(row.text(1)?);
            match row.text(3)? {
                "t" => table.generated.push(column),
                _ => table.given.push((column, row.parse(2)?)),
            }
        }
        let mut tables = Vec::new();
        for row in source.rows(&with_relations(SIZES))? {
            if let Some(table) = defined.remove(row.text(0)?).filter(|table| !table.given.is_empty()) {
                tables.push(Self { name: row.parse(0)?, bytes: row.parse(1)?, estimated_rows: row.parse(2)?, ..table });
            }
        }
        Ok(tables)
    }

    /// A list in SQL of all columns, each followed by `suffix`.
    fn list(&self, suffix: &str) -> String {
        let names = self.given.iter().map(|(name, _)| name).chain(&self.generated);
        Vec::from_iter(names.map(|name| format!("{name}{suffix}"))).join(", ")
    }

    /// Returns the statement that replaces the table's rows by those of `pg_temp.incoming`, running as the table's
    /// owner.
    fn replacement(&self) -> String {
        let name = &self.name;
        let columns = Vec::from_iter(self.given.iter().map(|(column, _)| column.as_str())).join(", ");
        let casts =
            Vec::from_iter(self.given.iter().map(|(column, type_name)| format!("{column}::{type_name}"))).join(", ");
        let insert =
            format!("INSERT INTO {name} ({columns}) OVERRIDING SYSTEM VALUE SELECT {casts} FROM pg_temp.incoming");
        transfer::as_owner(name, &format!("DELETE FROM ONLY {name}; {insert}"))
    }
}

/// Test-loads the rows of all tables into the scratch database. That database must contain no code that
/// `schema::check_authors` rejects.
pub(crate) fn check(
    context: &Context,
    source: &mut Server,
    scratch: &mut Server,
    options: &StartOptions,
) -> Result<Vec<Finding>> {
    if options.sample == Sample::Rows(0) || !can_query(source)? {
        return Ok(Vec::new());
    }
    context.say("trying rows");
    let guarded = guarded_tables(source, &options.trusted_roles)?;
    let imported = scratch.names(&with_relations("SELECT name FROM relations"))?;
    let readable = &(&source.names(&with_relations(READABLE))? & &imported) - &guarded;
    let mut tables = Table::read_all(source, scratch)?;
    let count = tables.len();
    tables.retain(|table| readable.contains(&table.name));
    let checks = CheckConstraint::read_all(scratch)?;
    scratch.run("CREATE SCHEMA alluvium_import")?;
    suspend_checks(scratch)?;
    let trusted = &options.trusted_roles;
    let (reader, queries) = connect(source, scratch, trusted)?;
    let mut trial =
        Trial { reader, queries, trusted, scratch, has_all_rows: tables.len() == count, findings: BTreeMap::new() };
    for name in &guarded {
        let message = "its rows are not tried, because a query could run another role's code as the importing role; see --trust-role";
        trial.add(Level::Warning, name, message);
    }
    if trial.scratch.exists(CALLS_ROUTINES)? {
        trial.keep_small_tables(&tables)?;
    }
    for table in &tables {
        let checks = Vec::from_iter(checks.iter().filter(|check| check.tables.contains(&table.name)));
        if let Err(error) = trial.attempt(|trial| trial.try_table(table, &checks, options.sample))? {
            trial.add_refusal(table, &error);
        }
    }
    trial.finish(&readable, options)
}

/// A session at the source that prints values as the scratch database does.
fn connect(source: &Server, scratch: &mut Server, trusted: &[String]) -> Result<(Server, Queries)> {
    let (mut reader, queries) = reader(source, trusted)?;
    reader.run(&format!("SET TimeZone = {}", escape_literal(&scratch.value::<String>("SHOW TimeZone")?)))?;
    Ok((reader, queries))
}

struct Trial<'a> {
    reader: Server,
    queries: Queries,
    trusted: &'a [String],
    scratch: &'a mut Server,
    /// Whether the scratch tables that a routine reads contain all rows of the source.
    has_all_rows: bool,
    /// The first finding about each object.
    findings: BTreeMap<String, Finding>,
}

impl Trial<'_> {
    fn add(&mut self, level: Level, object: &str, message: &str) {
        self.findings.entry(object.to_owned()).or_insert_with(|| Finding::new(level, object, message));
    }

    fn add_refusal(&mut self, table: &Table, error: &SqlError) {
        // The trial needs privileges that an owner may have given up.
        let (level, outcome) = match error.state() {
            SqlState::INSUFFICIENT_PRIVILEGE => (Level::Warning, "its rows are not tried"),
            _ => (Level::Error, "has a row that cannot be imported"),
        };
        self.add(level, &table.name, &format!("{outcome}; {}", error.message()));
    }

    fn finish(mut self, readable: &BTreeSet<String>, options: &StartOptions) -> Result<Vec<Finding>> {
        let orphans = orphans::find(&mut self.reader, &self.queries, readable, options)?;
        Ok(self.findings.into_values().chain(orphans).collect())
    }

    /// Runs work under the savepoint `trial`. The inner result has an error that is due to the rows.
    fn attempt(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<Result<()>> {
        self.scratch.run("SAVEPOINT trial")?;
        let outcome = work(self);
        match &outcome {
            Ok(()) => {
                self.reader.run("ROLLBACK")?;
                self.scratch.run("RELEASE trial")?;
            }
            Err(error) if is_transient(error) => return Err(error.clone()),
            Err(_) => {
                self.scratch.run("ROLLBACK TO trial; RELEASE trial")?;
                // The old session may be in the middle of a large table.
                (self.reader, self.queries) = connect(&self.reader, self.scratch, self.trusted)?;
            }
        }
        Ok(outcome)
    }

    /// Loads the smallest tables and keeps their rows for the rest of the test load. Errors in these tables are
    /// detected again when they are tested themselves.
    fn keep_small_tables(&mut self, tables: &[Table]) -> Result<()> {
        let mut total_bytes = 0;
        for table in tables {
            total_bytes += table.bytes;
            let keep = |trial: &mut Self| {
                trial.begin_reading(table, Sample::All)?;
                trial.load_batch(table, usize::MAX)?;
                trial.scratch.run("DROP TABLE pg_temp.incoming")
            };
            if total_bytes > KEPT_BYTES || self.attempt(keep)?.is_err() {
                self.has_all_rows = false;
            }
        }
        Ok(())
    }

    fn begin_reading(&mut self, table: &Table, sample: Sample) -> Result<()> {
        let name = &table.name;
        let columns = table.list("");
        // A plain COPY is not planned, and the source need not store its result. It cannot read generated columns.
        let copy = if sample == Sample::All && table.generated.is_empty() {
            self.reader.run("BEGIN READ ONLY")?;
            format!("COPY {name} ({columns}) TO STDOUT")
        } else {
            let query = format!("SELECT {columns} FROM ONLY {name} {}", sample.clauses(table.estimated_rows));
            let width = table.given.len() + table.generated.len();
            format!("COPY ({}) TO STDOUT", self.queries.begin(&mut self.reader, &[name], &query, width)?)
        };
        self.reader.call(|client| client.begin_copy_out(&copy)).map(drop)
    }

    fn try_table(&mut self, table: &Table, checks: &[&CheckConstraint], sample: Sample) -> Result<()> {
        self.begin_reading(table, sample)?;
        let mut has_more = true;
        while has_more {
            has_more = self.load_batch(table, BATCH_BYTES)?;
            self.compare_generated(table)?;
            checks.iter().try_for_each(|check| self.test(check))?;
            self.scratch.run("ROLLBACK TO trial")?;
        }
        Ok(())
    }

    /// Replaces the rows of a table by the next ones of the source. Returns whether more may follow.
    fn load_batch(&mut self, table: &Table, limit_bytes: usize) -> Result<bool> {
        self.scratch.run(&format!("CREATE TEMPORARY TABLE incoming ({})", table.list(" text")))?;
        self.scratch.call(|client| client.begin_copy_in("COPY pg_temp.incoming FROM STDIN"))?;
        let has_more = self.forward(limit_bytes);
        // The COPY must end after an error of the source too.
        self.scratch.call(Client::finish_copy_in)?;
        let has_more = has_more?;
        self.scratch.run(&table.replacement())?;
        Ok(has_more)
    }

    /// Forwards rows from the source to the scratch database. Each message holds one row.
    fn forward(&mut self, limit_bytes: usize) -> Result<bool> {
        let mut buffer = Vec::new();
        let mut total_bytes = 0;
        while total_bytes < limit_bytes
            && let Some(row) = self.reader.call(Client::read_copy)?
        {
            total_bytes += row.len();
            buffer.extend_from_slice(&row);
            if buffer.len() >= WRITE_BYTES {
                self.scratch.call(|client| client.write_copy(&buffer))?;
                buffer.clear();
            }
        }
        self.scratch.call(|client| client.write_copy(&buffer))?;
        Ok(total_bytes >= limit_bytes)
    }

    fn compare_generated(&mut self, table: &Table) -> Result<()> {
        let name = &table.name;
        for column in &table.generated {
            // `concat` uses the type's output, whereas a cast could call a function of the type's owner.
            let value = format!("concat({column}) COLLATE \"C\", num_nulls({column})");
            let lost =
                format!("SELECT {value} FROM pg_temp.incoming EXCEPT ALL SELECT {value} FROM ONLY {name} LIMIT 1");
            if let Some(stored) = self.scratch.names(&lost)?.pop_first() {
                let message = format!(
                    "is computed anew by the import, which changes values such as '{stored:.60}'; at the source, keep them with \
                     ALTER COLUMN ... DROP EXPRESSION, or compute them with UPDATE ... SET {column} = DEFAULT"
                );
                self.add(Level::Error, &format!("COLUMN {name}.{column}"), &message);
            }
        }
        Ok(())
    }

    fn test(&mut self, check: &CheckConstraint) -> Result<()> {
        if self.findings.contains_key(&check.label) {
            return Ok(());
        }
        match check.violation(self.scratch)? {
            None => {}
            Some(error) if check.calls_routine && !self.has_all_rows => {
                let message =
                    format!("is broken, unless its function reads a table that the trial lacks; {}", error.message());
                self.add(Level::Warning, &check.label, &message);
            }
            Some(error) => self.add(Level::Violation, &check.label, error.message()),
        }
        Ok(())
    }
}
