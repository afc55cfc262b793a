//! Aggregation: partial aggregates for each thread, then a merge. Many small groups are divided among the threads by
//! key instead.
//!
//! Grouping sets are made of the groups of all keys together: the state of each of these counts for one group of each set.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{AggregateCall, Expr, Node, Plan};
use alluvium_types::functions::Intrinsic;
use arrow::array::{ArrayRef, Int32Array, RecordBatch, new_null_array};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_physical_expr::Partitioning;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion_physical_plan::repartition::RepartitionExec;
use futures::{StreamExt, TryStreamExt, stream};

use super::branches::Branches;
use super::calls::Calls;
use super::dependent_keys::ReducedGrouping;
use super::expression::{is_not_null, only_if};
use super::forms::type_of;
use super::partial_groups::{Functions, Groups, functions, partial_groups};
use super::shifted_sums::ShiftedSum;
use super::{FEW_ROWS, Piece, Translator, column, columns_of, gathered, projected, untranslated};
use crate::execution::supervised::counted_key;
use crate::operators::aggregates::Primitive;
use crate::operators::streaming::{StreamingExec, in_small_batches};

/// The maximum number of grouping keys, which equals the maximum width of a select list. DataFusion does not poll for
/// interrupts while it plans them.
const MAX_KEYS: usize = 1664;
/// The number of keys beyond which an aggregate gets small batches. It computes and copies all keys of a batch in one
/// step, during which its memory is not checked. Its groups are then merged by one thread, because repartitioning them
/// takes a full batch for each thread.
pub(super) const MAX_NARROW_KEYS: usize = 128;

/// The number of rows below which a group counts as small. Partial aggregation in each thread would hash and hold most
/// such groups twice.
const SMALL_GROUP_ROWS: f64 = 16.0;

/// Grouping keys and aggregates of an operator.
#[derive(Clone, Copy)]
pub(super) struct Grouping<'p> {
    pub(super) keys: &'p [Expr],
    pub(super) aggregates: &'p [AggregateCall],
    /// The grouping sets, as positions in `keys`.
    pub(super) sets: Option<&'p [Vec<usize>]>,
}

