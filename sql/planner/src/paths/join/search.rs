//! Join ordering: dynamic programming over sets of leaves, by their size, as a beam search.
//!
//! Of each size only the most promising sets are extended. A narrow beam comes first. If its plan is dear, a beam follows whose width is in
//! proportion to that cost, so planning takes a small share of a query's time. For a few leaves either one is exhaustive.
//!
//! A loop without an index takes quadratic time if its inputs were underestimated. So the order with the fewest such loops wins, whatever
//! its cost. A loop does not count if one of its inputs is certain to have at most one row. A lateral join counts if it
//! repeats side effects needlessly ([`super::volatile`]).

use std::collections::BTreeMap;
use std::rc::Rc;

use alluvium_base::error::{Result, SqlError};
use hashbrown::HashMap;

use super::graph::{JoinGraph, Leaves, members, single};
use super::inputs::Input;
use super::methods::Method;
use super::sizes::JoinSizes;
use crate::Planner;
use crate::logical::scalar::ColumnId;
use crate::paths::cost::{self, Estimate};
use crate::paths::path::{PathRef, add_unless_dominated};

/// The beam width of the first search, which is the number of leaf sets kept for each size.
const NARROW_BEAM: usize = 6;
/// The maximum effort of the second search. Effort is the beam width times the square of the number of leaves.
const MAX_EFFORT: f64 = 20_000.0;
/// The effort that the second search may spend for each unit of the first plan's cost.
const EFFORT_PER_COST: f64 = 0.1;
/// The maximum number of relation sets of each size that are tried as the right side of a bushy join.
const MAX_BUSHY: usize = 16;
/// The assumed cost that each row of an intermediate join result adds to later joins.
const LATER_COST: f64 = 5.0 * cost::ROW;

/// One way to join a set of inputs. It holds only numbers. The best candidates for the complete join are converted to
/// paths.
#[derive(Clone)]
pub(super) struct Candidate<'r> {
    pub leaves: Leaves,
    pub estimate: Estimate,
    /// The extra cost of disabled operators, as in [`crate::paths::path::Path::penalty`].
    pub penalty: f64,
    /// The number of leading keys of the requested order by which the candidate's rows are sorted.
    pub sorted_keys: usize,
    /// A column that a later join uses, and by which the candidate's rows are sorted in ascending order.
    pub merge_key: Option<ColumnId>,
    pub source: Source<'r>,
}

impl Candidate<'_> {
    /// Returns the cost used to compare candidates, if only the fraction `share` of the rows is fetched.
    pub fn rank(&self, share: f64) -> f64 {
        self.estimate.cost_of(share) + self.penalty
    }
}

#[derive(Clone)]
pub(super) enum Source<'r> {
    Leaf(PathRef<'r>),
    /// The left side, and the method with the right side.
    Join(Rc<Candidate<'r>>, Method<'r>),
}

/// A set of join inputs, with the candidate ways to join them.
pub(super) struct JoinRel<'r> {
    pub leaves: Leaves,
    pub rows: f64,
    /// Whether the join of these leaves is certain to have at most one row.
    pub is_single: bool,
    /// The number of nested loops without an index in each candidate of this set.
    pub loops: u32,
    pub candidates: Vec<Rc<Candidate<'r>>>,
}

impl<'r> JoinRel<'r> {
    fn new(leaves: Leaves, rows: f64, is_single: bool) -> Self {
        Self { leaves, rows, is_single, loops: u32::MAX, candidates: Vec::new() }
    }

    /// Keeps a candidate if it is the cheapest with its sort order, either for all rows or for the fraction `share` of
    /// them.
    pub fn add(&mut self, candidate: Candidate<'r>, loops: u32, share: f64) {
        if loops < self.loops {
            self.loops = loops;
            self.candidates.clear();
        }
        if loops == self.loops {
            add_unless_dominated(
                &mut self.candidates,
                candidate,
                |a, b| a.sorted_keys >= b.sorted_keys && (b.merge_key.is_none() || a.merge_key == b.merge_key),
                |candidate| [candidate.rank(1.0), candidate.rank(share)],
            );
        }
    }

    /// The cheapest candidate for all rows.
    pub fn cheapest(&self) -> &Rc<Candidate<'r>> {
        let best = self.candidates.iter().min_by(|a, b| a.rank(1.0).total_cmp(&b.rank(1.0)));
        best.expect("every join has a method")
    }
}

/// The search for the best joins of one graph.
pub(super) struct JoinSearch<'p, 'c, 'r> {
    pub planner: &'p mut Planner<'c>,
    pub graph: JoinGraph<'r>,
    pub inputs: Vec<Input<'r>>,
    pub sizes: JoinSizes,
    /// The share of the join's rows that is fetched, if they come in the demanded order.
    pub share: f64,
    /// Whether an order is demanded.
    pub is_ordered: bool,
    /// The collator in whose order the inputs offer their texts to merge joins.
    pub merge_collator: Option<alluvium_types::collation::Collator>,
    /// Estimates of distinct values that have been made.
    pub distinct: HashMap<ColumnId, f64>,
}

