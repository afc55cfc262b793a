//! The paths of each leaf on its own: in no order, in the demanded order, and in the order of its join columns.

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_types::collation::Collator;
use alluvium_types::functions::strings::collation::is_collatable;

use super::graph::{JoinGraph, MAX_JOINS};
use super::lookup::Lookups;
use super::search::{Candidate, Source};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::paths::aggregate::hash_distinct_path;
use crate::paths::path::{PathRef, cheapest};
use crate::paths::{Demand, ascending, unique};
use crate::plan::JoinKind;
use crate::rewrite::ctes::has_effects;

/// The minimum number of rows for which a merge join can save more than it costs to plan.
const MIN_MERGED_ROWS: f64 = 1000.0;
/// The maximum nesting of join trees in a leaf that still gets parameterized paths. Each level plans the levels below
/// it several times.
const MAX_NESTING: usize = 4;

/// A join input with its candidate paths.
#[derive(Clone)]
pub(super) struct Input<'r> {
    /// The leaf's columns that the join or its parent reads.
    pub columns: Vec<ColumnId>,
    /// The estimated rows after the leaf's own predicates. For a lateral leaf, this is the estimate per left row.
    pub rows: f64,
    /// The number of rows before the leaf's predicates, if the leaf is a table or a list of values.
    pub table_rows: Option<f64>,
    /// Whether the leaf is certain to have at most one row.
    pub is_single: bool,
    /// The leaf's columns that have a single value.
    pub constants: ColumnSet,
    /// The leaf's cheapest path as the right side of a join.
    pub whole: PathRef<'r>,
    pub candidates: Vec<Candidate<'r>>,
    /// The leaf's parameterized paths, or `None` if the leaf cannot be searched for each left row.
    pub lookups: Option<Lookups>,
}

impl Planner<'_> {
    /// Generates the paths of the join input at position `at`, producing its `wanted` columns.
    pub(super) fn join_input<'r>(
        &mut self,
        graph: &JoinGraph<'r>,
        at: usize,
        wanted: &[ColumnId],
        demand: &Demand<'_>,
    ) -> Result<Input<'r>> {
        let leaf = &graph.leaves[at];
        let columns: Vec<ColumnId> = wanted.iter().copied().filter(|id| leaf.columns.contains(*id)).collect();
        let order = if leaf.may_start() { self.order_of_leaf(graph, at, demand.order) } else { Vec::new() };
        let each = leaf.limit().filter(|_| leaf.is_lateral);
        let limit = demand.limit.filter(|_| leaf.may_start() && order.is_empty() == demand.order.is_empty());
        let own = Demand { columns: &columns, order: &order, limit: each.or(limit), top: None };
        let mut paths = self.with_outer_columns(&leaf.free, |planner| planner.paths(leaf.rel, &own))?;
        let whole = cheapest(&paths, each);
        let constants = self.constant_columns(leaf.rel);
        let rows = whole.estimate.rows.max(1.0);
        let nesting = nesting(leaf.rel, false, &mut 0);

        // Sorting ahead of the joins lets them stop after the rows that are fetched.
        let ahead = Demand { order: own.plain_order(), ..own };
        if limit.is_some() && !self.is_approximate {
            let unsorted = paths.iter().filter(|path| path.sorted_keys < ahead.order.len());
            let sorted: Vec<_> = unsorted.map(|path| Rc::new(self.sort_path(path, &constants, &ahead))).collect();
            paths.extend(sorted);
        }
        let may_merge = !leaf.is_lateral && !self.is_approximate && self.may_merge(rows);
        let equated =
            graph.conditions.iter().filter(|_| may_merge).filter_map(|condition| condition.columns_towards(leaf));
        let merge_keys = unique(equated.map(|(_, own)| own).filter(|id| !constants.contains(*id)));
        let collator = merge_collator(graph, demand.order);
        let ordered_by = merge_keys
            .iter()
            .copied()
            .find(|id| order.first().is_some_and(|key| key.same(&ascending(self.merge_key(*id, collator)))));

        let fixed_keys = order.iter().take_while(|key| ColumnSet::of(&key.expr).is_subset(&constants)).count();
        let mut candidates = Vec::with_capacity(paths.len());
        for path in paths {
            let is_useful = path.sorted_keys > fixed_keys || path.sorted_keys == demand.order.len();
            let sorted_keys = if is_useful { path.sorted_keys } else { 0 };
            candidates.push(candidate(at, path, sorted_keys, ordered_by.filter(|_| sorted_keys > 0)));
        }
        for key in merge_keys.into_iter().filter(|key| nesting == 0 && Some(*key) != ordered_by) {
            let order = [ascending(self.merge_key(key, collator))];
            let paths = self.paths(leaf.rel, &Demand { order: &order, ..Demand::all(&columns) })?;
            candidates.extend(
                paths.into_iter().filter(|path| path.sorted_keys > 0).map(|path| candidate(at, path, 0, Some(key))),
            );
        }

        let table_rows = match leaf.rel {
            Rel::Values { rows, .. } => Some(rows.len() as f64),
            _ => leaf.scan().map(|(scan, _)| self.table_rows(&scan.table)),
        };
        let is_searchable = self.scans.index
            && !leaf.is_lateral
            && nesting <= MAX_NESTING
            && (leaf.scan().is_some() || is_repeatable(leaf.rel));
        let lookups = is_searchable.then(|| Lookups::new(leaf));
        let is_single = self.is_single_row(leaf.rel);
        Ok(Input { columns, rows, table_rows, is_single, constants, whole, candidates, lookups })
    }

    /// Returns the expression by which a column is merged, given the [`merge_collator`] of the joins.
    pub(super) fn merge_key(&self, id: ColumnId, collator: Option<&Collator>) -> Scalar {
        let column = self.columns.scalar(id);
        let collator = collator.filter(|_| is_collatable(column.data_type()));
        column.sorted_under(collator)
    }

    /// Whether merge joins are planned for an input of so many rows.
    pub(super) fn may_merge(&self, rows: f64) -> bool {
        let operators = self.context.operators;
        let is_worthwhile = rows >= MIN_MERGED_ROWS || !operators.hash_join;
        // The columnar engine can take over hash joins, but not merge joins.
        operators.merge_join && is_worthwhile && self.scans.index && !self.may_use_columnar()
    }

    /// Whether merge joins stand in for hash joins, with whatever sorts they need.
    pub(super) fn must_merge(&self) -> bool {
        self.context.operators.merge_join && !self.context.operators.hash_join
    }

    /// Returns the join input `at` reduced to its distinct `keys`. The result cannot be searched for each left row,
    /// because that would bypass the removal of duplicates.
    pub(super) fn distinct_input<'r>(&self, input: &Input<'r>, at: usize, keys: Vec<ColumnId>) -> Input<'r> {
        let scalars: Vec<Scalar> = keys.iter().map(|id| self.columns.scalar(*id)).collect();
        // Where nothing is known of the keys they may all differ.
        let rows = if keys.iter().all(|id| self.has_statistics(*id)) {
            self.group_count(&scalars, input.rows)
        } else {
            input.rows
        };
        let whole = hash_distinct_path(&input.whole, keys.clone(), rows);
        let whole = Rc::new(whole.penalized_unless(self.context.operators.hash_aggregate));
        let candidates = vec![candidate(at, whole.clone(), 0, None)];
        Input { columns: keys, rows, whole, candidates, lookups: None, ..input.clone() }
    }

    /// Returns the leading keys of `order` that the join input `at` can supply, from its own columns or from columns
    /// equal to them.
    fn order_of_leaf(&self, graph: &JoinGraph<'_>, at: usize, order: &[Order]) -> Vec<Order> {
        let own_key = |key: &Order| {
            if graph.owners(&ColumnSet::of(&key.expr)) & !(1 << at) == 0 {
                return Some(key.clone());
            }
            let (Scalar::Column { id, .. }, collator) = key.expr.ordered_by() else { return None };
            let class = &graph.classes.classes()[graph.classes.class_of(*id)?];
            let own = class.iter().find(|id| graph.leaves[at].columns.contains(**id))?;
            Some(Order { expr: self.columns.scalar(*own).sorted_under(collator), ..*key })
        };
        order.iter().map_while(own_key).collect()
    }
}

