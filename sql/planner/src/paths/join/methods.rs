//! Join methods and their costs. They keep the order of their left side, unless they sort it or hash, which may spill.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::graph::{members, single};
use super::inputs::is_repeatable;
use super::lookup::Lookup;
use super::search::{Candidate, JoinRel, JoinSearch, Source};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost::{self, Estimate};
use crate::paths::path::penalty_unless;
use crate::plan::JoinKind;

/// The cost of comparing a left row with a right one in a nested loop.
const PAIR_COST: f64 = 2.0 * cost::OPERATOR;
/// The maximum number of rows in a table that a nested loop scans for each left row although a hash join is possible.
/// The loop is used to preserve the left order.
const MAX_LOOPED_ROWS: f64 = 1000.0;
/// The share of its inputs that a merge join is assumed to skip before its first match.
const MERGE_SKIPPED: f64 = 0.1;
/// The minimum number of left rows for which lookups are cached.
const MIN_MEMOIZED_ROWS: f64 = 100.0;
/// Rows that are expected to fit into the cache of one join.
const MAX_CACHED_ROWS: f64 = 20_000.0;
/// The estimated runs of a lateral leaf for each row that it reads, above which its side effects count as repeated.
const MAX_RUNS_PER_ROW: f64 = 1.5;

/// A join method with its right side.
#[derive(Clone)]
pub(super) enum Method<'r> {
    /// A hash join. With `is_exchanged`, the hash table is built from the left side.
    Hash {
        right: Rc<Candidate<'r>>,
        is_exchanged: bool,
    },
    /// A merge join on one `condition`, which equates the left and right columns in `keys`.
    Merge {
        right: Rc<Candidate<'r>>,
        condition: usize,
        keys: (ColumnId, ColumnId),
    },
    /// A merge join on all equalities, after sorting both sides.
    SortMerge {
        right: Rc<Candidate<'r>>,
    },
    Materialized {
        right: Rc<Candidate<'r>>,
    },
    /// A nested loop that runs a leaf for each left row, either as a `lookup` or unchanged.
    Parameterized {
        leaf: usize,
        lookup: Option<Rc<Lookup>>,
        is_memoized: bool,
    },
}

/// Two sets of leaves that are being joined.
struct Pair<'a, 'r> {
    left: &'a JoinRel<'r>,
    right: &'a JoinRel<'r>,
    conditions: &'a [usize],
    joined: &'a mut JoinRel<'r>,
}

/// The cost of a join method, without the cost of putting out its rows.
#[derive(Clone, Copy)]
pub(super) struct JoinCost {
    /// The cost before the first row.
    pub(super) startup: f64,
    /// The cost of all rows, start-up included.
    pub(super) total: f64,
}

impl<'r> JoinSearch<'_, '_, 'r> {
    /// Adds the candidates for joining two sets of leaves to `joined`. At least one is added, unless `joined` already
    /// has better candidates.
    pub fn add_joins(&mut self, left: &JoinRel<'r>, right: &JoinRel<'r>, joined: &mut JoinRel<'r>) -> Result<()> {
        let conditions = self.graph.join_conditions(left.leaves, right.leaves);
        let leaf = single(right.leaves);
        let kind = self.graph.kind(right.leaves);
        joined.is_single |= left.is_single && (right.is_single || matches!(kind, JoinKind::Semi | JoinKind::Anti));
        let pair = &mut Pair { left, right, conditions: &conditions, joined };
        if let Some(at) = leaf.filter(|at| self.graph.leaves[*at].is_lateral) {
            let loops = u32::from(self.repeats_effects(left, at));
            self.add_parameterized(pair, at, None, loops);
            return Ok(());
        }
        let is_hashable = conditions.iter().any(|at| self.graph.conditions[*at].is_hashable(left.leaves, right.leaves));
        if is_hashable {
            self.add_hash_joins(pair, kind);
            if self.planner.must_merge() {
                self.add_sort_merge_join(pair);
            }
        }
        self.add_materialized(pair, is_hashable);
        let Some(at) = leaf else { return Ok(()) };
        self.add_merge_joins(pair, at);
        if let Some(lookup) = self.lookup(at, &conditions)?
            && (lookup.is_indexed
                || left.is_single && lookup.path.estimate.total < self.inputs[at].whole.estimate.total)
        {
            // A search that is no cheaper than comparing with each row is a loop too.
            let each = lookup.path.estimate.cost_to(self.graph.leaves[at].limit());
            let is_loop = !is_hashable && !left.is_single && each > cost::SMALL_SCAN.max(right.rows * PAIR_COST);
            self.add_parameterized(pair, at, Some(lookup), u32::from(is_loop));
        }
        Ok(())
    }

