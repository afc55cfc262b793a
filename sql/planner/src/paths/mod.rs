//! Paths: the ways to compute each subtree of a query, and their costs.
//!
//! A [`Demand`] passes down the tree and says which order is useful and whether only the first rows are. A few [`Path`]s come back
//! up. The cheapest one at the top becomes the plan ([`crate::physical`]).

pub(crate) mod access;
mod aggregate;
mod append;
mod barrier;
pub(crate) mod cost;
pub(crate) mod hierarchy;
pub(crate) mod join;
mod min_max;
pub(crate) mod nearest;
mod one_time;
pub(crate) mod path;
mod project;
mod run_condition;
mod sort;
mod source;
mod system;
mod window;
mod with;

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_types::functions::{FunctionRef, Intrinsic};
use cost::Estimate;
use path::{OwnedDemand, Path, PathRef, Step, cheapest, prune};

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{LockItem, Rel};
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::plan::Recheck;

/// The requirements of the parent operator.
#[derive(Clone, Copy)]
pub(crate) struct Demand<'a> {
    /// The required columns, in the preferred order.
    pub columns: &'a [ColumnId],
    /// A sort order that is useful to the parent, as is each prefix of it. The keys may fail or leak data on rows that
    /// the parent never gets. A path may therefore sort or merge only by the keys of [`Demand::plain_order`].
    pub order: &'a [Order],
    /// The approximate number of rows after which the parent may stop. The parent may also read more.
    pub limit: Option<f64>,
    /// An exact upper limit on the number of rows that are fetched.
    pub top: Option<&'a Scalar>,
}

impl<'a> Demand<'a> {
    /// Requests `columns` of all rows, in any order.
    pub fn all(columns: &'a [ColumnId]) -> Self {
        Self { columns, order: &[], limit: None, top: None }
    }

    /// How many of `rows` are fetched.
    pub fn fetched(&self, rows: f64) -> f64 {
        self.limit.map_or(rows, |limit| limit.min(rows))
    }

    /// Returns the leading keys of the requested order that are requested columns, or collation sort keys of such
    /// columns.
    pub fn plain_order(&self) -> &'a [Order] {
        leading(self.order, |key| matches!(key.ordered_by().0, Scalar::Column { id, .. } if self.columns.contains(id)))
    }
}

impl Planner<'_> {
    /// The paths of a subtree: at least one.
    pub(crate) fn paths<'r>(&mut self, rel: &'r Rel, demand: &Demand<'_>) -> Result<Vec<PathRef<'r>>> {
        alluvium_base::supervision::descend()?;
        if self.is_approximate && !nearest::passes_bound(rel) {
            return self.with_approximation(false, |planner| planner.paths(rel, &Demand { order: &[], ..*demand }));
        }
        // Without index scans no operator relies on an order, which is what the columnar engine needs.
        let order = leading(demand.order, |key| {
            self.scans.index && !key.is_volatile() && (self.is_approximate || may_come_from_scan(key))
        });
        let demand = &Demand { order, ..*demand };
        let paths = self.operator_paths(rel, demand)?;
        if !self.may_use_columnar() {
            return Ok(paths);
        }
        let demand = Rc::new(OwnedDemand::of(demand));
        let marked = |input: &PathRef<'r>| {
            let step = Step::Subtree { rel, demand: demand.clone(), input: input.clone() };
            Rc::new(Path::over(input, step, input.estimate))
        };
        Ok(paths.iter().map(marked).collect())
    }

    /// The cheapest path for the rows that are fetched, whatever its order.
    pub(crate) fn cheapest_path<'r>(&mut self, rel: &'r Rel, demand: &Demand<'_>) -> Result<PathRef<'r>> {
        Ok(cheapest(&self.paths(rel, demand)?, demand.limit))
    }

    /// Runs `plan` with estimates that treat `columns` as unknown constants.
    pub(crate) fn with_outer_columns<T>(&mut self, columns: &ColumnSet, plan: impl FnOnce(&mut Self) -> T) -> T {
        let around = self.outer_columns.clone();
        self.outer_columns.union_with(columns);
        let planned = plan(self);
        self.outer_columns = around;
        planned
    }

    fn operator_paths<'r>(&mut self, rel: &'r Rel, demand: &Demand<'_>) -> Result<Vec<PathRef<'r>>> {
        match rel {
            Rel::Values { .. } | Rel::System { .. } | Rel::Function { .. } | Rel::Cte { .. } => {
                self.source_paths(rel, &[], demand)
            }
            Rel::Scan(scan) => self.scan_paths(scan, &[], demand),
            Rel::Filter { input, predicates } => self.filter_paths(input, predicates, demand),
            Rel::Barrier { input, precheck, is_policy } => self.barrier_paths(input, precheck, *is_policy, demand),
            Rel::Join { .. } => self.join_paths(rel, &[], demand),
            Rel::Map { input, exprs } => self.project_paths(input, exprs, demand),
            Rel::ProjectSet { input, sets } => self.project_set_paths(input, sets, demand),
            Rel::Aggregate { input, keys, aggregates, sets } => {
                self.aggregate_paths(input, keys, aggregates, sets.as_deref(), demand)
            }
            Rel::Window { input, calls } => self.window_paths(input, calls, None, demand),
            Rel::Distinct { input, columns, on: None } => self.distinct_paths(input, columns, demand),
            Rel::Distinct { input, on: Some(keys), .. } => self.distinct_on_paths(input, keys, demand),
            Rel::Sort { input, keys } => self.sort_paths(input, keys, demand),
            // These only keep rewrites from their inputs.
            Rel::Limit { input, limit: None, offset: None, .. } => self.paths(input, demand),
            Rel::With { ctes, input } if ctes.is_empty() => self.paths(input, demand),
            Rel::Limit { input, limit, offset, ties } => {
                self.limit_paths(input, limit.as_ref(), offset.as_ref(), ties, demand)
            }
            Rel::SetOp { .. } => self.set_operation_paths(rel, demand),
            Rel::With { ctes, input } => self.with_paths(ctes, input, demand),
            Rel::Lock { input, targets, recheck, .. } => self.lock_paths(rel, input, targets, recheck, demand),
            Rel::Insert(_) | Rel::Update(_) | Rel::Delete(_) | Rel::Merge(_) => self.write_paths(rel),
        }
    }

    /// Returns the paths of an operator that locks rows. They guarantee no order, because a locked row may be newer
    /// than the version that was read.
    fn lock_paths<'r>(
        &mut self,
        rel: &'r Rel,
        input: &'r Rel,
        targets: &[LockItem],
        recheck: &Recheck<Scalar>,
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let read = input_columns(input, demand.columns, recheck.iter());
        let output = locked_columns(targets, &read);
        // Rows that are skipped are not counted: the input is told about how many are fetched, not how many at most.
        let inputs = self.paths(input, &Demand { limit: demand.limit, ..Demand::all(&output) })?;
        let locked = inputs.iter().map(|input| {
            let step = Step::Lock { rel, input: input.clone(), read: read.clone() };
            let rows = input.estimate.rows;
            Path::new(step, input.estimate.streamed(rows, rows * cost::ROW), [input])
        });
        Ok(prune(locked, demand.limit))
    }

    fn write_paths(&mut self, rel: &Rel) -> Result<Vec<PathRef<'static>>> {
        let planned = self.plan_rel(rel, &Demand::all(&[]))?;
        let estimate = Estimate::of(&planned.plan);
        Ok(vec![Rc::new(Path::new(Step::Write(Box::new(planned)), estimate, []))])
    }
}

