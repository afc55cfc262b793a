//! Prepared statements: parsed once, planned when needed, planned anew when what they were planned with has changed.
//!
//! **Generic and custom plans**, as in PostgreSQL: a statement with parameters is first planned for the values of each
//! execution. After five of them its generic plan, which knows no values, runs unless it is estimated to cost more than the
//! others did on average. Point work is the same whatever the values are: it always runs the generic plan.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use storage::TreeId;
use syntax::ast::{Dml, ParsedStatement, Statement, TransactionControl};

use super::Session;
use super::basis::{Basis, Surroundings};
use super::current_of::{current_of, with_filter};
use super::plan_cache::{KeyRef, MAX_TEXT_BYTES};
use super::settings::PlanCacheMode;
use super::statement_statistics::Shaped;
use super::table_sizes::{self, TableSizes};
use crate::binder::Bound;
use crate::catalog::Catalog;
use crate::engine::{Engine, EngineUse};
use crate::error::{Result, SqlError, SqlState};
use crate::executor;
use crate::functions::EvalContext;
use crate::plan::OutputColumn;
use crate::planner::{self, OtherEngine, PlanContext, PlannedStatement, ScanMethods, StatementKind};
use crate::store::Transaction;
use crate::types::{DataType, Datum};

/// Executions that are planned for their values before the generic plan is weighed.
const FIRST_CUSTOM_PLANS: u32 = 5;
/// What planning once more costs for each table, in the planner's units: a custom plan has to save as much.
const PLANNING_COST: f64 = 2.5;
/// Generic plans kept of one statement: sessions may run it with different search paths.
const MAX_GENERIC_PLANS: usize = 4;
/// After so many uses a plan is asked whether its tables still have the size that it was made for.
const USES_BETWEEN_SIZES: u32 = 16;

/// A prepared statement, or one that is about to run once. Sessions share it through the server's plan cache.
pub struct Prepared {
    /// What was parsed; `None` for an empty query.
    pub(super) parsed: Option<ParsedStatement>,
    /// Types of `$1`, `$2` ….
    pub(super) parameters: Vec<DataType>,
    /// Result columns; `None` when it returns no rows.
    pub(super) columns: Option<Arc<[OutputColumn]>>,
    /// The system's own statement: no privileges are asked for.
    pub(super) unchecked: bool,
    /// What types and columns follow from; `None` for a statement without a plan.
    basis: Option<Arc<Basis>>,
    plans: Mutex<Plans>,
    takes_values: OnceLock<bool>,
    shaped: OnceLock<Shaped>,
}

#[derive(Default)]
struct Plans {
    generic: Vec<Arc<CachedPlan>>,
    custom_plans: u32,
    custom_cost: f64,
}

/// A compiled plan and what it was made from.
pub(super) struct CachedPlan {
    pub planned: Arc<PlannedStatement>,
    pub compiled: Arc<executor::Prepared>,
    /// Whether it may run on a thread that others wait for.
    pub point: bool,
    /// Whether it only reads, and that much.
    pub bulk: bool,
    /// Whether it writes rows or locks them.
    pub locks_rows: bool,
    /// Whether it was made for the values of one execution.
    custom: bool,
    /// Whether it reads the session's statements and cursors.
    pub lists_session: bool,
    basis: Arc<Basis>,
    /// What custom plans begin with; only of a plan that values may change.
    bound: Option<Bound>,
    /// Rows that its tables were thought to have.
    sizes: Vec<(TreeId, f64)>,
    uses: AtomicU32,
}

impl CachedPlan {
    fn new(planned: PlannedStatement, basis: Arc<Basis>) -> Result<Self> {
        Ok(Self {
            compiled: Arc::new(executor::Prepared::new(planned.plan.clone())?),
            point: planned.plan.is_point(),
            bulk: planned.plan.is_bulk(),
            locks_rows: planned.plan.locks_rows(),
            lists_session: planned.relations.iter().any(|view| crate::catalog::SESSION_VIEWS.contains(view)),
            planned: Arc::new(planned),
            basis,
            custom: false,
            bound: None,
            sizes: Vec::new(),
            uses: AtomicU32::new(1),
        })
    }

