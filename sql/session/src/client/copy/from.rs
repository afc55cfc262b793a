//! COPY: its start in either direction, and the data from a client or from the object store.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::OpenStatement;
use alluvium_catalog::{Oid, Relation, SystemView, Table, TriggerEvent};
use alluvium_executor::copy::{CopyFormat, CopyIn, CopyOptions, CopyOut, CopyProgress, CopyTarget};
use alluvium_executor::engine::Engine;
use alluvium_planner::plan::{Expr, Node, OutputColumn};
use alluvium_syntax::ast::{CopyEndpoint, CopyRelation, CopyStatement, Ident, ParsedStatement, QualifiedName};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::CopyEntry;

use super::export::Export;
use super::stores::{STORE_SCHEME, StoreUrl};
use super::to::{CopyTo, Writer};
use crate::client::Session;
use crate::client::portal::Fetched;
use crate::client::utility::Utility;
use crate::features::portal::State;
use crate::plans::kinds::current_of;
use crate::plans::prepared::Prepared;

/// A COPY that is going on.
pub(crate) enum CopyInProgress {
    /// FROM STDIN.
    In(Load),
    /// TO STDOUT.
    Out(Box<CopyTo>),
}

/// A COPY FROM that has begun. Its tables are protected from the DDL of routines that it calls.
pub(crate) struct Load {
    pub(super) copy: Box<CopyIn>,
    statement: OpenStatement,
    _tables: Arc<[Oid]>,
}

