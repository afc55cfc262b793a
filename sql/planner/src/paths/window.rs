//! Paths of window functions: with their own sorts, or as a stream over an input in the order that their windows share.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::cost::{self, Estimate};
use super::path::{Path, PathRef, Step, cheapest, prune};
use super::run_condition::RunCondition;
use super::{Demand, ascending, input_columns, shared_keys};
use crate::Planner;
use crate::logical::rel::{Rel, WindowCall, WindowFunction};
use crate::logical::scalar::{ColumnId, Order, Scalar};

impl Planner<'_> {
    /// The paths of `rel`, if it is a window that may end early because of the predicates above it.
    pub(super) fn bounded_window_paths<'r>(
        &mut self,
        rel: &'r Rel,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Option<Vec<PathRef<'r>>>> {
        let Rel::Window { input, calls } = rel else { return Ok(None) };
        let shape = |call: &WindowCall| (call.partition_by.len(), call.order_by.len());
        let has_one_shape = calls.iter().all(|(_, call)| shape(call) == shape(&calls[0].1));
        if !self.scans.index || !has_one_shape || common_order(calls, &[]).is_none() {
            return Ok(None);
        }
        let run = self.run_condition(input, calls, predicates);
        run.map(|run| self.window_paths(input, calls, Some(&run), demand)).transpose()
    }

    /// The paths of a window. With a run condition, all of them stream.
    pub(super) fn window_paths<'r>(
        &mut self,
        input: &'r Rel,
        calls: &'r [(ColumnId, WindowCall)],
        run: Option<&RunCondition<'_>>,
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let mut read = Vec::new();
        calls.iter().for_each(|(_, call)| call.for_each_scalar(&mut |scalar| read.push(scalar)));
        let columns = input_columns(input, demand.columns, read);
        let mut window = common_order(calls, demand.order).filter(|_| self.scans.index);
        // These leading keys only form groups. One of the windows may be ordered by any further key.
        let partition_keys = calls.iter().map(|(_, call)| call.partition_by.len()).min().unwrap_or(0);
        if let Some(order) = &mut window {
            for at in shared_keys(order, demand.order)..partition_keys {
                self.collate_group_key(input, order, at);
            }
        }
        let order = window.as_deref().unwrap_or_default();
        let shared = shared_keys(order, demand.order);
        let limit = demand.limit.filter(|_| window.is_some() && (shared > 0 || demand.order.is_empty()));
        let limit = limit.into_iter().chain(run.map(|run| run.bound)).reduce(f64::min);
        let sorting = Demand { columns: &columns, order, limit, top: None };
        let inputs = self.paths(input, &sorting)?;

        let whole = cheapest(&inputs, None);
        let rows = whole.estimate.rows;
        let mut paths = Vec::new();
        if run.is_none() {
            let startup = whole.estimate.total + cost::sort(rows, None);
            let step = Step::Window { input: whole.clone(), calls, is_presorted: false, run_condition: None };
            let path = Path::new(step, Estimate::new(rows, startup, startup + rows * cost::ROW), [&whole]);
            paths.push(path.penalized_unless(self.context.operators.sort || order.is_empty()));
        }
        let always_streams = run.is_some() || order.is_empty() && limit.is_some();
        for path in inputs.iter().filter(|path| path.sorted_keys > 0 || always_streams) {
            let constants = self.constant_columns(input);
            let sorted = Rc::new(self.sort_path(path, &constants, &sorting));
            let mut estimate = sorted.estimate.streamed(rows, rows * cost::ROW);
            let buffering = calls.iter().filter(|(_, call)| reads_whole_partition(call));
            if let Some(keys) = buffering.map(|(_, call)| call.partition_by.len()).min() {
                let partitions = self.runs(&order[..keys], &constants, rows);
                estimate.startup = estimate.cost_of(1.0 / partitions.unwrap_or(1.0));
            }
            if let Some(run) = run {
                let passed = run.rows(rows / self.runs(order, &constants, rows).unwrap_or(1.0)).min(rows);
                estimate = Estimate::new(passed, estimate.startup, estimate.cost_to(Some(passed)));
            }
            let run_condition = run.map(|run| run.condition.clone());
            let step = Step::Window { input: sorted.clone(), calls, is_presorted: true, run_condition };
            paths.push(Path::new(step, estimate, [&sorted]).sorted_by(shared));
        }
        Ok(prune(paths, demand.limit))
    }
}

/// Returns the sort order that the window calls need, if the order of each window is a prefix of it. The PARTITION BY keys
/// take their directions and deterministic collations from `wanted`.
fn common_order(calls: &[(ColumnId, WindowCall)], wanted: &[Order]) -> Option<Vec<Order>> {
    let order_of = |call: &WindowCall| -> Vec<Order> {
        let partitions = call.partition_by.iter().map(|key| {
            wanted
                .iter()
                .find(|wanted| wanted.expr.grouped().same(key))
                .cloned()
                .unwrap_or_else(|| ascending(key.clone()))
        });
        partitions.chain(call.order_by.iter().cloned()).collect()
    };
    let orders = Vec::from_iter(calls.iter().map(|(_, call)| order_of(call)));
    let order = orders.iter().max_by_key(|own| own.len())?.clone();
    let is_shared = orders.iter().all(|own| shared_keys(own, &order) == own.len());
    // The sort and the window would each evaluate a volatile key.
    (is_shared && !order.iter().any(|key| key.expr.is_volatile())).then_some(order)
}

fn reads_whole_partition(call: &WindowCall) -> bool {
    // Without ORDER BY all rows of a partition are peers.
    let frame_does = call.frame.reads_whole_partition() || call.order_by.is_empty();
    match &call.function {
        WindowFunction::Plain(function) => function.reads_whole_partition() || function.uses_frame() && frame_does,
        WindowFunction::Aggregate(_) => frame_does,
    }
}
