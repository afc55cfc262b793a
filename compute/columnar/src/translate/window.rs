//! Window functions: for each different window a sort, and an operator over the sorted rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, FrameBound, FrameUnits, Node, Plan, SortKey, WindowCall, WindowFunction};
use alluvium_syntax::ast::FrameExclusion;
use alluvium_types::functions::Comparison;
use alluvium_types::{BaseType, Datum};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion_physical_expr::Partitioning;
use datafusion_physical_plan::repartition::RepartitionExec;

use super::calls::Calls;
use super::expression::{comparable, exprs_of, only_if};
use super::forms::{Keep, alike};
use super::sort::{each_sorted, options, sorted};
use super::{
    FEW_ROWS, Output, Physical, Piece, Translator, column, columns_of, conjuncts, gathered, has_one_value, is_same,
    projected, untranslated,
};
use crate::copies::layout::refused;
use crate::operators::window::frame::{Bound, Frame};
use crate::operators::window::ranks::Rank;
use crate::operators::window::{Call, Window};

/// The window calls that have been collected for an operator.
struct Columns {
    /// The fields of the input, followed by one for each call.
    fields: Vec<Field>,
    calls: Vec<Call>,
}

impl Columns {
    fn schema(&self) -> SchemaRef {
        Arc::new(Schema::new(self.fields.clone()))
    }

    /// Adds a call, and returns its column.
    fn add(&mut self, call: Call, result: DataType) -> Physical {
        self.fields.push(Field::new(format!("a{}", self.fields.len()), result, true));
        self.calls.push(call);
        column(&self.schema(), self.fields.len() - 1)
    }
}

fn rank_of(call: &WindowCall) -> Option<Rank> {
    match call.function {
        WindowFunction::RowNumber => Some(Rank::RowNumber),
        WindowFunction::Rank => Some(Rank::WithGaps),
        WindowFunction::DenseRank => Some(Rank::Dense),
        _ => None,
    }
}

fn has_same_window(call: &WindowCall, other: &WindowCall) -> bool {
    is_same(&(&call.partition_by, &call.order_by), &(&other.partition_by, &other.order_by))
}

/// Returns a call's PARTITION BY keys, followed by its ORDER BY keys.
fn sort_keys(call: &WindowCall) -> Vec<SortKey> {
    let ascending = |expr: &Expr| SortKey { expr: expr.clone(), descending: false, nulls_first: false };
    call.partition_by.iter().map(ascending).chain(call.order_by.iter().cloned()).collect()
}

/// Whether a call's results depend on the order of peers.
fn tells_peers_apart(call: &WindowCall) -> bool {
    match call.function {
        WindowFunction::Rank | WindowFunction::DenseRank | WindowFunction::PercentRank | WindowFunction::CumeDist => {
            false
        }
        WindowFunction::Aggregate(_) => {
            call.frame.units == FrameUnits::Rows
                && !matches!((&call.frame.start, &call.frame.end), (FrameBound::Unbounded, FrameBound::Unbounded))
        }
        _ => true,
    }
}

/// The window operator that computes a column as a rank, if it computes nothing but ranks in one window.
fn ranked_by(plan: &Plan, index: usize) -> Option<(&Plan, Rank)> {
    match &plan.node {
        Node::Project { input, exprs } => match exprs[index] {
            Expr::Column { index, .. } => ranked_by(input, index),
            _ => None,
        },
        Node::Window { input, calls } => {
            let call = &calls[index.checked_sub(input.columns.len())?];
            let are_ranks = calls.iter().all(|other| rank_of(other).is_some() && has_same_window(call, other));
            rank_of(call).filter(|_| are_ranks).map(|rank| (plan, rank))
        }
        _ => None,
    }
}

