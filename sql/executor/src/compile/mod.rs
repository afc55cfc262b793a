//! Compilation of a [`Plan`] to operators and expressions.

mod choice;
mod columnar;
mod constants;
mod cte;
mod deferral;
mod expression;
mod lookups;
mod precheck;
mod search;
mod streaming;
mod system_scan;
mod tids;
mod window;
mod write;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;
use alluvium_planner::plan::{self, AggregateCall, Expr, JoinKind, Plan, ScanOutput, SortKey, identity};
use alluvium_storage::key::KeyOrder;
use alluvium_types::collation::key_holds_value;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::Intrinsic;

use super::RowWriter;
use super::context::Shape;
use super::expr::CompiledExpr;
use super::operators::*;
use crate::expr::{TextExtremum, keyed_text};
use crate::table::{IndexAccess, TableAccess};

/// Compiles a statement's plan.
pub(super) fn compile(plan: &Plan, eval: &Arc<EvalContext>) -> Result<(Node, Shape)> {
    let mut compiler = Compiler::new(eval);
    let mut root = compiler.statement(plan)?;
    // Few plans compare a `ctid`, so a second pass for them costs less than a search of every plan.
    if compiler.tids.reads_ctid && compiler.tids.compares {
        compiler = Compiler::new(eval);
        compiler.tids.is_checked = true;
        root = compiler.statement(plan)?;
    }
    Ok((root, compiler.shape))
}

/// Compiles expressions over one row.
pub(super) fn compile_exprs(exprs: &[Expr], eval: &Arc<EvalContext>) -> Result<(Vec<CompiledExpr>, Shape)> {
    let mut compiler = Compiler { is_run_for_many_rows: false, ..Compiler::new(eval) };
    Ok((compiler.exprs(exprs)?, compiler.shape))
}

/// Compiles expressions that one context will evaluate for many rows.
pub(super) fn compile_repeated_exprs(exprs: &[Expr], eval: &Arc<EvalContext>) -> Result<(Vec<CompiledExpr>, Shape)> {
    let mut compiler = Compiler::new(eval);
    Ok((compiler.exprs(exprs)?, compiler.shape))
}

/// Compiles the writer of a table, and the expressions that give its new rows.
pub(super) fn compile_writer(
    relation: &plan::ResultRelation,
    values: &[Expr],
    eval: &Arc<EvalContext>,
) -> Result<(RowWriter, Vec<CompiledExpr>, Shape)> {
    let mut compiler = Compiler::new(eval);
    Ok((compiler.writer(relation)?, compiler.exprs(values)?, compiler.shape))
}

/// Compiles the writer of a table, and other expressions, for an execution that is already running.
pub(super) fn compile_member(
    relation: &plan::ResultRelation,
    exprs: &[Expr],
    eval: &Arc<EvalContext>,
) -> Result<(RowWriter, Vec<CompiledExpr>)> {
    let mut compiler = Compiler { has_slots: false, is_run_for_many_rows: false, ..Compiler::new(eval) };
    let compiled = (compiler.writer(relation)?, compiler.exprs(exprs)?);
    if compiler.shape.subqueries > 0 {
        return Err(SqlError::internal("a constraint has a subquery"));
    }
    Ok(compiled)
}

/// A subquery, a CTE or a function in FROM that is being compiled.
#[derive(Default)]
struct Scope {
    /// The number of enclosing rows inside the scope.
    level: usize,
    /// The columns of enclosing rows that the scope reads. Each is a depth, as seen from inside the scope, and a column
    /// index.
    reads: BTreeSet<(usize, usize)>,
    /// Whether the result depends on more than `reads`, namely on volatile functions or on a CTE that may change.
    unstable: bool,
    /// Whether the scope reads a CTE whose rows may change between two runs.
    changing_cte: bool,
    /// The slot of the first CTE inside the scope.
    first_cte: usize,
}

impl Scope {
    /// Returns whether the scope produces the same rows on every run, ignoring volatile functions.
    fn is_constant(&self) -> bool {
        self.reads.is_empty() && !self.changing_cte
    }
}

