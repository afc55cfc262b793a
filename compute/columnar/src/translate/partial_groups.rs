//! The partial groups of both branches (`branches`). Those of the ordinary rows are converted to the forms that the odd ones have.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion_physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion_physical_plan::projection::{ProjectionExec, ProjectionExpr};

use super::calls::Calls;
use super::forms::Operand;
use super::{Physical, column, untranslated};
use crate::columns::values::{BYTES, comes_back};
use crate::copies::layout::refused;
use crate::operators::aggregates::Primitive;
use crate::operators::aggregates::finish::listed_number_keys;
use crate::operators::append::AppendExec;
use crate::operators::streaming::unordered;

pub(super) type Functions = Vec<Arc<AggregateFunctionExpr>>;

/// The input, grouping keys and aggregate calls of a GROUP BY, translated for DataFusion.
pub(super) struct Groups {
    pub(super) input: Arc<dyn ExecutionPlan>,
    /// The values that the operator groups by. `by` holds their comparison keys.
    pub(super) values: Vec<Operand>,
    pub(super) by: PhysicalGroupBy,
    pub(super) calls: Calls,
    /// The wanted columns of the plan, as expressions over the keys and calls.
    pub(super) results: Vec<(usize, Physical)>,
    /// For each result column, the aggregate calls that it has added.
    pub(super) uses: Vec<(usize, Vec<usize>)>,
}

impl Groups {
    /// Builds the per-thread partial aggregation. It outputs the grouping keys, followed by a state for each aggregate
    /// call.
    pub(super) fn partial(&self) -> Result<Arc<dyn ExecutionPlan>> {
        let input = self.input.clone();
        let schema = self.input.schema();
        let (functions, filters) = functions(&self.calls, &schema)?;
        let partial =
            AggregateExec::try_new(AggregateMode::Partial, self.by.clone(), functions, filters, input, schema);
        Ok(Arc::new(partial.map_err(untranslated)?))
    }
}

/// DataFusion's aggregates for the calls, and their filters.
pub(super) fn functions(calls: &Calls, schema: &SchemaRef) -> Result<(Functions, Vec<Option<Physical>>)> {
    let built = calls.calls.iter().enumerate().map(|(at, call)| {
        let builder = AggregateExprBuilder::new(call.primitive.function(&call.form), call.arguments.clone());
        let builder = builder.schema(schema.clone()).alias(calls.name(at));
        let function = builder.with_distinct(call.primitive == Primitive::CountDistinct).build();
        Ok((Arc::new(function.map_err(untranslated)?), call.filter.clone()))
    });
    built.collect()
}

/// Combines the partial groups of the ordinary and the odd rows, in the schema of `odd`. Fails if a state cannot be
/// converted.
pub(super) fn partial_groups(ordinary: &Groups, odd: &Groups, partitions: usize) -> Result<Arc<dyn ExecutionPlan>> {
    let ordinary = partial_like(ordinary, odd)?;
    let odd = odd.partial()?;
    let fields: Vec<_> = odd.schema().fields().iter().map(|field| (**field).clone().with_nullable(true)).collect();
    let properties = unordered(Arc::new(Schema::new(fields)), partitions);
    Ok(Arc::new(AppendExec { inputs: vec![ordinary, odd], properties }))
}

fn unlike() -> SqlError {
    refused("partial aggregates cannot be converted")
}

/// Converts the partial groups of `ordinary` to the schema of the partial groups of `odd`. The columns are the keys,
/// followed by a state for each call.
fn partial_like(ordinary: &Groups, odd: &Groups) -> Result<Arc<dyn ExecutionPlan>> {
    let partial = ordinary.partial()?;
    let schema = partial.schema();
    let wanted = odd.partial()?.schema();
    let keys = odd.values.len();
    let as_bytes = |at: usize, of: Option<alluvium_types::DataType>, to: &DataType| match of {
        Some(of) if *to == BYTES && comes_back(of) => Ok(Operand::new(column(&schema, at), of, &schema)?.converted(to)),
        _ => Err(unlike()),
    };
    let mut columns = vec![None; wanted.fields().len()];
    for (at, (own, other)) in ordinary.values.iter().zip(&odd.values).enumerate() {
        columns[at] = Some(match own.form == other.form {
            true => column(&schema, at),
            false => as_bytes(at, own.is_own_key().then_some(own.of), &other.form)?.key(&schema)?,
        });
    }
    let state = |call: usize, at: usize, of: Option<alluvium_types::DataType>| -> Result<_> {
        let to = wanted.field(keys + call).data_type();
        Ok(Some(match odd.calls.calls[call].primitive {
            _ if schema.field(at).data_type() == to => column(&schema, at),
            Primitive::NumberKeys => listed_number_keys(column(&schema, at)),
            _ => as_bytes(at, of, to)?.expr,
        }))
    };
    for ((index, own), (_, others)) in ordinary.uses.iter().zip(&odd.uses) {
        match (ordinary.values.get(*index), &others[..]) {
            // The value that a group shows, where it is not its own key.
            (Some(value), [first]) => {
                columns[keys + first] = state(*first, own.first().map_or(*index, |own| keys + own), Some(value.of))?;
            }
            _ if own.len() != others.len() => return Err(unlike()),
            _ => {
                for (own, other) in own.iter().zip(others) {
                    let call = &ordinary.calls.calls[*own];
                    let odd_call = &odd.calls.calls[*other];
                    let of = match call.primitive {
                        _ if call.primitive != odd_call.primitive => return Err(unlike()),
                        Primitive::NumberKeys if call.form != odd_call.form && odd_call.form != BYTES => {
                            return Err(unlike());
                        }
                        Primitive::Sum(of) | Primitive::Extreme(_, of) => Some(of),
                        _ => None,
                    };
                    columns[keys + other] = state(*other, keys + own, of)?;
                }
            }
        }
    }
    let named = columns.into_iter().zip(wanted.fields());
    let named = named.map(|(expr, field)| Some(ProjectionExpr { expr: expr?, alias: field.name().clone() }));
    let named: Vec<_> = named.collect::<Option<_>>().ok_or_else(unlike)?;
    Ok(Arc::new(ProjectionExec::try_new(named, partial).map_err(untranslated)?))
}
