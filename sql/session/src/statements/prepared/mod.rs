//! Prepared statements: parsed once, planned when needed, planned anew when what they were planned with has changed.

mod by_sql;
mod planning;
mod validated;
mod variants;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_base::supervision::unsupervised;
use alluvium_catalog::Catalog;
use alluvium_planner::binder::Variables;
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::{PlannedStatement, StatementKind};
use alluvium_storage::TreeId;
use alluvium_syntax::ast::{Ddl, Dml, ParsedStatement, RowSource, Statement, TransactionControl};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum};
use parking_lot::Mutex;

pub(crate) use self::validated::ValidatedPlans;
use self::variants::Variants;
use super::plan_cache::{KeyRef, MAX_TEXT_BYTES};
use super::plan_dependencies::{PlanDependencies, PlanEnvironment};
use super::table_sizes;
use crate::cursors::current_of::{current_of, with_filter};
use crate::monitoring::plan_history::RecordedPlan;
use crate::monitoring::statement_statistics::Shaped;
use crate::utility::catalog_update::catalog_update;
use crate::{Session, SessionContext};

/// Generic plans kept of one statement: sessions may run it with different search paths.
const MAX_GENERIC_PLANS: usize = 4;
/// After so many uses a plan is asked whether its tables still have the size that it was made for.
const USES_BETWEEN_SIZES: u32 = 16;
/// Executions that begin in a blocking section after a range had too many rows for point work.
const EXECUTIONS_AFTER_LONG: u32 = 32;

/// A prepared statement, or one that is about to run once. Sessions share it through the server's plan cache.
pub struct Prepared {
    /// `None` for an empty query.
    pub(crate) parsed: Option<ParsedStatement>,
    /// Types of `$1`, `$2` ….
    pub(crate) parameters: Vec<DataType>,
    /// Result columns; `None` when it returns no rows.
    pub(crate) columns: Option<Arc<[OutputColumn]>>,
    /// The system's own statement: no privileges are asked for.
    pub(crate) unchecked: bool,
    /// The dependencies of its types and columns; `None` for a statement without a plan.
    dependencies: Option<Arc<PlanDependencies>>,
    /// The names of the parameters, in a nested statement.
    pub(crate) variables: Option<Arc<Variables>>,
    /// A CALL as it runs.
    pub(crate) call: OnceLock<Box<crate::nested::NestedStatement>>,
    /// The generic plans, newest first.
    plans: Mutex<Vec<Arc<CachedPlan>>>,
    /// Changes with `plans`, and is unique in the process.
    plans_version: AtomicU64,
    /// Executions to come that do not begin as point work, because an earlier one read too many rows.
    long_executions: AtomicU32,
    takes_values: OnceLock<bool>,
    shaped: OnceLock<Shaped>,
}

/// A compiled plan and what it was made from.
pub(crate) struct CachedPlan {
    pub planned: Arc<PlannedStatement>,
    pub compiled: Arc<alluvium_executor::Prepared>,
    /// The compiled [`PlannedStatement::partitions`].
    partitions: Vec<alluvium_executor::PartitionLocks>,
    /// Whether it may run on a thread that others wait for.
    pub point: bool,
    /// Whether it is point work itself. The statements of its triggers are judged as they run.
    pub small: bool,
    /// Whether it is not point work, but may begin as such: see `Plan::is_range_read`.
    pub reads_ranges: bool,
    /// Whether it only reads, and that much.
    pub bulk: bool,
    /// Whether it writes rows or locks them.
    pub locks_rows: bool,
    /// Whether it was made for the values of one execution, or for their class.
    custom: bool,
    /// Whether it reads the session's statements and cursors.
    pub lists_session: bool,
    dependencies: Arc<PlanDependencies>,
    /// Set in a generic plan if the values of parameters may call for another.
    variants: Option<Variants>,
    /// Rows that its tables were thought to have.
    sizes: Vec<(TreeId, f64)>,
    uses: AtomicU32,
    /// Its estimated memory, without that of its variants.
    bytes: usize,
    /// Set when a client first runs it.
    pub recorded: OnceLock<RecordedPlan>,
}

