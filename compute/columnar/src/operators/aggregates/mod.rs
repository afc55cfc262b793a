//! Aggregates: see [`Primitive`] for those that operators compute, and [`finish`] for the results that are made of them.
//!
//! This file has `count`, `min` and `max`, put together from the accumulators that DataFusion's own are made of. The crate with those has many other
//! functions, which took minutes to build.

mod collect;
mod custom;
pub(crate) mod finish;
mod fold;
mod primitive;
mod semigroups;

use std::sync::{Arc, LazyLock};

use alluvium_types::collation::Collator;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, StringViewArray};
use arrow::compute::{is_not_null, nullif};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, FieldRef, Int16Type, Int32Type, Int64Type, TimeUnit,
    TimestampMicrosecondType,
};
use custom::States;
use datafusion_common::{Result, ScalarValue, not_impl_err};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use datafusion_functions_aggregate_common::aggregate::count_distinct::{
    PrimitiveDistinctCountAccumulator, PrimitiveDistinctCountGroupsAccumulator,
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::accumulate::accumulate_indices;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;
use datafusion_functions_aggregate_common::min_max::{MaxAccumulator, MinAccumulator};

use crate::expressions::function::cast::cast;
use crate::expressions::function::collated::compare_texts;
pub(crate) use fold::Fold;
pub(crate) use primitive::Primitive;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Count,
    Min,
    Max,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kind: Kind,
    signature: Signature,
}

fn function(kind: Kind) -> Arc<AggregateUDF> {
    static ALL: LazyLock<[Arc<AggregateUDF>; 3]> = LazyLock::new(|| {
        [Kind::Count, Kind::Min, Kind::Max].map(|kind| {
            let signature = Signature::any(1, Volatility::Immutable);
            Arc::new(AggregateUDF::new_from_impl(Function { kind, signature }))
        })
    });
    ALL[kind as usize].clone()
}

/// Returns the aggregate that counts non-NULL values, or distinct integers.
fn count() -> Arc<AggregateUDF> {
    function(Kind::Count)
}

fn min() -> Arc<AggregateUDF> {
    function(Kind::Min)
}

fn max() -> Arc<AggregateUDF> {
    function(Kind::Max)
}

/// Calls a macro with the Arrow type of a column. It covers the types of [`crate::columns::values::arrow_type`] that
/// are represented as numbers, except for floating-point types, whose order differs from SQL's.
macro_rules! with_number {
    ($of:expr, $then:ident, $otherwise:expr) => {
        match $of {
            DataType::Int16 => $then!(Int16Type),
            DataType::Int32 => $then!(Int32Type),
            DataType::Int64 => $then!(Int64Type),
            DataType::Date32 => $then!(Date32Type),
            DataType::Timestamp(TimeUnit::Microsecond, _) => $then!(TimestampMicrosecondType),
            DataType::Decimal128(..) => $then!(Decimal128Type),
            _ => $otherwise,
        }
    };
}

impl AggregateUDFImpl for Function {
    fn name(&self) -> &str {
        match self.kind {
            Kind::Count => "count",
            Kind::Min => "min",
            Kind::Max => "max",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        Ok(if self.kind == Kind::Count { DataType::Int64 } else { arg_types[0].clone() })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let of = args.expr_fields[0].data_type();
        Ok(match self.kind {
            Kind::Min => Box::new(MinAccumulator::try_new(of)?),
            Kind::Max => Box::new(MaxAccumulator::try_new(of)?),
            Kind::Count if !args.is_distinct => Box::new(Count(0)),
            Kind::Count => match of {
                DataType::Int16 => Box::new(PrimitiveDistinctCountAccumulator::<Int16Type>::new(of)),
                DataType::Int32 => Box::new(PrimitiveDistinctCountAccumulator::<Int32Type>::new(of)),
                DataType::Int64 => Box::new(PrimitiveDistinctCountAccumulator::<Int64Type>::new(of)),
                _ => return not_impl_err!("count(DISTINCT) of type {of}"),
            },
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let of = args.input_fields[0].data_type().clone();
        let name = format!("{}[{}]", args.name, self.name());
        let field = match self.kind {
            Kind::Count if args.is_distinct => Field::new_list(name, Field::new_list_field(of, true), false),
            Kind::Count => Field::new(name, DataType::Int64, true),
            Kind::Min | Kind::Max => Field::new(name, of, true),
        };
        Ok(vec![Arc::new(field)])
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        let of = args.expr_fields[0].data_type();
        match self.kind {
            Kind::Count if args.is_distinct => matches!(of, DataType::Int16 | DataType::Int32 | DataType::Int64),
            Kind::Count => true,
            Kind::Min | Kind::Max => *of != DataType::Boolean,
        }
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let of = args.expr_fields[0].data_type();
        macro_rules! least {
            ($type:ty) => {
                Box::new(
                    PrimitiveGroupsAccumulator::<$type, _>::new(of, |known, value| *known = value.min(*known))
                        .with_starting_value(<$type as arrow::datatypes::ArrowPrimitiveType>::Native::MAX),
                )
            };
        }
        macro_rules! greatest {
            ($type:ty) => {
                Box::new(
                    PrimitiveGroupsAccumulator::<$type, _>::new(of, |known, value| *known = value.max(*known))
                        .with_starting_value(<$type as arrow::datatypes::ArrowPrimitiveType>::Native::MIN),
                )
            };
        }
        Ok(match (self.kind, of) {
            (Kind::Count, _) if !args.is_distinct => Box::new(Counts::default()),
            (Kind::Count, DataType::Int16) => Box::new(PrimitiveDistinctCountGroupsAccumulator::<Int16Type>::new()),
            (Kind::Count, DataType::Int32) => Box::new(PrimitiveDistinctCountGroupsAccumulator::<Int32Type>::new()),
            (Kind::Count, DataType::Int64) => Box::new(PrimitiveDistinctCountGroupsAccumulator::<Int64Type>::new()),
            (Kind::Min, of) => with_number!(of, least, return not_impl_err!("min of type {of}")),
            (Kind::Max, of) => with_number!(of, greatest, return not_impl_err!("max of type {of}")),
            (Kind::Count, of) => return not_impl_err!("count(DISTINCT) of type {of}"),
        })
    }
}

/// The state of `count` without grouping.
#[derive(Debug)]
struct Count(i64);

impl Accumulator for Count {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0 += (values[0].len() - values[0].logical_null_count()) as i64;
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Int64(Some(self.0)))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0 += states[0].as_primitive::<Int64Type>().values().iter().sum::<i64>();
        Ok(())
    }
}

/// The state of `count` for each group.
#[derive(Default)]
struct Counts(Vec<i64>);

impl GroupsAccumulator for Counts {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.0.resize(total, 0);
        accumulate_indices(groups, values[0].logical_nulls().as_ref(), filter, |group| self.0[group] += 1);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(Arc::new(Int64Array::from(emit_to.take_needed(&mut self.0))))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.0.resize(total, 0);
        let counts = states[0].as_primitive::<Int64Type>().values();
        counts.iter().zip(groups).for_each(|(count, group)| self.0[*group] += count);
        Ok(())
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = filtered(&values[0], filter)?;
        Ok(vec![cast(&is_not_null(&values)?, &DataType::Int64)?])
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<i64>()
    }
}

