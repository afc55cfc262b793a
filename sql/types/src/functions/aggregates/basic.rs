//! Basic aggregates: count, sum, avg, min, max, and the logical and bitwise ones.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::numbers::money::out_of_range;
use super::super::operators::datetime::{add_intervals, divide_interval};
use super::super::operators::mistyped;
use super::super::{AggregateFunction, AggregateState, ValueContext};
use super::aggregate;
use crate::{BaseType, DataType, Datum, Interval, Numeric};

/// The state of a basic aggregate as a plain value. A hash table keeps it without an allocation, and updates it without an
/// indirect call.
#[derive(Clone)]
pub struct InlineState(Inline);

macro_rules! inline_states {
    ($($name:ident),*) => {
        #[derive(Clone)]
        enum Inline {
            $($name($name),)*
        }

        impl InlineState {
            /// Takes one row's arguments, as [`AggregateState::update`] does.
            pub fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
                match &mut self.0 {
                    $(Inline::$name(state) => state.update(context, args),)*
                }
            }

            /// Returns the result, as [`AggregateState::finish`] does.
            pub fn finish(&mut self, context: &ValueContext) -> Result<Datum> {
                match &mut self.0 {
                    $(Inline::$name(state) => state.finish(context),)*
                }
            }
        }
    };
}

inline_states!(
    Count,
    SumToInt8,
    SumToMoney,
    SumToNumeric,
    AverageOfIntegers,
    Numerics,
    Floats,
    Intervals,
    Extreme,
    Fold
);

/// The state of `count`. It counts all rows or, with an argument, the rows where the argument is not NULL.
#[derive(Clone, Default)]
struct Count(i64);

impl AggregateState for Count {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Count(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if !args.first().is_some_and(Datum::is_null) {
            self.0 += 1;
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(Datum::Int8(self.0))
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, _: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.0 += later.0;
        Ok(())
    }
}

/// Sum and count of integers, exact: the sum of 2^63 values of 64 bits fits into 128.
#[derive(Clone, Default)]
struct Integers {
    sum: i128,
    count: i64,
}

impl Integers {
    fn add(&mut self, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Ok(());
        }
        let value = match &args[0] {
            Datum::Money(cents) => Some(*cents),
            value => value.as_i64(),
        };
        self.sum += i128::from(value.ok_or_else(|| mistyped("an integer aggregate", args))?);
        self.count += 1;
        Ok(())
    }
}

macro_rules! integer_states {
    ($($name:ident = |$state:ident| $result:expr;)*) => {
        $(#[derive(Clone, Default)]
        struct $name(Integers);

        impl AggregateState for $name {
            fn to_inline(&self) -> Option<InlineState> {
                Some(InlineState(Inline::$name(self.clone())))
            }

            #[inline]
            fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
                self.0.add(args)
            }

            fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
                let $state = &self.0;
                if $state.count == 0 {
                    return Ok(Datum::Null);
                }
                $result
            }

            fn resumable(&self) -> bool {
                true
            }

            fn is_mergeable(&self) -> bool {
                true
            }

            fn merge(&mut self, _: &ValueContext, later: &dyn AggregateState) -> Result<()> {
                let later: &Self = later.downcast()?;
                self.0.sum += later.0.sum;
                self.0.count += later.0.count;
                Ok(())
            }
        })*
    };
}

integer_states! {
    SumToInt8 = |state| i64::try_from(state.sum)
        .map(Datum::Int8)
        .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"));
    SumToMoney = |state| i64::try_from(state.sum).map(Datum::Money).map_err(|_| out_of_range());
    SumToNumeric = |state| Ok(Datum::Numeric(Numeric::new(state.sum, 0)));
    AverageOfIntegers = |state| Numeric::new(state.sum, 0).div(&Numeric::from(state.count)).map(Datum::Numeric);
}

#[derive(Clone, Default)]
struct Numerics {
    sum: Option<Numeric>,
    count: i64,
    average: bool,
}

impl AggregateState for Numerics {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Numerics(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        match &args[0] {
            Datum::Null => return Ok(()),
            Datum::Numeric(value) => match &mut self.sum {
                Some(sum) => sum.increase(value)?,
                None => self.sum = Some(value.clone()),
            },
            _ => return Err(mistyped("a numeric aggregate", args)),
        }
        self.count += 1;
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        match self.sum.clone() {
            None => Ok(Datum::Null),
            Some(sum) if self.average => sum.div(&Numeric::from(self.count)).map(Datum::Numeric),
            Some(sum) => Ok(Datum::Numeric(sum)),
        }
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        let count = self.count + later.count;
        self.update(context, &[later.sum.clone().map_or(Datum::Null, Datum::Numeric)])?;
        self.count = count;
        Ok(())
    }
}