impl CachedPlan {
    fn new(planned: PlannedStatement, dependencies: Arc<PlanDependencies>, eval: &Arc<EvalContext>) -> Result<Self> {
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
            lists_session: planned.relations.iter().any(|view| alluvium_catalog::SESSION_VIEWS.contains(view)),
            planned: Arc::new(planned),
            dependencies,
            custom: false,
            variants: None,
            sizes: Vec::new(),
            uses: AtomicU32::new(1),
            bytes: 0,
            recorded: OnceLock::new(),
        })
    }

    /// Whether its tables have about as many rows as when it was made, as far as that matters.
    fn still_fits_sizes(&self, transaction: &dyn Transaction) -> bool {
        self.small
            || !self.uses.fetch_add(1, Ordering::Relaxed).is_multiple_of(USES_BETWEEN_SIZES)
            || !table_sizes::have_changed(&self.sizes, transaction)
    }

    /// Result columns; none for a data change without RETURNING.
    pub fn columns(&self) -> Option<Arc<[OutputColumn]>> {
        let plan = &self.planned.plan;
        let returns_rows = self.planned.kind == StatementKind::Select || !plan.columns.is_empty();
        returns_rows.then(|| Arc::from(plan.columns.as_slice()))
    }

    /// Whether planning again would give the same.
    pub fn holds(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        self.dependencies.holds(environment, catalog)
    }

    /// Command tag, without the number of rows.
    pub fn tag(&self) -> &'static str {
        tag_of(self.planned.kind)
    }

    pub(super) fn cost(&self) -> f64 {
        self.planned.plan.total_cost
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
    /// When, microseconds since 2000-01-01 UTC.
    pub prepared_us: i64,
    /// By PREPARE, not by the protocol.
    pub from_sql: bool,
    pub runs: Arc<PlanRuns>,
}

/// How often a named statement ran each kind of plan.
#[derive(Default)]
pub(crate) struct PlanRuns {
    pub generic: AtomicU64,
    pub custom: AtomicU64,
}

impl PlanRuns {
    pub fn note(&self, plan: &CachedPlan) {
        let runs = if plan.custom { &self.custom } else { &self.generic };
        runs.fetch_add(1, Ordering::Relaxed);
    }
}

/// The answer to Describe: types of parameters and columns.
pub struct Described {
    /// Types of its parameters.
    pub parameters: Vec<DataType>,
    /// Result columns, if it returns rows.
    pub columns: Option<Arc<[OutputColumn]>>,
}

