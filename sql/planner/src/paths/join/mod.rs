//! Paths of joins. A tree of joins becomes a graph, the search finds the best orders and methods, and those become paths.

mod full;
mod graph;
mod inputs;
pub(crate) mod keys;
mod lookup;
mod methods;
mod search;
mod sizes;
mod volatile;

use std::rc::Rc;

use alluvium_base::error::Result;
pub(crate) use graph::MAX_JOINS;
use graph::{Conditions, JoinGraph};
use keys::{hash_keys, merge_keys, merge_orders};
use methods::Method;
use search::{Candidate, JoinRel, JoinSearch, Source};
use sizes::JoinSizes;

use super::path::{JoinKey, JoinMethod, Path, PathRef, Step, prune};
use super::source::filter_path;
use super::{Demand, unique};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;

/// The limit on the extra searches that turn a semi join into an inner join. Effort is the number of searches times the
/// square of the number of leaves.
const MAX_DISTINCT_EFFORT: usize = 4096;

impl Planner<'_> {
    /// The paths of a join tree with predicates over it.
    pub(super) fn join_paths<'r>(
        &mut self,
        rel: &'r Rel,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        if let Rel::Join { kind: JoinKind::Full, left, right, on } = rel {
            let joined = self.full_join_paths([left, right], on, predicates, demand)?;
            return Ok(self.filter_each(joined, predicates));
        }
        // The columnar engine computes a join in full.
        let demand = &Demand { limit: demand.limit.filter(|_| self.scans.index), ..*demand };
        let graph = JoinGraph::new(self, rel, predicates);
        let mut read = ColumnSet::default();
        graph.conditions.iter().for_each(|condition| read.add(&condition.scalar));
        graph.leaves.iter().for_each(|leaf| read.union_with(&leaf.free));
        graph.leaves.iter().flat_map(|leaf| &leaf.run_keys).for_each(|keys| read.union_with(keys));
        let wanted = unique(demand.columns.iter().copied().chain(read.iter()));
        let inputs = (0..graph.leaves.len())
            .map(|at| self.join_input(&graph, at, &wanted, demand))
            .collect::<Result<Vec<_>>>()?;
        // Predicates that read no leaf at all: those of outer queries, and volatile ones.
        let above = graph.scalars(&graph.select(|condition| condition.leaves == 0 && condition.on.is_none()));

        let sizes = JoinSizes::new(self, &graph, &inputs);
        let rows = sizes.rows(&graph, graph.all());
        let share = demand.fetched(rows) / rows;
        let is_ordered = !demand.order.is_empty();
        let merge_collator = inputs::merge_collator(&graph, demand.order).cloned();
        let mut search = JoinSearch {
            planner: self,
            graph,
            inputs,
            sizes,
            share,
            is_ordered,
            merge_collator,
            distinct: Default::default(),
        };
        let paths = prune(search.paths(rows)?, demand.limit);
        Ok(self.filter_each(paths, &above))
    }
}

