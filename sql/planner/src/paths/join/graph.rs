//! The join graph: leaves, join conditions, and constraints on the join order.
//!
//! Inner joins reorder freely. The right side of a left, semi or anti join is a leaf too, which may be
//! joined at any time after the leaves that its condition reads: those joins commute with inner joins on
//! other columns. So does a leaf that reads columns of others (LATERAL). Full joins stay as they are.
//!
//! The columns of an equivalence class are equated pairwise, so that any two of their leaves can be joined. Each join then
//! tests only the equalities that do not follow from those below it.

use smallvec::SmallVec;

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;
use crate::proofs::equality::{equi_sides, of_one_type, strict_equi_sides};
use crate::proofs::equivalence::{EquivalenceClasses, equated_columns};

/// A set of join inputs (leaves), with one bit for each leaf number.
pub(super) type Leaves = u64;

/// Positions in [`JoinGraph::conditions`].
pub(super) type Conditions = SmallVec<usize, 8>;

/// The maximum number of joins that are ordered together. In a longer list, the lower joins form one leaf and are
/// ordered separately.
pub(crate) const MAX_JOINS: usize = 60;
const _: () = assert!(MAX_JOINS < Leaves::BITS as usize, "too many relations for the join bitmap");

/// The largest equivalence class whose implied equalities are added. Their number is quadratic.
const MAX_CLASS: usize = 10;

/// A join's input that is planned on its own.
#[derive(Clone)]
pub(super) struct Leaf<'r> {
    pub rel: &'r Rel,
    /// `Inner`, or the kind of join that attaches this leaf to the leaves before it.
    pub kind: JoinKind,
    /// The leaves that must be joined before this leaf.
    pub requires: Leaves,
    /// Whether the leaf itself reads columns of the leaves in `requires`.
    pub is_lateral: bool,
    pub columns: ColumnSet,
    /// The columns that this leaf reads from other leaves and from outer queries.
    pub free: ColumnSet,
    /// The result of [`JoinGraph::run_keys`].
    pub run_keys: Option<ColumnSet>,
}

impl<'r> Leaf<'r> {
    /// Returns the table and its predicates, if the leaf is a table without descendants.
    pub fn scan(&self) -> Option<(&'r Scan, &'r [Scalar])> {
        let (rel, predicates) = match self.rel {
            Rel::Filter { input, predicates } => (input.as_ref(), predicates.as_slice()),
            rel => (rel, &[][..]),
        };
        if let Rel::Scan(scan) = rel
            && !scan.inherit
        {
            Some((scan, predicates))
        } else {
            None
        }
    }

    /// Returns whether the leaf may be the first input of a join.
    pub fn may_start(&self) -> bool {
        self.kind == JoinKind::Inner && self.requires == 0
    }

    /// Returns the number of rows fetched from this join input for each left row, or `None` if all are fetched.
    pub fn limit(&self) -> Option<f64> {
        matches!(self.kind, JoinKind::Semi | JoinKind::Anti).then_some(1.0)
    }
}

/// A predicate of a join, with the set of join inputs that it reads.
#[derive(Clone)]
pub(super) struct Condition {
    pub scalar: Scalar,
    pub leaves: Leaves,
    /// The leaf whose left, semi or anti join this condition belongs to.
    pub on: Option<usize>,
    /// For a hashable equality, the join inputs that each operand reads.
    pub sides: Option<(Leaves, Leaves)>,
    /// The two columns, if the condition equates columns of two join inputs.
    pub columns: Option<(ColumnId, ColumnId)>,
    /// Whether the condition is one of the equalities of an equivalence class.
    pub is_transitive: bool,
    pub is_volatile: bool,
}

impl Condition {
    /// Returns whether the condition is an equality between the leaf sets `left` and `right`.
    pub fn is_hashable(&self, left: Leaves, right: Leaves) -> bool {
        let covers = |inside: Leaves, set: Leaves| inside != 0 && inside & !set == 0;
        self.sides.is_some_and(|(a, b)| covers(a, left) && covers(b, right) || covers(a, right) && covers(b, left))
    }