    /// Whether its tables have about as many rows as when it was made, as far as that matters.
    fn still_fits_sizes(&self, transaction: &dyn Transaction) -> bool {
        self.point
            || !self.uses.fetch_add(1, Ordering::Relaxed).is_multiple_of(USES_BETWEEN_SIZES)
            || !table_sizes::have_changed(&self.sizes, transaction)
    }

    /// Result columns; none for a data change without RETURNING.
    fn columns(&self) -> Option<Arc<[OutputColumn]>> {
        let plan = &self.planned.plan;
        let returns_rows = self.planned.kind == StatementKind::Select || !plan.columns.is_empty();
        returns_rows.then(|| Arc::from(plan.columns.as_slice()))
    }

    /// Command tag, without the number of rows.
    pub fn tag(&self) -> &'static str {
        tag_of(self.planned.kind)
    }

    fn cost(&self) -> f64 {
        self.planned.plan.total_cost
    }
}

pub(super) fn tag_of(kind: StatementKind) -> &'static str {
    match kind {
        StatementKind::Select => "SELECT",
        StatementKind::Insert => "INSERT",
        StatementKind::Update => "UPDATE",
        StatementKind::Delete => "DELETE",
        StatementKind::Merge => "MERGE",
    }
}

/// A prepared statement as its session keeps it.
pub(super) struct NamedStatement {
    pub prepared: Arc<Prepared>,
    /// When, microseconds since 2000-01-01 UTC.
    pub prepared_us: i64,
    /// By PREPARE, not by the protocol.
    pub from_sql: bool,
    pub runs: Arc<PlanRuns>,
}

/// How often a named statement ran each kind of plan.
#[derive(Default)]
pub(super) struct PlanRuns {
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

/// The statement inside of a DECLARE CURSOR or EXPLAIN, whose parameters are the statement's. An UPDATE or DELETE WHERE CURRENT
/// OF has those of the same without WHERE.
pub(super) fn inner_query(parsed: &ParsedStatement) -> Option<ParsedStatement> {
    let dml = match &parsed.ast {
        Statement::Explain(explain) => plannable(&explain.statement)?.clone(),
        Statement::Declare(declare) => Dml::Query(declare.query.clone()),
        Statement::Dml(dml) if current_of(dml).is_some() => with_filter(dml, None),
        _ => return None,
    };
    Some(parsed.part(dml))
}

/// The query or data change of a statement that has a plan. All others are utility statements.
fn plannable(statement: &Statement) -> Option<&Dml> {
    match statement {
        Statement::Dml(dml) if current_of(dml).is_none() => Some(dml),
        _ => None,
    }
}

/// Whether a statement has a plan.
pub(super) fn is_plannable(statement: &Statement) -> bool {
    plannable(statement).is_some()
}

/// The tree to bind of a statement that must have a plan.
fn dml_of(parsed: &ParsedStatement) -> Result<&Dml> {
    plannable(&parsed.ast).ok_or_else(|| SqlError::internal("a utility statement has no plan"))
}

/// Whether the statement has a plan, and each of its `parameters`, or of as many literals, is a mere value.
pub(super) fn takes_values(statement: &Statement, parameters: usize) -> bool {
    plannable(statement).is_some_and(|dml| syntax::takes_values(dml, parameters))
}

impl Prepared {
    /// Its text.
    pub fn text(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.text)
    }

    /// Its text without literals.
    pub(super) fn shaped(&self) -> &Shaped {
        self.shaped.get_or_init(|| Shaped::new(self.text()))
    }

    /// The query string that it came in.
    pub(super) fn source(&self) -> &str {
        self.parsed.as_ref().map_or("", |parsed| &parsed.source)
    }

    /// Tests the values of parameters whose types are domains: the plan takes them as tested.
    pub(super) fn check_domains(&self, values: &[Datum], eval: &EvalContext) -> Result<()> {
        values.iter().zip(&self.parameters).try_for_each(|(value, to)| crate::table::check_domain(value, *to, eval))
    }

    pub(super) fn describe(&self) -> Described {
        Described { parameters: self.parameters.clone(), columns: self.columns.clone() }
    }

    /// The generic plan, if one is there that still holds.
    pub(super) fn generic_plan(
        &self,
        surroundings: &Arc<Surroundings>,
        catalog: &Arc<Catalog>,
    ) -> Option<Arc<CachedPlan>> {
        let plans = self.plans.lock();
        plans.generic.iter().find(|plan| plan.basis.holds(surroundings, catalog)).cloned()
    }

