//! [`Analysis`]: the statements of a workload, bound as their own roles, and the indexes that they propose.
//!
//! The planner's costs are turned into time statement by statement: one whose cost falls by half saves half of its recorded time.
//! A change of referenced rows also searches the referencing tables. Each such search is a [`Query`] of its own.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::reach::CatalogAccess;
use alluvium_catalog::{Catalog, ForeignKey, ForeignKeyAction, Oid, Table, TableIndex};
use alluvium_planner::PlanContext;
use alluvium_planner::binder::Bound;
use alluvium_planner::what_if::{self, Candidate, IndexChanges, Write, WriteKind};
use alluvium_session::{FrameKind, Runner, dml_of, hinted_types};
use alluvium_settings::Scope;
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_types::text::{self, quote_identifier};
use alluvium_types::{DataType, Datum};
use hashbrown::HashMap;

use crate::hypothetical::create_index_of;
use crate::workload::{RecordedStatement, TextSample, Workload};

/// The fixed cost of a statement besides its plan, in the planner's units. `ROW_WRITE_COST` is the cost of writing a
/// row.
pub(crate) const STATEMENT_COST: f64 = 3.0;
const ROW_WRITE_COST: f64 = 1.0;
/// The maximum number of foreign keys that are followed from one statement.
const MAX_FOREIGN_KEYS: usize = 16;
/// The maximum number of candidate indexes for a workload. A candidate's OID is its position plus one, and so is below
/// the OIDs of real indexes.
const MAX_PROPOSALS: usize = 4096;

/// The SQLSTATE prefixes of errors that say nothing about a statement: connection failures, lack of resources,
/// shutdowns, I/O errors and corruption.
const ENVIRONMENT_ERRORS: [&str; 5] = ["08", "53", "57", "58", "XX001"];

/// A sampled execution of a statement, ready to be planned.
pub(crate) struct BoundSample {
    pub bound: Bound,
    /// The parameter values. With `None`, the generic plan is used.
    values: Option<Vec<Datum>>,
    settings: Vec<(String, String)>,
}

/// A statement of the workload, or a foreign key lookup that the statement triggers.
pub(crate) struct Query {
    /// The position in the workload.
    pub statement: usize,
    pub is_of_foreign_key: bool,
    role: Oid,
    pub samples: Vec<BoundSample>,
    /// The recorded time that corresponds to one unit of the query's cost.
    pub ms_per_unit: f64,
    /// The query's candidate indexes, as positions in `Analysis::proposals`.
    pub proposals: Vec<usize>,
}

/// A candidate index, represented as a hypothetical index for planning.
pub(crate) struct Proposal {
    pub candidate: Candidate,
    /// CREATE INDEX, with qualified names.
    pub definition: String,
    /// The index, followed by its child indexes on partitions.
    pub parts: Vec<TableIndex>,
}

/// The mean estimates of a query's samples.
#[derive(Clone, Default)]
pub(crate) struct Outcome {
    pub cost: f64,
    /// The proposed indexes that the query's plans use.
    pub used: Vec<usize>,
    writes: Vec<Write>,
}

/// The statements of a workload, each bound as its own role, and the indexes that are proposed for them.
pub(crate) struct Analysis<'a> {
    pub runner: &'a Runner,
    /// The catalog on which all plans and descriptors of the analysis are based.
    pub catalog: Arc<Catalog>,
    pub queries: Vec<Query>,
    pub proposals: Vec<Proposal>,
    /// The data changes of all executions. A statement that has run only once is assumed to be a data load, and is left
    /// out.
    pub writes: Vec<Write>,
    /// The statements that can no longer be planned: their objects or privileges are gone.
    pub skipped: usize,
    /// The position of each candidate among the proposals, or `None` if CREATE INDEX refuses the candidate.
    positions: HashMap<Candidate, Option<usize>>,
}