    /// Whether the lateral leaf `at` has calls that a user can observe, and leaves of `left` that it does not need would multiply them.
    /// They do not if the join keeps its runs. Estimates of other lateral leaves are not trusted here.
    fn repeats_effects(&self, left: &JoinRel<'_>, at: usize) -> bool {
        let leaves = &self.graph.leaves;
        if leaves[at].run_keys.is_some() {
            return false;
        }
        let needed = self.graph.needed(at);
        let has_sibling =
            members(left.leaves & !needed).any(|other| leaves[other].is_lateral && !self.inputs[other].is_single);
        let is_multiplied = left.rows * self.share > MAX_RUNS_PER_ROW * self.sizes.rows(&self.graph, needed);
        let rel = leaves[at].rel;
        (has_sibling || is_multiplied) && rel.is_volatile() || is_multiplied && rel.calls_routine()
    }

    fn add_hash_joins(&self, pair: &mut Pair<'_, 'r>, kind: JoinKind) {
        let left = pair.left;
        let right = pair.right;
        for probe in &left.candidates {
            let method = Method::Hash { right: right.cheapest().clone(), is_exchanged: false };
            self.offer(pair, probe, method, hash_join_cost(probe.estimate, right.cheapest().estimate), 0);
        }
        for probe in right.candidates.iter().filter(|_| matches!(kind, JoinKind::Inner | JoinKind::Left)) {
            let method = Method::Hash { right: probe.clone(), is_exchanged: true };
            self.offer(pair, left.cheapest(), method, hash_join_cost(probe.estimate, left.cheapest().estimate), 0);
        }
    }

    /// Adds nested loops that compare every pair of rows. If the join has an equality, such a loop is worthwhile only
    /// to preserve an order when the right side is small.
    fn add_materialized(&self, pair: &mut Pair<'_, 'r>, is_hashable: bool) {
        let left = pair.left;
        let right = pair.right;
        let is_small = right.is_single
            || single(right.leaves)
                .and_then(|at| self.inputs[at].table_rows)
                .is_some_and(|rows| rows <= MAX_LOOPED_ROWS);
        let loops = u32::from(!is_hashable && !left.is_single && !right.is_single);
        let kept = right.cheapest();
        let each = right.rows * PAIR_COST;
        let operators = self.planner.context.operators;
        let is_needed = !is_hashable || !operators.hash_join && !operators.merge_join;
        let rescanned = single(right.leaves).filter(|at| {
            !operators.material && self.graph.leaves[*at].scan().is_some() && is_repeatable(self.graph.leaves[*at].rel)
        });
        for outer in
            left.candidates.iter().filter(|outer| is_needed || is_small && self.share < 1.0 && outer.sorted_keys > 0)
        {
            let startup = outer.estimate.cost_to(Some(1.0)) + kept.estimate.total;
            let total = outer.estimate.total + kept.estimate.total + right.rows * cost::ROW + left.rows * each;
            let (method, rescans) = match rescanned {
                Some(leaf) => (Method::Parameterized { leaf, lookup: None, is_memoized: false }, left.rows),
                None => (Method::Materialized { right: kept.clone() }, 0.0),
            };
            self.offer(pair, outer, method, JoinCost { startup, total: total + rescans * kept.estimate.total }, loops);
        }
    }

    fn add_sort_merge_join(&self, pair: &mut Pair<'_, 'r>) {
        let left = pair.left;
        let right = pair.right;
        let has_key = pair.conditions.iter().map(|at| &self.graph.conditions[*at]).any(|condition| {
            condition.is_hashable(left.leaves, right.leaves) && !matches!(condition.scalar, Scalar::Distinct { .. })
        });
        if has_key {
            let sorted = |side: &JoinRel<'_>| side.cheapest().estimate.total + cost::sort(side.rows, None);
            let startup = sorted(left) + sorted(right);
            let rows = left.rows + right.rows;
            let costs = JoinCost { startup, total: startup + rows * cost::OPERATOR + merge_cost(rows) };
            self.offer(pair, left.cheapest(), Method::SortMerge { right: right.cheapest().clone() }, costs, 0);
        }
    }

    /// Adds merge joins for inputs that are already sorted. Sorting an input would cost more than hashing.
    fn add_merge_joins(&self, pair: &mut Pair<'_, 'r>, at: usize) {
        let left = pair.left;
        let right = pair.right;
        let numbers = pair.conditions;
        let equalities =
            numbers.iter().filter(|number| self.graph.conditions[**number].is_hashable(left.leaves, right.leaves));
        let equalities =
            equalities.map(|number| (*number, self.graph.conditions[*number].columns_towards(&self.graph.leaves[at])));
        for inner in right.candidates.iter().filter(|inner| inner.merge_key.is_some()) {
            // Merging by a part of the key would compare each row of a run with each.
            if equalities.clone().any(|(_, keys)| keys.map(|(_, own)| own) != inner.merge_key) {
                continue;
            }
            for (condition, keys) in equalities.clone().filter_map(|(number, keys)| Some((number, keys?))) {
                for outer in left.candidates.iter().filter(|outer| outer.merge_key == Some(keys.0)) {
                    let startup = outer.estimate.cost_of(MERGE_SKIPPED) + inner.estimate.cost_of(MERGE_SKIPPED);
                    let total = outer.estimate.total + inner.estimate.total + merge_cost(left.rows + right.rows);
                    self.offer(
                        pair,
                        outer,
                        Method::Merge { right: inner.clone(), condition, keys },
                        JoinCost { startup, total },
                        0,
                    );
                }
            }
        }
    }

