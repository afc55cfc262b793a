//! The extension `hypopg`: indexes that exist, or are hidden, only for the EXPLAIN statements of one session.
//!
//! They outlast a rollback, as in HypoPG. An index ends when its table or one of its columns is dropped or gets another type.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::CatalogAccess;
use alluvium_catalog::stored::Deparser;
use alluvium_catalog::system::describe_index;
use alluvium_catalog::{Catalog, Index, Oid, Privilege, Relation, SystemContext, Table, TableIndex, denied};
use alluvium_planner::ExplainOptions;
use alluvium_planner::binder::VariableScope;
use alluvium_planner::what_if::{self, IndexChanges};
use alluvium_session::{Prepared, Runner, SessionContext, SessionExtension, Severity, dml_of};
use alluvium_settings::PlanCacheMode;
use alluvium_syntax::ast::{CreateIndex, Ddl, Statement};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::index_advice::{AdviceCall, ENABLED, HYPOPG};
use alluvium_types::text::quote_identifier;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use crate::queries::in_plan_context;

/// The OIDs of hypothetical indexes. No relation has one of them.
const OIDS: std::ops::Range<Oid> = 14_000..15_000;
/// The columns of `hypopg()` after the name, as `pg_index` calls them.
const DESCRIBED: &[&str] = &[
    "indexrelid",
    "indrelid",
    "indnkeyatts",
    "indisunique",
    "indkey",
    "indcollation",
    "indclass",
    "indoption",
    "indexprs",
    "indpred",
];

/// The hypothetical and the hidden indexes of a session.
#[derive(Clone, Default)]
pub(crate) struct Hypothetical {
    /// The hypothetical indexes, each followed by the indexes of its partitions. The table definitions date from the
    /// index's creation.
    indexes: Vec<Arc<[TableIndex]>>,
    hidden: Vec<Oid>,
    /// The position in `OIDS` at which the search for a free OID begins.
    next: u32,
}

/// The advisor's state in a session that has called a function of `hypopg`.
#[derive(Default)]
struct SessionIndexes(Mutex<Hypothetical>);

impl SessionExtension for SessionIndexes {
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        let Hypothetical { indexes, hidden, next: _ } = &*self.0.lock();
        (!indexes.is_empty() || !hidden.is_empty()).then_some("hypothetical indexes")
    }

    fn explain(
        &self,
        context: &Arc<SessionContext>,
        prepared: &Prepared,
        values: &[Datum],
        options: &ExplainOptions,
    ) -> Result<Option<Vec<String>>> {
        let state = self.0.lock().clone();
        explain_hypothetical(&Runner::of(context.clone())?, &state, prepared, values, options)
    }

    fn discard(&self) {
        *self.0.lock() = Hypothetical::default();
    }
}

/// The positions of the columns that an index reads.
pub(crate) fn columns_of(index: &Index) -> impl Iterator<Item = usize> {
    let keys = index.columns.iter().filter(|key| key.expression().is_none()).map(|key| key.column);
    keys.chain(index.include.iter().copied()).chain(index.definitions().flat_map(|definition| definition.columns()))
}

/// Pairs a hypothetical index with the current definition of its table. Returns `None` if the table or a function of
/// the index is gone, or one of the index's columns has changed.
fn current(defined: &TableIndex, catalog: &Catalog) -> Option<TableIndex> {
    let table = catalog.table(defined.table.oid)?;
    let index = defined.index.as_ref()?;
    let is_same = |at: usize| {
        let then = &defined.table.columns[at];
        let now = table.columns.get(at);
        now.is_some_and(|now| !now.dropped && (now.data_type, now.collation) == (then.data_type, then.collation))
    };
    let functions_exist = index.definitions().flat_map(|definition| definition.dependencies()).all(|on| match on {
        alluvium_catalog::stored::Dependency::Function(oid) => catalog.function(*oid).is_some(),
        _ => true,
    });
    (functions_exist && columns_of(index).all(is_same))
        .then(|| TableIndex { table: table.clone(), index: Some(index.clone()) })
}

