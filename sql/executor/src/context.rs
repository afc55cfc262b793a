//! [`Context`]: the state of one execution that its operators share.

use std::cell::{Cell, OnceCell, Ref, RefCell, RefMut};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Statement;
use alluvium_catalog::reach::ReachesSession;
use alluvium_planner::plan::{Actuals, NodeActuals};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::{EvalContext, PreparedFunction, RoutineSite, Volatility};
use alluvium_types::{Datum, Row, StringBuffers};
use hashbrown::HashMap;

use super::ExecContext;
use super::expr::{ConstantList, SubqueryState};
use super::lock_queue::LockQueue;
use super::memory::Reservation;
use super::operators::{Counters, CteState, MemoizeCache, SortBound};
use super::row_writer::held::Holding;
use super::row_writer::postponed::PostponedRows;
use super::row_writer::references::References;
use crate::table::{ColumnDecoder, TableAccess, WriteContext, Written};
use crate::tally::Tally;

/// The maximum number of rows that searches may read on a thread shared with other connections. Reading them takes
/// about a tenth of a millisecond.
const MAX_QUICK_ROWS: u32 = 256;

/// A summary of a compiled plan, including the number of state slots of each kind that it needs.
#[derive(Clone, Debug, Default)]
pub(super) struct Shape {
    /// The name of an unpopulated materialized view that the plan reads. Such a plan cannot run.
    pub(super) unpopulated: Option<String>,
    pub(super) subqueries: usize,
    pub(super) ctes: usize,
    pub(super) lists: usize,
    pub(super) constants: usize,
    pub(super) memoized: usize,
    /// The decoders of the columns for which scans return references to long values, if there are any.
    pub(super) deferred_columns: Option<Arc<[ColumnDecoder]>>,
    /// The number of INSERT, UPDATE, DELETE and MERGE nodes.
    pub(super) writers: usize,
    /// The greatest volatility of the user-defined functions that the plan calls, if it calls any. Built-in functions that read
    /// through the statement count too.
    pub(super) routines: Option<Volatility>,
    /// Whether a domain or partition check, which does not appear in the plan, calls a user-defined function.
    pub(super) has_hidden_routines: bool,
    /// Whether the plan casts to a domain. Domain checks need the session.
    pub(super) checks_domains: bool,
    /// Whether RETURNING reads the locators (key and version) of the written rows.
    pub(super) returns_locators: bool,
    /// Whether a writer reads its input ahead, to load the keys that its rows will look up.
    pub(super) reads_written_rows_ahead: bool,
    /// Whether the plan locks the rows of a query, or calls a function that takes an advisory lock.
    pub(super) takes_locks: bool,
    /// Whether the plan calls `set_config` or fires triggers.
    pub(super) may_change_settings: bool,
    /// Whether the plan calls a STABLE function that reaches more than values, or a routine that may call such a
    /// function.
    pub(super) may_read_settings: bool,
}

impl Shape {
    /// Returns whether a volatile routine may run, and so see and change the rows written so far. Even a STABLE routine
    /// may call a volatile one.
    fn may_call_volatile_routine(&self) -> bool {
        self.has_hidden_routines || self.routines > Some(Volatility::Immutable)
    }

    /// Whether rows may be computed before the earlier ones have been used, because using them changes nothing that the plan reads.
    fn allows_read_ahead(&self) -> bool {
        self.routines != Some(Volatility::Volatile)
            && !self.has_hidden_routines
            && !(self.may_change_settings && self.may_read_settings)
    }
}

/// The table of a written row, and the row's locator (its key and version).
pub(super) type WrittenRow = (Arc<TableAccess>, Datum);