impl Translator<'_> {
    /// Records the bound if `predicate` keeps only the top ranks of a window function in `input`.
    pub(super) fn note_rank_limit(&mut self, input: &Plan, predicate: &Expr) {
        for term in conjuncts(predicate) {
            let Expr::Call { function, args, .. } = term else { continue };
            let (index, comparison, bound) = match (function.comparison(), &args[..]) {
                (Some(comparison), [Expr::Column { index, .. }, bound]) => (*index, comparison, bound),
                (Some(comparison), [bound, Expr::Column { index, .. }]) => (*index, comparison.commutator(), bound),
                _ => continue,
            };
            if let Some((window, rank)) = ranked_by(input, index)
                && (comparison == Comparison::Equal || comparison.is_upper_bound())
                && let Some(most) = self.known_count(bound)
            {
                self.rank_limit = Some((
                    std::ptr::from_ref(window),
                    rank,
                    most.saturating_sub(usize::from(comparison == Comparison::Less)),
                ));
            }
        }
    }

    fn known_count(&self, expr: &Expr) -> Option<usize> {
        usize::try_from(self.known(expr)?.as_i64()?).ok()
    }

    pub(super) fn window(
        &mut self,
        plan: &Plan,
        input: &Plan,
        calls: &[WindowCall],
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let limit = self.rank_limit.take().filter(|(window, ..)| std::ptr::eq(*window, plan));
        let width = input.columns.len();
        let mut needed: BTreeSet<usize> = wanted.range(..width).copied().collect();
        plan.for_each_expr(&mut |expr| columns_of(expr, &mut needed));
        // With a limit, all calls have one window.
        let (keys, prefix) = calls.first().map(|call| (sort_keys(call), call.partition_by.len())).unwrap_or_default();
        let mut piece = self.candidates(input, &needed, &keys, prefix, limit.map(|(_, rank, most)| (rank, most)))?;
        piece.outputs.resize(plan.columns.len(), Output::Left);
        let mut waiting: Vec<(usize, &WindowCall)> =
            wanted.range(width..).map(|index| (*index, &calls[index - width])).collect();
        while let Some(&(_, first)) = waiting.first() {
            let same: Vec<_> = waiting.extract_if(.., |(_, call)| has_same_window(first, call)).collect();
            if first.order_by.is_empty() && same.iter().any(|(_, call)| tells_peers_apart(call)) {
                return Err(refused("a window without ORDER BY whose results depend on the order of rows"));
            }
            let mut keyed = self.keyed(piece, &sort_keys(first), first.partition_by.len())?;
            if let Some((_, rank, most)) = limit {
                self.best_ranked(&mut keyed, rank, most)?;
            }
            let partition_keys = keyed.partition_keys();
            let order_keys = keyed.order_keys();
            let Piece { operator, outputs } = keyed.piece;
            let operator = match keyed.prefix {
                _ if input.rows <= FEW_ROWS || self.partitions == 1 => sorted(gathered(operator), &keyed.keys, None),
                0 => sorted(operator, &keyed.keys, None),
                _ => {
                    let spread =
                        RepartitionExec::try_new(operator, Partitioning::Hash(partition_keys.clone(), self.partitions));
                    each_sorted(Arc::new(spread.map_err(untranslated)?), &keyed.keys, None)
                }
            };
            let schema = operator.schema();
            let kept = outputs.iter().enumerate().filter_map(|(index, output)| Some((index, output.column().ok()?)));
            let mut results: Vec<_> = kept.map(|(index, at)| (index, column(&schema, at))).collect();
            let mut columns =
                Columns { fields: schema.fields().iter().map(|field| (**field).clone()).collect(), calls: Vec::new() };
            for (index, call) in same {
                results.push((index, self.window_call(call, &outputs, &schema, &mut columns)?));
            }
            let window = Window { partition_keys, order_keys, schema: columns.schema(), calls: columns.calls };
            piece = projected(window.operator(operator), results, outputs.len())?;
        }
        piece.narrowed(wanted)
    }

    /// Adds what a call needs to `columns`, and returns its result as an expression over them.
    fn window_call(
        &self,
        call: &WindowCall,
        outputs: &[Output],
        schema: &SchemaRef,
        columns: &mut Columns,
    ) -> Result<Physical> {
        let positive = |arg: &Expr| self.integer_argument(arg, 1).map(|count| count as usize);
        let nth = |nth: Option<usize>| -> Result<(Call, DataType)> {
            let value = self.operand(&call.args[0], outputs, schema)?;
            Ok((Call::Nth(value.expr, self.frame(call, outputs, schema)?, nth), value.form))
        };
        // The row engine checks the offsets also for functions that use no frame.
        if [&call.frame.start, &call.frame.end].iter().any(|bound| matches!(bound, FrameBound::Offset { .. })) {
            self.frame(call, outputs, schema)?;
        }
        let (computed, result) = match &call.function {
            WindowFunction::RowNumber => (Call::Rank(Rank::RowNumber), DataType::Int64),
            WindowFunction::Rank => (Call::Rank(Rank::WithGaps), DataType::Int64),
            WindowFunction::DenseRank => (Call::Rank(Rank::Dense), DataType::Int64),
            WindowFunction::PercentRank => (Call::PercentRank, DataType::Float64),
            WindowFunction::CumeDist => (Call::CumeDist, DataType::Float64),
            WindowFunction::Ntile => (Call::Ntile(positive(&call.args[0])?), DataType::Int32),
            WindowFunction::Lag | WindowFunction::Lead => {
                let offset = call.args.get(1).map_or(Ok(1), |offset| self.integer_argument(offset, i32::MIN.into()))?;
                let offset = if matches!(call.function, WindowFunction::Lag) { -offset } else { offset };
                let values = alike(&self.operands(call.args.iter().step_by(2), outputs, schema)?, Keep::Scale)?;
                (Call::Lead(exprs_of(&values), offset), values[0].form.clone())
            }
            WindowFunction::FirstValue => nth(Some(0))?,
            WindowFunction::LastValue => nth(None)?,
            WindowFunction::NthValue => nth(Some(positive(&call.args[1])? - 1))?,
            WindowFunction::Aggregate(aggregate) => {
                let frame = self.frame(call, outputs, schema)?;
                let mut calls = Calls::new(schema.clone(), columns.fields.clone());
                let result = self.aggregate_call(aggregate, outputs, &mut calls)?;
                for mut call in calls.calls {
                    let name = aggregate.function.name();
                    let fold = call.primitive.fold(&call.form);
                    let fold =
                        fold.ok_or_else(|| refused(format!("window aggregate {name} requires the row engine")))?;
                    if let Some(filter) = call.filter {
                        call.arguments[0] = only_if(filter, call.arguments[0].clone())?;
                    }
                    columns
                        .add(Call::Aggregate(fold, call.arguments, frame.clone()), call.primitive.result(&call.form));
                }
                return Ok(result);
            }
        };
        Ok(columns.add(computed, result))
    }

    /// Returns a constant argument, which must be neither NULL nor below `least`. Returns `least` during a trial
    /// translation.
    fn integer_argument(&self, expr: &Expr, least: i64) -> Result<i64> {
        let value = has_one_value(expr).then(|| self.value_of(expr)).transpose()?;
        let value = value.and_then(|value| value.map_or(Some(least), |value| value.as_i64()));
        value
            .filter(|value| *value >= least)
            .ok_or_else(|| refused("a non-constant or invalid argument of a window function"))
    }

    fn frame(&self, call: &WindowCall, outputs: &[Output], schema: &SchemaRef) -> Result<Frame> {
        let frame = &call.frame;
        if frame.exclude != FrameExclusion::None {
            return Err(refused("a window frame with EXCLUDE"));
        }
        let counted = |by: i64| if frame.units == FrameUnits::Rows { Bound::Rows(by) } else { Bound::Groups(by) };
        let bound = |bound: &FrameBound<Expr>| match (bound, &frame.key, call.order_by.first()) {
            (FrameBound::Unbounded, ..) => Ok(Bound::Unbounded),
            (FrameBound::CurrentRow, ..) => Ok(counted(0)),
            (FrameBound::Offset { offset, preceding, edge: None }, ..) => {
                self.integer_argument(offset, 0).map(|by| counted(if *preceding { -by } else { by }))
            }
            (FrameBound::Offset { offset, edge: Some(edge), .. }, Some(key), Some(order))
                if self.is_distance(offset)? =>
            {
                let [key, edge] = comparable(&self.operands([key, edge], outputs, schema)?)?;
                Ok(Bound::Key([key.key(schema)?, edge.key(schema)?], options(order)))
            }
            _ => Err(refused("an unsupported RANGE offset")),
        };
        Ok(Frame { start: bound(&frame.start)?, end: bound(&frame.end)? })
    }

    /// Whether the offset of a RANGE frame is finite and not negative. Floats have rules of their own for NaN.
    fn is_distance(&self, offset: &Expr) -> Result<bool> {
        if !has_one_value(offset) || matches!(offset.data_type().base, BaseType::Float4 | BaseType::Float8) {
            return Ok(false);
        }
        Ok(match self.value_of(offset)? {
            None => true,
            Some(Datum::Interval(interval)) => {
                interval.is_finite() && interval.months >= 0 && interval.days >= 0 && interval.microseconds >= 0
            }
            Some(number) => number.as_numeric().is_some_and(|number| number.is_finite() && number.signum() >= 0),
        })
    }
}
