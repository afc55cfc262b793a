//! Prepared statements: parsed once, planned when needed, planned anew when what they were planned with has changed.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::Catalog;
use alluvium_monitoring::plan_history::RecordedPlan;
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_planner::binder::Variables;
use alluvium_planner::dependencies::{PlanDependencies, PlanEnvironment};
use alluvium_planner::plan::{Expr, OutputColumn};
use alluvium_planner::{PlannedStatement, StatementKind, WantedRows, table_sizes};
use alluvium_syntax::ast::ParsedStatement;
use alluvium_types::functions::{EvalContext, Routine, RoutineBody};
use alluvium_types::{DataType, Datum};
use parking_lot::Mutex;

use super::decision::KeptDecision;
use super::forwarding::Forwardability;
use super::kinds::is_plannable;
use super::nested_statement::NestedStatement;
use super::templates::Instance;
use super::variants::Variants;

/// The maximum number of generic plans of one statement. Sessions may run the statement with different search paths.
const MAX_GENERIC_PLANS: usize = 4;
/// The number of uses of a plan between two checks that its tables still have the sizes that it was made for.
const USES_BETWEEN_SIZES: u32 = 16;
/// The number of executions that begin in a blocking section after a range scan had too many rows for point work.
const EXECUTIONS_AFTER_LONG: u32 = 32;

/// A prepared statement, or one that is about to run once. Sessions share it through the server's plan cache.
pub struct Prepared {
    /// The parsed statement, or `None` for an empty query.
    pub parsed: Option<ParsedStatement>,
    /// Types of `$1`, `$2` ….
    pub parameters: Vec<DataType>,
    /// Result columns; `None` when it returns no rows.
    pub(crate) columns: Option<Arc<[OutputColumn]>>,
    /// Whether the server generated the statement, so that privileges are not checked.
    pub(crate) unchecked: bool,
    /// The rows that the statement's plans are made for.
    pub(crate) wanted: WantedRows,
    /// The dependencies of the statement's parameter types and columns, or `None` for a statement without a plan.
    /// It is also `None` for the statements that a resumed session has restored, which never enter the plan cache.
    pub(crate) dependencies: Option<Arc<PlanDependencies>>,
    /// The plan from which the parameter types and columns were taken. For a utility statement, it is that of the query
    /// inside. It names the tables that a Parse message locks, and is never run through this field.
    pub(crate) described_plan: Option<DescribedPlan>,
    /// The names of the parameters, in a nested statement.
    pub variables: Option<Arc<Variables>>,
    /// The executable form of a CALL statement.
    pub(crate) call: OnceLock<Box<NestedStatement>>,
    /// The generic plans, newest first.
    pub(crate) plans: Mutex<Vec<Arc<CachedPlan>>>,
    /// A version number that changes whenever `plans` does. It is unique in the process.
    pub(crate) plans_version: AtomicU64,
    /// The number of future executions that do not begin as point work, because an earlier execution read too many
    /// rows.
    pub(crate) long_executions: AtomicU32,
    /// Whether the statement stands for all statements of a template, and so cannot be planned.
    pub(crate) is_template: bool,
    pub(crate) shaped: OnceLock<Shaped>,
    /// The RowDescription message for `columns` in text format and UTF-8, once a portal has been described.
    pub(crate) row_description: OnceLock<Box<[u8]>>,
}

/// The plan from which a statement's description was taken. It outlives the compiled plan when the statement is planned again.
pub(crate) struct DescribedPlan {
    pub planned: Arc<PlannedStatement>,
    /// The memory of the compiled plan, which is an upper bound for that of `planned`.
    bytes: usize,
}

impl From<&CachedPlan> for DescribedPlan {
    fn from(plan: &CachedPlan) -> Self {
        Self { planned: plan.planned.clone(), bytes: plan.bytes }
    }
}

/// A compiled plan and its dependencies.
pub struct CachedPlan {
    /// The plan, with the tables that it uses.
    pub planned: Arc<PlannedStatement>,
    pub(crate) compiled: Arc<alluvium_executor::Prepared>,
    /// The compiled [`PlannedStatement::partitions`].
    pub(crate) partitions: Vec<alluvium_executor::PartitionLocks>,
    /// Whether the plan may run on a thread shared with other sessions.
    pub(crate) point: bool,
    /// Whether the plan itself is point work. The statements of its triggers are classified as they run.
    pub(crate) small: bool,
    /// Whether the plan reads ranges (`Plan::is_range_read`). Such a plan is not point work, but may begin as point
    /// work.
    pub(crate) reads_ranges: bool,
    /// Whether the plan is read-only and reads a large amount of data.
    pub(crate) bulk: bool,
    /// Whether the statement writes rows or locks them.
    pub(crate) locks_rows: bool,
    /// Whether the plan was made for the parameter values of one execution, or for the class of those values.
    pub(crate) custom: bool,
    /// Whether the plan reads `pg_cursors`.
    pub(crate) lists_portals: bool,
    pub(crate) dependencies: Arc<PlanDependencies>,
    /// The alternatives to a generic plan, if some parameter values may need a different plan.
    pub(crate) variants: Option<Variants>,
    /// The estimated row counts of the plan's tables at planning time.
    pub(crate) sizes: Vec<table_sizes::PlannedSize>,
    pub(crate) uses: AtomicU32,
    /// The estimated memory of the plan, excluding its variants.
    pub(crate) bytes: usize,
    /// The plan's entry in the plan history. It is set when a client first runs the plan.
    pub(crate) recorded: OnceLock<RecordedPlan>,
    pub(super) forwardability: OnceLock<Forwardability>,
}