/// State of one execution. Operators share it by reference; what changes sits in cells.
pub(crate) struct Context {
    eval: Arc<EvalContext>,
    /// The execution context, or `None` for expressions that read only their row.
    exec: Option<ExecContext>,
    /// Rows of enclosing queries, innermost last.
    outer: RefCell<Vec<Row>>,
    /// The values of operands that are evaluated once and used several times in an expression, by slot.
    operands: RefCell<Row>,
    subqueries: Box<[RefCell<SubqueryState>]>,
    ctes: Box<[RefCell<CteState>]>,
    lists: Box<[OnceCell<Option<ConstantList>>]>,
    /// The results of the work that is the same for all rows, by slot.
    constants: RefCell<Vec<Option<Constant>>>,
    /// Caches of lateral joins, by slot.
    memoized: RefCell<Vec<MemoizeCache>>,
    /// Memory held until the execution ends.
    charged: RefCell<Option<Reservation>>,
    /// Rows that the statement's main INSERT, UPDATE or DELETE has changed.
    pub(super) rows_affected: Cell<u64>,
    measured: Option<RefCell<HashMap<usize, NodeActuals>>>,
    pub(super) counters: Counters,
    pub(super) tally: Tally,
    /// The buffers of the strings that scans decode.
    pub(super) strings: StringBuffers,
    /// See [`Shape::deferred_columns`].
    pub(super) deferred_columns: Option<Arc<[ColumnDecoder]>>,
    /// The row count and distance bound of the innermost top-N sort. The vector scans below that sort use it to stop
    /// early.
    pub(super) sort_bound: Cell<SortBound>,
    pub(super) references: References,
    pub(super) postponed: Cell<Option<Box<PostponedRows>>>,
    pub(super) holding: RefCell<Holding>,
    pub(super) lock_queue: LockQueue,
    /// The cached result of the last call of [`Context::capture_of`].
    pub(super) last_capture: Cell<Option<(alluvium_catalog::Oid, crate::capture::Capture)>>,
    pub(super) change_order: RefCell<crate::capture::order::ChangeOrder>,
    pub(super) members: RefCell<Option<Box<super::hierarchy::OpenMembers>>>,
    /// The rows that searches have read. Counting stops beyond [`MAX_QUICK_ROWS`].
    searched_rows: Cell<u32>,
    /// Whether the plan calls a user-defined function.
    pub(super) calls_routines: bool,
    /// Whether the plan calls a VOLATILE routine, which may read and write any table.
    pub(super) calls_volatile_routine: bool,
    /// Whether rows may be computed before earlier rows have been consumed (see [`Shape::allows_read_ahead`]).
    pub(super) allows_read_ahead: bool,
    /// Whether settings may change between two rows, through the plan itself or between the fetches of a cursor.
    pub(super) may_change_settings: bool,
    /// Whether the plan calls a function that may read a setting of the session.
    pub(super) may_read_settings: bool,
    /// Whether the plan locks the rows of a query, or calls a function that takes an advisory lock.
    pub(super) takes_locks: bool,
    /// Whether a WITH query writes in addition to the statement itself.
    pub(super) has_several_writers: bool,
    /// The pages that the unique keys of new rows have missed since the last flush of an insert batch.
    pub(super) missed_key_pages: Cell<u64>,
    /// Whether the unique keys of new rows are looked up later in sorted runs, so that reading ahead for them would be wasted.
    pub(super) collects_keys: Cell<bool>,
    /// The table and the locator of the row that was written last. `None` unless RETURNING reads them.
    pub(super) written: Option<Box<Cell<Option<WrittenRow>>>>,
}

impl Context {
    pub(super) fn new(mut exec: ExecContext, shape: &Shape, instrumented: bool) -> Self {
        if shape.routines.is_some() || shape.has_hidden_routines {
            Arc::make_mut(&mut exec.eval).set_statement(Some(exec.statement.clone()));
        }
        Self {
            charged: RefCell::default(),
            eval: Arc::clone(&exec.eval),
            tally: Tally::new(exec.statement.interrupt()),
            exec: Some(exec),
            deferred_columns: shape.deferred_columns.clone(),
            operands: RefCell::default(),
            outer: RefCell::new(Vec::new()),
            subqueries: (0..shape.subqueries).map(|_| RefCell::default()).collect(),
            ctes: (0..shape.ctes).map(|_| RefCell::default()).collect(),
            lists: (0..shape.lists).map(|_| OnceCell::new()).collect(),
            constants: RefCell::default(),
            memoized: RefCell::default(),
            rows_affected: Cell::new(0),
            measured: instrumented.then(RefCell::default),
            counters: Counters::default(),
            strings: StringBuffers::default(),
            sort_bound: Cell::new(SortBound::NONE),
            references: References::default(),
            postponed: Cell::new(None),
            holding: RefCell::default(),
            lock_queue: LockQueue::default(),
            last_capture: Cell::new(None),
            change_order: RefCell::default(),
            members: RefCell::default(),
            searched_rows: Cell::new(0),
            calls_routines: shape.routines.is_some(),
            calls_volatile_routine: shape.may_call_volatile_routine(),
            allows_read_ahead: shape.allows_read_ahead(),
            may_change_settings: shape.may_change_settings,
            may_read_settings: shape.may_read_settings,
            takes_locks: shape.takes_locks,
            has_several_writers: shape.writers > 1,
            missed_key_pages: Cell::new(0),
            collects_keys: Cell::new(false),
            written: shape.returns_locators.then(Box::default),
        }
    }