impl Session {
    /// Begins a COPY.
    pub(crate) fn start_copy(&mut self, statement: &CopyStatement, parsed: &ParsedStatement) -> Result<Utility> {
        let to = !statement.from;
        let mut url = None;
        match &statement.endpoint {
            CopyEndpoint::Client => {}
            CopyEndpoint::File(name) if name.starts_with(STORE_SCHEME) => url = Some(self.store_url(name, to)?),
            CopyEndpoint::File(name) if ["s3://", "gs://", "az://"].iter().any(|scheme| name.starts_with(scheme)) => {
                return Err(SqlError::unsupported("COPY with the URL of a bucket")
                    .with_hint("Add the bucket with \"alluvium ctl store add\", and use store://NAME/PATH."));
            }
            CopyEndpoint::File(_) if to => self.require_export_privilege()?,
            CopyEndpoint::File(_) | CopyEndpoint::Program(_) => {
                return Err(SqlError::unsupported("COPY from a file or with a program on the server").with_hint(
                    "Use COPY FROM STDIN or COPY TO STDOUT, such as psql's \\copy does, or store://name for the server's object store.",
                ));
            }
        }
        let options = match &url {
            Some(url) => CopyOptions::of_objects(&statement.options, statement.from, url.path().path)?,
            None => CopyOptions::of(&statement.options, statement.from)?,
        };
        if options.new_files.is_some() && (to || url.is_none()) {
            let message = "COPY NEW_FILES is only available using COPY FROM 'store://...'";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let binary = matches!(options.format, CopyFormat::Binary | CopyFormat::Parquet);
        self.runner()?.context.note_work(true, !to);
        if to {
            let (copy, columns) = self.start_copy_out(parsed, statement, options.clone())?;
            if let CopyEndpoint::File(filename) = &statement.endpoint {
                let file = self.create_export(filename, url.as_ref(), &options)?;
                let mut export = Export { copy, file, context: self.context.clone() };
                return Ok(Utility::Running(State::Export(Box::new(move || export.run()))));
            }
            self.copy_in = Some(CopyInProgress::Out(Box::new(copy)));
            return Ok(Utility::Fetched(Fetched::CopyOut { columns, binary }));
        }
        if let Some(url) = &url {
            return Ok(Utility::Fetched(Fetched::Complete(format!("COPY {}", self.import(url, statement, options)?))));
        }
        if options.format == CopyFormat::Parquet {
            return Err(SqlError::unsupported("COPY FROM STDIN with format \"parquet\"")
                .with_hint("Put the file into the server's object store, and use COPY FROM 'store://name'."));
        }
        let load = self.start_copy_in(statement, options)?;
        let columns = load.copy.parser().columns().len();
        self.copy_in = Some(CopyInProgress::In(load));
        Ok(Utility::Fetched(Fetched::CopyIn { columns, binary }))
    }

    /// Runs a COPY FROM the objects that match a pattern. Returns the number of rows.
    fn import(&mut self, url: &StoreUrl<'_>, statement: &CopyStatement, options: CopyOptions) -> Result<u64> {
        if let Some(max_files) = options.new_files {
            return self.import_new_files(url, statement, &options, max_files);
        }
        let engine = Arc::clone(self.engine_for("COPY from the object store")?);
        let mut load = self.start_copy_in(statement, options)?;
        let imported = engine.import(url.path(), &mut load.copy, &self.context.interrupt);
        imported.map_err(|error| self.with_schema_name(error))?;
        self.finish_copy_in(load)
    }

    pub(super) fn start_copy_in(&mut self, written: &CopyStatement, options: CopyOptions) -> Result<Load> {
        let CopyRelation::Table { name: table_name, columns } = &written.relation else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "COPY query cannot be used with FROM"));
        };
        let runner = self.runner()?.clone();
        let table = self.copied_table(table_name, "to")?;
        if self.context.catalog()?.applies_policies(self.context.role(), &table, &*self.context)? {
            let error =
                SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "COPY FROM not supported with row-level security");
            return Err(error.with_hint("Use INSERT statements instead."));
        }
        let positions = column_positions(&table, columns)?;
        // What an INSERT of one row of parameters would do with defaults, coercions and checks, COPY does.
        let names: Vec<String> = positions.iter().map(|position| quoted(&table.columns[*position].name)).collect();
        let values: Vec<String> = (1..=positions.len()).map(|number| format!("${number}")).collect();
        let insert = if positions.is_empty() {
            format!("INSERT INTO {table_name} DEFAULT VALUES")
        } else {
            // Identity columns take what COPY gives them.
            let names = names.join(", ");
            let values = values.join(", ");
            format!("INSERT INTO {table_name} ({names}) OVERRIDING SYSTEM VALUE VALUES ({values})")
        };
        let (prepared, eval) = self.prepare_internal(&insert)?;
        let plan = runner.locked_plan(&prepared, &[])?;
        let defaults = match options.default {
            Some(_) => self.field_defaults(table_name, &positions)?,
            None => Vec::new(),
        };
        let Node::Insert(insert) = &plan.planned.plan.node else {
            return Err(SqlError::internal("an INSERT was not planned as one"));
        };
        let mut target = CopyTarget::of_insert(insert, positions);
        target.has_column_list = !columns.is_empty();
        target.defaults = defaults;
        if let Some(filter) = &written.filter {
            target.filter =
                Some(runner.with_ddl(|context| alluvium_ddl::bind_copy_filter(filter, &insert.target.table, context))?);
        }
        let statement = runner.transaction.begin_statement()?;
        let context = runner.exec_context(statement.handle(), Arc::from([]), eval)?;
        let copy = CopyIn::begin(target, options, context)?;
        self.report_copy(written, table.oid, copy.progress());
        Ok(Load { copy: Box::new(copy), statement, _tables: runner.use_tables_of(&plan) })
    }

    /// Returns the default expressions for the columns at these positions of a locked table, for
    /// `CopyTarget::defaults`.
    fn field_defaults(&mut self, name: &QualifiedName, positions: &[usize]) -> Result<Vec<(usize, Expr)>> {
        let table = self.copied_table(name, "to")?;
        let catalog = self.context.catalog()?;
        let has_default = |at: usize| {
            let column = &table.columns[at];
            let domain = catalog.custom_type(column.data_type.custom).filter(|_| column.data_type.is_domain());
            column.default.is_some()
                || catalog.column_identity(&table, column).is_some()
                || domain.and_then(|found| found.domain()).is_some_and(|domain| domain.default.is_some())
        };
        if !positions.iter().any(|at| has_default(*at)) {
            return Ok(Vec::new());
        }
        let mut names = Vec::new();
        let mut values = Vec::new();
        let mut parameters = 0;
        for at in positions.iter().copied() {
            names.push(quoted(&table.columns[at].name));
            parameters += usize::from(!has_default(at));
            values.push(if has_default(at) { "DEFAULT".to_owned() } else { format!("${parameters}") });
        }
        let text = format!("INSERT INTO {name} ({}) VALUES ({})", names.join(", "), values.join(", "));
        let (prepared, _) = self.prepare_internal(&text)?;
        let plan = self.runner()?.locked_plan(&prepared, &[])?;
        let Node::Insert(insert) = &plan.planned.plan.node else {
            return Err(SqlError::internal("an INSERT was not planned as one"));
        };
        let fields = positions.iter().enumerate().filter(|(_, at)| has_default(**at));
        Ok(fields.map(|(field, at)| (field, insert.values[*at].clone())).collect())
    }

    /// Finishes a COPY FROM, and returns the number of rows.
    pub(super) fn finish_copy_in(&mut self, Load { copy, statement, _tables }: Load) -> Result<u64> {
        let progress = Arc::clone(copy.progress());
        let rows = copy.finish(statement).map_err(|error| self.with_schema_name(error))?;
        self.context.note_finished_load(&progress);
        Ok(rows)
    }

    /// Starts a COPY TO. The result includes the number of columns.
    fn start_copy_out(
        &mut self,
        parsed: &ParsedStatement,
        written: &CopyStatement,
        options: CopyOptions,
    ) -> Result<(CopyTo, usize)> {
        let mut oid = 0;
        let prepared = match &written.relation {
            CopyRelation::Table { name, columns } if let Some(catalog) = self.copied_catalog(name)? => {
                oid = catalog.oid;
                let names = catalog_columns(catalog, columns)?.join(", ");
                self.prepare_internal(&format!("SELECT {names} FROM {name}"))?.0
            }
            CopyRelation::Table { name: table_name, columns } => {
                let table = self.copied_table(table_name, "from")?;
                oid = table.oid;
                if table.materialized.as_ref().is_some_and(|view| !view.populated) {
                    let message = format!("cannot copy from unpopulated materialized view \"{}\"", table.name);
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
                }
                if table.is_partitioned() {
                    let message = format!("cannot copy from partitioned table \"{}\"", table.name);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                        .with_hint("Try the COPY (SELECT ...) TO variant."));
                }
                let positions = column_positions(&table, columns)?;
                let names: Vec<_> = positions.iter().map(|position| quoted(&table.columns[*position].name)).collect();
                self.prepare_internal(&format!("SELECT {} FROM ONLY {table_name}", names.join(", ")))?.0
            }
            CopyRelation::Query(dml) if current_of(dml).is_some() => {
                return Err(SqlError::unsupported("COPY of a statement with WHERE CURRENT OF"));
            }
            CopyRelation::Query(dml) => Arc::new(self.prepare_parsed(Some(parsed.part(dml.clone())), &[])?),
        };
        let Some(columns) = prepared.columns.clone() else {
            let message = "COPY query must have a RETURNING clause";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let is_parquet = options.format == CopyFormat::Parquet;
        if is_parquet || options.format == CopyFormat::Json {
            require_distinct_names(&columns)?;
        }
        let lines = CopyOut::new(&columns, options)?;
        let running = self.start_plan(&prepared, Arc::from([]))?;
        let writer = if is_parquet {
            let lsn = match running.statement() {
                Some(statement) => statement.snapshot_lsn()?,
                None => self.transaction()?.begin_query()?.snapshot_lsn()?,
            };
            Writer::parquet(self.engine_for("COPY with format \"parquet\"")?.parquet(&columns, lsn)?)
        } else {
            Writer::lines(lines)
        };
        let (execution, eval) = running.into_parts();
        let copy = CopyTo::new(execution, eval, writer);
        self.report_copy(written, oid, &copy.progress);
        Ok((copy, columns.len()))
    }

    /// Returns the columnar engine. If there is none, fails with 0A000, naming `feature`.
    pub(crate) fn engine_for(&self, feature: &str) -> Result<&Arc<dyn Engine>> {
        self.context.server.engine.as_ref().ok_or_else(|| {
            SqlError::unsupported(format!("{feature} without the columnar engine"))
                .with_hint("Start the server with --columnar-memory above 0.")
        })
    }

    /// Prepares a statement that the server has generated.
    pub(crate) fn prepare_internal(&mut self, text: &str) -> Result<(Arc<Prepared>, Arc<EvalContext>)> {
        let parsed = self.parse_script(text)?.pop();
        let prepared = Arc::new(self.prepare_parsed(parsed, &[])?);
        Ok((prepared, self.context.eval_context()))
    }

    /// Returns the system catalog with this name, if that catalog is a table in PostgreSQL.
    fn copied_catalog(&self, name: &QualifiedName) -> Result<Option<&'static SystemView>> {
        Ok(match self.context.catalog()?.written_relation(name, &self.context.search_path())? {
            Relation::System(view) if view.is_table() => Some(view),
            _ => None,
        })
    }

    /// Looks up the table of a COPY. `direction` is `to` or `from`.
    pub(super) fn copied_table(&self, name: &QualifiedName, direction: &str) -> Result<Arc<Table>> {
        match self.context.catalog()?.written_relation(name, &self.context.search_path())? {
            Relation::Table(table) if table.materialized.is_none() || direction == "from" => Ok(table),
            Relation::View(view) if direction == "to" && view.has_instead_of(TriggerEvent::Insert) => {
                Ok(Arc::new(view.as_table()))
            }
            Relation::System(view) if view.is_table() => Err(SqlError::unsupported("COPY into a system catalog")),
            other => {
                let message = format!("cannot copy {direction} {} \"{}\"", other.kind_name(), other.name());
                let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, message);
                Err(match direction {
                    "from" => error.with_hint("Try the COPY (SELECT ...) TO variant."),
                    _ if matches!(other, Relation::View(_)) => {
                        error.with_hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger.")
                    }
                    _ => error,
                })
            }
        }
    }

    /// Handles a CopyData message from the client.
    pub fn copy_data(&mut self, bytes: &[u8]) -> Result<()> {
        match &mut self.copy_in {
            Some(CopyInProgress::In(Load { copy, .. })) => {
                copy.progress().bytes_processed.add(bytes.len() as u64);
                copy.push(bytes).map_err(|error| self.with_schema_name(error))
            }
            _ => Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, "no COPY FROM is in progress")),
        }
    }

    /// Handles a CopyDone message, and returns the command tag.
    pub fn copy_done(&mut self) -> Result<String> {
        let Some(CopyInProgress::In(load)) = self.copy_in.take() else {
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, "no COPY FROM is in progress"));
        };
        self.finish_copy_in(load).map(|rows| format!("COPY {rows}"))
    }

    /// Handles a CopyFail message, and returns the error to report.
    pub fn copy_fail(&mut self, reason: &str) -> SqlError {
        self.copy_in = None;
        SqlError::new(SqlState::QUERY_CANCELED, format!("COPY from stdin failed: {reason}"))
    }

    /// Passes the data of COPY TO to `take`, piece by piece. Returns `None` if `take` asks for a pause, or the command
    /// tag at the end of the data.
    pub fn copy_out(&mut self, take: &mut dyn FnMut(&[u8]) -> bool) -> Result<Option<String>> {
        let Some(CopyInProgress::Out(out)) = &mut self.copy_in else {
            return Err(SqlError::internal("no COPY TO is in progress"));
        };
        let Some(tag) = out.give(take)? else { return Ok(None) };
        self.copy_in = None;
        Ok(Some(tag))
    }

    /// Enters a statement in `pg_stat_progress_copy`. `table` is 0 for a query.
    pub(crate) fn report_copy(&self, statement: &CopyStatement, table: Oid, progress: &Arc<CopyProgress>) {
        let entry = CopyEntry {
            process: self.context.interrupt.process(),
            database: self.context.database,
            role: self.context.session_role(),
            table,
            command: if statement.from { "COPY FROM" } else { "COPY TO" },
            endpoint: if statement.endpoint == CopyEndpoint::Client { "PIPE" } else { "FILE" },
            ..CopyEntry::default()
        };
        self.context.server.copies.enter(entry, progress);
    }
}