impl CachedPlan {
    pub(crate) fn new(
        planned: PlannedStatement,
        dependencies: Arc<PlanDependencies>,
        eval: &Arc<EvalContext>,
    ) -> Result<Self> {
        let compiled = Arc::new(alluvium_executor::Prepared::new(planned.plan.clone(), eval)?);
        let small = planned.plan.is_point() && !compiled.calls_routines();
        Ok(Self {
            point: small && !planned.plan.fires_triggers(),
            small,
            reads_ranges: !small && planned.plan.is_range_read() && !compiled.calls_routines(),
            compiled,
            partitions: planned
                .partitions
                .iter()
                .map(|(pruning, mode)| alluvium_executor::PartitionLocks::new(pruning, *mode, eval))
                .collect::<Result<_>>()?,
            bulk: planned.plan.is_bulk(),
            locks_rows: planned.plan.locks_rows(),
            lists_portals: planned.relations.contains(&alluvium_catalog::CURSORS_VIEW),
            planned: Arc::new(planned),
            dependencies,
            custom: false,
            variants: None,
            sizes: Vec::new(),
            uses: AtomicU32::new(1),
            bytes: 0,
            recorded: OnceLock::new(),
            forwardability: OnceLock::new(),
        })
    }

    /// Returns whether the row counts of the plan's tables are still close enough to those at planning time.
    pub(crate) fn still_fits_sizes(&self, transaction: &dyn Transaction) -> bool {
        self.small || self.fits_sizes_at(self.uses.fetch_add(1, Ordering::Relaxed), transaction)
    }

    /// Like [`CachedPlan::still_fits_sizes`], for a caller that counts the `uses` itself.
    #[inline]
    pub(crate) fn fits_sizes_at(&self, uses: u32, transaction: &dyn Transaction) -> bool {
        self.small || !uses.is_multiple_of(USES_BETWEEN_SIZES) || !table_sizes::have_changed(&self.sizes, transaction)
    }

    /// Makes the next call of [`CachedPlan::still_fits_sizes`] compare the sizes.
    pub(crate) fn check_sizes_next(&self) {
        self.uses.store(0, Ordering::Relaxed);
    }

    /// Result columns; none for a data change without RETURNING.
    pub(crate) fn columns(&self) -> Option<Arc<[OutputColumn]>> {
        let plan = &self.planned.plan;
        let returns_rows = self.planned.kind == StatementKind::Select || !plan.columns.is_empty();
        returns_rows.then(|| Arc::from(plan.columns.as_slice()))
    }

    /// Returns whether planning again would produce the same plan.
    pub(crate) fn holds(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        self.dependencies.holds(environment, catalog)
    }

    /// Command tag, without the number of rows.
    pub(crate) fn tag(&self) -> &'static str {
        tag_of(self.planned.kind)
    }

    pub(crate) fn cost(&self) -> f64 {
        self.planned.plan.total_cost
    }

    /// The procedure whose arguments the plan evaluates.
    pub(crate) fn procedure(&self) -> Result<Arc<Routine>> {
        let mut found = None;
        self.planned.plan.for_each_node(&mut |node| {
            node.for_each_expr(&mut |expr| {
                if let Expr::Call { function, .. } = expr
                    && let Some(routine) = function.as_routine()
                    && matches!(routine.body, RoutineBody::Procedure { .. })
                {
                    found = Some(Arc::clone(routine));
                }
            });
        });
        found.ok_or_else(|| SqlError::internal("the plan of a CALL has no procedure"))
    }
}

pub(crate) fn tag_of(kind: StatementKind) -> &'static str {
    match kind {
        StatementKind::Select => "SELECT",
        StatementKind::Insert => "INSERT",
        StatementKind::Update => "UPDATE",
        StatementKind::Delete => "DELETE",
        StatementKind::Merge => "MERGE",
    }
}

