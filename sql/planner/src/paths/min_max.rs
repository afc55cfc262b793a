//! `min(x)` and `max(x)` from the first row in the order of `x` that is not NULL. `bool_and` and `bool_or` are the
//! minimum and the maximum of booleans.

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_types::functions::Intrinsic;
use alluvium_types::{DataType, Datum};

use super::aggregate::hash_aggregate_path;
use super::cost::{self, Estimate};
use super::path::{Grouping, JoinMethod, OwnedDemand, Path, PathRef, Step, cheapest};
use super::{Demand, input_columns};
use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::plan::{JoinKind, SetOperation};

/// The maximum number of `min` and `max` calls in one query that are looked up individually.
const MAX_EXTREMA: usize = 8;

impl Planner<'_> {
    /// One ordered scan for each aggregate, if all are `min` or `max` and that beats reading the input, which costs `whole`.
    pub(super) fn min_max_path<'r>(
        &mut self,
        input: &Rel,
        aggregates: &[&'r (ColumnId, Aggregate)],
        whole: f64,
    ) -> Result<Option<PathRef<'r>>> {
        let keys: Option<Vec<Order>> = aggregates.iter().map(|(_, aggregate)| extremum_order(aggregate)).collect();
        let Some(keys) = keys.filter(|keys| keys.len() <= MAX_EXTREMA && self.scans.index) else { return Ok(None) };
        if !reads_only_tables(input) || input.is_volatile() || self.is_single_row(input) {
            return Ok(None);
        }
        let mut joined: Option<PathRef<'r>> = None;
        for (aggregate, key) in aggregates.iter().zip(keys) {
            let Some(first) = self.first_row_path(input, key)? else { return Ok(None) };
            let grouping = Grouping { keys: Vec::new(), aggregates: vec![*aggregate], sets: None };
            let right = Rc::new(hash_aggregate_path(&first, grouping, 1.0));
            joined = Some(match joined {
                None => right,
                Some(left) => {
                    let total = left.estimate.total + right.estimate.total;
                    let kind = JoinKind::Inner;
                    let method = JoinMethod::Materialized;
                    let step =
                        Step::Join { kind, left: left.clone(), right: right.clone(), method, filter: Vec::new() };
                    Rc::new(Path::new(step, Estimate::new(1.0, total, total), [&left, &right]))
                }
            });
        }
        // Where the costs are close, this path is the one that stays cheap if the rows were underestimated.
        Ok(joined.filter(|path| path.estimate.total < whole + cost::SMALL_SCAN))
    }

    /// Builds a path for the first row of the input in the order of `key`. Returns `None` if the input would have to be
    /// sorted.
    fn first_row_path(&mut self, input: &Rel, key: Order) -> Result<Option<PathRef<'static>>> {
        let value = key.expr.ordered_by().0;
        let mut is_nullable = true;
        if let Scalar::Column { id, .. } = value {
            // All rows of a range of another column may lie at the far end of the index: its bounds must be known.
            let mut has_unknown_range = false;
            input.for_each_scalar_deep(&mut |predicate| has_unknown_range |= self.is_unknown_range(predicate, *id));
            if has_unknown_range {
                return Ok(None);
            }
            is_nullable = self.nullable(&self.columns.scalar(*id));
        }
        let rel = match is_nullable {
            true => self.push(input.clone(), vec![Scalar::IsNull { expr: Box::new(value.clone()), negated: true }]),
            false => input.clone(),
        };
        let columns = input_columns(input, &[], [&key.expr]);
        let keys = vec![key];
        let (cost, required_outer) = {
            let mut paths =
                self.paths(&rel, &Demand { columns: &columns, order: &keys, limit: Some(1.0), top: None })?;
            paths.retain(|path| path.sorted_keys == 1);
            if paths.is_empty() {
                return Ok(None);
            }
            let path = cheapest(&paths, Some(1.0));
            (path.estimate.cost_to(Some(1.0)), path.required_outer.clone())
        };
        let one = Scalar::Literal { value: Datum::Int8(1), data_type: DataType::INT8 };
        let input = Box::new(Rel::Sort { input: Box::new(rel), keys });
        let rel = Box::new(Rel::Limit { input, limit: Some(one), offset: None, ties: Vec::new() });
        let step = Step::Rewritten { rel, demand: OwnedDemand::of(&Demand::all(&columns)) };
        Ok(Some(Rc::new(Path { required_outer, ..Path::new(step, Estimate::new(1.0, cost, cost), []) })))
    }
}

/// The order in which the result of `min` or `max` comes first.
fn extremum_order(aggregate: &Aggregate) -> Option<Order> {
    let descending = match aggregate.function.intrinsic()? {
        Intrinsic::Min | Intrinsic::BoolAnd => false,
        Intrinsic::Max | Intrinsic::BoolOr => true,
        _ => return None,
    };
    let [key] = aggregate.args.as_slice() else { return None };
    let is_plain = aggregate.filter.is_none() && aggregate.order_by.is_empty();
    is_plain.then(|| Order { expr: key.clone(), descending, nulls_first: descending })
}

/// Whether a subtree only scans and filters tables. Paths of nested joins and aggregates are not made twice.
fn reads_only_tables(rel: &Rel) -> bool {
    match rel {
        Rel::Scan(_) => true,
        Rel::Filter { input, .. } | Rel::Map { input, .. } | Rel::Barrier { input, .. } => reads_only_tables(input),
        Rel::SetOp { operation: SetOperation::Union, all: true, left, right, .. }
        | Rel::Join { kind: JoinKind::Semi | JoinKind::Anti, left, right, .. } => {
            reads_only_tables(left) && reads_only_tables(right)
        }
        _ => false,
    }
}