/// Returns the collator under which all texts are merged, if the joins are wanted in the deterministic collation of one of their
/// keys. Otherwise texts are merged by their bytes, which needs no sort keys.
pub(super) fn merge_collator<'o>(graph: &JoinGraph<'_>, wanted: &'o [Order]) -> Option<&'o Collator> {
    let (Scalar::Column { id, .. }, collator) = wanted.first()?.expr.as_sort_key()? else { return None };
    let mut equated = graph.conditions.iter().filter_map(|condition| condition.columns);
    (collator.is_deterministic() && equated.any(|(left, right)| left == *id || right == *id)).then_some(collator)
}

fn candidate(at: usize, path: PathRef<'_>, sorted_keys: usize, merge_key: Option<ColumnId>) -> Candidate<'_> {
    Candidate {
        leaves: 1 << at,
        estimate: path.estimate,
        penalty: path.penalty,
        sorted_keys,
        merge_key,
        source: Source::Leaf(path),
    }
}

/// Returns whether the number of times that a subtree runs has no observable effect.
pub(super) fn is_repeatable(rel: &Rel) -> bool {
    !rel.is_volatile() && !has_effects(rel)
}

/// Returns the nesting depth of join trees in a subtree. The result exceeds [`MAX_NESTING`] if the subtree has very
/// many `joins`. With `is_joined`, a join at the top counts as part of the tree above.
fn nesting(rel: &Rel, is_joined: bool, joins: &mut usize) -> usize {
    match rel {
        _ if *joins > MAX_JOINS => MAX_NESTING + 1,
        Rel::Join { kind, left, right, .. } if *kind != JoinKind::Full => {
            *joins += 1;
            usize::from(!is_joined) + nesting(left, true, joins).max(nesting(right, *kind == JoinKind::Inner, joins))
        }
        _ => {
            let mut deepest = 0;
            rel.for_each_input(&mut |input| {
                deepest = deepest.max(nesting(input, is_joined && matches!(rel, Rel::Filter { .. }), joins))
            });
            deepest
        }
    }
}