    /// Creates a context for expressions that read only their row.
    pub(super) fn detached(eval: &Arc<EvalContext>, shape: &Shape) -> Self {
        Self {
            eval: Arc::clone(eval),
            tally: Tally::default(),
            exec: None,
            deferred_columns: None,
            operands: RefCell::default(),
            outer: RefCell::default(),
            subqueries: Box::default(),
            ctes: Box::default(),
            lists: (0..shape.lists).map(|_| OnceCell::new()).collect(),
            charged: RefCell::default(),
            constants: RefCell::default(),
            memoized: RefCell::default(),
            rows_affected: Cell::new(0),
            measured: None,
            counters: Counters::default(),
            strings: StringBuffers::default(),
            sort_bound: Cell::new(SortBound::NONE),
            references: References::default(),
            postponed: Cell::new(None),
            holding: RefCell::default(),
            lock_queue: LockQueue::default(),
            last_capture: Cell::new(None),
            change_order: RefCell::default(),
            members: RefCell::default(),
            searched_rows: Cell::new(0),
            calls_routines: shape.routines.is_some(),
            calls_volatile_routine: shape.may_call_volatile_routine(),
            allows_read_ahead: shape.allows_read_ahead(),
            may_change_settings: shape.may_change_settings,
            may_read_settings: shape.may_read_settings,
            takes_locks: shape.takes_locks,
            has_several_writers: shape.writers > 1,
            missed_key_pages: Cell::new(0),
            collects_keys: Cell::new(false),
            written: shape.returns_locators.then(Box::default),
        }
    }

    /// Adopts the settings of `later`, for a query that continues in a later statement, as a cursor does.
    pub(super) fn follow_settings(&mut self, later: &EvalContext) {
        self.eval = Arc::new(self.eval.with_settings_of(later));
        if let Some(exec) = &mut self.exec {
            exec.eval = Arc::clone(&self.eval);
        }
    }

    #[inline]
    pub(crate) fn exec(&self) -> &ExecContext {
        self.exec.as_ref().expect("an expression over a row alone asks for nothing else")
    }

    #[inline]
    pub(crate) fn eval(&self) -> &EvalContext {
        &self.eval
    }

    /// Returns a shared handle to the evaluation context, for use on another thread.
    pub(crate) fn shared_eval(&self) -> Arc<EvalContext> {
        Arc::clone(&self.eval)
    }

    #[inline]
    pub(crate) fn statement(&self) -> &Statement {
        &self.exec().statement
    }