impl Hypothetical {
    fn find(&self, oid: Oid) -> Option<&[TableIndex]> {
        self.indexes.iter().find(|parts| parts[0].oid() == oid).map(|parts| &**parts)
    }

    /// Returns a hypothetical index together with those of its partition indexes that are still valid.
    fn current(&self, oid: Oid, catalog: &Catalog) -> Option<Vec<TableIndex>> {
        let parts = self.find(oid).filter(|parts| current(&parts[0], catalog).is_some())?;
        Some(parts.iter().filter_map(|part| current(part, catalog)).collect())
    }

    /// Returns an unused OID for a hypothetical index. Fails with 54000 if all are taken.
    fn free_oid(&mut self) -> Result<Oid> {
        let count = OIDS.end - OIDS.start;
        let mut oids = (0..count).map(|step| OIDS.start + (self.next + step) % count);
        let oid = oids.find(|oid| self.find(*oid).is_none()).ok_or_else(|| {
            let message = format!("a session cannot have more than {count} hypothetical indexes");
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Call hypopg_reset() to remove them.")
        })?;
        self.next = oid - OIDS.start + 1;
        Ok(oid)
    }

    fn remove(&mut self, is_meant: impl Fn(Oid) -> bool) {
        self.indexes.retain(|parts| !is_meant(parts[0].oid()));
        self.hidden.retain(|oid| !(OIDS.contains(oid) && is_meant(*oid)));
    }

    fn changes(&self, catalog: &Catalog) -> IndexChanges {
        let parts = self.indexes.iter().filter_map(|parts| self.current(parts[0].oid(), catalog)).flatten();
        let mut hidden = self.hidden.clone();
        for found in self.hidden.iter().filter_map(|oid| catalog.index_by_oid(*oid)) {
            let table = found.table.oid;
            let partitions = catalog.descendants(found.table.oid);
            hidden.extend(partitions.iter().filter_map(|partition| catalog.part_in(partition, table, found.oid())));
        }
        IndexChanges { added: parts.filter_map(|part| part.index).collect(), hidden }
    }
}

/// The rows of a function of `hypopg`.
pub(crate) fn call_hypopg(runner: &Runner, call: AdviceCall, args: &[Datum], eval: &EvalContext) -> Result<Vec<Row>> {
    let catalog = runner.context.catalog()?;
    let extension = runner.context.extension::<SessionIndexes>();
    let state = &extension.0;
    let value = match (call, args) {
        (AdviceCall::Create, [Datum::Text(sql)]) => return create_hypothetical(runner, sql),
        (AdviceCall::List, _) => return list_hypothetical(runner, &catalog, eval),
        (AdviceCall::ListHidden, _) => {
            return Ok(state.lock().hidden.iter().map(|oid| vec![Datum::Oid(*oid)]).collect());
        }
        (AdviceCall::Drop, &[Datum::Oid(oid)]) => {
            let mut state = state.lock();
            let exists = state.find(oid).is_some();
            state.remove(|own| own == oid);
            Datum::Bool(exists)
        }
        (AdviceCall::Reset, _) => {
            state.lock().remove(|_| true);
            Datum::text("")
        }
        (AdviceCall::Size, &[Datum::Oid(oid)]) => {
            let parts = state.lock().current(oid, &catalog).ok_or_else(|| {
                SqlError::new(SqlState::UNDEFINED_OBJECT, format!("oid {oid} is not a hypothetical index"))
            })?;
            Datum::Int8(index_size(runner, &parts, &catalog)?.bytes.cast_signed())
        }
        (AdviceCall::Definition, &[Datum::Oid(oid)]) => {
            let Some(parts) = state.lock().current(oid, &catalog) else { return Ok(Vec::new()) };
            let deparser = Deparser { catalog: &catalog, search_path: &runner.context.search_path(), eval };
            let only = if parts[0].table.is_partitioned() { "ONLY " } else { "" };
            let name = format!("{} ON {only}", quote_identifier(parts[0].name()));
            Datum::text(deparser.index_definition(&parts[0], false)?.replacen(&name, "ON ", 1))
        }
        (AdviceCall::Hide, &[Datum::Oid(oid)]) => Datum::Bool(hide(runner, oid, &catalog)?),
        (AdviceCall::Unhide, &[Datum::Oid(oid)]) => {
            let hidden = &mut state.lock().hidden;
            Datum::Bool(hidden.iter().position(|own| *own == oid).map(|at| hidden.remove(at)).is_some())
        }
        (AdviceCall::UnhideAll, _) => {
            state.lock().hidden.clear();
            Datum::text("")
        }
        (AdviceCall::Create, [Datum::Null]) => return Ok(Vec::new()),
        _ => return Err(SqlError::internal("unexpected arguments of a function of hypopg")),
    };
    Ok(vec![vec![value]])
}