/// A prepared statement as its session keeps it.
#[derive(Clone)]
pub(crate) struct NamedStatement {
    pub prepared: Arc<Prepared>,
    /// The time at which the statement was prepared, in microseconds since 2000-01-01 UTC.
    pub prepared_us: i64,
    /// Whether the statement was created by PREPARE rather than by a Parse message.
    pub from_sql: bool,
    pub runs: Arc<PlanRuns>,
    /// The client's statement, if `prepared` is that of a template. Only the unnamed statement can have one.
    pub instance: Option<Arc<Instance>>,
    /// The parameter types of the Parse message, if the statement's first portal is to be the example for a template.
    pub example_hints: Option<Arc<[u32]>>,
    pub decision: KeptDecision,
}

impl NamedStatement {
    /// Returns the statement as the client has written it.
    pub fn text(&self) -> &str {
        self.instance.as_deref().map_or_else(|| self.prepared.text(), Instance::text)
    }
}

/// A reference that keeps a prepared statement alive while it runs.
#[derive(Clone)]
pub(crate) struct HeldStatement(Holder);

#[derive(Clone)]
enum Holder {
    /// The session's own handle. Its reference count is in no cache line that other sessions write.
    Session(Arc<NamedStatement>),
    Shared(Arc<Prepared>),
}

impl HeldStatement {
    pub(crate) fn of_session(named: Arc<NamedStatement>) -> Self {
        Self(Holder::Session(named))
    }

    pub(crate) fn shared(prepared: Arc<Prepared>) -> Self {
        Self(Holder::Shared(prepared))
    }

    /// Returns the session's handle, if the statement is held through it.
    pub(crate) fn named(&self) -> Option<&Arc<NamedStatement>> {
        match &self.0 {
            Holder::Session(named) => Some(named),
            Holder::Shared(_) => None,
        }
    }
}

impl std::ops::Deref for HeldStatement {
    type Target = Prepared;

    #[inline]
    fn deref(&self) -> &Prepared {
        match &self.0 {
            Holder::Session(named) => &named.prepared,
            Holder::Shared(prepared) => prepared,
        }
    }
}

/// The error for a prepared statement that does not exist, 26000.
pub(crate) fn missing_statement(name: &str) -> SqlError {
    let message = match name {
        "" => "unnamed prepared statement does not exist".to_owned(),
        name => format!("prepared statement \"{name}\" does not exist"),
    };
    SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
}

/// How often a named statement ran each kind of plan.
#[derive(Default)]
pub(crate) struct PlanRuns {
    pub generic: AtomicU64,
    pub custom: AtomicU64,
}

impl PlanRuns {
    #[inline]
    pub fn has_run(&self) -> bool {
        self.generic.load(Ordering::Relaxed) + self.custom.load(Ordering::Relaxed) > 0
    }

    pub fn note(&self, plan: &CachedPlan) {
        let runs = if plan.custom { &self.custom } else { &self.generic };
        // Only the session's own thread counts.
        runs.store(runs.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }
}

/// The answer to Describe: types of parameters and columns.
pub struct Described {
    /// The types of the statement's parameters.
    pub parameters: Vec<DataType>,
    /// The result columns, if the statement returns rows.
    pub columns: Option<Arc<[OutputColumn]>>,
}

impl Prepared {
    /// A statement without a plan, parameters or columns.
    pub(crate) fn new(parsed: Option<ParsedStatement>) -> Self {
        Self {
            parsed,
            parameters: Vec::new(),
            columns: None,
            unchecked: false,
            wanted: WantedRows::All,
            dependencies: None,
            described_plan: None,
            variables: None,
            call: OnceLock::new(),
            plans: Mutex::default(),
            plans_version: AtomicU64::new(0),
            long_executions: AtomicU32::new(0),
            is_template: false,
            shaped: OnceLock::new(),
            row_description: OnceLock::new(),
        }
    }

    pub fn text(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.text)
    }

    /// Returns the statement's text without literals.
    pub(crate) fn shaped(&self) -> &Shaped {
        self.shaped.get_or_init(|| Shaped::new(self.text()))
    }