/// Returns the input columns of a row-locking operator: the non-dropped columns and the row key of each locked table,
/// followed by the other columns in `read`.
pub(crate) fn locked_columns(targets: &[LockItem], read: &[ColumnId]) -> Vec<ColumnId> {
    let rows = targets.iter().flat_map(|LockItem { scan, .. }| {
        scan.table.live_columns().map(|(position, _)| scan.first + position).chain([scan.key()])
    });
    let mut columns: Vec<ColumnId> = rows.collect();
    let others = unique(read.iter().copied().filter(|id| !columns.contains(id)));
    columns.extend(others);
    columns
}

/// The columns that an operator needs of its input, to pass on `passed` and to evaluate `scalars`.
fn input_columns<'s>(input: &Rel, passed: &[ColumnId], scalars: impl IntoIterator<Item = &'s Scalar>) -> Vec<ColumnId> {
    let mut wanted = passed.to_vec();
    scalars.into_iter().for_each(|scalar| scalar.for_each_column(&mut |id| wanted.push(id)));
    let available = ColumnSet::output(input);
    unique(wanted.into_iter().filter(|id| available.contains(*id)))
}

/// The first occurrence of each column.
fn unique(columns: impl IntoIterator<Item = ColumnId>) -> Vec<ColumnId> {
    let mut seen = ColumnSet::default();
    let is_new = |id: &ColumnId| {
        let is_new = !seen.contains(*id);
        seen.insert(*id);
        is_new
    };
    columns.into_iter().filter(is_new).collect()
}

/// Whether the order by a key may be left to a scan. A subquery must run even if it is constant, because it can fail. A search by distance
/// runs it.
fn may_come_from_scan(key: &Scalar) -> bool {
    let is_distance = |function: &FunctionRef| function.intrinsic() == Some(Intrinsic::Distance);
    let reads_column = |operand: &Scalar| matches!(operand, Scalar::Column { .. });
    !key.has_subquery()
        || matches!(key, Scalar::Call { function, args, .. } if is_distance(function) && args.iter().any(reads_column))
}

/// The leading keys of an order that pass a test.
fn leading(order: &[Order], test: impl Fn(&Scalar) -> bool) -> &[Order] {
    &order[..order.iter().take_while(|key| test(&key.expr)).count()]
}

/// The number of leading keys that two orders share.
fn shared_keys(a: &[Order], b: &[Order]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a.same(b)).count()
}

/// The default order of an expression.
fn ascending(expr: Scalar) -> Order {
    Order { expr, descending: false, nulls_first: false }
}