    /// Its command tag without the number of rows, if it has a plan.
    pub(super) fn tag(&self) -> Option<&'static str> {
        self.plans.lock().generic.first().map(|plan| plan.tag())
    }

    /// Whether it is a query or a data change.
    pub(super) fn has_plan(&self) -> bool {
        self.basis.is_some()
    }

    /// Whether other statements of the same text may use it.
    pub(super) fn may_be_shared(&self) -> bool {
        self.basis.as_ref().is_none_or(|basis| basis.may_be_shared())
    }

    /// Whether preparing the statement anew would give the same types and columns.
    pub(super) fn still_means(&self, surroundings: &Arc<Surroundings>, catalog: &Arc<Catalog>) -> bool {
        self.basis.as_ref().is_none_or(|basis| basis.holds(surroundings, catalog))
    }

    /// Whether literals in the places of its parameters would mean the same, and the plan for them is this one.
    pub(super) fn takes_values(&self) -> bool {
        *self.takes_values.get_or_init(|| {
            let parsed = self.parsed.as_ref();
            parsed.is_some_and(|parsed| takes_values(&parsed.ast, self.parameters.len()))
        })
    }

    fn keep_plan(&self, plan: Arc<CachedPlan>) {
        let mut plans = self.plans.lock();
        plans.generic.retain(|kept| kept.basis.surroundings != plan.basis.surroundings);
        plans.generic.truncate(MAX_GENERIC_PLANS - 1);
        plans.generic.insert(0, plan);
        (plans.custom_plans, plans.custom_cost) = (0, 0.0);
    }

    /// Whether the next execution is to be planned for its values.
    fn wants_custom_plan(&self, generic: &CachedPlan, mode: PlanCacheMode) -> bool {
        let plans = self.plans.lock();
        generic.bound.is_some()
            && match mode {
                PlanCacheMode::ForceGeneric => false,
                PlanCacheMode::ForceCustom => true,
                PlanCacheMode::Auto => {
                    plans.custom_plans < FIRST_CUSTOM_PLANS
                        || plans.custom_cost / f64::from(plans.custom_plans) < generic.cost()
                }
            }
    }

    fn note_custom_plan(&self, planned: &PlannedStatement) {
        let mut plans = self.plans.lock();
        plans.custom_plans += 1;
        plans.custom_cost += planned.plan.total_cost + PLANNING_COST * (planned.tables.len() + 1) as f64;
    }
}

/// Types that a client gave for parameters, zero for unspecified ones.
fn hinted_types(hints: &[u32], eval: &EvalContext) -> Result<Vec<Option<DataType>>> {
    let hinted = |&oid: &u32| match oid {
        0 | 705 => Ok(None),
        oid => DataType::from_oid(oid)
            .or_else(|| eval.types()?.type_of_oid(oid))
            .map(Some)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"))),
    };
    hints.iter().map(hinted).collect()
}

impl Session {
    /// Parses and, where the statement has a plan, plans one statement. `hints` are the client's
    /// parameter types, zero for unspecified ones.
    pub(super) fn prepare_parsed(&mut self, parsed: Option<ParsedStatement>, hints: &[u32]) -> Result<Prepared> {
        let hints = hinted_types(hints, &self.context.eval_context())?;
        let mut prepared = Prepared {
            parsed,
            parameters: Vec::new(),
            columns: None,
            unchecked: false,
            basis: None,
            plans: Mutex::default(),
            takes_values: OnceLock::new(),
            shaped: OnceLock::new(),
        };
        let Some(parsed) = &prepared.parsed else { return Ok(prepared) };
        if is_plannable(&parsed.ast) {
            let plan = self.make_plan(parsed, &hints)?;
            prepared.parameters = plan.planned.parameters.clone();
            prepared.columns = plan.columns();
            prepared.basis = Some(plan.basis.clone());
            prepared.keep_plan(Arc::new(plan));
        } else {
            let parsed = parsed.clone();
            prepared.columns = self.utility_columns(&parsed)?;
            prepared.parameters = match inner_query(&parsed) {
                Some(inner) => {
                    let plan = self.make_plan(&inner, &hints)?;
                    // WHERE CURRENT OF.
                    if matches!(parsed.ast, Statement::Dml(_)) {
                        prepared.columns = plan.columns();
                    }
                    plan.planned.parameters.clone()
                }
                None => hints.iter().map(|hint| hint.unwrap_or(DataType::TEXT)).collect(),
            };
        }
        Ok(prepared)
    }