/// The aggregate state for floats. The result is `float4` only for `sum(float4)`.
#[derive(Clone, Default)]
struct Floats {
    sum: f64,
    single_sum: f32,
    count: i64,
    average: bool,
    single: bool,
}

impl AggregateState for Floats {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Floats(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if self.count == 0 && !self.average {
            // The identity of addition: a sum of negative zeros keeps its sign, and an average does not.
            self.sum = -0.0;
            self.single_sum = -0.0;
        }
        match &args[0] {
            Datum::Null => return Ok(()),
            Datum::Float4(value) if self.single => {
                let finite = self.single_sum.is_finite() && value.is_finite();
                self.single_sum += value;
                check_overflow(finite, self.single_sum.is_infinite())?;
            }
            other => {
                let value = other.as_f64().ok_or_else(|| mistyped("a float aggregate", args))?;
                let finite = self.sum.is_finite() && value.is_finite();
                self.sum += value;
                check_overflow(finite, self.sum.is_infinite())?;
            }
        }
        self.count += 1;
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(match (self.count, self.single, self.average) {
            (0, ..) => Datum::Null,
            (_, true, _) => Datum::Float4(self.single_sum),
            (count, _, true) => Datum::Float8(self.sum / count as f64),
            (..) => Datum::Float8(self.sum),
        })
    }

    fn resumable(&self) -> bool {
        true
    }
}

pub(super) fn check_overflow(finite_before: bool, infinite_after: bool) -> Result<()> {
    if finite_before && infinite_after {
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    Ok(())
}

#[derive(Clone, Default)]
struct Intervals {
    sum: Option<Interval>,
    count: i64,
    average: bool,
}

impl AggregateState for Intervals {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Intervals(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        match &args[0] {
            Datum::Null => return Ok(()),
            Datum::Interval(value) => {
                self.sum = Some(match &self.sum {
                    Some(sum) => add_intervals(sum, value)?,
                    None => *value,
                });
            }
            _ => return Err(mistyped("an interval aggregate", args)),
        }
        self.count += 1;
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        match self.sum {
            None => Ok(Datum::Null),
            Some(sum) if self.average => divide_interval(&sum, self.count as f64).map(Datum::Interval),
            Some(sum) => Ok(Datum::Interval(sum)),
        }
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        let count = self.count + later.count;
        self.update(context, &[later.sum.map_or(Datum::Null, Datum::Interval)])?;
        self.count = count;
        Ok(())
    }
}

/// The aggregate state of `min` (`wanted` is `Less`) and `max` (`wanted` is `Greater`).
#[derive(Clone)]
struct Extreme {
    best: Datum,
    wanted: Ordering,
}

impl AggregateState for Extreme {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Extreme(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let value = &args[0];
        // Of equal values the last, which matters where they look different: 0 and -0, 1.0 and 1.00. For char(n) the first.
        let replaces = |order: Ordering| order == self.wanted || order.is_eq() && !matches!(value, Datum::Bpchar(_));
        if !value.is_null() && (self.best.is_null() || replaces(value.compare(&self.best))) {
            self.best.assign(value);
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.best.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + self.best.heap_bytes()
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.update(context, std::slice::from_ref(&later.best))
    }
}

/// An aggregate state that folds values of one type into one. The result is NULL if there was no input.
#[derive(Clone)]
struct Fold {
    so_far: Datum,
    fold: fn(&Datum, &Datum) -> Option<Datum>,
}

impl AggregateState for Fold {
    fn to_inline(&self) -> Option<InlineState> {
        Some(InlineState(Inline::Fold(self.clone())))
    }

    #[inline]
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Ok(());
        }
        self.so_far = if self.so_far.is_null() {
            args[0].clone()
        } else {
            (self.fold)(&self.so_far, &args[0]).ok_or_else(|| mistyped("an aggregate", args))?
        };
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.so_far.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.update(context, std::slice::from_ref(&later.so_far))
    }
}

macro_rules! fold {
    ($symbol:tt $($variant:ident)*) => {
        || Box::new(Fold {
            so_far: Datum::Null,
            fold: |left, right| match (left, right) {
                $((Datum::$variant(left), Datum::$variant(right)) => Some(Datum::$variant(left $symbol right)),)*
                _ => None,
            },
        })
    };
}

fn and() -> Box<dyn AggregateState> {
    let fold = |left: &Datum, right: &Datum| match (left, right) {
        (Datum::Bool(left), Datum::Bool(right)) => Some(Datum::Bool(*left && *right)),
        _ => None,
    };
    Box::new(Fold { so_far: Datum::Null, fold })
}

fn or() -> Box<dyn AggregateState> {
    let fold = |left: &Datum, right: &Datum| match (left, right) {
        (Datum::Bool(left), Datum::Bool(right)) => Some(Datum::Bool(*left || *right)),
        _ => None,
    };
    Box::new(Fold { so_far: Datum::Null, fold })
}