fn undefined_column(name: &str, relation: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{relation}\" does not exist"))
}

fn duplicate_column(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once"))
}

/// Returns the quoted names of the given columns of a system catalog, or of all its columns if none is given.
fn catalog_columns(catalog: &SystemView, names: &[Ident]) -> Result<Vec<String>> {
    if names.is_empty() {
        return Ok(catalog.columns.iter().map(|(name, _)| quoted(name)).collect());
    }
    for (at, Ident { name, .. }) in names.iter().enumerate() {
        if !catalog.columns.iter().any(|(known, _)| *known == name.as_str()) {
            return Err(undefined_column(name, catalog.name));
        }
        if names[..at].iter().any(|earlier| earlier.name == *name) {
            return Err(duplicate_column(name));
        }
    }
    Ok(names.iter().map(|column| quoted(&column.name)).collect())
}

/// Positions of the named columns, or of all that are not dropped.
pub(super) fn column_positions(table: &Table, names: &[Ident]) -> Result<Vec<usize>> {
    if names.is_empty() {
        let given = table.live_columns().filter(|(_, column)| column.generated.is_none());
        return Ok(given.map(|(position, _)| position).collect());
    }
    let mut positions = Vec::with_capacity(names.len());
    for Ident { name, .. } in names {
        let found = table.columns.iter().position(|column| !column.dropped && column.name == *name);
        let position = found.ok_or_else(|| undefined_column(name, &table.name))?;
        if table.columns[position].generated.is_some() {
            let message = format!("column \"{name}\" is a generated column");
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .with_detail("Generated columns cannot be used in COPY."));
        }
        if positions.contains(&position) {
            return Err(duplicate_column(name));
        }
        positions.push(position);
    }
    Ok(positions)
}

/// Fails with 42701 if two columns have one name, because readers of the file find columns by name.
fn require_distinct_names(columns: &[OutputColumn]) -> Result<()> {
    let mut seen = std::collections::BTreeSet::new();
    let repeated = columns.iter().find(|column| !seen.insert(&*column.name));
    repeated.map_or(Ok(()), |column| Err(duplicate_column(&column.name).with_hint("Name the columns with AS.")))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