impl Translator<'_> {
    pub(super) fn aggregate(
        &mut self,
        plan: &Plan,
        input: &Plan,
        grouping: Grouping<'_>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        if grouping.keys.len() > MAX_KEYS {
            return Err(crate::copies::layout::refused("too many grouping keys"));
        }
        let Some(reduced) = ReducedGrouping::of(grouping) else { return self.group_by(plan, input, grouping, wanted) };
        let groups =
            self.group_by(plan, input, Grouping { keys: &reduced.keys, ..grouping }, &reduced.needed(wanted))?;
        self.with_dependent_keys(groups, &reduced, wanted)
    }

    fn group_by(
        &mut self,
        plan: &Plan,
        input: &Plan,
        grouping: Grouping<'_>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let mut needed = BTreeSet::new();
        grouping.keys.iter().for_each(|key| columns_of(key, &mut needed));
        for index in wanted.range(grouping.keys.len()..) {
            grouping.aggregates[index - grouping.keys.len()].for_each_expr(&mut |expr| columns_of(expr, &mut needed));
        }
        self.wants_extremes =
            grouping.keys.is_empty() && grouping.aggregates.iter().all(is_extreme) && is_whole_tables(input);
        let branches = self.branches(input, &needed);
        self.wants_extremes = false;
        let branches = branches?;
        let apart = (!has_small_groups(plan, input.rows)).then(|| self.groups_apart(&branches, grouping, wanted));
        let (groups, partial) = match apart.flatten() {
            Some((groups, partial)) => {
                self.reads_odd_times |= branches.has_odd_times;
                (groups, Some(partial))
            }
            None => {
                let piece = self.reunited(branches, input, &needed)?;
                (self.groups(piece, grouping, wanted)?, None)
            }
        };
        let operator = self.grouped(&groups, partial, grouping.sets, plan, input.rows)?;
        projected(operator, groups.results, plan.columns.len())
    }

    /// Aggregates the ordinary rows and the rows with odd values separately. Returns the grouping of the odd rows, and
    /// the partial groups of both kinds. Returns `None` if the rows are not split, or the groups cannot be converted.
    fn groups_apart(
        &mut self,
        branches: &Branches,
        grouping: Grouping<'_>,
        wanted: &BTreeSet<usize>,
    ) -> Option<(Groups, Arc<dyn ExecutionPlan>)> {
        let odd = branches.odd.clone()?;
        let odd = self.with_odd_times(branches.has_odd_times, |this| this.groups(odd, grouping, wanted)).ok()?;
        let ordinary = self.groups(branches.ordinary.clone(), grouping, wanted).ok()?;
        let partial = partial_groups(&ordinary, &odd, self.partitions).ok()?;
        Some((odd, partial))
    }

    fn groups(
        &self,
        piece: Piece,
        Grouping { keys, aggregates, sets }: Grouping<'_>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Groups> {
        let schema = piece.operator.schema();
        let values = self.operands(keys, &piece.outputs, &schema)?;
        let mut groups = Vec::new();
        let mut fields = Vec::new();
        for (at, value) in values.iter().enumerate() {
            let key = value.key(&schema)?;
            let form = type_of(&key, &schema)?;
            fields.push(Field::new(format!("k{at}"), form.clone(), true));
            let is_view = matches!(form, DataType::Utf8View | DataType::BinaryView);
            let key = if is_view && key.downcast_ref::<Column>().is_none() { counted_key(key, form) } else { key };
            groups.push((key, format!("k{at}")));
        }
        fields.extend(sets.map(|_| set_field()));
        let mut calls = Calls::new(schema.clone(), fields);
        let key_schema = calls.schema();
        let shifted = ShiftedSum::among(aggregates);
        let mut results = Vec::new();
        let mut uses = Vec::new();
        for index in wanted.iter().copied() {
            let result = match values.get(index) {
                None => match &shifted[index - keys.len()] {
                    Some(sum) => self.shifted_sum(sum, &piece.outputs, &schema, &mut calls)?,
                    None => self.aggregate_call(&aggregates[index - keys.len()], &piece.outputs, &mut calls)?,
                },
                Some(value) if value.is_own_key() => column(&key_schema, index),
                // Equal values may look different. A group shows its first, unless its set lacks the key.
                Some(value) => {
                    let first = calls.add(Primitive::First, &[&value.expr], &None)?;
                    if sets.is_some() { only_if(is_not_null(&column(&key_schema, index)), first)? } else { first }
                }
            };
            results.push((index, result));
            uses.push((index, take(&mut calls.added)));
        }
        if keys.is_empty() && calls.calls.is_empty() {
            calls.count(None, &None)?;
            uses.push((aggregates.len(), take(&mut calls.added)));
        }
        let input = if keys.len() > MAX_NARROW_KEYS { in_small_batches(piece.operator) } else { piece.operator };
        Ok(Groups { input, values, by: PhysicalGroupBy::new_single(groups), calls, results, uses })
    }

    /// Builds the operators that compute the groups. If `groups` covers only the rows with odd values, `partial` holds
    /// the partial groups of all rows.
    fn grouped(
        &self,
        groups: &Groups,
        partial: Option<Arc<dyn ExecutionPlan>>,
        sets: Option<&[Vec<usize>]>,
        plan: &Plan,
        input_rows: f64,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = groups.input.clone();
        let by = groups.by.clone();
        let schema = groups.input.schema();
        let (functions, filters) = functions(&groups.calls, &schema)?;
        let keys = by.expr().len();
        let merges_alone = keys == 0 || keys > MAX_NARROW_KEYS || plan.rows <= FEW_ROWS || self.partitions == 1;
        // Keys that are expressions would be computed twice.
        let are_columns = by.expr().iter().all(|(key, _)| key.children().is_empty());
        if !merges_alone && are_columns && partial.is_none() && sets.is_none() && has_small_groups(plan, input_rows) {
            let by_key = Partitioning::Hash(by.input_exprs(), self.partitions);
            let spread = Arc::new(RepartitionExec::try_new(input, by_key).map_err(untranslated)?);
            let all = AggregateExec::try_new(AggregateMode::SinglePartitioned, by, functions, filters, spread, schema);
            return Ok(Arc::new(all.map_err(untranslated)?));
        }
        let first = partial.map_or_else(|| groups.partial(), Ok)?;
        let (first, by) = match sets {
            Some(sets) => {
                let expanded = for_each_set(first, keys, sets, &functions)?;
                let named = |at: usize| (column(&expanded.schema(), at), expanded.schema().field(at).name().clone());
                let by = PhysicalGroupBy::new_single((0..=keys).map(named).collect());
                (expanded, by)
            }
            None => (first, by.as_final()),
        };
        let (mode, first) = if merges_alone {
            (AggregateMode::Final, gathered(first))
        } else {
            let spread = RepartitionExec::try_new(first, Partitioning::Hash(by.input_exprs(), self.partitions));
            (AggregateMode::FinalPartitioned, Arc::new(spread.map_err(untranslated)?) as Arc<dyn ExecutionPlan>)
        };
        let last = AggregateExec::try_new(mode, by, functions, filters, first, schema);
        Ok(Arc::new(last.map_err(untranslated)?))
    }
}