/// The least or the greatest text of each group.
#[derive(Default)]
struct Texts {
    is_max: bool,
    /// The collator, unless the texts are compared by their bytes.
    collator: Option<Collator>,
    found: Vec<Option<Box<str>>>,
    /// The total size of the texts.
    bytes: usize,
}

impl States for Texts {
    fn resize(&mut self, total: usize) {
        self.found.resize(total, None);
    }

    fn update(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> Result<()> {
        for (text, group) in arguments[0].as_string_view().iter().zip(groups) {
            let Some(text) = text else { continue };
            let known = &mut self.found[*group];
            let order = known.as_deref().map(|known| compare_texts(text, known, self.collator.as_ref())).transpose()?;
            if order.is_none_or(|order| if self.is_max { order.is_gt() } else { order.is_lt() }) {
                self.bytes += text.len();
                self.bytes -= known.replace(text.into()).map_or(0, |known| known.len());
            }
        }
        Ok(())
    }

    fn emit(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        let found = groups.take_needed(&mut self.found);
        self.bytes -= found.iter().flatten().map(|text| text.len()).sum::<usize>();
        Ok(Arc::new(StringViewArray::from_iter(found)))
    }

    fn size(&self) -> usize {
        self.found.capacity() * size_of::<Option<Box<str>>>() + self.bytes
    }
}

/// The values, with NULL where the filter is not true.
fn filtered(values: &ArrayRef, filter: Option<&BooleanArray>) -> Result<ArrayRef> {
    let Some(filter) = filter else { return Ok(values.clone()) };
    let unwanted: BooleanArray = filter.iter().map(|wanted| Some(wanted != Some(true))).collect();
    Ok(nullif(values, &unwanted)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_count_and_compare_what_is_there_and_wanted() {
        let texts: [ArrayRef; 1] =
            [Arc::new(StringViewArray::from(vec![Some("b"), None, Some("a"), Some("é"), Some("zz")]))];
        let groups = [0, 0, 0, 2, 2];
        let filter = BooleanArray::from(vec![Some(true), None, Some(true), Some(true), None]);
        let mut counts = Counts::default();
        counts.update_batch(&texts, &groups, Some(&filter), 3).expect("counted");
        let states = counts.convert_to_state(&texts, Some(&filter)).expect("states");
        counts.merge_batch(&states, &[1; 5], 3).expect("joined");
        assert_eq!(counts.0, [2, 3, 1]);
        for (is_max, expected) in [(false, "a"), (true, "é")] {
            let mut found = Texts { is_max, ..Texts::default() };
            found.resize(3);
            found.update(&[filtered(&texts[0], Some(&filter)).expect("filtered")], &groups).expect("compared");
            assert_eq!(found.bytes, 3);
            let state = found.emit(EmitTo::First(1)).expect("a state");
            found.merge(&state, &[1]).expect("joined");
            let expected: ArrayRef = Arc::new(StringViewArray::from(vec![None, Some(expected)]));
            assert_eq!(&found.emit(EmitTo::All).expect("texts"), &expected);
            assert_eq!(found.bytes, 0);
        }
    }
}