    /// The equated columns, with the one of `leaf` second.
    pub fn columns_towards(&self, leaf: &Leaf<'_>) -> Option<(ColumnId, ColumnId)> {
        let (a, b) = self.columns?;
        [(a, b), (b, a)].into_iter().find(|(_, own)| leaf.columns.contains(*own))
    }

    /// Returns whether the condition is evaluated at the join of `left` and `right`, and not earlier.
    fn is_due(&self, left: Leaves, right: Leaves) -> bool {
        match self.on {
            Some(leaf) => right == 1 << leaf,
            None => {
                self.leaves & right != 0
                    && self.leaves & !(left | right) == 0
                    && (self.leaves & left != 0 || right.is_power_of_two())
            }
        }
    }
}

/// A condition at its place in the join tree.
struct Written<'s> {
    scalar: &'s Scalar,
    /// See [`Condition::on`].
    on: Option<usize>,
    /// The leaves below the inner join that has the condition. The set is empty for other conditions.
    below: Leaves,
}

#[derive(Clone, Default)]
pub(super) struct JoinGraph<'r> {
    pub leaves: Vec<Leaf<'r>>,
    pub conditions: Vec<Condition>,
    /// Columns that are equal in the result of the whole join.
    pub classes: EquivalenceClasses,
}

impl<'r> JoinGraph<'r> {
    /// Builds the join graph from a join tree and the predicates above it.
    pub fn new(planner: &Planner<'_>, rel: &'r Rel, predicates: &[Scalar]) -> Self {
        let mut graph = Self::default();
        let mut conditions = Vec::new();
        let mut joins = MAX_JOINS;
        graph.flatten(rel, &mut conditions, &mut joins);
        let above = predicates.iter().map(|scalar| Written { scalar, on: None, below: 0 });
        for Written { scalar, on, below } in conditions.into_iter().chain(above) {
            graph.add_condition(scalar.clone(), on);
            let is_below_top = below != graph.all();
            let added = graph.conditions.last_mut().expect("a condition was added");
            // A condition such as `random() < 0.1` is tested for each row of its own join, and not for each row of the result.
            if added.is_volatile && added.leaves == 0 && is_below_top {
                added.leaves = below;
            }
        }
        for at in 0..graph.leaves.len() {
            let lateral = graph.owners(&graph.leaves[at].free) & !(1 << at);
            let on = graph.conditions.iter().filter(|condition| condition.on == Some(at));
            let requires = on.fold(lateral, |set, condition| set | condition.leaves) & !(1 << at);
            let leaf = &mut graph.leaves[at];
            // Without a condition on anything to its left, the first leaf stands for the left side.
            leaf.requires = if leaf.kind != JoinKind::Inner && requires == 0 { 1 } else { requires };
            leaf.is_lateral = lateral != 0;
        }
        for at in 0..graph.leaves.len() {
            graph.leaves[at].run_keys = graph.run_keys(planner, at);
        }
        graph.add_implied_equalities(planner);
        graph
    }

    fn flatten(&mut self, rel: &'r Rel, conditions: &mut Vec<Written<'r>>, joins: &mut usize) {
        match rel {
            Rel::Join { kind: JoinKind::Inner, left, right, on } if *joins > 0 => {
                *joins -= 1;
                let earlier = self.all();
                self.flatten(left, conditions, joins);
                self.flatten(right, conditions, joins);
                let below = self.all() & !earlier;
                conditions.extend(on.iter().map(|scalar| Written { scalar, on: None, below }));
            }
            Rel::Join { kind: kind @ (JoinKind::Left | JoinKind::Semi | JoinKind::Anti), left, right, on }
                if *joins > 0 =>
            {
                *joins -= 1;
                self.flatten(left, conditions, joins);
                conditions.extend(on.iter().map(|scalar| Written { scalar, on: Some(self.leaves.len()), below: 0 }));
                self.add_leaf(right, *kind);
            }
            Rel::Filter { input, predicates }
                if matches!(input.as_ref(), Rel::Join { kind, .. } if *kind != JoinKind::Full)
                    && !predicates.iter().any(Scalar::is_volatile) =>
            {
                self.flatten(input, conditions, joins);
                conditions.extend(predicates.iter().map(|scalar| Written { scalar, on: None, below: 0 }));
            }
            other => self.add_leaf(other, JoinKind::Inner),
        }
    }

