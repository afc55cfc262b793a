//! Paths of GROUP BY and DISTINCT: by hashing, or run by run over an input that is sorted by some of the keys.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::cost::{self, Estimate};
use super::path::{Grouping, Path, PathRef, Step, cheapest, prune};
use super::{Demand, ascending, input_columns, unique};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::rewrite::simplify::substitute;

/// A grouping whose keys are arranged to match the sort order that it requests from its input.
struct SortedGrouping<'r> {
    grouping: Rc<Grouping<'r>>,
    order: Vec<Order>,
    /// The number of leading keys that come from the parent's order.
    demanded: usize,
}

impl<'r> SortedGrouping<'r> {
    fn new(mut rest: Vec<(ColumnId, Scalar)>, aggregates: &[&'r (ColumnId, Aggregate)], demand: &Demand<'_>) -> Self {
        let mut keys = Vec::new();
        let mut order = Vec::new();
        for wanted in demand.order {
            let Scalar::Column { id, .. } = wanted.expr.grouped() else { break };
            let Some(at) = rest.iter().position(|(key, _)| key == id) else { break };
            let mut wanted = wanted.clone();
            substitute(&mut wanted.expr, &rest[at..=at]);
            order.push(wanted);
            keys.push(rest.remove(at));
        }
        let demanded = order.len();
        order.extend(rest.iter().map(|(_, key)| ascending(key.clone())));
        keys.append(&mut rest);
        Self { grouping: Rc::new(Grouping { keys, aggregates: aggregates.to_vec(), sets: None }), order, demanded }
    }

    /// Gives the keys whose order does not matter to the parent the collations of the indexes of `input`.
    fn collated(mut self, input: &Rel, planner: &Planner<'_>) -> Self {
        for at in self.demanded..self.order.len() {
            planner.collate_group_key(input, &mut self.order, at);
        }
        self
    }

    /// Returns the requirements on the input. A parent that must sort all groups does not stop early.
    fn demand<'a>(&'a self, columns: &'a [ColumnId], parent: &Demand<'_>) -> Demand<'a> {
        let streams = !self.order.is_empty() && (self.demanded > 0 || parent.order.is_empty());
        Demand { columns, order: &self.order, limit: parent.limit.filter(|_| streams), top: None }
    }
}