    fn scan_methods(&self) -> ScanMethods {
        self.context.settings.lock().typed().scans
    }

    fn other_engine<'e>(&self, engine: &'e Option<Arc<dyn Engine>>) -> Option<OtherEngine<'e>> {
        let used = self.context.settings.lock().typed().columnar;
        let engine = engine.as_deref().filter(|_| used != EngineUse::Off)?;
        Some(OtherEngine { engine, used })
    }

    /// Binds and plans a statement without regard to its parameters' values.
    fn make_plan(&mut self, parsed: &ParsedStatement, hints: &[Option<DataType>]) -> Result<CachedPlan> {
        // Planning reads the catalog and may evaluate functions: it happens in a transaction.
        let transaction = self.transaction()?;
        let (catalog, surroundings) = (self.context.catalog()?, self.context.surroundings());
        let sizes = TableSizes::new(transaction);
        let engine = self.context.server.engine.clone();
        let context = PlanContext {
            catalog: catalog.clone(),
            search_path: &surroundings.search_path,
            eval: self.context.eval_context(),
            parameter_hints: hints,
            source: &parsed.source,
            row_estimate: Some(&|table| sizes.rows(table)),
            other_engine: self.other_engine(&engine),
            scans: self.scan_methods(),
        };
        let (made, reads) = self.context.observed(|| -> Result<_> {
            let bound = planner::bind(dml_of(parsed)?, &context)?;
            let again = (!bound.parameters.is_empty()).then(|| bound.clone());
            Ok((planner::plan_bound(bound, &context)?, again))
        });
        let (planned, bound) = made?;
        let basis = Basis::new(&planned, reads, surroundings.clone(), &catalog);
        let mut plan = CachedPlan::new(planned, Arc::new(basis))?;
        plan.bound = bound.filter(|_| !plan.point);
        plan.sizes = sizes.guesses();
        Ok(plan)
    }

    /// The generic plan's statement, planned for these values.
    fn make_custom_plan(
        &mut self,
        parsed: &ParsedStatement,
        generic: &CachedPlan,
        values: &[Datum],
    ) -> Result<CachedPlan> {
        let bound = generic.bound.as_ref().expect("a custom plan was asked for");
        let sizes = TableSizes::new(self.transaction()?);
        let engine = self.context.server.engine.clone();
        let context = PlanContext {
            catalog: self.context.catalog()?,
            search_path: &generic.basis.surroundings.search_path,
            eval: self.context.eval_context(),
            parameter_hints: &[],
            source: &parsed.source,
            row_estimate: Some(&|table| sizes.rows(table)),
            other_engine: self.other_engine(&engine),
            scans: self.scan_methods(),
        };
        CachedPlan::new(planner::plan_for_values(bound, values, &context)?, generic.basis.clone())
    }

    /// The plan to run with these parameters, for the catalog as it is now. `None`: the statement does not give the columns
    /// any more that it was prepared with.
    fn choose_plan(
        &mut self,
        prepared: &Prepared,
        values: &[Datum],
        catalog: &Arc<Catalog>,
    ) -> Result<Option<Arc<CachedPlan>>> {
        let parsed = prepared.parsed.as_ref().expect("an empty query has no plan");
        let transaction = self.transaction()?;
        let usable = prepared.generic_plan(&self.context.surroundings(), catalog);
        let generic = match usable.filter(|plan| plan.still_fits_sizes(&*transaction)) {
            Some(plan) => plan,
            None => {
                let hints: Vec<_> = prepared.parameters.iter().copied().map(Some).collect();
                let plan = Arc::new(self.make_plan(parsed, &hints)?);
                if plan.columns().as_deref().map(shape) != prepared.columns.as_deref().map(shape) {
                    return Ok(None);
                }
                prepared.keep_plan(plan.clone());
                plan
            }
        };
        let mode = self.context.settings.lock().typed().plan_cache_mode;
        if values.is_empty() || !prepared.wants_custom_plan(&generic, mode) {
            return Ok(Some(generic));
        }
        let mut custom = self.make_custom_plan(parsed, &generic, values)?;
        custom.custom = true;
        prepared.note_custom_plan(&custom.planned);
        Ok(Some(Arc::new(custom)))
    }

    /// The plan to run, its tables locked; chosen anew until the catalog does not change between planning and locking.
    pub(super) fn locked_plan(&mut self, prepared: &Prepared, values: &[Datum]) -> Result<Arc<CachedPlan>> {
        self.locked_plan_if_same(prepared, values)?.ok_or_else(SqlError::result_type_changed)
    }

    /// As [`Session::locked_plan`]; `None` if the types of the result have changed.
    pub(super) fn locked_plan_if_same(
        &mut self,
        prepared: &Prepared,
        values: &[Datum],
    ) -> Result<Option<Arc<CachedPlan>>> {
        let transaction = self.transaction()?;
        self.context.pin_catalog(&transaction)?;
        let read_only = transaction.options().read_only;
        loop {
            let catalog = self.context.catalog()?;
            let Some(plan) = self.choose_plan(prepared, values, &catalog)? else { return Ok(None) };
            if read_only && plan.planned.writes {
                if !super::temporary::writes_only_temporary(&plan.planned, &catalog) {
                    let message = format!("cannot execute {} in a read-only transaction", plan.tag());
                    return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
                }
                transaction.allow_temporary_writes();
            }
            if !prepared.unchecked {
                catalog.require_access(self.context.role(), &plan.planned.access)?;
            }
            for &(table, mode) in &plan.planned.tables {
                transaction.lock_table(u64::from(table), mode, crate::store::WaitPolicy::Block)?;
            }
            if Arc::ptr_eq(&self.context.catalog()?, &catalog) {
                return self.plan_for_snapshot(prepared, plan, &catalog, &transaction).map(Some);
            }
        }
    }

    /// `plan`, or one for this execution alone if the transaction's snapshot is older than the definitions of its tables.
    fn plan_for_snapshot(
        &self,
        prepared: &Prepared,
        plan: Arc<CachedPlan>,
        catalog: &Arc<Catalog>,
        transaction: &Arc<dyn Transaction>,
    ) -> Result<Arc<CachedPlan>> {
        // Referential actions read the newest rows.
        if prepared.unchecked {
            return Ok(plan);
        }
        let server = &self.context.server;
        let adapted =
            plan.planned.adapt_to_snapshot(&server.catalogs, catalog, &**transaction, &self.context.changes)?;
        let Some(adapted) = adapted else { return Ok(plan) };
        let parsed = prepared.parsed.as_ref().expect("an empty query has no plan");
        let hints: Vec<_> = prepared.parameters.iter().copied().map(Some).collect();
        let sizes = TableSizes::new(transaction.clone());
        let context = PlanContext {
            catalog: catalog.clone(),
            search_path: &plan.basis.surroundings.search_path,
            eval: self.context.eval_context(),
            parameter_hints: &hints,
            source: &parsed.source,
            row_estimate: Some(&|table| sizes.rows(table.newest())),
            other_engine: self.other_engine(&server.engine),
            scans: self.scan_methods(),
        };
        CachedPlan::new(planner::plan_adapted(dml_of(parsed)?, adapted, context)?, plan.basis.clone()).map(Arc::new)
    }

    /// A statement of the plan cache, if preparing it again would give the same.
    pub(super) fn known(&mut self, text: &str, types: &[u32], internal: bool) -> Result<Option<Arc<Prepared>>> {
        if text.len() > MAX_TEXT_BYTES {
            return Ok(None);
        }
        let surroundings = self.context.surroundings();
        let key = KeyRef { text, types, internal, surroundings: &surroundings };
        let Some(prepared) = self.context.server.plans.get(key) else { return Ok(None) };
        self.check_acceptable(prepared.parsed.as_ref().map(|parsed| &parsed.ast))?;
        if prepared.basis.is_some() {
            // As in planning: the catalog is read in a transaction.
            self.transaction()?;
            if !prepared.still_means(&surroundings, &self.context.catalog()?) {
                return Ok(None);
            }
        }
        Ok(Some(prepared))
    }

    /// Puts a statement that has come before into the plan cache.
    pub(super) fn keep_known(&mut self, text: &str, types: &[u32], internal: bool, prepared: &Arc<Prepared>) {
        let always_the_same = match (&prepared.basis, &prepared.parsed) {
            (Some(basis), _) => basis.may_be_shared() && !self.context.has_changed_catalog(),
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
        let surroundings = self.context.surroundings();
        let key = KeyRef { text, types, internal, surroundings: &surroundings };
        let plans = &self.context.server.plans;
        if always_the_same && plans.comes_again(key) {
            plans.insert(key, prepared.clone());
        }
    }

    /// Parse message for a statement of the plan cache, which needs no parsing and planning. False: use
    /// [`Session::prepare`].
    pub fn prepare_known(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<bool> {
        let taken = !name.is_empty() && self.statements.contains_key(name);
        if taken || self.context.catalog_at_hand().is_none() {
            return Ok(false);
        }
        let Some(prepared) = self.known(text, hints, false)? else { return Ok(false) };
        self.statements.insert(name.to_owned(), self.named(prepared, false));
        Ok(true)
    }

    /// Parse message: keeps a statement under a name; the unnamed one (empty) is replaced silently.
    pub fn prepare(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<()> {
        if !name.is_empty() && self.statements.contains_key(name) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        if name.is_empty() {
            self.statements.remove("");
        }
        if let Some(prepared) = self.known(text, hints, false)? {
            self.statements.insert(name.to_owned(), self.named(prepared, false));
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
        self.keep_known(text, hints, false, &prepared);
        self.statements.insert(name.to_owned(), self.named(prepared, false));
        Ok(())
    }

    fn named(&self, prepared: Arc<Prepared>, from_sql: bool) -> NamedStatement {
        NamedStatement { prepared, prepared_us: (self.context.server.clock)(), from_sql, runs: Arc::default() }
    }

    /// SQL's PREPARE.
    pub(super) fn prepare_sql(&mut self, name: &str, parsed: ParsedStatement, types: &[DataType]) -> Result<()> {
        if self.statements.contains_key(name) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        let declared: Vec<u32> = types.iter().map(|data_type| data_type.declared_oid()).collect();
        let prepared = self.prepare_parsed(Some(parsed), &declared)?;
        self.statements.insert(name.to_owned(), self.named(Arc::new(prepared), true));
        Ok(())
    }

    /// A prepared statement by name; 26000 when there is none.
    pub fn statement(&self, name: &str) -> Result<&Arc<Prepared>> {
        self.named_statement(name).map(|statement| &statement.prepared)
    }

    pub(super) fn named_statement(&self, name: &str) -> Result<&NamedStatement> {
        self.statements.get(name).ok_or_else(|| {
            let message = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                name => format!("prepared statement \"{name}\" does not exist"),
            };
            SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    /// Describe of a statement.
    pub fn describe_statement(&mut self, name: &str) -> Result<Described> {
        self.statement(name).map(|prepared| prepared.describe())
    }

    /// Close of a statement; a missing one is no error.
    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// DEALLOCATE ALL.
    pub(super) fn close_statements(&mut self) {
        self.statements.clear();
    }

    /// 25P02 in a failed block, unless the statement ends it.
    pub(super) fn check_acceptable(&self, statement: Option<&Statement>) -> Result<()> {
        use TransactionControl::{Commit, Rollback, RollbackTo};
        match statement {
            None | Some(Statement::Transaction(Commit { .. } | Rollback { .. } | RollbackTo(_))) => Ok(()),
            Some(_) => self.check_not_failed(),
        }
    }

    /// Parses a query string.
    pub fn parse_script(&self, text: &str) -> Result<Vec<ParsedStatement>> {
        syntax::parse(text)
    }
}

/// Types as a client would name them.
pub(super) fn oids(types: &[DataType]) -> Vec<u32> {
    types.iter().map(|data_type| data_type.oid()).collect()
}

/// What a client has been told of the columns.
fn shape(columns: &[OutputColumn]) -> Vec<(&str, DataType)> {
    columns.iter().map(|column| (column.name.as_str(), column.data_type)).collect()
}

/// The columns of a statement with one text column.
pub(super) fn text_column(name: &str) -> Arc<[OutputColumn]> {
    Arc::from([OutputColumn { name: name.to_owned(), data_type: DataType::TEXT, origin: None }])
}
