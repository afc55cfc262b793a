//! The conversions that comparisons make between `date`, `timestamp` and `timestamptz`.
//!
//! Unlike casts they cannot fail: a value outside the range of the wider type becomes one that is outside it too, and that compares
//! rightly with all values inside it. The planner makes them explicit where it hashes or sorts the operands of such a comparison. No
//! call by name reaches them, because their results must be neither shown nor stored.

use alluvium_base::error::Result;

use super::mistyped;
use crate::datetime;
use crate::functions::framework::define::scalar;
use crate::functions::{FunctionRef, ScalarFunction, ValueContext};
use crate::{DataType, Datum};

static WIDENINGS: [ScalarFunction; 3] = [
    scalar("compared as timestamp", &[DataType::DATE], DataType::TIMESTAMP, as_timestamp),
    scalar("compared as timestamptz", &[DataType::DATE], DataType::TIMESTAMPTZ, as_timestamptz).stable(),
    scalar("compared as timestamptz", &[DataType::TIMESTAMP], DataType::TIMESTAMPTZ, as_timestamptz).stable(),
];

/// The function that converts a value for a comparison with a wider type. `None` if the types are no such pair.
pub fn widening(from: DataType, to: DataType) -> Option<FunctionRef> {
    let fits = |function: &&ScalarFunction| function.args[0].same_type(from) && function.result.same_type(to);
    WIDENINGS.iter().find(fits).map(FunctionRef::builtin)
}

impl FunctionRef {
    /// Returns whether this function is one of the conversions that [`widening`] returns.
    pub fn is_widening(&self) -> bool {
        WIDENINGS.iter().any(|function| self.is(function))
    }
}

/// Converts two `date`, `timestamp` or `timestamptz` values to a common type.
pub(super) fn common(left: &Datum, right: &Datum, context: &ValueContext) -> Result<(Datum, Datum)> {
    let is_zoned = matches!(left, Datum::Timestamptz(_)) || matches!(right, Datum::Timestamptz(_));
    let convert = if is_zoned { as_timestamptz } else { as_timestamp };
    Ok((convert(context, std::slice::from_ref(left))?, convert(context, std::slice::from_ref(right))?))
}

fn as_timestamp(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    local_time(args).map(Datum::Timestamp)
}

fn as_timestamptz(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    if let [Datum::Timestamptz(instant)] = args {
        return Ok(Datum::Timestamptz(*instant));
    }
    let local = local_time(args)?;
    let is_infinite = datetime::is_infinite(local);
    Ok(Datum::Timestamptz(if is_infinite { local } else { datetime::utc_from_local(&context.time_zone(), local) }))
}

fn local_time(args: &[Datum]) -> Result<i64> {
    match args {
        [Datum::Date(days)] => Ok(datetime::comparable_midnight(*days)),
        [Datum::Timestamp(local)] => Ok(*local),
        _ => Err(mistyped("a comparison of dates", args)),
    }
}