/// The query or data change inside a utility statement, whose parameters are the statement's. An UPDATE or DELETE WHERE CURRENT OF
/// has those of the same without WHERE.
fn inner_query(statement: &Statement) -> Result<Option<Dml>> {
    Ok(match statement {
        Statement::Explain(explain) => match &explain.statement {
            inner @ Statement::Dml(_) => plannable(inner).cloned(),
            inner => inner_query(inner)?,
        },
        Statement::Declare(declare) => Some(Dml::Query(declare.query.clone())),
        Statement::Call(call) => Some(alluvium_planner::binder::procedure_query(call)),
        Statement::Dml(dml) if current_of(dml).is_some() => Some(with_filter(dml, None)),
        // Without parameters, the query is planned only when the statement runs.
        Statement::Ddl(ddl)
            if let Ddl::CreateTableAs(create) = &**ddl
                && let RowSource::Query(query) = &create.source
                && alluvium_syntax::has_parameters(query)? =>
        {
            if create.materialized {
                let message = "materialized views may not be defined using bound parameters";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            Some(Dml::Query(query.clone()))
        }
        _ => None,
    })
}

/// The query or data change of a statement that has a plan. All others are utility statements.
fn plannable(statement: &Statement) -> Option<&Dml> {
    match statement {
        Statement::Dml(dml) if current_of(dml).is_none() && catalog_update(dml).is_none() => Some(dml),
        _ => None,
    }
}

/// Whether a statement has a plan.
pub(crate) fn is_plannable(statement: &Statement) -> bool {
    plannable(statement).is_some()
}

/// The tree to bind of a statement that must have a plan.
pub(crate) fn dml_of(parsed: &ParsedStatement) -> Result<&Dml> {
    plannable(&parsed.ast).ok_or_else(|| SqlError::internal("a utility statement has no plan"))
}

/// Whether the statement has a plan, and each of its `parameters`, or of as many literals, is a mere value.
pub(crate) fn takes_values(statement: &Statement, parameters: usize) -> bool {
    plannable(statement).is_some_and(|dml| alluvium_syntax::takes_values(dml, parameters))
}

impl Prepared {
    /// A statement without a plan, parameters or columns.
    pub(super) fn new(parsed: Option<ParsedStatement>) -> Self {
        Self {
            parsed,
            parameters: Vec::new(),
            columns: None,
            unchecked: false,
            dependencies: None,
            variables: None,
            call: OnceLock::new(),
            plans: Mutex::default(),
            plans_version: AtomicU64::new(0),
            long_executions: AtomicU32::new(0),
            takes_values: OnceLock::new(),
            shaped: OnceLock::new(),
        }
    }

    pub fn text(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.text)
    }

    /// Its text without literals.
    pub(crate) fn shaped(&self) -> &Shaped {
        self.shaped.get_or_init(|| Shaped::new(self.text()))
    }

    /// The query string that it came in.
    pub(crate) fn source(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.source)
    }

    /// Tests the values of parameters whose types are domains: the plan takes them as tested.
    pub(crate) fn check_domains(&self, values: &[Datum], eval: &EvalContext) -> Result<()> {
        values
            .iter()
            .zip(&self.parameters)
            .try_for_each(|(value, to)| alluvium_executor::table::check_domain(value, *to, eval))
    }

    /// Whether reading its parameters may call routines: those of a domain's constraints, also in a field of a row type.
    pub(crate) fn has_custom_parameters(&self) -> bool {
        self.parameters.iter().any(|parameter| parameter.custom != 0)
    }

    pub(crate) fn describe(&self) -> Described {
        Described { parameters: self.parameters.clone(), columns: self.columns.clone() }
    }

    /// The estimated memory of its plans.
    pub(crate) fn plan_bytes(&self) -> usize {
        self.plans.lock().iter().map(|plan| plan.bytes + plan.variants.as_ref().map_or(0, Variants::bytes)).sum()
    }

    /// Its command tag without the number of rows, if it has a plan.
    pub(crate) fn tag(&self) -> Option<&'static str> {
        self.plans.lock().first().map(|plan| plan.tag())
    }

    /// Whether it is a query or a data change.
    pub(crate) fn has_plan(&self) -> bool {
        self.dependencies.is_some()
    }

    /// Whether it has been planned for a role, and reads or writes a table.
    pub(crate) fn uses_tables_as(&self, role: u32) -> bool {
        let plans = self.plans.lock();
        plans.iter().any(|plan| plan.dependencies.environment.role == role && !plan.planned.tables.is_empty())
    }

    /// Whether other statements of the same text may use it.
    pub(crate) fn may_be_shared(&self) -> bool {
        self.dependencies.as_ref().is_none_or(|dependencies| dependencies.may_be_shared())
    }

    /// Whether preparing the statement anew would give the same types and columns.
    pub(crate) fn still_means(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        self.dependencies.as_ref().is_none_or(|dependencies| dependencies.holds(environment, catalog))
    }

    /// Whether literals in the places of its parameters would mean the same, and the plan for them is this one.
    pub(crate) fn takes_values(&self) -> bool {
        *self.takes_values.get_or_init(|| {
            let parsed = self.parsed.as_ref();
            // The stack guard of a deep walk polls, and one session's cancel must not decide a shared result.
            parsed.is_some_and(|parsed| unsupervised(|| takes_values(&parsed.ast, self.parameters.len())))
        })
    }

    fn keep_plan(&self, plan: Arc<CachedPlan>) {
        static NEXT_VERSION: AtomicU64 = AtomicU64::new(1);
        let mut plans = self.plans.lock();
        plans.retain(|kept| kept.dependencies.environment != plan.dependencies.environment);
        plans.truncate(MAX_GENERIC_PLANS - 1);
        plans.insert(0, plan);
        self.plans_version.store(NEXT_VERSION.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Whether the next execution begins as point work although `plan` reads ranges, because recent ranges were short.
    pub(crate) fn expects_short_ranges(&self, plan: &CachedPlan) -> bool {
        plan.reads_ranges && self.long_executions.load(Ordering::Relaxed) == 0
    }

    /// Notes that an execution has run longer than point work may.
    pub(crate) fn note_long_execution(&self) {
        self.long_executions.store(EXECUTIONS_AFTER_LONG, Ordering::Relaxed);
    }

    /// Notes an execution of a plan that reads ranges.
    pub(crate) fn note_range_read(&self) {
        _ = self.long_executions.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
    }
}

/// Types that a client gave for parameters, zero for unspecified ones.
pub(crate) fn hinted_types(hints: &[u32], eval: &EvalContext) -> Result<Vec<Option<DataType>>> {
    let hinted = |&oid: &u32| match oid {
        0 | 705 => Ok(None),
        oid => DataType::from_oid(oid)
            .or_else(|| eval.types()?.type_of_oid(oid))
            .map(Some)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"))),
    };
    hints.iter().map(hinted).collect()
}

/// 42P05.
pub(crate) fn duplicate_statement(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, format!("prepared statement \"{name}\" already exists"))
}

