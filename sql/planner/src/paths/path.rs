//! [`Path`]: one way to compute a subtree, with its order, the outer columns that it requires, and its costs.
//!
//! Paths share their inputs and hold no lowered expressions, so many can be made and dropped. Keeping the cheapest one for each useful
//! order follows Selinger et al., "Access Path Selection in a Relational Database Management System" (SIGMOD 1979).

use std::rc::Rc;

use super::Demand;
use super::access::AccessPath;
use super::cost::Estimate;
use super::hierarchy::RuntimePruning;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Cte, Precheck, Rel, Scan, SetCall, WindowCall};
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::physical::Physical;
use crate::plan::JoinKind;

pub(crate) type PathRef<'r> = Rc<Path<'r>>;

/// Returns the [`Path::penalty`] of one operator. A disabled operator gets PostgreSQL's `disable_cost`.
pub(crate) fn penalty_unless(is_enabled: bool) -> f64 {
    if is_enabled { 0.0 } else { 1e10 }
}

/// One way to compute a subtree for a [`Demand`].
pub(crate) struct Path<'r> {
    pub step: Step<'r>,
    pub estimate: Estimate,
    /// The number of leading keys of the requested order by which the path's rows are sorted.
    pub sorted_keys: usize,
    /// The columns of other relations that the path's index conditions read.
    pub required_outer: ColumnSet,
    /// Whether the path scans the whole of a relation that is not small. Repeating such a path takes quadratic time.
    pub has_full_scan: bool,
    /// Whether the path contains a vector scan.
    pub has_vector_scan: bool,
    /// The extra cost of the path's disabled operators. It is used only to compare paths, because the cost estimate
    /// also selects the engine and the thread.
    pub penalty: f64,
}

/// A table with its predicates and the columns that are read.
pub(crate) struct ScanTarget {
    pub scan: Scan,
    pub predicates: Vec<Scalar>,
    pub columns: Vec<ColumnId>,
}

/// A [`Demand`] that is kept until the plan is created.
pub(crate) struct OwnedDemand {
    pub columns: Vec<ColumnId>,
    pub order: Vec<Order>,
    pub limit: Option<f64>,
    pub top: Option<Scalar>,
}

/// The keys and calls of an aggregation, in the order of its output.
pub(crate) struct Grouping<'r> {
    pub keys: Vec<(ColumnId, Scalar)>,
    pub aggregates: Vec<&'r (ColumnId, Aggregate)>,
    pub sets: Option<&'r [Vec<usize>]>,
}

/// An equality between the two sides of a join.
#[derive(Clone)]
pub(crate) struct JoinKey {
    pub left: Scalar,
    pub right: Scalar,
    /// IS NOT DISTINCT FROM.
    pub is_null_safe: bool,
}

pub(crate) enum JoinMethod {
    /// The right side becomes the hash table.
    Hash(Vec<JoinKey>),
    /// Both sides are in ascending order of their keys, none of which is null-safe.
    Merge(Vec<JoinKey>),
    /// The right side runs once and is kept.
    Materialized,
    /// The right side runs for each left row, whose columns it reads.
    Parameterized,
}

