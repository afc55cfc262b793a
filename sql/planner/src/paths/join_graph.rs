//! The join graph: leaves, join conditions, and constraints on the join order.
//!
//! Inner joins reorder freely. The right side of a left, semi or anti join is a leaf too, which may be
//! joined at any time after the leaves that its condition reads: those joins commute with inner joins on
//! other columns. So does a leaf that reads columns of others (LATERAL). Full joins stay as they are.

use std::borrow::Cow;

use hashbrown::HashMap;

use crate::Planner;
use crate::binder::same_type_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;
use crate::rewrite::simplify::substitute;

/// Leaves are numbered; sets of leaves are bits.
pub(crate) type Leaves = u64;

/// Joins that are ordered together. Those below them in a longer list are a leaf, ordered on their own.
const MAX_JOINS: usize = 60;
const _: () = assert!(MAX_JOINS < Leaves::BITS as usize, "too many relations for the join bitmap");

/// A join's input that is planned on its own.
#[derive(Clone, Debug)]
pub(crate) struct Leaf<'r> {
    pub rel: &'r Rel,
    /// `Inner`, or how it is joined to what is there before it.
    pub kind: JoinKind,
    /// The condition of that join (not for inner ones).
    pub on: Vec<Scalar>,
    /// Leaves that must be there first.
    pub requires: Leaves,
    /// It reads columns of `requires` itself.
    pub lateral: bool,
    /// Its distinct rows are joined, see [`JoinGraph::with_distinct`].
    pub distinct: bool,
    pub columns: ColumnSet,
}