    /// Returns the query string that contained the statement.
    pub(crate) fn source(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.source)
    }

    /// Checks the values of parameters whose types are domains. The plan assumes that they have been checked.
    pub(crate) fn check_domains(&self, values: &[Datum], eval: &EvalContext) -> Result<()> {
        values
            .iter()
            .zip(&self.parameters)
            .try_for_each(|(value, to)| alluvium_executor::table::check_domain(value, *to, eval))
    }

    /// Returns whether decoding the statement's parameters may call routines through a domain's constraints. This
    /// includes domains in the fields of a row type.
    pub(crate) fn has_custom_parameters(&self) -> bool {
        self.parameters.iter().any(|parameter| parameter.custom != 0)
    }

    pub(crate) fn describe(&self) -> Described {
        Described { parameters: self.parameters.clone(), columns: self.columns.clone() }
    }

    /// Returns the estimated memory of the statement's plans.
    pub(crate) fn plan_bytes(&self) -> usize {
        let plans = self.plans.lock();
        let is_extra = |own: &&DescribedPlan| plans.iter().all(|plan| !Arc::ptr_eq(&plan.planned, &own.planned));
        let described_bytes = self.described_plan.as_ref().filter(is_extra).map_or(0, |own| own.bytes);
        let generic_bytes = plans.iter().map(|plan| plan.bytes + plan.variants.as_ref().map_or(0, Variants::bytes));
        generic_bytes.sum::<usize>() + described_bytes
    }

    /// Returns the estimated memory of the statement: its texts, its syntax tree and its plans. The estimate is too high if
    /// statements share a query string.
    pub(crate) fn memory_bytes(&self) -> usize {
        /// The memory of the syntax tree for each name or number.
        const WORD_BYTES: usize = 128;
        let text = self.text();
        let words = text.split(|character: char| !character.is_alphanumeric()).filter(|word| !word.is_empty()).count();
        let tree_bytes = text.len() + words * WORD_BYTES;
        let source_bytes = self.parsed.as_ref().map_or(0, |parsed| parsed.source.len());
        size_of::<Self>() + text.len() + source_bytes + tree_bytes + self.plan_bytes()
    }

    /// Returns the command tag without the number of rows, if the statement has a plan.
    pub(crate) fn tag(&self) -> Option<&'static str> {
        self.plans.lock().first().map(|plan| plan.tag())
    }

    /// Returns whether the statement is a query or a data change.
    pub(crate) fn has_plan(&self) -> bool {
        self.dependencies.is_some() || self.parsed.as_ref().is_some_and(|parsed| is_plannable(&parsed.ast))
    }

    /// Returns whether the statement has been planned for `role`, and reads or writes a table.
    pub fn uses_tables_as(&self, role: u32) -> bool {
        let plans = self.plans.lock();
        plans.iter().any(|plan| plan.dependencies.environment.role == role && !plan.planned.tables.is_empty())
    }

    /// Returns whether other statements with the same text may use this prepared statement.
    pub(crate) fn may_be_shared(&self) -> bool {
        self.dependencies.as_ref().is_none_or(|dependencies| dependencies.may_be_shared())
    }

    /// Whether preparing the statement anew would give the same types and columns.
    pub(crate) fn still_means(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        self.dependencies.as_ref().is_none_or(|dependencies| dependencies.holds(environment, catalog))
    }

    pub(crate) fn keep_plan(&self, plan: Arc<CachedPlan>) {
        static NEXT_VERSION: AtomicU64 = AtomicU64::new(1);
        let mut plans = self.plans.lock();
        plans.retain(|kept| kept.dependencies.environment != plan.dependencies.environment);
        plans.truncate(MAX_GENERIC_PLANS - 1);
        plans.insert(0, plan);
        self.plans_version.store(NEXT_VERSION.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Returns whether the next execution is expected to take only microseconds although `plan` scans key ranges,
    /// because the ranges of recent executions were short.
    pub(crate) fn expects_short_ranges(&self, plan: &CachedPlan) -> bool {
        plan.reads_ranges && self.long_executions.load(Ordering::Relaxed) == 0
    }

    /// Records that an execution has run too long to count as point work, which takes only microseconds.
    pub(crate) fn note_long_execution(&self) {
        self.long_executions.store(EXECUTIONS_AFTER_LONG, Ordering::Relaxed);
    }

    /// Records an execution of a plan that scans key ranges.
    pub(crate) fn note_range_read(&self) {
        _ = self.long_executions.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
    }
}

/// Types that a client gave for parameters, zero for unspecified ones.
pub fn hinted_types(hints: &[u32], eval: &EvalContext) -> Result<Vec<Option<DataType>>> {
    let hinted = |&oid: &u32| match oid {
        0 | 705 => Ok(None),
        oid => DataType::from_oid(oid)
            .or_else(|| eval.types()?.type_of_oid(oid))
            .map(Some)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"))),
    };
    hints.iter().map(hinted).collect()
}

/// Returns the error 42P05 for a prepared statement that already exists.
pub(crate) fn duplicate_statement(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, format!("prepared statement \"{name}\" already exists"))
}

/// Returns the OIDs by which a client would name these types.
pub(crate) fn oids(types: &[DataType]) -> Vec<u32> {
    types.iter().map(|data_type| data_type.oid()).collect()
}

/// The columns of a statement with one text column.
pub(crate) fn text_column(name: &str) -> Arc<[OutputColumn]> {
    Arc::from([OutputColumn::new(name, DataType::TEXT)])
}