    pub(crate) fn write_context(&self) -> WriteContext<'_> {
        let exec = self.exec();
        WriteContext { statement: &exec.statement, store: &*exec.store, row_ids: &exec.row_ids, eval: &exec.eval }
    }

    /// Notes the locator of a row that has been inserted or updated.
    #[inline]
    pub(super) fn note_written(&self, access: &Arc<TableAccess>, row: &Written) {
        if let Some(written) = &self.written {
            written.set(Some((Arc::clone(access), access.locator(&row.key, row.version, true))));
        }
    }

    /// Gives the transaction an ID for a row that it has only locked. A writer gets its ID with the version of its first row.
    pub(crate) fn assign_transaction_id(&self) -> Result<()> {
        self.eval().session()?.new_row_version().map(drop)
    }

    /// Returns an error if the statement must stop.
    #[inline(always)]
    pub(crate) fn poll(&self) -> Result<()> {
        self.tally.interrupt().check()
    }

    /// Counts a row that a search has read. The plan may have assumed a short search, so the first row beyond
    /// [`MAX_QUICK_ROWS`] signals long-running work.
    #[inline]
    pub(crate) fn count_searched_row(&self) {
        self.count_searched_rows(1);
    }

    /// Counts several rows like [`Context::count_searched_row`].
    #[inline]
    pub(crate) fn count_searched_rows(&self, count: u32) {
        let rows = self.searched_rows.get();
        if rows > MAX_QUICK_ROWS {
            return;
        }
        self.searched_rows.set(rows + count);
        if rows + count > MAX_QUICK_ROWS {
            self.statement().interrupt().announce_long_work();
        }
    }

    #[inline]
    pub(crate) fn parameter(&self, index: usize) -> Result<&Datum> {
        self.exec().params.get(index).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${}", index + 1))
        })
    }

    /// Makes `row` the innermost enclosing row. Every push has its [`Context::pop_outer`].
    pub(crate) fn push_outer(&self, row: Row) {
        self.outer.borrow_mut().push(row);
    }

    pub(crate) fn pop_outer(&self) -> Row {
        self.outer.borrow_mut().pop().expect("every pop has its push")
    }

    /// Column `index` of the enclosing row `depth` levels out (1 is the innermost).
    pub(crate) fn outer(&self, depth: usize, index: usize) -> Datum {
        let outer = self.outer.borrow();
        let row = &outer[outer.len().checked_sub(depth).expect("an outer column has its enclosing row")];
        row[index].clone()
    }

    pub(crate) fn set_operand(&self, slot: usize, value: Datum) {
        let mut operands = self.operands.borrow_mut();
        if operands.len() <= slot {
            operands.resize(slot + 1, Datum::Null);
        }
        operands[slot] = value;
    }

    pub(crate) fn operand(&self, slot: usize) -> Result<Datum> {
        let value = self.operands.borrow().get(slot).cloned();
        value.ok_or_else(|| SqlError::internal(format!("operand {slot} is read before it is evaluated")))
    }

    pub(crate) fn outer_depth(&self) -> usize {
        self.outer.borrow().len()
    }

    /// Runs `work` with only the `depth` outermost enclosing rows in place.
    pub(crate) fn at_depth<T>(&self, depth: usize, work: impl FnOnce() -> T) -> T {
        let mut inner = self.outer.borrow_mut().split_off(depth);
        let result = work();
        self.outer.borrow_mut().append(&mut inner);
        result
    }

    pub(crate) fn subquery(&self, slot: usize) -> &RefCell<SubqueryState> {
        &self.subqueries[slot]
    }

    /// A list that is the same for all rows, made when it is first asked for; `None`: the array is NULL.
    pub(crate) fn list(
        &self,
        slot: usize,
        make: impl FnOnce() -> Result<Option<ConstantList>>,
    ) -> Result<Option<&ConstantList>> {
        if let Some(list) = self.lists[slot].get() {
            return Ok(list.as_ref());
        }
        let list = make()?;
        Ok(self.lists[slot].get_or_init(|| list).as_ref())
    }

    /// A value that is the same for all rows, computed when it is first asked for.
    pub(crate) fn constant(&self, slot: usize, compute: impl FnOnce() -> Result<Datum>) -> Result<Datum> {
        if let Some(Some(Constant::Value(value))) = self.constants.borrow().get(slot) {
            return Ok(value.clone());
        }
        let value = compute()?;
        self.keep_constant(slot, Constant::Value(value.clone()));
        Ok(value)
    }

    /// Returns the function in a slot, which is prepared at the first call. `None` if it cannot be prepared.
    #[inline]
    pub(crate) fn prepared(
        &self,
        slot: usize,
        prepare: impl FnOnce() -> Result<Option<PreparedFunction>>,
    ) -> Result<Option<Ref<'_, PreparedFunction>>> {
        if self.constants.borrow().get(slot).is_none_or(Option::is_none) {
            self.keep_constant(slot, Constant::Function(prepare()?));
        }
        let found = Ref::filter_map(self.constants.borrow(), |constants| match &constants[slot] {
            Some(Constant::Function(prepared)) => prepared.as_ref(),
            _ => unreachable!("slot {slot} holds no function"),
        });
        Ok(found.ok())
    }

    /// Lends the state of the routine call in a slot.
    #[inline(never)]
    pub(crate) fn with_site<T>(&self, slot: usize, call: impl FnOnce(&mut RoutineSite) -> T) -> T {
        let kept = self.constants.borrow_mut().get_mut(slot).and_then(Option::take);
        let mut site = if let Some(Constant::Routine(site)) = kept { site } else { RoutineSite::default() };
        let result = call(&mut site);
        self.keep_constant(slot, Constant::Routine(site));
        result
    }

    fn keep_constant(&self, slot: usize, constant: Constant) {
        let mut constants = self.constants.borrow_mut();
        let length = constants.len().max(slot + 1);
        constants.resize_with(length, || None);
        constants[slot] = Some(constant);
    }

    /// Returns whether a function that depends on settings may give another result for a later row.
    #[inline]
    pub(crate) fn settings_may_vary(&self) -> bool {
        self.may_change_settings || self.calls_routines || self.calls_volatile_routine
    }

    pub(crate) fn cte(&self, slot: usize) -> &RefCell<CteState> {
        &self.ctes[slot]
    }

    /// The cache of a Memoize. It must be released before any other operator runs.
    pub(crate) fn memoized(&self, slot: usize) -> RefMut<'_, MemoizeCache> {
        let mut caches = self.memoized.borrow_mut();
        if caches.len() <= slot {
            caches.resize_with(slot + 1, || MemoizeCache::new(self.work_memory()));
        }
        RefMut::map(caches, |caches| &mut caches[slot])
    }

    /// Creates a memory reservation for one hash table.
    pub(crate) fn hash_table_memory(&self) -> Reservation {
        Reservation::for_hash_table(&self.exec().operator_memory, self.exec().work_mem_bytes)
    }

    /// Creates a memory reservation for one sort or buffer.
    pub(crate) fn work_memory(&self) -> Reservation {
        Reservation::new(&self.exec().operator_memory, self.exec().work_mem_bytes)
    }

    /// Returns the reservation for memory that is held until the execution ends. It is created on first use, because
    /// most executions never need it. Returns `None` for expressions that read only their row.
    fn charged(&self) -> Option<RefMut<'_, Reservation>> {
        self.exec.as_ref()?;
        Some(RefMut::map(self.charged.borrow_mut(), |charged| charged.get_or_insert_with(|| self.hash_table_memory())))
    }

    /// Counts memory that is held until the execution ends and cannot be spilled.
    pub(crate) fn charge(&self, bytes: usize) {
        if let Some(mut charged) = self.charged() {
            charged.grow(bytes);
        }
    }

    /// Counts the memory of a cache that is held until the execution ends; false: there is no room for it.
    pub(crate) fn try_charge(&self, bytes: usize) -> bool {
        self.charged().is_none_or(|mut charged| charged.try_grow(bytes))
    }

    pub(super) fn is_measured(&self) -> bool {
        self.measured.is_some()
    }

    pub(super) fn measure(&self, identity: usize, change: impl FnOnce(&mut NodeActuals)) {
        if let Some(nodes) = &self.measured {
            change(nodes.borrow_mut().entry(identity).or_default());
        }
    }

    pub(super) fn into_actuals(self) -> Actuals {
        Actuals { nodes: self.measured.map(RefCell::into_inner).unwrap_or_default() }
    }

    /// The space for temporary files.
    pub(crate) fn spill_space(&self) -> &Arc<SpillSpace> {
        &self.exec().spill_space
    }
}

/// The result of work that is the same for all rows of an execution.
enum Constant {
    Value(Datum),
    Function(Option<PreparedFunction>),
    Routine(RoutineSite),
}