impl SessionContext {
    fn named(&self, prepared: Arc<Prepared>, from_sql: bool) -> NamedStatement {
        NamedStatement { prepared, prepared_us: (self.server.clock)(), from_sql, runs: Arc::default() }
    }

    /// Puts a statement that has come before into the plan cache.
    pub(crate) fn keep_known(&self, text: &str, types: &[u32], internal: bool, prepared: &Arc<Prepared>) {
        let always_the_same = match (&prepared.dependencies, &prepared.parsed) {
            (Some(dependencies), _) => dependencies.may_be_shared() && !self.has_changed_catalog(),
            (None, Some(parsed)) => matches!(
                parsed.ast,
                Statement::Transaction(
                    TransactionControl::Begin { .. }
                        | TransactionControl::Commit { .. }
                        | TransactionControl::Rollback { .. }
                ) | Statement::Set(_)
            ),
            (None, None) => false,
        };
        let environment = self.environment();
        let key = KeyRef { text, types, internal, environment: &environment };
        let plans = &self.server.plans;
        if always_the_same && plans.comes_again(key) {
            plans.insert(key, prepared.clone());
        }
    }
}

impl Session {
    /// Parses and, where the statement has a plan, plans one statement. `hints` are the client's
    /// parameter types, zero for unspecified ones.
    pub(crate) fn prepare_parsed(&mut self, parsed: Option<ParsedStatement>, hints: &[u32]) -> Result<Prepared> {
        let hints = hinted_types(hints, &self.context.eval_context())?;
        let Some(parsed) = parsed else { return Ok(Prepared::new(None)) };
        if is_plannable(&parsed.ast) {
            return self.runner()?.prepare(parsed, &hints);
        }
        let mut columns = self.utility_columns(&parsed)?;
        let parameters = match inner_query(&parsed.ast)? {
            Some(inner) => {
                let plan = self.runner()?.make_plan(&parsed.part(inner), &hints)?;
                // WHERE CURRENT OF.
                if matches!(parsed.ast, Statement::Dml(_)) {
                    columns = plan.columns();
                } else if matches!(parsed.ast, Statement::Call(_)) {
                    columns = crate::nested::procedure_columns(&*plan.procedure()?);
                }
                plan.planned.parameters.clone()
            }
            None => hints.iter().map(|hint| hint.unwrap_or(DataType::TEXT)).collect(),
        };
        Ok(Prepared { parameters, columns, ..Prepared::new(Some(parsed)) })
    }

    /// A statement of the plan cache, if preparing it again would give the same.
    pub(crate) fn known(&mut self, text: &str, types: &[u32], internal: bool) -> Result<Option<Arc<Prepared>>> {
        if text.len() > MAX_TEXT_BYTES {
            return Ok(None);
        }
        let environment = self.context.environment();
        let key = KeyRef { text, types, internal, environment: &environment };
        let Some(prepared) = self.context.server.plans.get(key) else { return Ok(None) };
        self.check_acceptable(prepared.parsed.as_ref().map(|parsed| &parsed.ast))?;
        if prepared.dependencies.is_some() {
            // As in planning: the catalog is read in a transaction.
            self.transaction()?;
            if !prepared.still_means(&environment, &self.context.catalog()?) {
                return Ok(None);
            }
        }
        Ok(Some(prepared))
    }