/// Parses the text of a sampled statement, and returns its query or data-modifying statement.
pub(crate) fn parse_sample(text: &str) -> Result<ParsedStatement> {
    let parsed = alluvium_syntax::parse(text)?.pop().ok_or_else(|| SqlError::internal("a sample is empty"))?;
    Ok(match &parsed.ast {
        Statement::Prepare(prepare) => parsed.part(prepare.body.clone()),
        _ => parsed,
    })
}

/// Parses the parameter values of a sampled execution as the statement's parameter types.
pub(crate) fn parse_values(
    values: &[Option<String>],
    types: &[DataType],
    eval: &alluvium_types::functions::EvalContext,
) -> Result<Vec<Datum>> {
    if values.len() != types.len() {
        return Err(SqlError::internal("a sample has other parameters than its statement"));
    }
    let parse = |(value, to): (&Option<String>, &DataType)| {
        value.as_ref().map_or(Ok(Datum::Null), |value| text::parse(value, *to, eval))
    };
    values.iter().zip(types).map(parse).collect()
}

/// The context in which a sample is planned. A constant whose input would check a domain fails there, so no code of a role runs.
fn without_effects(context: PlanContext<'_>) -> PlanContext<'_> {
    PlanContext { eval: Arc::new(context.eval.without_effects()).into(), ..context }
}

/// The settings under which the advisor's own statements are read.
fn own_settings() -> Vec<(String, String)> {
    vec![("search_path".to_owned(), "pg_catalog".to_owned())]
}

/// Calls `plan` with the context of the current role and settings.
pub(crate) fn in_plan_context<T>(
    runner: &Runner,
    catalog: &Arc<Catalog>,
    plan: impl FnOnce(PlanContext<'_>) -> T,
) -> T {
    let context = PlanContext {
        catalog: catalog.clone(),
        search_path: &runner.context.search_path(),
        eval: runner.context.eval_context().into(),
        parameter_hints: &[],
        variables: Default::default(),
        source: "",
        row_estimate: None,
        cache_pages: None,
        other_engine: None,
        scans: Default::default(),
        operators: Default::default(),
    };
    runner.complete_context(context, plan)
}

/// Runs `work` as a security-restricted operation of a role, without the session's temporary objects, and undoes its effects.
/// `None` if it fails, since one statement must not withhold the advice for all. Interrupts and [`ENVIRONMENT_ERRORS`] are passed on.
fn as_role<T>(
    runner: &Runner,
    role: Oid,
    settings: &[(String, String)],
    work: impl FnOnce() -> Result<T>,
) -> Result<Option<T>> {
    let context = &runner.context;
    let savepoint = context.savepoint();
    let outcome = context.without_notices(|| {
        let _frame = context.enter(FrameKind::Delegated);
        context.restricted(role, || {
            let own = context.settings().for_replay();
            own.iter().try_for_each(|(name, _)| context.set_setting(name, None, Scope::Local))?;
            settings.iter().try_for_each(|(name, value)| context.set_setting(name, Some(value), Scope::Local))?;
            context.settings_changed();
            work()
        })
    });
    context.rollback_to(&savepoint);
    context.release(&savepoint);
    context.interrupt.check()?;
    match outcome {
        Err(error) if ENVIRONMENT_ERRORS.iter().any(|code| error.code().starts_with(code)) => Err(error),
        other => Ok(other.ok()),
    }
}

impl<'a> Analysis<'a> {
    pub fn of(runner: &'a Runner, workload: &Workload) -> Result<Self> {
        let mut analysis = Self {
            runner,
            catalog: runner.context.catalog()?,
            queries: Vec::new(),
            proposals: Vec::new(),
            writes: Vec::new(),
            skipped: 0,
            positions: HashMap::new(),
        };
        for (position, statement) in workload.statements.iter().enumerate() {
            let is_added = analysis.add_statement(position, statement)?;
            analysis.skipped += usize::from(!is_added);
        }
        Ok(analysis)
    }

    fn add_statement(&mut self, position: usize, statement: &RecordedStatement) -> Result<bool> {
        let Some((query, outcome)) = self.query(position, statement.role, &statement.samples, false)? else {
            return Ok(false);
        };
        let calls = statement.calls.max(1) as f64;
        let mut writes = outcome.writes;
        // The count of a statement that is one change is that of the changed rows.
        if let [only] = &mut writes[..]
            && query.samples[0].bound.kind != alluvium_planner::StatementKind::Select
        {
            only.rows = statement.rows as f64 / calls;
        }
        // Each with its runs in one execution.
        let mut queries = vec![(query, 1.0)];
        let mut cost = STATEMENT_COST + outcome.cost;
        let catalog = self.catalog.clone();
        let mut at = 0;
        while let Some(write) = writes.get(at).cloned() {
            at += 1;
            for (child, key) in catalog.references_into(&write.table) {
                let is_changed = match &write.kind {
                    WriteKind::Insert => false,
                    WriteKind::Update(columns) => key.parent_columns.iter().any(|column| columns.contains(column)),
                    WriteKind::Delete => true,
                };
                // Its estimates would disclose statistics of the referencing table.
                if !is_changed || queries.len() > MAX_FOREIGN_KEYS || !self.runner.context.may_read(child.oid, None) {
                    continue;
                }
                let search = [search_of(child, key, &catalog)];
                let Some((query, outcome)) = self.query(position, child.owner, &search, true)? else { continue };
                cost += outcome.cost * write.rows;
                queries.push((query, write.rows));
                if write.kind == WriteKind::Delete
                    && key.on_delete == ForeignKeyAction::Cascade
                    && key.parent != child.oid
                {
                    let rows = write.rows * rows_of(child) / rows_of(&write.table);
                    writes.push(Write { table: child.clone(), rows, kind: WriteKind::Delete });
                }
            }
        }
        cost += ROW_WRITE_COST * writes.iter().map(|write| write.rows).sum::<f64>();
        let ms_per_unit = statement.total_us as f64 / 1e3 / cost;
        let queries = queries.into_iter().filter(|(query, _)| !query.proposals.is_empty());
        self.queries.extend(queries.map(|(query, runs)| Query { ms_per_unit: ms_per_unit * runs, ..query }));
        if statement.calls > 1 {
            self.writes.extend(writes.into_iter().map(|write| Write { rows: write.rows * calls, ..write }));
        }
        Ok(true)
    }

    /// A query with its estimates for the present indexes; `None` if no sample can be planned.
    fn query(
        &mut self,
        statement: usize,
        role: Oid,
        samples: &[TextSample],
        is_of_foreign_key: bool,
    ) -> Result<Option<(Query, Outcome)>> {
        let proposals = Vec::new();
        let ms_per_unit = 0.0;
        let mut query = Query { statement, is_of_foreign_key, role, samples: Vec::new(), ms_per_unit, proposals };
        for sample in samples {
            let bind = || self.bind(sample, role, is_of_foreign_key);
            let Some((bound, candidates)) = as_role(self.runner, role, &sample.settings, bind)? else { continue };
            query.samples.push(bound);
            for candidate in candidates {
                query.proposals.extend(self.propose(candidate)?.filter(|at| !query.proposals.contains(at)));
            }
        }
        Ok(self.outcome(&query, &[])?.map(|outcome| (query, outcome)))
    }

    fn bind(&self, sample: &TextSample, role: Oid, is_of_foreign_key: bool) -> Result<(BoundSample, Vec<Candidate>)> {
        let parsed = parse_sample(&sample.text.show(Disclosure::Whole))?;
        in_plan_context(self.runner, &self.catalog, |context| {
            let hints = hinted_types(&sample.types, &context.eval)?;
            let context = PlanContext { parameter_hints: &hints, ..without_effects(context) };
            let bind = if is_of_foreign_key { alluvium_planner::bind_without_policies } else { alluvium_planner::bind };
            let bound = bind(dml_of(&parsed)?, &context)?;
            if !is_of_foreign_key {
                self.catalog.require_access(role, &bound.access)?;
            }
            let values = sample.values.as_ref().map(|values| parse_values(values, &bound.parameters, &context.eval));
            let values = values.transpose()?;
            let candidates = what_if::candidates(&bound, values.as_deref(), &context)?;
            Ok((BoundSample { bound, values, settings: sample.settings.clone() }, candidates))
        })
    }

    /// Returns the position of a candidate index in the list of hypothetical indexes.
    fn propose(&mut self, candidate: Candidate) -> Result<Option<usize>> {
        if let Some(known) = self.positions.get(&candidate) {
            return Ok(*known);
        }
        let position = self.proposals.len();
        let Some(table) = self.catalog.table(candidate.table).filter(|_| position < MAX_PROPOSALS) else {
            return Ok(None);
        };
        let name = self.catalog.qualified_name(table.schema, &table.name);
        let keys = candidate.keys.join(", ");
        let definition = format!("CREATE INDEX ON {name} USING {} ({keys})", candidate.method);
        let parts = as_role(self.runner, table.owner, &own_settings(), || {
            let parsed = alluvium_syntax::parse(&definition)?;
            let only = parsed.first().filter(|_| parsed.len() == 1).and_then(|parsed| create_index_of(&parsed.ast));
            let statement = only.ok_or_else(|| SqlError::internal("a candidate is not one CREATE INDEX"))?;
            self.runner.with_ddl(|context| {
                alluvium_ddl::define_hypothetical_index(statement, table, &self.catalog, position as Oid + 1, context)
            })
        })?;
        // A verification builds it with full rights, so it must run no code of a role.
        let is_built_in = |parts: &Vec<TableIndex>| {
            let mut definitions = parts.iter().flat_map(|part| &part.index).flat_map(|index| index.definitions());
            definitions.all(|definition| definition.dependencies().iter().all(|on| on.object().is_none()))
        };
        let parts = parts.filter(is_built_in);
        let found = parts.is_some().then_some(position);
        self.positions.insert(candidate.clone(), found);
        self.proposals.extend(parts.map(|parts| Proposal { candidate, definition, parts }));
        Ok(found)
    }

    /// The estimates of a query if these proposals were built; `None` if it cannot be planned.
    pub fn outcome(&self, query: &Query, proposals: &[usize]) -> Result<Option<Outcome>> {
        let parts = proposals.iter().flat_map(|at| &self.proposals[*at].parts);
        let changes = IndexChanges { added: parts.filter_map(|part| part.index.clone()).collect(), hidden: Vec::new() };
        let mut outcome = Outcome::default();
        for sample in &query.samples {
            let cost = |context: PlanContext<'_>| {
                what_if::cost(&sample.bound, sample.values.as_deref(), &changes, &without_effects(context))
            };
            let plan = || in_plan_context(self.runner, &self.catalog, cost);
            let Some(costing) = as_role(self.runner, query.role, &sample.settings, plan)? else { return Ok(None) };
            outcome.cost += costing.cost / query.samples.len() as f64;
            outcome.used.extend(proposals.iter().filter(|at| costing.indexes.contains(&(**at as Oid + 1))));
            outcome.writes = costing.writes;
        }
        outcome.used.sort_unstable();
        outcome.used.dedup();
        Ok((!query.samples.is_empty()).then_some(outcome))
    }
}

/// The search for the rows that refer to a key.
fn search_of(child: &Table, key: &ForeignKey, catalog: &Catalog) -> TextSample {
    let condition = |(at, column): (usize, &usize)| {
        let operator = if key.has_period && at + 1 == key.columns.len() { "&&" } else { "=" };
        format!("{} {operator} ${}", quote_identifier(&child.columns[*column].name), at + 1)
    };
    let conditions: Vec<String> = key.columns.iter().enumerate().map(condition).collect();
    let table = catalog.qualified_name(child.schema, &child.name);
    let text = format!("SELECT 1 FROM {table} WHERE {} FOR KEY SHARE", conditions.join(" AND "));
    TextSample { text: StatementText::new(text), types: Vec::new(), values: None, settings: own_settings() }
}

fn rows_of(table: &Table) -> f64 {
    table.statistics.as_ref().map_or(alluvium_planner::UNKNOWN_ROWS, |statistics| statistics.rows.max(1.0))
}
