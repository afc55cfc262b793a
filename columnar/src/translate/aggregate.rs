//! Groups: each thread makes its own, then they are joined. Many small groups are divided among the threads by key instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::{DataType, SchemaRef};
use datafusion_common::ScalarValue;
use datafusion_expr::AggregateUDF;
use datafusion_physical_expr::Partitioning;
use datafusion_physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion_physical_expr::expressions::{CaseExpr, Literal};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion_physical_plan::repartition::RepartitionExec;
use sql::error::Result;
use sql::functions::Intrinsic;
use sql::plan::{AggregateCall, Expr, Plan};

use super::expression::cast_to;
use super::{Output, Physical, Piece, Translator, column, columns_of, gathered, untranslated};
use crate::aggregates;
use crate::copy::refused;
use crate::exact_sum::exact_sum;
use crate::fragments::GatherExec;
use crate::reduce;
use crate::values::BYTES;

/// So many groups are joined by one thread; more are spread over all.
const FEW_GROUPS: f64 = 10_000.0;
/// With groups of fewer rows, each thread making its own would hash and hold most groups twice.
const SMALL_GROUP_ROWS: f64 = 16.0;

/// The calls of an operator, as they gather: each only once.
#[derive(Default)]
struct Calls {
    functions: Vec<Arc<AggregateFunctionExpr>>,
    filters: Vec<Option<Physical>>,
    arguments: Vec<Physical>,
}

impl Calls {
    /// Adds one; answers which it is.
    fn add(
        &mut self,
        function: Arc<AggregateUDF>,
        argument: Physical,
        (filter, is_distinct): (&Option<Physical>, bool),
        schema: &SchemaRef,
    ) -> Result<usize> {
        let known = self.functions.iter().zip(&self.arguments).zip(&self.filters).position(|((call, known), of)| {
            call.fun() == &*function && call.is_distinct() == is_distinct && known.eq(&argument) && of == filter
        });
        if let Some(known) = known {
            return Ok(known);
        }
        self.arguments.push(argument.clone());
        let builder = AggregateExprBuilder::new(function, vec![argument]);
        let builder = builder.schema(schema.clone()).alias(format!("a{}", self.functions.len()));
        let call = builder.with_distinct(is_distinct).build().map_err(untranslated)?;
        self.functions.push(Arc::new(call));
        self.filters.push(filter.clone());
        Ok(self.functions.len() - 1)
    }
}