impl<'r> JoinSearch<'_, '_, 'r> {
    /// Returns the paths of the whole join, which yields `rows` rows. The join is first searched as written, and then
    /// with one semi join after another turned into an inner join.
    fn paths(&mut self, rows: f64) -> Result<Vec<Path<'r>>> {
        let rank = |rel: &JoinRel<'_>| (rel.loops, rel.cheapest().rank(1.0));
        let solved = self.solve()?;
        let mut best = rank(&solved);
        let mut paths = self.paths_of(&solved)?;
        let mut leaves: Vec<usize> = (0..self.inputs.len()).collect();
        let mut searches = MAX_DISTINCT_EFFORT.div_ceil(leaves.len().pow(2));
        if searches < leaves.len() {
            leaves.sort_by(|a, b| self.inputs[*a].rows.total_cmp(&self.inputs[*b].rows));
        }
        for at in leaves {
            if searches == 0 || (0, self.inputs[at].whole.estimate.total) >= best {
                continue;
            }
            let Some((graph, keys)) = self.graph.with_distinct(at) else { continue };
            searches -= 1;
            let input = self.planner.distinct_input(&self.inputs[at], at, keys);
            let before = (std::mem::replace(&mut self.graph, graph), std::mem::replace(&mut self.inputs[at], input));
            self.sizes = JoinSizes::new(self.planner, &self.graph, &self.inputs);
            let solved = self.solve()?;
            if rank(&solved) >= best {
                (self.graph, self.inputs[at]) = before;
                continue;
            }
            if solved.loops < best.0 {
                paths.clear();
            }
            best = rank(&solved);
            paths.extend(self.paths_of(&solved)?);
        }
        paths.iter_mut().for_each(|path| path.estimate.rows = rows);
        Ok(paths)
    }

    fn paths_of(&mut self, rel: &JoinRel<'r>) -> Result<Vec<Path<'r>>> {
        let mut paths = Vec::with_capacity(rel.candidates.len());
        for candidate in &rel.candidates {
            paths.push(Rc::into_inner(self.path(candidate)?).expect("the path of a join is new"));
        }
        Ok(paths)
    }

    fn path(&mut self, candidate: &Candidate<'r>) -> Result<PathRef<'r>> {
        let (outer, method) = match &candidate.source {
            Source::Leaf(path) => return Ok(path.clone()),
            Source::Join(outer, method) => (outer, method),
        };
        let left_set = outer.leaves;
        let right_set = candidate.leaves & !outer.leaves;
        // The conditions of the first leaf alone that were not pushed into it, which are the volatile ones.
        let own = self
            .graph
            .select(|condition| left_set.is_power_of_two() && condition.leaves == left_set && condition.on.is_none());
        let mut left = filter_path(self.path(outer)?, self.graph.scalars(&own).into(), outer.estimate.rows);
        let (mut right, mut decided) = match method {
            Method::Hash { right, .. } | Method::SortMerge { right } | Method::Materialized { right } => {
                (self.path(right)?, Conditions::new())
            }
            Method::Merge { right, condition, .. } => (self.path(right)?, Conditions::from([*condition])),
            Method::Parameterized { leaf, lookup: None, .. } => (self.inputs[*leaf].whole.clone(), Conditions::new()),
            Method::Parameterized { leaf, lookup: Some(lookup), .. } => {
                self.lookup_path(*leaf, &self.graph.join_conditions(left_set, right_set), lookup)?
            }
        };
        if let Method::Hash { right: whole, .. }
        | Method::SortMerge { right: whole }
        | Method::Materialized { right: whole }
        | Method::Merge { right: whole, .. } = method
        {
            let early = self.early_conditions(left_set, whole, candidate.estimate.rows);
            if !early.is_empty() {
                right = filter_path(right, self.graph.scalars(&early).into(), self.passing_rows(whole, &early));
                decided.extend(early);
            }
        }
        let mut kind = self.graph.kind(right_set);
        let mut filter = self.graph.remaining(left_set, right_set, &decided);
        let method = match method {
            Method::Hash { is_exchanged, .. } => {
                let mut columns = [left_set, right_set].map(|set| self.graph.columns(set));
                if *is_exchanged {
                    std::mem::swap(&mut left, &mut right);
                    columns.reverse();
                    kind = if kind == JoinKind::Left { JoinKind::Right } else { kind };
                }
                let keys;
                (keys, filter) = hash_keys(filter, &columns[0], &columns[1]);
                JoinMethod::Hash(keys)
            }
            Method::Merge { keys, .. } => {
                let [left, right] = [keys.0, keys.1].map(|id| self.planner.merge_key(id, self.merge_collator.as_ref()));
                JoinMethod::Merge(vec![JoinKey { left, right, is_null_safe: false }])
            }
            Method::SortMerge { .. } => {
                let keys;
                (keys, filter) = merge_keys(filter, &self.graph.columns(left_set), &self.graph.columns(right_set));
                for (side, order) in [&mut left, &mut right].into_iter().zip(merge_orders(&keys)) {
                    *side = Rc::new(self.planner.full_sort_path(side, &Demand { order: &order, ..Demand::all(&[]) }));
                }
                JoinMethod::Merge(keys)
            }
            Method::Materialized { .. } => JoinMethod::Materialized,
            Method::Parameterized { leaf, is_memoized, .. } => {
                let run_keys = &self.graph.leaves[*leaf].run_keys;
                let keys = match run_keys {
                    Some(keys) => self.may_repeat_rows(left_set, *leaf).then(|| keys.clone()),
                    None if *is_memoized => self.cache_keys(*leaf, &decided),
                    None => None,
                };
                if let Some(keys) = keys {
                    let step = Step::Memoize { input: right.clone(), keys, is_volatile: run_keys.is_some() };
                    right = Rc::new(Path::new(step, right.estimate, [&right]));
                }
                JoinMethod::Parameterized
            }
        };
        let step = Step::Join { kind, left: left.clone(), right: right.clone(), method, filter };
        let joined = Path::new(step, candidate.estimate, [&left, &right]).sorted_by(candidate.sorted_keys);
        let joined = Rc::new(Path { penalty: candidate.penalty, ..joined });
        let after = self.graph.scalars(&self.graph.filter_conditions(left_set, right_set));
        Ok(filter_path(joined, after.into(), candidate.estimate.rows))
    }
}