/// Where a CTE is read from.
#[derive(Clone, Copy)]
struct CteBinding {
    slot: usize,
    /// Whether the CTE's recursive term is being compiled. Scans then read the working table.
    working: bool,
    /// Whether the CTE's rows may change. This is the case if it is a working table, or if it reads a working table or
    /// an enclosing row.
    reruns: bool,
    /// Whether reading the CTE has no side effects and terminates.
    is_pure: bool,
    /// Whether a scan of the CTE has been compiled.
    is_read: bool,
}

struct Compiler {
    /// Supplies the user-defined types of stored expressions.
    eval: Arc<EvalContext>,
    shape: Shape,
    /// Whether the execution will have the state slots that `shape` counts.
    has_slots: bool,
    /// Whether one execution evaluates the expressions for many rows, so that keeping the results of constant work pays.
    is_run_for_many_rows: bool,
    /// The number of enclosing rows at the node that is being compiled.
    level: usize,
    /// Number of enclosing recursive terms.
    recursive_terms: usize,
    scopes: Vec<Scope>,
    /// The nesting level and position of each operand that an enclosing `Precheck` node evaluates and that is constant
    /// for the whole execution.
    fixed_operands: BTreeSet<(usize, usize)>,
    ctes: HashMap<usize, CteBinding>,
    accesses: HashMap<*const Table, Arc<TableAccess>>,
    /// The state slot of the most recently compiled copy of each subquery. Copies of a subquery that runs only once
    /// share a slot.
    run_once: HashMap<*const Plan, usize>,
    /// The consumer of the node being compiled may stop early.
    is_limited: bool,
    /// Counts the volatile calls, row locks, writes and reads of impure CTEs compiled so far.
    side_effects: usize,
    /// Counts the calls of user-defined functions compiled so far.
    routine_calls: usize,
    /// The number of compiled vector scans whose sort has not been compiled yet.
    vector_scans: usize,
    /// The offsets of the limits that are being compiled, by the identity of the sort below each.
    sort_offsets: HashMap<usize, Expr>,
    /// The predicates of the filters directly above the windows that are about to be compiled, by the input of each window.
    window_filters: HashMap<usize, Expr>,
    /// The slot of the constant that seeds each TABLESAMPLE clause without REPEATABLE.
    sample_seeds: HashMap<i64, usize>,
    tids: tids::TidUse,
    deferral: deferral::Deferral,
}

impl Compiler {
    fn new(eval: &Arc<EvalContext>) -> Self {
        Self {
            eval: Arc::clone(eval),
            shape: Shape::default(),
            has_slots: true,
            is_run_for_many_rows: true,
            level: 0,
            recursive_terms: 0,
            scopes: Vec::new(),
            fixed_operands: BTreeSet::new(),
            ctes: HashMap::new(),
            accesses: HashMap::new(),
            run_once: HashMap::new(),
            window_filters: HashMap::new(),
            is_limited: false,
            side_effects: 0,
            routine_calls: 0,
            vector_scans: 0,
            sort_offsets: HashMap::new(),
            sample_seeds: HashMap::new(),
            tids: tids::TidUse::default(),
            deferral: deferral::Deferral::default(),
        }
    }

    /// Compiles the whole plan of a statement.
    fn statement(&mut self, plan: &Plan) -> Result<Node> {
        self.deferral = deferral::Deferral::of(plan)?;
        let root = self.node(plan, true)?;
        self.shape.deferred_columns = std::mem::take(&mut self.deferral).into_sources();
        Ok(root)
    }

    fn access(&mut self, table: &Arc<Table>) -> Arc<TableAccess> {
        if table.materialized.as_ref().is_some_and(|view| !view.populated) {
            self.shape.unpopulated = Some(table.name.clone());
        }
        let access =
            self.accesses.entry(Arc::as_ptr(table)).or_insert_with(|| Arc::new(TableAccess::new(table, &self.eval)));
        Arc::clone(access)
    }

    fn optional(&mut self, expr: Option<&Expr>) -> Result<Option<CompiledExpr>> {
        expr.map(|expr| self.expr(expr)).transpose()
    }