impl<'r> JoinSearch<'_, '_, 'r> {
    /// Searches for the best ways to join all inputs.
    pub fn solve(&mut self) -> Result<JoinRel<'r>> {
        let (mut best, is_exhaustive) = self.search(NARROW_BEAM)?;
        let effort =
            if best.loops > 0 { MAX_EFFORT } else { (self.score(&best, self.share) * EFFORT_PER_COST).min(MAX_EFFORT) };
        let width = effort as usize / self.inputs.len().pow(2);
        if !is_exhaustive && width >= 2 * NARROW_BEAM {
            let (wide, _) = self.search(width)?;
            wide.candidates.iter().for_each(|candidate| best.add(Candidate::clone(candidate), wide.loops, self.share));
        }
        Ok(best)
    }

    /// Runs a beam search of the given `width` over join orders. Returns the best joins, and whether the search
    /// discarded no relation set.
    fn search(&mut self, width: usize) -> Result<(JoinRel<'r>, bool)> {
        let leaves = self.inputs.iter().enumerate().map(|(at, input)| {
            let mut rel = JoinRel::new(1 << at, input.rows, input.is_single);
            input.candidates.iter().for_each(|candidate| rel.add(candidate.clone(), 0, self.share));
            rel
        });
        // The sets of n leaves are at position n - 1.
        let mut levels = vec![leaves.collect::<Vec<_>>()];
        let mut is_exhaustive = true;
        while levels.len() < self.inputs.len() {
            let mut joined = BTreeMap::new();
            for (lefts, (below, rights)) in levels.iter().rev().zip(levels.iter().enumerate()) {
                let rights = if below == 0 { rights } else { &rights[..rights.len().min(MAX_BUSHY)] };
                for left in lefts {
                    alluvium_base::supervision::poll()?;
                    self.extend(left, rights, &mut joined)?;
                }
            }
            is_exhaustive &= joined.len() <= width;
            levels.push(self.most_promising(joined.into_values().collect(), width));
        }
        let best = levels.pop().and_then(|mut all| all.pop());
        Ok((best.ok_or_else(|| SqlError::internal("no join order was found"))?, is_exhaustive))
    }

    /// Joins a set with each of `rights` that may follow it.
    fn extend(
        &mut self,
        left: &JoinRel<'r>,
        rights: &[JoinRel<'r>],
        joined: &mut BTreeMap<Leaves, JoinRel<'r>>,
    ) -> Result<()> {
        if single(left.leaves).is_some_and(|at| !self.graph.leaves[at].may_start()) {
            return Ok(());
        }
        let (ready, connected) = self.neighbours(left.leaves);
        for right in rights.iter().filter(|right| right.leaves & left.leaves == 0) {
            let is_leaf = right.leaves.is_power_of_two();
            // A Cartesian product is tried only where nothing else is left, or with a single row.
            let is_useful =
                right.leaves & connected != 0 || connected == 0 || is_leaf && left.is_single && right.is_single;
            if is_useful && (!is_leaf || right.leaves & ready != 0) {
                let set = left.leaves | right.leaves;
                let rel =
                    joined.entry(set).or_insert_with(|| JoinRel::new(set, self.sizes.rows(&self.graph, set), false));
                self.add_joins(left, right, rel)?;
            }
        }
        Ok(())
    }

    /// Returns the leaves that may be joined to a set. Also returns the subset of those leaves that a condition or a
    /// dependency connects to the set.
    fn neighbours(&self, set: Leaves) -> (Leaves, Leaves) {
        let mut ready = 0;
        let mut connected = 0;
        for at in members(self.graph.all() & !set).filter(|at| self.graph.leaves[*at].requires & !set == 0) {
            ready |= 1 << at;
            connected |= Leaves::from(!self.graph.leaves[at].may_start()) << at;
        }
        for condition in self.graph.conditions.iter().filter(|condition| condition.on.is_none()) {
            if condition.leaves & set != 0 && (condition.leaves & !set).is_power_of_two() {
                connected |= condition.leaves & ready;
            }
        }
        (ready, connected)
    }

    /// Keeps the `width` best leaf sets for the rows that are fetched, and the `width` best sets for all rows.
    fn most_promising(&self, mut rest: Vec<JoinRel<'r>>, width: usize) -> Vec<JoinRel<'r>> {
        let mut kept = Vec::new();
        for share in [self.share].into_iter().chain((self.share < 1.0).then_some(1.0)) {
            // The bits of positive numbers have their order.
            rest.sort_by_cached_key(|rel| (rel.loops, self.score(rel, share).to_bits()));
            kept.extend(rest.drain(..width.min(rest.len())));
        }
        kept
    }

    /// Returns the cost of a leaf set plus the cost of passing its rows on. Of rows that come in the requested order,
    /// only the fraction `share` is needed.
    fn score(&self, rel: &JoinRel<'_>, share: f64) -> f64 {
        let costs = rel.candidates.iter().map(|candidate| {
            let share = if self.is_ordered && candidate.sorted_keys == 0 { 1.0 } else { share };
            candidate.rank(share) + rel.rows * share * LATER_COST
        });
        costs.fold(f64::INFINITY, f64::min)
    }
}