/// The top operator of a path.
pub(crate) enum Step<'r> {
    /// VALUES, a function, a CTE or a system view. Only the last has predicates.
    Source {
        rel: &'r Rel,
        predicates: Vec<Scalar>,
        /// The columns that a system view computes.
        read: ColumnSet,
    },
    /// No rows.
    Empty {
        columns: Vec<ColumnId>,
    },
    Scan {
        target: Rc<ScanTarget>,
        access: AccessPath,
    },
    /// The scan of one table of a partition or inheritance hierarchy, with the expressions that compute the parent's
    /// columns.
    Member {
        input: PathRef<'r>,
        exprs: Rc<[(ColumnId, Scalar)]>,
    },
    Filter {
        input: PathRef<'r>,
        predicates: Rc<[Scalar]>,
    },
    /// Runs the input only if all conditions hold. They read none of its columns.
    OneTimeFilter {
        input: PathRef<'r>,
        conditions: Rc<[Scalar]>,
    },
    Precheck {
        input: PathRef<'r>,
        precheck: &'r Precheck,
    },
    /// Puts out `columns`, which are those of `exprs` or of the input.
    Project {
        input: PathRef<'r>,
        exprs: &'r [(ColumnId, Scalar)],
        columns: Rc<[ColumnId]>,
    },
    ProjectSet {
        input: PathRef<'r>,
        sets: &'r [SetCall],
        passed: Rc<[ColumnId]>,
    },
    Join {
        kind: JoinKind,
        left: PathRef<'r>,
        right: PathRef<'r>,
        method: JoinMethod,
        filter: Vec<Scalar>,
    },
    /// Caches the input's rows by the values of the outer columns `keys`.
    Memoize {
        input: PathRef<'r>,
        keys: ColumnSet,
        /// See [`crate::plan::Node::Memoize`].
        is_volatile: bool,
    },
    /// A sort whose input is already sorted by the first `presorted` keys. If that covers all keys, no operator is
    /// needed.
    Sort {
        input: PathRef<'r>,
        keys: Vec<Order>,
        presorted: usize,
        top: Option<Scalar>,
    },
    /// A limit, which reads the fraction `share` of the input's rows.
    Limit {
        input: PathRef<'r>,
        share: f64,
        limit: Option<&'r Scalar>,
        offset: Option<&'r Scalar>,
        ties: &'r [Order],
    },
    /// An aggregation whose input is sorted by `presorted` keys. If that number is zero, all groups are hashed.
    Aggregate {
        input: PathRef<'r>,
        grouping: Rc<Grouping<'r>>,
        presorted: usize,
    },
    Window {
        input: PathRef<'r>,
        calls: &'r [(ColumnId, WindowCall)],
        is_presorted: bool,
        /// The condition that lets the window stop early (see [`super::run_condition`]). Only a presorted window has
        /// one.
        run_condition: Option<Scalar>,
    },
    HashDistinct {
        input: PathRef<'r>,
        columns: Vec<ColumnId>,
    },
    DistinctOn {
        input: PathRef<'r>,
        keys: &'r [Scalar],
    },
    /// An Append, or a Merge Append if `merged_by` has keys. Each input has its own ids for `columns`.
    Append {
        inputs: Vec<(PathRef<'r>, Vec<ColumnId>)>,
        columns: Vec<ColumnId>,
        merged_by: Vec<Order>,
        pruning: Option<Rc<RuntimePruning>>,
    },
    /// A [`Rel::SetOp`] other than UNION ALL.
    SetOperation {
        rel: &'r Rel,
        left: PathRef<'r>,
        right: PathRef<'r>,
    },
    /// A WITH clause. Each CTE has the paths of its query and of its recursive term.
    With {
        ctes: Rc<[(&'r Cte, PathRef<'r>, Option<PathRef<'r>>)]>,
        input: PathRef<'r>,
    },
    /// A [`Rel::Lock`]. The statement reads the columns `read` above it.
    Lock {
        rel: &'r Rel,
        input: PathRef<'r>,
        read: Vec<ColumnId>,
    },
    /// A data change in WITH, which has one plan.
    Write(Box<Physical>),
    /// A rewritten copy of a subtree, with unordered output. Its paths are not kept, because they would borrow from the
    /// copy. They are generated again when the plan is created.
    Rewritten {
        rel: Box<Rel>,
        demand: OwnedDemand,
    },
    /// Marks `input` as a path for all of `rel`, which the columnar engine may take over.
    Subtree {
        rel: &'r Rel,
        demand: Rc<OwnedDemand>,
        input: PathRef<'r>,
    },
}

impl<'r> Path<'r> {
    /// Creates an unordered path that inherits the required outer columns, the scans and the cost penalties of its
    /// inputs.
    pub fn new<'i>(step: Step<'r>, estimate: Estimate, inputs: impl IntoIterator<Item = &'i PathRef<'i>>) -> Self {
        let mut path = Self {
            step,
            estimate,
            sorted_keys: 0,
            required_outer: ColumnSet::default(),
            has_full_scan: false,
            has_vector_scan: false,
            penalty: 0.0,
        };
        for input in inputs {
            path.required_outer.union_with(&input.required_outer);
            path.has_full_scan |= input.has_full_scan;
            path.has_vector_scan |= input.has_vector_scan;
            path.penalty += input.penalty;
        }
        path
    }

    /// A path that keeps the order of its input.
    pub fn over(input: &PathRef<'r>, step: Step<'r>, estimate: Estimate) -> Self {
        Self::new(step, estimate, [input]).sorted_by(input.sorted_keys)
    }

    pub fn sorted_by(self, sorted_keys: usize) -> Self {
        Self { sorted_keys, ..self }
    }

    /// Adds the penalty for the path's top operator, unless that operator is enabled.
    pub fn penalized_unless(self, is_enabled: bool) -> Self {
        Self { penalty: self.penalty + penalty_unless(is_enabled), ..self }
    }

    /// Returns the cost used to compare paths, for the first `limit` rows or for all rows.
    pub fn rank(&self, limit: Option<f64>) -> f64 {
        self.estimate.cost_to(limit) + self.penalty
    }
}

impl OwnedDemand {
    pub fn of(demand: &Demand<'_>) -> Self {
        let Demand { columns, order, limit, top } = *demand;
        Self { columns: columns.to_vec(), order: order.to_vec(), limit, top: top.cloned() }
    }

    pub fn borrowed(&self) -> Demand<'_> {
        Demand { columns: &self.columns, order: &self.order, limit: self.limit, top: self.top.as_ref() }
    }
}