    fn exprs(&mut self, exprs: &[Expr]) -> Result<Vec<CompiledExpr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    /// Runs `work` one query level deeper, with one more enclosing row.
    fn nested<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.level += 1;
        let result = work(self);
        self.level -= 1;
        result
    }

    /// Runs the compilation step `work`. `is_limited` says whether the consumer of its rows may stop early.
    fn limited<T>(&mut self, is_limited: bool, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let outside = std::mem::replace(&mut self.is_limited, is_limited);
        let result = work(self);
        self.is_limited = outside;
        result
    }

    /// Compiles something, and returns whether it is free of side effects: it may then run ahead of its consumer.
    fn pure<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, bool)> {
        let before = self.effects();
        Ok((work(self)?, self.effects() == before))
    }

    /// Returns counts that change when something is compiled that must not run ahead of its consumer.
    fn effects(&self) -> (usize, usize) {
        // A vector scan that ran ahead would see an older bound, and its rows would depend on the cache.
        (self.side_effects, self.vector_scans)
    }

    /// Compiles something, and returns whether it may be evaluated a second time. Even an immutable routine can raise a notice.
    fn repeatable<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, bool)> {
        let before = self.routine_calls;
        let (compiled, is_pure) = self.pure(work)?;
        Ok((compiled, is_pure && self.routine_calls == before))
    }

    fn order(&mut self, keys: &[SortKey], width: usize) -> Result<SortOrder> {
        let codes = keys.iter().map(|key| self.expr(&key.expr)).collect::<Result<Vec<_>>>()?;
        Ok(SortOrder::new(keys, codes, width))
    }

    fn output(&mut self, table: &Arc<Table>, output: &ScanOutput, filter: Option<&Expr>) -> Result<RowOutput> {
        self.output_after(0, table, output, filter)
    }

    /// Compiles the output of a scan whose columns are appended after `start` other columns. The filter may read those
    /// columns too.
    fn output_after(
        &mut self,
        start: usize,
        table: &Arc<Table>,
        output: &ScanOutput,
        filter: Option<&Expr>,
    ) -> Result<RowOutput> {
        let terms = match filter {
            Some(Expr::And(terms)) => terms.as_slice(),
            Some(term) => std::slice::from_ref(term),
            None => &[],
        };
        let reads: Vec<_> = terms.iter().map(expression::columns_read).collect();
        let terms = self.exprs(terms)?;
        let access = self.access(table);
        let mut decoders = access.codec().decoders(&output.columns, &output.unread);
        self.deferral.defer(output, &mut decoders);
        Ok(RowOutput::new(access, decoders, output.with_key, terms, &reads, start))
    }

    fn boxed(&mut self, plan: &Plan) -> Result<Node> {
        self.node(plan, false)
    }

    /// Compiles a plan node. `main` says whether the node is the statement itself.
    fn node(&mut self, plan: &Plan, main: bool) -> Result<Node> {
        let is_limited = match plan.node {
            plan::Node::Limit { .. } => true,
            plan::Node::Sort { .. } | plan::Node::Aggregate { .. } => false,
            _ => self.is_limited,
        };
        let effects = self.effects();
        let factory = self.limited(is_limited, |inner| match inner.staged_filter(plan)? {
            Some(staged) => Ok(staged),
            None => inner.factory(plan, main),
        })?;
        let is_pure = self.effects() == effects;
        Ok(self.deferral.read_above(plan, Node::new(factory, identity(plan)), is_pure, self.is_limited))
    }

    fn factory(&mut self, plan: &Plan, main: bool) -> Result<Arc<dyn Factory>> {
        Ok(match &plan.node {
            plan::Node::Values { rows } => {
                let rows = rows.iter().map(|row| self.exprs(row)).collect::<Result<Vec<_>>>()?;
                Arc::new(ValuesCode { rows })
            }
            plan::Node::Constant { rows } => Arc::new(ConstantCode { rows: Arc::clone(rows) }),
            plan::Node::SystemScan { view, columns, filter } => {
                Arc::new(self.system_scan(view, columns, filter.as_ref())?)
            }
            plan::Node::SeqScan { .. }
            | plan::Node::IndexScan { .. }
            | plan::Node::KeyScan { .. }
            | plan::Node::NearestScan { .. }
            | plan::Node::VectorScan { .. } => self.table_scan(&plan.node)?,
            plan::Node::FunctionScan { function, args, ordinality } => {
                self.function_scan(function, args, *ordinality)?
            }
            plan::Node::Filter { input, predicate } => {
                if let plan::Node::Window { input, .. } | plan::Node::SortedWindow { input, .. } = &input.node {
                    self.window_filters.insert(identity(input), predicate.clone());
                }
                Arc::new(FilterCode { input: self.boxed(input)?, predicate: self.expr(predicate)? })
            }
            plan::Node::OneTimeFilter { input, conditions } => {
                Arc::new(OneTimeFilterCode { conditions: self.exprs(conditions)?, input: self.boxed(input)? })
            }
            plan::Node::Choice { tests, most_share, narrow, wide } => {
                Arc::new(self.choice(tests, *most_share, narrow, wide)?)
            }
            plan::Node::Precheck { input, operands, probe } => {
                Arc::new(self.precheck(input, operands, probe.as_ref())?)
            }
            plan::Node::Project { input, exprs } => {
                let passes = |(at, expr): (usize, &Expr)| matches!(expr, Expr::Column { index, .. } if *index == at);
                let identity = exprs.len() == input.columns.len() && exprs.iter().enumerate().all(passes);
                let (input, exprs) = self.input_of(plan, input, |inner| inner.exprs(exprs))?;
                Arc::new(ProjectCode { input, exprs, identity })
            }
            plan::Node::ProjectSet { input, exprs } => {
                let input = self.boxed(input)?;
                let item = |item: &plan::ProjectSetItem| {
                    Ok(match item {
                        plan::ProjectSetItem::Scalar(expr) => ProjectSetItemCode::Scalar(self.expr(expr)?),
                        plan::ProjectSetItem::Set { function, args, row_type } => ProjectSetItemCode::Set {
                            function: self.called(function),
                            args: self.exprs(args)?,
                            row_type: row_type.clone(),
                        },
                    })
                };
                Arc::new(ProjectSetCode { input, items: exprs.iter().map(item).collect::<Result<_>>()? })
            }
            plan::Node::NestedLoopJoin { kind, left, right, on, lateral } => {
                if *lateral && matches!(kind, JoinKind::Right | JoinKind::Full) {
                    return Err(SqlError::internal("a lateral join cannot be a right or full join"));
                }
                let (left_code, right_code) =
                    self.input_of(plan, left, |inner| inner.loop_side(*kind, right, *lateral))?;
                Arc::new(NestedLoopCode {
                    kind: *kind,
                    left: left_code,
                    right: right_code,
                    on: self.optional(on.as_ref())?,
                    lateral: *lateral,
                    keeps_runs: matches!(right.node, plan::Node::Memoize { is_volatile: true, .. }),
                    left_width: left.columns.len(),
                    right_width: right.columns.len(),
                })
            }
            plan::Node::IndexJoin { kind, left, table, index, range, covered, output, filter } => {
                if matches!(kind, JoinKind::Right | JoinKind::Full) {
                    return Err(SqlError::internal("an index join cannot be a right or full join"));
                }
                let left_width = left.columns.len();
                let (left, is_pure) = self.pure(|inner| inner.boxed(left))?;
                let (mut searched, is_repeatable) =
                    self.repeatable(|inner| inner.searched(table, index.as_ref(), range, false))?;
                searched.is_limited |= matches!(kind, JoinKind::Semi | JoinKind::Anti);
                searched.entries_only = *covered;
                Arc::new(IndexJoinCode {
                    entries: covered.then(|| EntryOutput::new(self.access(table), &searched, output)).transpose()?,
                    kind: *kind,
                    left,
                    searched,
                    may_read_ahead: is_pure && is_repeatable,
                    is_limited: self.is_limited,
                    output: self.output_after(left_width, table, output, filter.as_ref())?,
                })
            }
            plan::Node::HashJoin { kind, left, right, left_keys, right_keys, null_safe, filter } => {
                Arc::new(HashJoinCode {
                    kind: *kind,
                    left: self.boxed(left)?,
                    right: self.limited(false, |inner| inner.boxed(right))?,
                    left_starts_sooner: left.startup_cost < right.total_cost,
                    left_keys: self.all_compared(left_keys)?,
                    right_keys: self.all_compared(right_keys)?,
                    null_safe: null_safe.clone(),
                    filter: self.optional(filter.as_ref())?,
                    left_width: left.columns.len(),
                    right_width: right.columns.len(),
                })
            }
            plan::Node::MergeJoin { kind, left, right, left_keys, right_keys, filter } => {
                self.merge_join(*kind, left, right, left_keys, right_keys, filter.as_ref())?
            }
            plan::Node::Memoize { input, keys, is_volatile: false } => self.memoize(input, keys, false)?,
            plan::Node::Memoize { is_volatile: true, .. } => {
                return Err(SqlError::internal("volatile rows are kept outside an inner or left lateral join"));
            }
            plan::Node::Sort { input, keys, limit } => self.full_sort(plan, input, keys, limit.as_ref())?,
            plan::Node::IncrementalSort { input, keys, presorted, limit } => {
                let sort = self.sort(plan, input, keys, limit.as_ref())?;
                Arc::new(IncrementalSortCode { sort, presorted: *presorted })
            }
            plan::Node::Limit { input, limit, offset, ties } => Arc::new(LimitCode {
                ties: if ties.is_empty() { None } else { Some(self.order(ties, input.columns.len())?) },
                input: self.input_of_limit(input, offset.as_ref())?,
                limit: self.optional(limit.as_ref())?,
                offset: self.optional(offset.as_ref())?,
            }),
            plan::Node::Aggregate { input, keys, aggregates, sets } => {
                Arc::new(self.grouping(plan, input, keys, aggregates, sets.as_deref())?)
            }
            plan::Node::GroupAggregate { input, keys, aggregates, presorted } => {
                streaming::group_aggregate(self.grouping(plan, input, keys, aggregates, None)?, *presorted)
            }
            plan::Node::Window { input, calls } => self.windows(input, calls, false, None)?,
            plan::Node::SortedWindow { input, calls, run_condition } => {
                self.windows(input, calls, true, run_condition.as_ref())?
            }
            plan::Node::Distinct { input, on: None } => Arc::new(DistinctCode { input: self.boxed(input)? }),
            plan::Node::Distinct { input, on: Some(on) } => {
                Arc::new(DistinctOnCode { input: self.boxed(input)?, on: self.exprs(on)? })
            }
            plan::Node::SetOp { operation: plan::SetOperation::Union, all, left, right } => {
                let both = Arc::new(AppendCode {
                    inputs: vec![self.boxed(left)?, self.boxed(right)?],
                    pruning: None,
                    order: None,
                });
                if *all { both } else { Arc::new(DistinctCode { input: Node::hidden(both) }) }
            }
            plan::Node::SetOp { operation, all, left, right } => Arc::new(SetOperationCode {
                operation: *operation,
                all: *all,
                left: self.compared_rows(left)?,
                right: self.compared_rows(right)?,
            }),
            plan::Node::Append { inputs, pruning, order } => {
                let operands =
                    pruning.iter().flat_map(|pruning| &pruning.operands).map(|operand| self.expr(&operand.expr));
                let operands = operands.collect::<Result<_>>()?;
                Arc::new(AppendCode {
                    pruning: pruning.clone().map(|pruning| (pruning, operands)),
                    order: if order.is_empty() { None } else { Some(self.order(order, plan.columns.len())?) },
                    inputs: inputs.iter().map(|input| self.boxed(input)).collect::<Result<_>>()?,
                })
            }
            plan::Node::With { ctes, input } => {
                let codes: Vec<_> = ctes.iter().map(|cte| self.cte(cte)).collect::<Result<_>>()?;
                let input = self.node(input, main)?;
                let unread = ctes.iter().zip(&codes).filter(|(cte, code)| code.modifies && !self.ctes[&cte.id].is_read);
                let unread = unread.rev().map(|(_, code)| code.slot).collect();
                Arc::new(WithCode { ctes: codes, input, unread })
            }
            plan::Node::Columnar { part, fallback, order, options } => {
                let mut part =
                    Node::hidden(Arc::new(PartCode { part: crate::engine::runnable(part)?, options: *options }));
                if !order.is_empty() {
                    let order = Arc::new(self.order(order, plan.columns.len())?);
                    part = Node::hidden(Arc::new(SortCode { order, input: part, limit: None, shares_bound: false }));
                }
                let preconditions = if options.waits { Vec::new() } else { self.preconditions(fallback)? };
                Arc::new(ColumnarCode { part, preconditions, fallback: self.boxed(fallback)? })
            }
            plan::Node::CteScan { id } => self.cte_scan(*id)?,
            plan::Node::LockRows { input, targets, recheck, wait } => Arc::new(LockRowsCode {
                input: self.boxed(input)?,
                targets: targets.iter().map(|target| self.lock_target(target)).collect::<Result<_>>()?,
                recheck: self.recheck(recheck)?,
                wait: *wait,
            }),
            plan::Node::Insert(insert) => self.insert(insert, main)?,
            plan::Node::Update(update) => self.update(update, main)?,
            plan::Node::Delete(delete) => self.delete(delete, main)?,
            plan::Node::Merge(merge) => self.merge(merge, main)?,
        })
    }

    /// Compiles a table scan. This separate function keeps large values out of the stack frame of
    /// [`Compiler::factory`], which recurses at every level of a plan.
    #[inline(never)]
    fn table_scan(&mut self, node: &plan::Node) -> Result<Arc<dyn Factory>> {
        Ok(match node {
            plan::Node::SeqScan { table, output, filter } => Arc::new(SeqScanCode {
                output: self.output(table, output, filter.as_ref())?,
                is_limited: self.is_limited,
            }),
            plan::Node::IndexScan { table, index, range, backward, covered: true, output, filter } => {
                let searched = self.searched(table, index.as_ref(), range, *backward)?;
                Arc::new(IndexOnlyScanCode {
                    entries: EntryOutput::new(self.access(table), &searched, output)?,
                    searched: Searched { entries_only: true, ..searched },
                    output: self.output(table, output, filter.as_ref())?,
                })
            }
            plan::Node::IndexScan { table, index, range, backward, covered: false, output, filter } => {
                Arc::new(IndexScanCode {
                    searched: self.searched(table, index.as_ref(), range, *backward)?,
                    output: self.output(table, output, filter.as_ref())?,
                })
            }
            plan::Node::KeyScan { table, search, output, filter, text_recheck } => Arc::new(KeyScanCode {
                exact_output: self.without_recheck(table, output, filter.as_ref().zip(*text_recheck))?,
                output: self.output(table, output, filter.as_ref())?,
                search: self.row_search(table, search)?,
                is_limited: self.is_limited,
            }),
            plan::Node::NearestScan { table, index, ordering, distance, output, filter } => Arc::new(NearestScanCode {
                output: self.output(table, output, filter.as_ref())?,
                index: IndexAccess::new(table, index, &self.eval),
                ordering: ordering.try_map(|value| self.expr(value))?,
                distance: self.expr(distance)?,
            }),
            plan::Node::VectorScan { table, index, search, output, filter } => {
                let output = self.output(table, output, filter.as_ref())?;
                Arc::new(self.vector_scan(table, index, search, output)?)
            }
            _ => return Err(SqlError::internal("not the scan of a table")),
        })
    }

    /// Compiles the input of a limit, and passes the offset to a sort in that input.
    fn input_of_limit(&mut self, input: &Plan, offset: Option<&Expr>) -> Result<Node> {
        let mut below = input;
        while let plan::Node::Project { input, .. } = &below.node {
            below = input;
        }
        if let (plan::Node::Sort { limit: Some(_), .. }, Some(offset)) = (&below.node, offset) {
            self.sort_offsets.insert(identity(below), offset.clone());
        }
        self.boxed(input)
    }

    /// Compiles a full sort, including the special case of a vector search paginated with LIMIT and OFFSET.
    #[inline(never)]
    fn full_sort(
        &mut self,
        plan: &Plan,
        input: &Plan,
        keys: &[SortKey],
        limit: Option<&Expr>,
    ) -> Result<Arc<dyn Factory>> {
        let (sort, is_pure) = self.pure(|inner| inner.sort(plan, input, keys, limit))?;
        Ok(match self.sort_offsets.remove(&identity(plan)) {
            Some(offset) if sort.shares_bound && is_pure => {
                Arc::new(NearestPageCode { sort, offset: self.expr(&offset)? })
            }
            _ => Arc::new(sort),
        })
    }

    fn sort(&mut self, plan: &Plan, input: &Plan, keys: &[SortKey], limit: Option<&Expr>) -> Result<SortCode> {
        let outside = self.vector_scans;
        let (input, (order, limit)) =
            self.input_of(plan, input, |inner| Ok((inner.order(keys, input.columns.len())?, inner.optional(limit)?)))?;
        let shares_bound = std::mem::replace(&mut self.vector_scans, outside) > outside;
        Ok(SortCode { order: Arc::new(order), input, limit, shares_bound })
    }

    fn grouping(
        &mut self,
        plan: &Plan,
        input: &Plan,
        keys: &[Expr],
        aggregates: &[AggregateCall],
        sets: Option<&[Vec<usize>]>,
    ) -> Result<AggregateCode> {
        let sets: Vec<Vec<bool>> = match sets {
            Some(sets) => sets.iter().map(|set| (0..keys.len()).map(|key| set.contains(&key)).collect()).collect(),
            None => vec![vec![true; keys.len()]],
        };
        let (input, (keys, calls)) = self.input_of(plan, input, |inner| {
            Ok((inner.exprs(keys)?, aggregates.iter().map(|call| inner.aggregate(call)).collect::<Result<_>>()?))
        })?;
        Ok(AggregateCode { input, keys, calls, sets })
    }

    fn aggregate(&mut self, call: &AggregateCall) -> Result<AggregateFunctionCode> {
        let order = call.order_by.iter().map(|key| {
            Ok((self.expr(&key.expr)?, KeyOrder { descending: key.descending, nulls_first: key.nulls_first }))
        });
        let order = order.collect::<Result<_>>()?;
        let (text, text_extremum) = text_extremum(call).unzip();
        Ok(AggregateFunctionCode {
            text_extremum,
            empty: Default::default(),
            function: self.called(&call.function),
            args: self.exprs(text.map_or(&call.args, std::slice::from_ref))?,
            types: call.args.iter().map(|arg| keyed(arg).unwrap_or(arg).data_type()).collect(),
            has_keys: call.args.iter().any(|arg| keyed(arg).is_some()),
            distinct: call.distinct,
            filter: self.optional(call.filter.as_ref())?,
            order,
        })
    }

    fn lock_target(&mut self, target: &plan::LockTarget) -> Result<LockTargetCode> {
        self.side_effects += 1;
        self.shape.takes_locks = true;
        let access = self.access(&target.table);
        let columns: Vec<usize> = target.table.live_columns().map(|(position, _)| position).collect();
        Ok(LockTargetCode {
            decoders: access.codec().decoders(&columns, &target.unread),
            access,
            columns_at: target.columns_at,
            key_at: target.key_at,
            mode: target.mode,
            columns,
            members: target.members.as_ref().map(|members| {
                super::hierarchy::Members::new(&target.table, members, alluvium_base::store::TableLockMode::RowShare)
            }),
        })
    }
}

/// Returns the argument and the empty state of a call of `min` or `max` that can do without sort keys.
fn text_extremum(call: &AggregateCall) -> Option<(&Expr, TextExtremum)> {
    let better = match call.function.intrinsic()? {
        Intrinsic::Min => std::cmp::Ordering::Less,
        Intrinsic::Max => std::cmp::Ordering::Greater,
        _ => return None,
    };
    let (text, collator) = keyed_text(call.args.first()?)?;
    // Where different texts can be equal, the aggregate of their type decides which of them is the result.
    key_holds_value(text.data_type(), Some(collator)).then(|| (text, TextExtremum::new(collator, better)))
}

/// If `expr` computes a collation sort key, returns the expression that the key is computed from.
fn keyed(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Call { function, args, .. } if function.is(&alluvium_types::functions::strings::collation::SORT_KEY) => {
            args.first()
        }
        _ => None,
    }
}