/// Whether an aggregate is `min` or `max` of all values of a column.
fn is_extreme(call: &AggregateCall) -> bool {
    matches!(call.function.intrinsic(), Some(Intrinsic::Min | Intrinsic::Max))
        && matches!(call.args[..], [Expr::Column { .. }])
        && call.filter.is_none()
        && call.order_by.is_empty()
}

/// Whether a plan gives all rows of tables, and their columns as they are.
fn is_whole_tables(plan: &Plan) -> bool {
    match &plan.node {
        Node::Project { input, exprs } => {
            exprs.iter().all(|expr| matches!(expr, Expr::Column { .. })) && is_whole_tables(input)
        }
        Node::Append { inputs, .. } => inputs.iter().all(is_whole_tables),
        node => matches!(node, Node::SeqScan { filter: None, .. }),
    }
}

/// Returns whether an aggregate has so many groups that partial aggregation saves little.
fn has_small_groups(aggregate: &Plan, input_rows: f64) -> bool {
    aggregate.rows > FEW_ROWS && input_rows < aggregate.rows * SMALL_GROUP_ROWS
}

/// The column with the number of a grouping set. It follows the keys.
fn set_field() -> Field {
    Field::new("set", DataType::Int32, false)
}

/// Repeats the partial groups once for each grouping set, with the set's number and with NULL for the keys that the set
/// lacks. The input has `keys` key columns, followed by the states.
fn for_each_set(
    partial: Arc<dyn ExecutionPlan>,
    keys: usize,
    sets: &[Vec<usize>],
    functions: &Functions,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut fields: Vec<Field> =
        partial.schema().fields().iter().map(|field| (**field).clone().with_nullable(true)).collect();
    // The empty set has its group also if there are no rows.
    let mut no_rows: Vec<ArrayRef> = fields[..keys].iter().map(|key| new_null_array(key.data_type(), 1)).collect();
    for function in functions {
        let states = function.create_accumulator().and_then(|mut empty| empty.state()).map_err(untranslated)?;
        for state in states {
            no_rows.push(state.to_array().map_err(untranslated)?);
        }
    }
    fields.insert(keys, set_field());
    let schema = Arc::new(Schema::new(fields));
    let sets = sets.to_vec();
    let count: usize = sets.len();
    let empty_sets: Vec<usize> = (0..sets.len()).filter(|at| sets[*at].is_empty()).collect();
    let output = schema.clone();
    let in_set = Arc::new(move |columns: &[ArrayRef], set: usize| -> datafusion_common::Result<RecordBatch> {
        let rows = columns[0].len();
        let mut columns = columns.to_vec();
        for key in (0..keys).filter(|key| !sets[set].contains(key)) {
            columns[key] = new_null_array(columns[key].data_type(), rows);
        }
        columns.insert(keys, Arc::new(Int32Array::from_value(set as i32, rows)));
        Ok(RecordBatch::try_new(output.clone(), columns)?)
    });
    Ok(StreamingExec::over("GroupingSetsExec", partial, schema, move |groups, partition, _| {
        let empty: Vec<_> = empty_sets.iter().filter(|_| partition == 0).map(|set| in_set(&no_rows, *set)).collect();
        let in_set = in_set.clone();
        let repeated = groups.map_ok(move |batch| {
            let in_set = in_set.clone();
            stream::iter((0..count).map(move |set| in_set(batch.columns(), set)))
        });
        stream::iter(empty).chain(repeated.try_flatten()).boxed()
    }))
}