impl<'r> Leaf<'r> {
    /// The table and its predicates, when it is one.
    pub fn scan(&self) -> Option<(&'r Scan, &'r [Scalar])> {
        match self.rel {
            _ if self.distinct => None,
            Rel::Scan(scan) if !scan.inherit => Some((scan, &[])),
            Rel::Filter { input, predicates } => match input.as_ref() {
                Rel::Scan(scan) if !scan.inherit => Some((scan, predicates)),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Leaf<'_> {
    /// Whether a column is one by which a system view is searched: the relation that each row belongs to.
    pub fn finds_relation(&self, column: ColumnId) -> bool {
        let rel = match self.rel {
            Rel::Filter { input, .. } => input,
            rel => rel,
        };
        let Rel::System { view, columns, .. } = rel else { return false };
        if self.distinct {
            return false;
        }
        let position = columns.iter().position(|id| *id == column);
        position.is_some_and(|position| view.relation_key(position).is_some())
    }
}

/// A predicate with the leaves that it reads.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    pub scalar: Scalar,
    pub leaves: Leaves,
    /// For `left = right`: the leaves of both sides.
    pub sides: Option<(Leaves, Leaves)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct JoinGraph<'r> {
    pub leaves: Vec<Leaf<'r>>,
    pub conditions: Vec<Condition>,
    /// Computed columns pulled above the joins.
    pub maps: Vec<(ColumnId, Scalar)>,
}

impl Planner<'_> {
    /// Takes a join tree with the predicates over it apart.
    pub(crate) fn join_graph<'r>(&self, rel: &'r Rel, predicates: &[Scalar]) -> JoinGraph<'r> {
        let mut graph = JoinGraph::default();
        let mut conditions: Vec<Scalar> = Vec::new();
        let mut joins = MAX_JOINS;
        flatten(rel, &mut graph, &mut conditions, &mut joins);
        conditions.extend_from_slice(predicates);
        let maps = graph.maps.clone();
        let settle = |condition: &mut Scalar| {
            substitute(condition, &maps);
            of_one_type(condition);
        };
        conditions.iter_mut().for_each(settle);
        graph.leaves.iter_mut().flat_map(|leaf| &mut leaf.on).for_each(settle);
        for at in 0..graph.leaves.len() {
            let mut read = ColumnSet::default();
            graph.leaves[at].on.iter().for_each(|condition| read.add(condition));
            let mut free = ColumnSet::free(graph.leaves[at].rel);
            let mut computed = ColumnSet::default();
            maps.iter().filter(|(id, _)| free.contains(*id)).for_each(|(_, expr)| computed.add(expr));
            free.union_with(&computed);
            let lateral = graph.owner(&free) & !(1 << at);
            let mut requires = graph.owner(&read) & !(1 << at) | lateral;
            if graph.leaves[at].kind != JoinKind::Inner && requires == 0 {
                // A condition on nothing to its left: the first leaf stands for "something".
                requires = if at == 0 { 0 } else { 1 };
            }
            graph.leaves[at].requires = requires;
            graph.leaves[at].lateral = lateral != 0;
        }
        graph.conditions = conditions.into_iter().map(|scalar| self.condition(&graph, scalar)).collect();
        graph
    }

    fn condition(&self, graph: &JoinGraph<'_>, scalar: Scalar) -> Condition {
        let leaves = graph.owner(&ColumnSet::of(&scalar));
        let sides = self.equi_sides(&scalar);
        let sides = sides.map(|(left, right)| (graph.owner(&ColumnSet::of(left)), graph.owner(&ColumnSet::of(right))));
        Condition { scalar, leaves, sides }
    }

    /// A semi-joined leaf whose condition is nothing but equalities with its columns may as well be joined by its distinct
    /// rows, and then come first: the graph for that, and those columns.
    pub(crate) fn with_distinct<'r>(&self, graph: &JoinGraph<'r>, at: usize) -> Option<(JoinGraph<'r>, Vec<ColumnId>)> {
        let leaf = &graph.leaves[at];
        if leaf.kind != JoinKind::Semi || leaf.lateral || leaf.on.is_empty() {
            return None;
        }
        let mut keys = Vec::with_capacity(leaf.on.len());
        for condition in &leaf.on {
            if matches!(condition, Scalar::Distinct { .. }) {
                return None;
            }
            let (left, right) = self.equi_sides(condition)?;
            let outside = |scalar: &Scalar| !ColumnSet::of(scalar).intersects(&leaf.columns);
            match (left, right) {
                (Scalar::Column { id, .. }, other) | (other, Scalar::Column { id, .. })
                    if leaf.columns.contains(*id) && outside(other) =>
                {
                    keys.push(*id);
                }
                _ => return None,
            }
        }
        keys.sort_unstable();
        keys.dedup();
        let mut graph = graph.clone();
        let on = std::mem::take(&mut graph.leaves[at].on);
        graph.leaves[at] = Leaf { kind: JoinKind::Inner, requires: 0, distinct: true, ..graph.leaves[at].clone() };
        let conditions: Vec<Condition> = on.into_iter().map(|scalar| self.condition(&graph, scalar)).collect();
        graph.conditions.extend(conditions);
        Some((graph, keys))
    }

    /// Both sides of an equality that a hash join can use.
    pub(crate) fn equi_sides<'s>(&self, scalar: &'s Scalar) -> Option<(&'s Scalar, &'s Scalar)> {
        match scalar {
            Scalar::Distinct { left, right, negated: true } => Some((left.as_ref(), right.as_ref())),
            scalar => {
                let (left, right) = crate::rewrite::simplify::equality(scalar)?;
                // Values of different types have different hashes.
                hash_compatible(left, right).then_some((left, right))
            }
        }
        .filter(|(left, right)| {
            !left.is_volatile() && !right.is_volatile() && !left.has_subquery() && !right.has_subquery()
        })
    }
}

/// Whether equal values of both have equal hashes: numbers compare across widths by value, so only one
/// representation is safe.
fn hash_compatible(left: &Scalar, right: &Scalar) -> bool {
    use alluvium_types::BaseType as B;
    let (a, b) = (left.data_type(), right.data_type());
    let class = |base: B| match base {
        B::Text | B::Varchar | B::Name => 1,
        B::Int2 | B::Int4 | B::Int8 => 2,
        B::Oid | B::Regclass | B::Regtype | B::Regproc => 3,
        B::Float4 | B::Float8 => 4,
        _ => 0,
    };
    a.same_type(b) || !a.array && !b.array && class(a.base) != 0 && class(a.base) == class(b.base)
}