    fn add_leaf(&mut self, rel: &'r Rel, kind: JoinKind) {
        let columns = ColumnSet::output(rel);
        let free = ColumnSet::free(rel);
        self.leaves.push(Leaf { rel, kind, requires: 0, is_lateral: false, columns, free, run_keys: None });
    }

    fn add_condition(&mut self, mut scalar: Scalar, on: Option<usize>) {
        of_one_type(&mut scalar);
        let owners = |scalar: &Scalar| self.owners(&ColumnSet::of(scalar));
        let leaves = owners(&scalar);
        let sides = equi_sides(&scalar).map(|(left, right)| (owners(left), owners(right)));
        let columns = equated_columns(&scalar).filter(|_| leaves.count_ones() == 2 && sides.is_some());
        let is_transitive =
            columns.is_some() && on.is_none() && members(leaves).all(|at| self.leaves[at].kind == JoinKind::Inner);
        let is_volatile = scalar.is_volatile();
        self.conditions.push(Condition { scalar, leaves, on, sides, columns, is_transitive, is_volatile });
    }

    fn add_implied_equalities(&mut self, planner: &Planner<'_>) {
        let transitive = self.conditions.iter().filter(|condition| condition.is_transitive);
        let stated: Vec<_> = transitive.clone().filter_map(|condition| condition.columns).collect();
        let classes = EquivalenceClasses::of(transitive.map(|condition| &condition.scalar));
        for class in classes.classes().iter().filter(|class| class.len() <= MAX_CLASS) {
            for (a, b) in class.iter().enumerate().flat_map(|(at, b)| class[..at].iter().map(move |a| (*a, *b))) {
                if !stated.contains(&(a, b))
                    && !stated.contains(&(b, a))
                    && self.owner(a) != self.owner(b)
                    && let Some(equality) = planner.column_equality(a, b)
                    && equi_sides(&equality).is_some()
                    && equated_columns(&equality).is_some()
                {
                    self.add_condition(equality, None);
                }
            }
        }
        self.classes = classes;
    }

    /// Returns the set of all join inputs.
    pub fn all(&self) -> Leaves {
        (1 << self.leaves.len()) - 1
    }

    /// Returns the join input that a column belongs to.
    pub fn owner(&self, column: ColumnId) -> Option<usize> {
        self.leaves.iter().position(|leaf| leaf.columns.contains(column))
    }

    /// Returns the join inputs that the columns in `set` belong to.
    pub fn owners(&self, set: &ColumnSet) -> Leaves {
        let leaves = self.leaves.iter().enumerate().filter(|(_, leaf)| leaf.columns.intersects(set));
        leaves.fold(0, |bits, (at, _)| bits | 1 << at)
    }

    /// Returns the columns of a set of join inputs.
    pub fn columns(&self, set: Leaves) -> ColumnSet {
        let mut columns = ColumnSet::default();
        members(set).for_each(|at| columns.union_with(&self.leaves[at].columns));
        columns
    }

    /// The kind of the join whose right side is `right`.
    pub fn kind(&self, right: Leaves) -> JoinKind {
        single(right).map_or(JoinKind::Inner, |at| self.leaves[at].kind)
    }

    /// The conditions by which rows of `right` match those of `left`, redundant ones included.
    pub fn join_conditions(&self, left: Leaves, right: Leaves) -> Conditions {
        let is_outer = self.kind(right) != JoinKind::Inner;
        self.select(|condition| condition.on.is_some() == is_outer && condition.is_due(left, right))
    }