    /// Parse message for a statement of the plan cache, which needs no parsing and planning. False: use
    /// [`Session::prepare`].
    pub fn prepare_known(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<bool> {
        if self.is_taken(name) || !self.context.is_catalog_at_hand() {
            return Ok(false);
        }
        let Some(prepared) = self.known(text, hints, false)? else { return Ok(false) };
        self.statements.insert(name.to_owned(), self.context.named(prepared, false));
        Ok(true)
    }

    /// Parse message: keeps a statement under a name; the unnamed one (empty) is replaced silently.
    pub fn prepare(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<()> {
        if self.is_taken(name) {
            return Err(duplicate_statement(name));
        }
        if name.is_empty() {
            self.statements.remove("");
        }
        if let Some(prepared) = self.known(text, hints, false)? {
            self.statements.insert(name.to_owned(), self.context.named(prepared, false));
            return Ok(());
        }
        let mut parsed = self.parse_script(text)?;
        if parsed.len() > 1 {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "cannot insert multiple commands into a prepared statement",
            ));
        }
        let parsed = parsed.pop();
        self.check_acceptable(parsed.as_ref().map(|parsed| &parsed.ast))?;
        let prepared = Arc::new(self.prepare_parsed(parsed, hints)?);
        self.context.keep_known(text, hints, false, &prepared);
        self.statements.insert(name.to_owned(), self.context.named(prepared, false));
        Ok(())
    }

    /// Whether a statement other than the unnamed one has this name.
    fn is_taken(&self, name: &str) -> bool {
        !name.is_empty()
            && (self.statements.contains_key(name) || self.context.sql_statements.lock().contains_key(name))
    }

    /// A prepared statement by name; 26000 when there is none.
    pub fn statement(&self, name: &str) -> Result<Arc<Prepared>> {
        self.statements
            .get(name)
            .map_or_else(|| Ok(self.context.sql_statement(name)?.prepared), |named| Ok(named.prepared.clone()))
    }

    #[inline]
    pub(crate) fn named_statement(&self, name: &str) -> Result<NamedStatement> {
        self.statements.get(name).map_or_else(|| self.context.sql_statement(name), |named| Ok(named.clone()))
    }

    pub fn describe_statement(&mut self, name: &str) -> Result<Described> {
        self.statement(name).map(|prepared| prepared.describe())
    }

    /// Close of a statement; a missing one is no error.
    pub fn close_statement(&mut self, name: &str) {
        if self.statements.remove(name).is_none() {
            self.context.sql_statements.lock().remove(name);
        }
    }

    /// DEALLOCATE ALL.
    pub(crate) fn close_statements(&mut self) {
        self.statements.clear();
        self.context.sql_statements.lock().clear();
    }

    /// 25P02 in a failed block, unless the statement ends it.
    pub(crate) fn check_acceptable(&self, statement: Option<&Statement>) -> Result<()> {
        use TransactionControl::{Commit, Rollback, RollbackTo};
        match statement {
            None | Some(Statement::Transaction(Commit { .. } | Rollback { .. } | RollbackTo(_))) => Ok(()),
            Some(Statement::Unsupported(found))
                if found.feature == alluvium_syntax::ast::Unsupported::PREPARE_TRANSACTION =>
            {
                Ok(())
            }
            Some(_) => self.check_not_failed(),
        }
    }

    /// Parses a query string.
    pub fn parse_script(&self, text: &str) -> Result<Vec<ParsedStatement>> {
        alluvium_syntax::parse(text)
    }
}

/// Types as a client would name them.
pub(crate) fn oids(types: &[DataType]) -> Vec<u32> {
    types.iter().map(|data_type| data_type.oid()).collect()
}

/// The columns of a statement with one text column.
pub(crate) fn text_column(name: &str) -> Arc<[OutputColumn]> {
    Arc::from([OutputColumn::new(name, DataType::TEXT)])
}