/// Makes an index for each CREATE INDEX of a text. Other statements give a warning.
fn create_hypothetical(runner: &Runner, sql: &str) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (at, parsed) in alluvium_syntax::parse(sql)?.iter().enumerate() {
        let Some(statement) = create_index_of(&parsed.ast) else {
            let message = format!("hypopg: SQL order #{} is not a CREATE INDEX statement", at + 1);
            runner.context.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message));
            continue;
        };
        let catalog = runner.context.catalog()?;
        let role = runner.context.role();
        let table = table_to_index(runner, statement, &catalog)?;
        let oid = runner.context.extension::<SessionIndexes>().0.lock().free_oid()?;
        let parts = runner
            .with_ddl(|context| alluvium_ddl::define_hypothetical_index(statement, &table, &catalog, oid, context))?;
        let may_read = |column| catalog.has_column_privilege(role, table.oid, column, Privilege::Select);
        if !parts[0].index.iter().all(|index| columns_of(index).all(may_read)) {
            return Err(denied("table", &table.name));
        }
        rows.push(vec![Datum::Oid(oid), Datum::text(parts[0].name())]);
        runner.context.extension::<SessionIndexes>().0.lock().indexes.push(parts.into());
    }
    Ok(rows)
}

/// The table of CREATE INDEX. 42501 unless the role may read one of its columns.
fn table_to_index(runner: &Runner, statement: &CreateIndex, catalog: &Catalog) -> Result<Arc<Table>> {
    let name = &statement.table.name;
    let role = runner.context.role();
    if let Some(schema) = catalog.written_schema(name)?.and_then(|schema| catalog.schema_oid(schema)) {
        catalog.require_schema_privilege(role, schema, Privilege::Usage)?;
    }
    match catalog.written_relation(name, &runner.context.search_path())? {
        Relation::Table(table) => require_readable(&table, role, catalog).map(|()| table),
        other => {
            let message = format!("hypopg: \"{}\" is not a table or materialized view", other.name());
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

fn list_hypothetical(runner: &Runner, catalog: &Catalog, eval: &EvalContext) -> Result<Vec<Row>> {
    let indexes = runner.context.extension::<SessionIndexes>().0.lock().indexes.clone();
    let context = SystemContext {
        catalog,
        store: &*runner.context.server.store,
        statement: None,
        eval,
        session: &*runner.context,
        wanted: None,
        statement_plans: &Vec::new,
    };
    let row = |found: TableIndex| {
        let described = describe_index(&context, &found, DESCRIBED)?.into_iter().map(|value| match value {
            Datum::Int2(keys) => Datum::Int4(keys.into()),
            other => other,
        });
        let method = found.index.iter().map(|index| Datum::Oid(index.method.oid()));
        Ok(std::iter::once(Datum::text(found.name())).chain(described).chain(method).collect())
    };
    indexes.iter().filter_map(|parts| current(&parts[0], catalog)).map(row).collect()
}

/// Hides an index from EXPLAIN. Returns false if the OID does not belong to an index, or the index is already hidden.
fn hide(runner: &Runner, oid: Oid, catalog: &Catalog) -> Result<bool> {
    if let Some(found) = catalog.index_by_oid(oid) {
        require_readable(&found.table, runner.context.role(), catalog)?;
    }
    let extension = runner.context.extension::<SessionIndexes>();
    let mut state = extension.0.lock();
    // Dropped indexes leave the list, so it is no longer than the catalog.
    state.hidden.retain(|oid| OIDS.contains(oid) || catalog.index_by_oid(*oid).is_some());
    let is_new = (catalog.index_by_oid(oid).is_some() || state.find(oid).is_some()) && !state.hidden.contains(&oid);
    state.hidden.extend(is_new.then_some(oid));
    Ok(is_new)
}

/// The size of an index with its parts, from the statistics that the current role may read.
pub(crate) fn index_size(runner: &Runner, parts: &[TableIndex], catalog: &Arc<Catalog>) -> Result<what_if::IndexSize> {
    let mut sum = what_if::IndexSize { bytes: 0, entries_per_row: 0.0 };
    for part in parts {
        let Some(index) = &part.index else { continue };
        let row_key = part.table.primary_key.iter().flat_map(|key| key.columns.iter().copied());
        let is_readable =
            columns_of(index).chain(row_key).all(|column| runner.context.may_read(part.table.oid, Some(column)));
        let size = in_plan_context(runner, catalog, |context| {
            what_if::estimate_size(&part.table, index, is_readable, &context)
        })?;
        sum.bytes = sum.bytes.saturating_add(size.bytes);
        sum.entries_per_row = sum.entries_per_row.max(size.entries_per_row);
    }
    Ok(sum)
}

/// Returns the lines of EXPLAIN with the session's hypothetical and hidden indexes. Returns `None` if the session has
/// none, or they do not apply, as in EXPLAIN ANALYZE.
fn explain_hypothetical(
    runner: &Runner,
    state: &Hypothetical,
    prepared: &Prepared,
    values: &[Datum],
    options: &ExplainOptions,
) -> Result<Option<Vec<String>>> {
    let catalog = runner.context.catalog()?;
    let (is_enabled, mode) = {
        let settings = runner.context.settings();
        (matches!(settings.raw(ENABLED), "on" | "true"), settings.typed().plan_cache_mode)
    };
    let changes = state.changes(&catalog);
    let is_same = changes.added.is_empty() && changes.hidden.is_empty();
    let counts = is_enabled && !options.analyze && catalog.extension_named(HYPOPG.name).is_some();
    let Some(parsed) = prepared.parsed.as_ref().filter(|_| counts && !is_same) else { return Ok(None) };
    let hints: Vec<_> = prepared.parameters.iter().copied().map(Some).collect();
    let variables = prepared.variables.as_deref().map_or(VariableScope::None, VariableScope::Parameters);
    in_plan_context(runner, &catalog, |context| {
        let context =
            alluvium_planner::PlanContext { parameter_hints: &hints, variables, source: &parsed.source, ..context };
        let bound = alluvium_planner::bind(dml_of(parsed)?, &context)?;
        catalog.require_access(runner.context.role(), &bound.access)?;
        let values = (bound.needs_values || !matches!(mode, PlanCacheMode::ForceGeneric)).then_some(values);
        // EXPLAIN (GENERIC_PLAN) passes no values.
        let values = values.filter(|values| values.len() >= bound.parameters.len());
        what_if::explain(&bound, values, &changes, options, &context).map(Some)
    })
}

/// The statement, if it is CREATE INDEX.
pub(crate) fn create_index_of(statement: &Statement) -> Option<&CreateIndex> {
    let Statement::Ddl(ddl) = statement else { return None };
    if let Ddl::CreateIndex(create) = &**ddl { Some(create) } else { None }
}

fn require_readable(table: &Table, role: Oid, catalog: &Catalog) -> Result<()> {
    match catalog.has_any_column_privilege(role, table.oid, Privilege::Select) {
        true => Ok(()),
        false => Err(denied("table", &table.name)),
    }
}