    /// The conditions on the result of an outer join.
    pub fn filter_conditions(&self, left: Leaves, right: Leaves) -> Conditions {
        let is_outer = self.kind(right) != JoinKind::Inner;
        self.select(|condition| is_outer && condition.on.is_none() && condition.is_due(left, right))
    }

    /// The conditions that pass a test.
    pub fn select(&self, test: impl Fn(&Condition) -> bool) -> Conditions {
        (0..self.conditions.len()).filter(|at| test(&self.conditions[*at])).collect()
    }

    /// Returns the join conditions that must still be tested after an index lookup or a merge has enforced those in
    /// `decided`.
    pub fn remaining(&self, left: Leaves, right: Leaves, decided: &[usize]) -> Vec<Scalar> {
        let mut equal = EqualColumns::default();
        let below = self.select(|condition| condition.leaves & !left == 0 || condition.leaves & !right == 0);
        for at in below.iter().chain(decided) {
            equal.add(&self.conditions[*at]);
        }
        let mut remaining = self.join_conditions(left, right);
        remaining.retain(|at| !decided.contains(at) && equal.add(&self.conditions[*at]));
        self.scalars(&remaining)
    }

    pub fn scalars(&self, conditions: &[usize]) -> Vec<Scalar> {
        conditions.iter().map(|at| self.conditions[*at].scalar.clone()).collect()
    }

    /// Returns a graph in which the semi-joined leaf `at` is joined by its distinct rows instead, so that it can come
    /// first. Also returns the columns to deduplicate. The join condition must consist only of equalities with the
    /// leaf's columns.
    pub fn with_distinct(&self, at: usize) -> Option<(Self, Vec<ColumnId>)> {
        let leaf = &self.leaves[at];
        let on = self.select(|condition| condition.on == Some(at));
        if leaf.kind != JoinKind::Semi || leaf.is_lateral || on.is_empty() {
            return None;
        }
        let key = |condition: &Scalar| {
            let (a, b) = strict_equi_sides(condition)?;
            [(a, b), (b, a)].into_iter().find_map(|(own, other)| match own {
                Scalar::Column { id, .. }
                    if leaf.columns.contains(*id) && !ColumnSet::of(other).intersects(&leaf.columns) =>
                {
                    Some(*id)
                }
                _ => None,
            })
        };
        let mut keys: Vec<ColumnId> = on.iter().map(|at| key(&self.conditions[*at].scalar)).collect::<Option<_>>()?;
        keys.sort_unstable();
        keys.dedup();
        let mut graph = self.clone();
        graph.leaves[at].kind = JoinKind::Inner;
        graph.leaves[at].requires = 0;
        on.iter().for_each(|at| graph.conditions[*at].on = None);
        Some((graph, keys))
    }
}

/// The columns that some conditions make equal, as a union-find forest of links from child to parent.
#[derive(Default)]
pub(super) struct EqualColumns(SmallVec<(ColumnId, ColumnId), 16>);

impl EqualColumns {
    /// Notes that a condition holds. Returns false if it follows from those before it.
    pub fn add(&mut self, condition: &Condition) -> bool {
        let Some((a, b)) = condition.columns.filter(|_| condition.is_transitive) else { return true };
        // A column's link is older than its parent's, so one pass reaches the root.
        let [a, b] =
            [a, b].map(|id| self.0.iter().fold(id, |id, (child, parent)| if *child == id { *parent } else { id }));
        if a != b {
            self.0.push((a, b));
        }
        a != b
    }
}

/// Iterates over the positions of the join inputs in a set.
pub(super) fn members(mut set: Leaves) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let at = (set != 0).then_some(set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(at)
    })
}

/// Returns the position of the join input, if the set contains exactly one.
pub(super) fn single(set: Leaves) -> Option<usize> {
    set.is_power_of_two().then_some(set.trailing_zeros() as usize)
}
