//! Paths of ORDER BY and LIMIT: the input's own order, an incremental sort or a full sort.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::cost::{self, Estimate};
use super::path::{Path, PathRef, Step, prune};
use super::{Demand, input_columns, shared_keys};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Order, Scalar};

/// Rows of a LIMIT whose value is not known.
const UNKNOWN_LIMIT: f64 = 100.0;

impl Planner<'_> {
    pub(super) fn sort_paths<'r>(
        &mut self,
        input: &'r Rel,
        keys: &[Order],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let columns = input_columns(input, demand.columns, keys.iter().map(|key| &key.expr));
        let sorting = Demand { columns: &columns, order: keys, ..*demand };
        let mut inputs = self.paths(input, &Demand { top: None, ..sorting })?;
        // A sort wins over an index by a little on a tiny table, and loses by any amount once the table has grown.
        let is_ordered = |path: &PathRef<'_>| path.sorted_keys >= keys.len();
        if demand.limit.is_some()
            && inputs.iter().any(|path| is_ordered(path) && path.rank(demand.limit) <= cost::SMALL_SCAN)
        {
            inputs.retain(|path| is_ordered(path) || !reads_whole_table(path));
        }
        let constants = self.constant_columns(input);
        let shared = shared_keys(keys, demand.order);
        let sorted = inputs.iter().map(|input| self.sort_path(input, &constants, &sorting).sorted_by(shared));
        let exact: Vec<_> = sorted.collect();
        let nearest = self.nearest_path(input, &sorting)?.map(|path| path.sorted_by(shared));
        let is_forced = nearest.is_some() && !self.scans.sequential;
        Ok(prune(exact.into_iter().filter(|_| !is_forced).chain(nearest), demand.limit))
    }

    /// Adds to the paths of `rel` whatever sorting the requested order still needs.
    pub(super) fn sorted_paths<'r>(&self, rel: &Rel, paths: &[PathRef<'r>], demand: &Demand<'_>) -> Vec<PathRef<'r>> {
        let constants = self.constant_columns(rel);
        prune(paths.iter().map(|path| self.sort_path(path, &constants, demand)), demand.limit)
    }

    /// Adds to a path whatever sorting the requested order still needs. The columns `constants` have the same value in
    /// all rows.
    pub(super) fn sort_path<'r>(&self, input: &PathRef<'r>, constants: &ColumnSet, demand: &Demand<'_>) -> Path<'r> {
        let keys = demand.order;
        let Estimate { rows, total, .. } = input.estimate;
        let presorted = input.sorted_keys.min(keys.len());
        let bound = demand.top.and(demand.limit);
        let estimate = if presorted == keys.len() {
            input.estimate
        } else if self.context.operators.incremental_sort
            && let Some(runs) = self.runs(&keys[..presorted], constants, rows)
        {
            let each = cost::sort(rows / runs, bound);
            let startup = input.estimate.cost_of(1.0 / runs) + each;
            Estimate::new(rows, startup, total + runs * each + rows * cost::OPERATOR)
        } else {
            return self.full_sort_path(input, demand);
        };
        let step = Step::Sort { input: input.clone(), keys: keys.to_vec(), presorted, top: demand.top.cloned() };
        Path::new(step, estimate, [input]).sorted_by(keys.len())
    }

    /// Sorts a path into the demanded order, whatever order it has.
    pub(super) fn full_sort_path<'r>(&self, input: &PathRef<'r>, demand: &Demand<'_>) -> Path<'r> {
        let keys = demand.order;
        let rows = input.estimate.rows;
        let bound = demand.top.and(demand.limit);
        let startup = input.estimate.total + cost::sort(rows, bound);
        let rows = if bound.is_some() { demand.fetched(rows) } else { rows };
        let estimate = Estimate::new(rows, startup, startup + rows * cost::OPERATOR);
        let step = Step::Sort { input: input.clone(), keys: keys.to_vec(), presorted: 0, top: demand.top.cloned() };
        Path::new(step, estimate, [input]).sorted_by(keys.len()).penalized_unless(self.context.operators.sort)
    }

    /// The number of runs of equal `keys` in sorted rows; `None` if all keys are constant.
    pub(super) fn runs(&self, keys: &[Order], constants: &ColumnSet, rows: f64) -> Option<f64> {
        let varying =
            keys.iter().map(|key| key.expr.ordered_by().0).filter(|key| !ColumnSet::of(key).is_subset(constants));
        let varying: Vec<Scalar> = varying.cloned().collect();
        (!varying.is_empty()).then(|| self.group_count(&varying, rows))
    }

    pub(super) fn limit_paths<'r>(
        &mut self,
        input: &'r Rel,
        limit: Option<&'r Scalar>,
        offset: Option<&'r Scalar>,
        ties: &'r [Order],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        // LIMIT NULL is no limit.
        let number = |scalar: &Scalar, unknown: f64| match self.known_value(scalar) {
            Some(value) => value.as_i64().map(|number| number.max(0) as f64),
            None => Some(unknown),
        };
        let skipped = offset.and_then(|offset| number(offset, 0.0)).unwrap_or(0.0);
        let fetched = limit.and_then(|limit| number(limit, UNKNOWN_LIMIT)).map(|limit| limit + skipped);
        let top = match (limit, offset) {
            // How many rows equal the last one is not known.
            _ if !ties.is_empty() => None,
            // A sort would evaluate the bound a second time.
            _ if limit.into_iter().chain(offset).any(Scalar::is_volatile) => None,
            (Some(limit), None) => Some(limit.clone()),
            (Some(limit), Some(offset)) => crate::binder::fetched_rows(limit, offset, &self.context.eval),
            (None, _) => None,
        };
        let columns = input_columns(input, demand.columns, ties.iter().map(|key| &key.expr));
        // The parent's order must not influence which rows an unsorted LIMIT takes.
        let order = if is_sorted(input) { demand.order } else { &[] };
        let needed = fetched.or(demand.limit.map(|limit| limit + skipped));
        let wanted = Demand { columns: &columns, order, limit: needed, top: top.as_ref() };
        if let Some(search) = self.first_page_search(input, &wanted, skipped)? {
            let step = Step::Limit { input: search.clone(), share: 1.0, limit, offset, ties };
            return Ok(vec![Rc::new(Path::over(&search, step, search.estimate))]);
        }
        let inputs = self.paths(input, &wanted)?;
        let limited = inputs.iter().map(|input| {
            let all = input.estimate;
            let rows = (all.rows * all.share(fetched) - skipped).max(all.rows.min(1.0));
            let estimate = Estimate::new(rows, all.cost_to(Some(skipped)), all.cost_to(fetched));
            Path::over(
                input,
                Step::Limit { input: input.clone(), share: all.share(fetched), limit, offset, ties },
                estimate,
            )
        });
        Ok(prune(limited, demand.limit))
    }

    /// DISTINCT ON, whose input is sorted by its keys.
    pub(super) fn distinct_on_paths<'r>(
        &mut self,
        input: &'r Rel,
        keys: &'r [Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let columns = input_columns(input, demand.columns, keys);
        let inputs = self.paths(input, &Demand { columns: &columns, top: None, ..*demand })?;
        let rows = inputs[0].estimate.rows;
        let groups = self.groups_of(input, keys.iter(), rows);
        let distinct = |input: &PathRef<'r>| {
            let estimate = input.estimate.streamed(groups, rows * cost::ROW);
            Rc::new(Path::over(input, Step::DistinctOn { input: input.clone(), keys }, estimate))
        };
        Ok(inputs.iter().map(distinct).collect())
    }
}

/// Returns whether a path is a scan of all rows of one table.
fn reads_whole_table(mut path: &Path<'_>) -> bool {
    while let Step::Subtree { input, .. } | Step::Project { input, .. } | Step::Filter { input, .. } = &path.step {
        path = input;
    }
    matches!(&path.step, Step::Scan { access, .. } if !access.is_search)
}

/// Whether a subtree has an ORDER BY of its own.
fn is_sorted(mut rel: &Rel) -> bool {
    while let Rel::Map { input, .. } | Rel::Distinct { input, on: Some(_), .. } = rel {
        rel = input;
    }
    matches!(rel, Rel::Sort { .. })
}