impl Translator<'_> {
    pub(super) fn aggregate(
        &mut self,
        plan: &Plan,
        input: &Plan,
        (keys, aggregates): (&[Expr], &[AggregateCall]),
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        self.divide(plan, wanted)?;
        let mut needed = BTreeSet::new();
        keys.iter().for_each(|key| columns_of(key, &mut needed));
        let is_wanted = |at: usize| wanted.contains(&(keys.len() + at));
        for (_, call) in aggregates.iter().enumerate().filter(|(at, _)| is_wanted(*at)) {
            call.for_each_expr(&mut |expr| columns_of(expr, &mut needed));
        }
        let piece = self.node(input, &needed)?;
        let schema = piece.operator.schema();
        let mut groups = Vec::new();
        let (mut outputs, mut calls) = (Vec::new(), Calls::default());
        for (at, expr) in keys.iter().enumerate() {
            let value = self.expr(expr, &piece.outputs, &schema)?;
            let key = crate::keys::key(value.clone(), expr.data_type(), &schema)?;
            outputs.push(match wanted.contains(&at) {
                true if Arc::ptr_eq(&key, &value) => Output::Column(at),
                true => Output::Column(keys.len() + calls.add(reduce::first(), value, (&None, false), &schema)?),
                false => Output::Left,
            });
            groups.push((key, format!("k{at}")));
        }
        for (at, call) in aggregates.iter().enumerate() {
            outputs.push(match is_wanted(at) {
                true => self.call_aggregate(call, keys.len(), &piece.outputs, &schema, &mut calls)?,
                false => Output::Left,
            });
        }
        let operator = self.grouped(piece.operator, groups, calls, (plan, input.rows))?;
        Ok(Piece { operator, outputs })
    }

    fn call_aggregate(
        &self,
        call: &AggregateCall,
        keys: usize,
        outputs: &[Output],
        schema: &SchemaRef,
        calls: &mut Calls,
    ) -> Result<Output> {
        if !call.order_by.is_empty() {
            return Err(refused("an aggregate of rows in an order"));
        }
        let unsupported = || refused(format!("aggregate {} of this kind is the row engine's", call.function.name()));
        let intrinsic = call.function.intrinsic().ok_or_else(unsupported)?;
        let filter = call.filter.as_ref().map(|filter| self.expr(filter, outputs, schema)).transpose()?;
        let how = (&filter, call.distinct);
        let one = || Arc::new(Literal::new(ScalarValue::Int64(Some(1)))) as Physical;
        let [given] = &call.args[..] else {
            return match intrinsic {
                Intrinsic::Count => Ok(Output::Column(keys + calls.add(aggregates::count(), one(), how, schema)?)),
                _ => Err(refused("an aggregate of several arguments")),
            };
        };
        let (argument, scale) = match given {
            Expr::Case { branches, otherwise, .. } => self.case(branches, otherwise.as_deref(), outputs, schema)?,
            _ => (self.expr(given, outputs, schema)?, None),
        };
        // DataFusion computes the argument for the rows that FILTER drops, too.
        let guarded = |value: Physical| -> Result<Physical> {
            match filter.clone().filter(|_| !value.children().is_empty()) {
                Some(filter) => {
                    Ok(Arc::new(CaseExpr::try_new(None, vec![(filter, value)], None).map_err(untranslated)?))
                }
                None => Ok(value),
            }
        };
        let (argument, scale) = (guarded(argument)?, scale.map(guarded).transpose()?);
        let of = argument.data_type(schema).map_err(untranslated)?;
        if of.is_floating() {
            return Err(refused("floating-point numbers are added up by the row engine"));
        }
        // A value that is never NULL is counted as the rows are, unless that would hide an error in computing it.
        let is_computed = intrinsic == Intrinsic::Count && !argument.children().is_empty();
        let counted = match argument.nullable(schema).map_err(untranslated)? || call.distinct || is_computed {
            true if call.distinct => crate::keys::key(argument.clone(), given.data_type(), schema)?,
            true => argument.clone(),
            false => one(),
        };
        if of == BYTES && intrinsic != Intrinsic::Count {
            let function = reduce::of_bytes(intrinsic, given.data_type()).filter(|_| !call.distinct);
            let found = keys + calls.add(function.ok_or_else(unsupported)?, argument, how, schema)?;
            return Ok(match intrinsic {
                Intrinsic::Average => {
                    Output::Average { sum: found, count: keys + calls.add(aggregates::count(), counted, how, schema)? }
                }
                _ => Output::Column(found),
            });
        }
        let summed = match of {
            DataType::Int16 | DataType::Int32 => Some(cast_to(argument.clone(), &of, &DataType::Int64)),
            DataType::Int64 | DataType::Decimal128(..) => Some(argument.clone()),
            _ => None,
        };
        match (intrinsic, summed) {
            (Intrinsic::Count, _) => Ok(Output::Column(keys + calls.add(aggregates::count(), counted, how, schema)?)),
            (Intrinsic::Min | Intrinsic::Max, _) if scale.is_none() => {
                let function = if intrinsic == Intrinsic::Min { aggregates::min() } else { aggregates::max() };
                Ok(Output::Column(keys + calls.add(function, argument, (&filter, false), schema)?))
            }
            (Intrinsic::Sum, Some(summed)) if !call.distinct => {
                let sum = keys + calls.add(exact_sum(), summed, how, schema)?;
                match scale {
                    None => Ok(Output::Column(sum)),
                    Some(scale) => {
                        Ok(Output::Scaled { sum, scale: keys + calls.add(aggregates::max(), scale, how, schema)? })
                    }
                }
            }
            (Intrinsic::Average, Some(summed)) if !call.distinct && scale.is_none() => {
                let count = keys + calls.add(aggregates::count(), counted, how, schema)?;
                Ok(Output::Average { sum: keys + calls.add(exact_sum(), summed, how, schema)?, count })
            }
            _ => Err(unsupported()),
        }
    }

    fn grouped(
        &mut self,
        input: Arc<dyn ExecutionPlan>,
        groups: Vec<(Physical, String)>,
        Calls { functions, filters, .. }: Calls,
        (plan, input_rows): (&Plan, f64),
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = input.schema();
        let by = PhysicalGroupBy::new_single(groups);
        let keys = by.expr().len();
        let divided = self.divided.as_mut().filter(|divided| std::ptr::eq(divided.aggregate, plan));
        let are_few = keys == 0 || plan.rows <= FEW_GROUPS || self.partitions == 1;
        // Keys that are expressions would be computed twice.
        let are_columns = by.expr().iter().all(|(key, _)| key.children().is_empty());
        if !are_few && are_columns && divided.is_none() && input_rows < plan.rows * SMALL_GROUP_ROWS {
            let by_key = Partitioning::Hash(by.input_exprs(), self.partitions);
            let spread = Arc::new(RepartitionExec::try_new(input, by_key).map_err(untranslated)?);
            let all = AggregateExec::try_new(AggregateMode::SinglePartitioned, by, functions, filters, spread, schema);
            return Ok(Arc::new(all.map_err(untranslated)?));
        }
        let partial = AggregateMode::Partial;
        let first =
            AggregateExec::try_new(partial, by.clone(), functions.clone(), filters.clone(), input, schema.clone());
        let first: Arc<dyn ExecutionPlan> = Arc::new(first.map_err(untranslated)?);
        let first = match divided.map(|divided| divided.others.take()) {
            Some(Some(others)) => Arc::new(GatherExec::new(first, others)),
            // The compute that asks joins them.
            Some(None) => return Ok(first),
            None => first,
        };
        let (mode, first) = if are_few {
            (AggregateMode::Final, gathered(first))
        } else {
            let grouped = first.schema();
            let by_key = Partitioning::Hash((0..keys).map(|at| column(&grouped, at)).collect(), self.partitions);
            let spread = RepartitionExec::try_new(first, by_key).map_err(untranslated)?;
            (AggregateMode::FinalPartitioned, Arc::new(spread) as Arc<dyn ExecutionPlan>)
        };
        let last = AggregateExec::try_new(mode, by.as_final(), functions, filters, first, schema);
        Ok(Arc::new(last.map_err(untranslated)?))
    }
}