    fn add_parameterized(&mut self, pair: &mut Pair<'_, 'r>, at: usize, lookup: Option<Rc<Lookup>>, loops: u32) {
        let left = pair.left;
        let inner = lookup.as_ref().map_or(self.inputs[at].whole.estimate, |lookup| lookup.path.estimate);
        let each = inner.cost_to(self.graph.leaves[at].limit());
        let keys = self.distinct_keys(at, if lookup.is_some() { pair.conditions } else { &[] }, left.rows);
        let keys = keys.filter(|keys| keys * 2.0 <= left.rows && keys * inner.rows <= MAX_CACHED_ROWS);
        let method = |is_memoized| Method::Parameterized { leaf: at, lookup: lookup.clone(), is_memoized };
        for outer in &left.candidates {
            let startup = outer.estimate.cost_to(Some(1.0)) + inner.startup;
            let total = outer.estimate.total;
            self.offer(pair, outer, method(false), JoinCost { startup, total: total + left.rows * each }, loops);
            if let Some(keys) = keys {
                // The cache misses come first.
                let startup = startup + keys.min(left.rows * self.share) * each;
                let costs = JoinCost { startup, total: total + keys * each + left.rows * cost::RESCAN };
                self.offer(pair, outer, method(true), costs, loops);
            }
        }
    }

    /// The number of different lookups that `rows` left rows make, if their results may be cached.
    fn distinct_keys(&mut self, at: usize, conditions: &[usize], rows: f64) -> Option<f64> {
        if rows * self.share < MIN_MEMOIZED_ROWS || !self.planner.scans.index || !self.planner.context.operators.memoize
        {
            return None;
        }
        let mut count = 1.0;
        for id in self.cache_keys(at, conditions)?.iter() {
            let Some(input) = self.graph.owner(id).map(|owner| &self.inputs[owner]) else { continue };
            // Without statistics all values may differ.
            let estimate = || if self.planner.has_statistics(id) { self.planner.distinct(id) } else { f64::INFINITY };
            let distinct = *self.distinct.entry(id).or_insert_with(estimate);
            count *= if input.table_rows.is_some() { distinct.min(input.rows) } else { distinct };
        }
        Some(count)
    }

    /// Returns the cost penalty for disabled operators that a join method or its right side uses.
    fn penalty(&self, method: &Method<'_>) -> f64 {
        let operators = self.planner.context.operators;
        match method {
            Method::Hash { right, .. } => right.penalty + penalty_unless(operators.hash_join),
            Method::Merge { right, .. } => right.penalty,
            Method::SortMerge { right } => right.penalty + 2.0 * penalty_unless(operators.sort),
            Method::Materialized { right } => right.penalty + penalty_unless(operators.nested_loop),
            Method::Parameterized { leaf, lookup, .. } => {
                let right = lookup.as_ref().map_or(self.inputs[*leaf].whole.penalty, |lookup| lookup.path.penalty);
                right + penalty_unless(operators.nested_loop)
            }
        }
    }

    /// Adds one join candidate. The given costs exclude the cost of emitting rows.
    fn offer(
        &self,
        pair: &mut Pair<'_, 'r>,
        left: &Rc<Candidate<'r>>,
        method: Method<'r>,
        costs: JoinCost,
        loops: u32,
    ) {
        let JoinRel { leaves, rows, .. } = *pair.joined;
        let is_joined_later = |key: &ColumnId| {
            let mut later = self.graph.conditions.iter().filter(|condition| condition.leaves & !leaves != 0);
            later.any(|condition| condition.columns.is_some_and(|(a, b)| a == *key || b == *key))
        };
        let (sorted_keys, merge_key) = match method {
            Method::Hash { .. } | Method::SortMerge { .. } => (0, None),
            _ => (left.sorted_keys, left.merge_key.filter(is_joined_later)),
        };
        let estimate = Estimate::new(rows, costs.startup, costs.total + rows * cost::ROW);
        let penalty = left.penalty + self.penalty(&method);
        let candidate =
            Candidate { leaves, estimate, penalty, sorted_keys, merge_key, source: Source::Join(left.clone(), method) };
        pair.joined.add(candidate, pair.left.loops + pair.right.loops + loops, self.share);
    }
}

/// The cost of merging sorted inputs that have so many rows together.
pub(super) fn merge_cost(rows: f64) -> f64 {
    rows * cost::OPERATOR * 2.0
}

/// The start-up and total cost of a hash join, without its output.
pub(super) fn hash_join_cost(probe: Estimate, build: Estimate) -> JoinCost {
    let table = build.total + build.rows * cost::HASH_BUILD;
    JoinCost { startup: table + probe.cost_to(Some(1.0)), total: table + probe.total + probe.rows * cost::HASH_PROBE }
}