impl Planner<'_> {
    pub(super) fn aggregate_paths<'r>(
        &mut self,
        input: &'r Rel,
        keys: &[(ColumnId, Scalar)],
        aggregates: &'r [(ColumnId, Aggregate)],
        sets: Option<&'r [Vec<usize>]>,
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let is_volatile = |aggregate: &Aggregate| {
            let mut found = false;
            aggregate.for_each_scalar(&mut |scalar| found = found || scalar.is_volatile());
            found
        };
        let aggregates: Vec<&(ColumnId, Aggregate)> =
            aggregates.iter().filter(|(id, aggregate)| demand.columns.contains(id) || is_volatile(aggregate)).collect();
        let mut read: Vec<&Scalar> = keys.iter().map(|(_, key)| key).collect();
        aggregates.iter().for_each(|(_, aggregate)| aggregate.for_each_scalar(&mut |scalar| read.push(scalar)));
        let columns = input_columns(input, &[], read);

        let sorted = SortedGrouping::new(if sets.is_none() { keys.to_vec() } else { Vec::new() }, &aggregates, demand)
            .collated(input, self);
        let inputs = self.paths(input, &sorted.demand(&columns, demand))?;
        let whole = cheapest(&inputs, None);
        if keys.is_empty()
            && sets.is_none()
            && let Some(path) = self.min_max_path(input, &aggregates, whole.estimate.total)?
        {
            return Ok(vec![path]);
        }
        let groups = self.groups_of(input, keys.iter().map(|(_, key)| key), whole.estimate.rows);
        let hashed = hash_aggregate_path(&whole, Grouping { keys: keys.to_vec(), aggregates, sets }, groups);
        let streamed = self.group_aggregate_paths(input, &inputs, &sorted, &sorted.demand(&columns, demand), groups);
        Ok(prune([hashed.penalized_unless(self.may_hash(&sorted))].into_iter().chain(streamed), demand.limit))
    }

    pub(super) fn distinct_paths<'r>(
        &mut self,
        input: &'r Rel,
        columns: &[ColumnId],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let columns = unique(columns.iter().copied());
        let sorted =
            SortedGrouping::new(columns.iter().map(|id| (*id, self.columns.scalar(*id))).collect(), &[], demand)
                .collated(input, self);
        let inputs = self.paths(input, &sorted.demand(&columns, demand))?;
        let groups = self.groups_of(input, sorted.grouping.keys.iter().map(|(_, key)| key), inputs[0].estimate.rows);
        let hashed = inputs.iter().map(|path| hash_distinct_path(path, columns.clone(), groups));
        let hashed = hashed.map(|path| path.penalized_unless(self.may_hash(&sorted)));
        let streamed = self.group_aggregate_paths(input, &inputs, &sorted, &sorted.demand(&columns, demand), groups);
        Ok(prune(hashed.chain(streamed), demand.limit))
    }

    /// Whether hashing is enabled, or a sort cannot replace it. A sort would evaluate the keys a second time.
    fn may_hash(&self, sorted: &SortedGrouping<'_>) -> bool {
        self.context.operators.hash_aggregate
            || sorted.order.is_empty()
            || sorted.order.iter().any(|key| key.expr.is_volatile() || key.expr.has_subquery())
    }

    /// Returns sorted aggregations over `inputs`, which are the paths of `rel` for `demand`. An explicit sort is added
    /// only if hashing is disabled.
    fn group_aggregate_paths<'r>(
        &self,
        rel: &Rel,
        inputs: &[PathRef<'r>],
        sorted: &SortedGrouping<'r>,
        demand: &Demand<'_>,
        groups: f64,
    ) -> Vec<Path<'r>> {
        let completed = (!self.may_hash(sorted)).then(|| self.sorted_paths(rel, inputs, demand));
        let inputs = completed.as_deref().unwrap_or(inputs);
        inputs.iter().filter_map(|path| self.group_aggregate_path(rel, path, sorted, groups)).collect()
    }

    /// Builds a sorted aggregation over `input`, a path of `rel`. Returns `None` if the order of `input` is not useful.
    fn group_aggregate_path<'r>(
        &self,
        rel: &Rel,
        input: &PathRef<'r>,
        sorted: &SortedGrouping<'r>,
        groups: f64,
    ) -> Option<Path<'r>> {
        let presorted = input.sorted_keys;
        let rows = input.estimate.rows;
        let grouping = sorted.grouping.clone();
        let (runs, hashing) = match presorted {
            0 => return None,
            _ if presorted == grouping.keys.len() => (groups, 0.0),
            _ => (
                self.runs(&sorted.order[..presorted], &self.constant_columns(rel), rows)?,
                cost::HASH_PROBE + cost::OPERATOR,
            ),
        };
        let each = cost::OPERATOR * (grouping.keys.len() + grouping.aggregates.len()) as f64 + hashing;
        let all = input.estimate.streamed(groups, rows * each + groups * cost::ROW);
        let estimate = Estimate { startup: all.cost_of(1.0 / runs), ..all };
        let path = Path::new(Step::Aggregate { input: input.clone(), grouping, presorted }, estimate, [input]);
        Some(path.sorted_by(presorted.min(sorted.demanded)))
    }

    /// The number of groups in `rows` of a subtree.
    pub(super) fn groups_of<'s>(&self, rel: &Rel, keys: impl ExactSizeIterator<Item = &'s Scalar>, rows: f64) -> f64 {
        if keys.len() == 0 {
            return 1.0;
        }
        let constants = self.constant_columns(rel);
        let varying = keys.filter(|key| key.is_volatile() || !ColumnSet::of(key).is_subset(&constants));
        self.group_count(&varying.cloned().collect::<Vec<_>>(), rows)
    }

    /// The number of groups that `rows` fall into.
    pub(crate) fn group_count(&self, keys: &[Scalar], rows: f64) -> f64 {
        let (correlated, others) = self.correlated_groups(keys);
        let independent: f64 = others.into_iter().map(|key| self.distinct_values(key)).product();
        (correlated * independent).clamp(1.0, rows.max(1.0))
    }
}

/// Builds a hash aggregation, which reads all of its input first. `groups` is the number of groups in each grouping
/// set.
pub(super) fn hash_aggregate_path<'r>(input: &PathRef<'r>, grouping: Grouping<'r>, groups: f64) -> Path<'r> {
    let sets = grouping.sets.map_or(1.0, |sets| sets.len() as f64);
    let hashing = if grouping.keys.is_empty() { 0.0 } else { cost::HASH_PROBE };
    let each = cost::OPERATOR * (grouping.keys.len() + grouping.aggregates.len()) as f64 + hashing;
    let startup = input.estimate.total + input.estimate.rows * each * sets;
    let estimate = Estimate::new(groups * sets, startup, startup + groups * sets * cost::ROW);
    Path::new(Step::Aggregate { input: input.clone(), grouping: Rc::new(grouping), presorted: 0 }, estimate, [input])
}

/// DISTINCT by hashing. It puts out rows as it reads, but loses their order if it spills.
pub(super) fn hash_distinct_path<'r>(input: &PathRef<'r>, columns: Vec<ColumnId>, groups: f64) -> Path<'r> {
    let estimate = input.estimate.streamed(groups, input.estimate.rows * cost::HASH_BUILD);
    Path::new(Step::HashDistinct { input: input.clone(), columns }, estimate, [input])
}