/// Brings an equality of a date with a timestamp, or of one with a time zone, to one type: then it can be hashed.
fn of_one_type(condition: &mut Scalar) {
    let Scalar::Call { function, args, .. } = condition else { return };
    if !function.is_equality() {
        return;
    }
    if let Some(operator) = same_type_operator(function) {
        *args = std::mem::take(args).into_iter().map(|arg| arg.widened(&operator)).collect();
        *function = operator;
    }
}

/// Whether the computed columns of a join tree stay small when each has the definitions of the others put in. `added` gets the
/// nodes that replacing each column adds.
fn stays_small(rel: &Rel, added: &mut HashMap<ColumnId, usize>) -> bool {
    match rel {
        Rel::Join { left, right, .. } => stays_small(left, added) && stays_small(right, added),
        Rel::Filter { input, .. } => stays_small(input, added),
        Rel::Map { input, exprs } if matches!(**input, Rel::Join { .. }) => {
            stays_small(input, added)
                && exprs.iter().all(|(id, expr)| {
                    let mut growth = 0;
                    expr.for_each_column(&mut |column| growth += added.get(&column).unwrap_or(&0));
                    added.insert(*id, expr.size() - 1 + growth);
                    growth <= Scalar::MAX_COPIED_SIZE
                })
        }
        _ => true,
    }
}

fn flatten<'r>(rel: &'r Rel, graph: &mut JoinGraph<'r>, conditions: &mut Vec<Scalar>, joins: &mut usize) {
    match rel {
        Rel::Join { .. } if *joins == 0 => graph.add(rel, JoinKind::Inner, Vec::new()),
        Rel::Join { kind: JoinKind::Inner, left, right, on } => {
            *joins -= 1;
            flatten(left, graph, conditions, joins);
            flatten(right, graph, conditions, joins);
            conditions.extend(on.iter().cloned());
        }
        Rel::Join { kind: kind @ (JoinKind::Left | JoinKind::Semi | JoinKind::Anti), left, right, on } => {
            *joins -= 1;
            flatten(left, graph, conditions, joins);
            graph.add(right, *kind, on.clone());
        }
        Rel::Filter { input, predicates }
            if matches!(input.as_ref(), Rel::Join { kind, .. } if *kind != JoinKind::Full)
                && !predicates.iter().any(Scalar::is_volatile) =>
        {
            flatten(input, graph, conditions, joins);
            conditions.extend(predicates.iter().cloned());
        }
        Rel::Map { input, exprs }
            if matches!(input.as_ref(), Rel::Join { kind, .. } if *kind != JoinKind::Full)
                && !exprs.iter().any(|(_, expr)| expr.is_volatile() || expr.has_subquery())
                && stays_small(rel, &mut HashMap::new()) =>
        {
            flatten(input, graph, conditions, joins);
            let mut exprs = exprs.clone();
            for (_, expr) in &mut exprs {
                substitute(expr, &graph.maps);
            }
            graph.maps.extend(exprs);
        }
        other => graph.add(other, JoinKind::Inner, Vec::new()),
    }
}

impl<'r> JoinGraph<'r> {
    /// A lateral leaf as it is planned. Computed columns do not exist yet at the join, so it computes those that it
    /// reads.
    pub fn lateral(&self, rel: &'r Rel) -> Cow<'r, Rel> {
        let free = ColumnSet::free(rel);
        if !self.maps.iter().any(|(id, _)| free.contains(*id)) {
            return Cow::Borrowed(rel);
        }
        let mut rel = rel.clone();
        rel.for_each_scalar_deep_mut(&mut |scalar| substitute(scalar, &self.maps));
        Cow::Owned(rel)
    }

    /// The leaves that columns belong to.
    pub fn owner(&self, set: &ColumnSet) -> Leaves {
        let leaves = self.leaves.iter().enumerate().filter(|(_, leaf)| leaf.columns.intersects(set));
        leaves.fold(0, |bits, (at, _)| bits | 1 << at)
    }

    fn add(&mut self, rel: &'r Rel, kind: JoinKind, on: Vec<Scalar>) {
        let columns = ColumnSet::output(rel);
        self.leaves.push(Leaf { rel, kind, on, requires: 0, lateral: false, distinct: false, columns });
    }
}