/// The paths that are worth keeping: for each order, the cheapest in total and the cheapest for the first `limit` rows.
pub(crate) fn prune<'r>(paths: impl IntoIterator<Item = Path<'r>>, limit: Option<f64>) -> Vec<PathRef<'r>> {
    let mut kept = Vec::new();
    for path in paths {
        add_unless_dominated(
            &mut kept,
            path,
            |path, other| path.sorted_keys >= other.sorted_keys,
            |path| [path.rank(None), path.rank(limit)],
        );
    }
    kept
}

/// Adds an alternative and removes the dominated alternatives. An alternative is dominated if, for each of its two
/// costs, another alternative has its order (`has_order_of`) and costs no more. At most two alternatives remain for
/// each order. In a tie, the earlier one is kept.
pub(crate) fn add_unless_dominated<T>(
    kept: &mut Vec<Rc<T>>,
    new: T,
    has_order_of: impl Fn(&T, &T) -> bool,
    costs: impl Fn(&T) -> [f64; 2],
) {
    let is_dominated = |one: &T, all: &[Rc<T>]| {
        let rivals = all.iter().filter(|other| !std::ptr::eq(Rc::as_ptr(other), one) && has_order_of(other, one));
        let least = rivals.map(|other| costs(other)).reduce(|a, b| [a[0].min(b[0]), a[1].min(b[1])]);
        least.is_some_and(|least| least.into_iter().zip(costs(one)).all(|(least, own)| least <= own))
    };
    if is_dominated(&new, kept) {
        return;
    }
    kept.push(Rc::new(new));
    for at in (0..kept.len() - 1).rev() {
        if is_dominated(&kept[at], kept) {
            kept.remove(at);
        }
    }
}

/// The cheapest of a subtree's paths for its first `limit` rows, or for all.
pub(crate) fn cheapest<'r>(paths: &[PathRef<'r>], limit: Option<f64>) -> PathRef<'r> {
    let best = paths.iter().min_by(|a, b| a.rank(limit).total_cmp(&b.rank(limit)));
    best.expect("every subtree has a path").clone()
}