fn min() -> Box<dyn AggregateState> {
    Box::new(Extreme { best: Datum::Null, wanted: Ordering::Less })
}

fn max() -> Box<dyn AggregateState> {
    Box::new(Extreme { best: Datum::Null, wanted: Ordering::Greater })
}

macro_rules! table {
    (ordered { $($ordered:expr;)* } bits { $($bits:ident;)* }) => {
        /// The aggregates of this file.
        pub const AGGREGATES: &[AggregateFunction] = &[
            aggregate("count", &[], DataType::INT8, || Box::new(Count::default())),
            aggregate("count", &[DataType::new(BaseType::Any)], DataType::INT8, || Box::new(Count::default())),
            aggregate("sum", &[DataType::INT2], DataType::INT8, || Box::new(SumToInt8::default())),
            aggregate("sum", &[DataType::INT4], DataType::INT8, || Box::new(SumToInt8::default())),
            aggregate("sum", &[DataType::INT8], DataType::NUMERIC, || Box::new(SumToNumeric::default())),
            aggregate("sum", &[DataType::NUMERIC], DataType::NUMERIC, || Box::new(Numerics::default())),
            aggregate("sum", &[DataType::FLOAT4], DataType::FLOAT4, || {
                Box::new(Floats { single: true, ..Floats::default() })
            }),
            aggregate("sum", &[DataType::FLOAT8], DataType::FLOAT8, || Box::new(Floats::default())),
            aggregate("sum", &[DataType::MONEY], DataType::MONEY, || Box::new(SumToMoney::default())),
            aggregate("sum", &[DataType::INTERVAL], DataType::INTERVAL, || Box::new(Intervals::default())),
            aggregate("avg", &[DataType::INT2], DataType::NUMERIC, || Box::new(AverageOfIntegers::default())),
            aggregate("avg", &[DataType::INT4], DataType::NUMERIC, || Box::new(AverageOfIntegers::default())),
            aggregate("avg", &[DataType::INT8], DataType::NUMERIC, || Box::new(AverageOfIntegers::default())),
            aggregate("avg", &[DataType::NUMERIC], DataType::NUMERIC, || {
                Box::new(Numerics { average: true, ..Numerics::default() })
            }),
            aggregate("avg", &[DataType::FLOAT4], DataType::FLOAT8, || {
                Box::new(Floats { average: true, ..Floats::default() })
            }),
            aggregate("avg", &[DataType::FLOAT8], DataType::FLOAT8, || {
                Box::new(Floats { average: true, ..Floats::default() })
            }),
            aggregate("avg", &[DataType::INTERVAL], DataType::INTERVAL, || {
                Box::new(Intervals { average: true, ..Intervals::default() })
            }),
            $(
                aggregate("min", &[$ordered], $ordered, min),
                aggregate("max", &[$ordered], $ordered, max),
            )*
            aggregate("any_value", &[ELEMENT], ELEMENT, || Box::new(First(Datum::Null))),
            aggregate("bool_and", &[DataType::BOOL], DataType::BOOL, and),
            aggregate("every", &[DataType::BOOL], DataType::BOOL, and),
            aggregate("bool_or", &[DataType::BOOL], DataType::BOOL, or),
            $(
                aggregate("bit_and", &[DataType::$bits], DataType::$bits, fold!(& Int2 Int4 Int8)),
                aggregate("bit_or", &[DataType::$bits], DataType::$bits, fold!(| Int2 Int4 Int8)),
                aggregate("bit_xor", &[DataType::$bits], DataType::$bits, fold!(^ Int2 Int4 Int8)),
            )*
        ];
    };
}

table! {
    ordered {
        DataType::INT2; DataType::INT4; DataType::INT8; DataType::FLOAT4; DataType::FLOAT8; DataType::NUMERIC;
        DataType::TEXT; DataType::BPCHAR; DataType::CITEXT; DataType::DATE; DataType::TIME; DataType::TIMESTAMP;
        DataType::TIMESTAMPTZ; DataType::INTERVAL; DataType::OID; DataType::TID; DataType::PG_LSN;
        DataType::TIMETZ; DataType::INET; DataType::MONEY; DataType::BYTEA; DataType::XID8;
        DataType::new(BaseType::AnyArray); DataType::new(BaseType::AnyEnum); DataType::RECORD;
    }
    bits { INT2; INT4; INT8; }
}

const ELEMENT: DataType = DataType::new(BaseType::AnyElement);

/// `any_value`: the first value that is not null.
struct First(Datum);

impl AggregateState for First {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if self.0.is_null() {
            self.0.clone_from(&args[0]);
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.0.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + self.0.heap_bytes()
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.update(context, std::slice::from_ref(&later.0))
    }
}
