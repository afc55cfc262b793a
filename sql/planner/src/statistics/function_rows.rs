//! The estimated rows of set-returning functions.

use alluvium_types::Datum;
use alluvium_types::functions::{Intrinsic, TableFunctionRef};

use super::known_values::KnownValues;
use crate::Planner;
use crate::logical::scalar::Scalar;
use crate::paths::cost;

/// The upper limit of a function's row estimate. Larger estimates change no plan, and their products could overflow.
const MAX_ROWS: f64 = 1e15;

impl Planner<'_> {
    /// The rows of one call: the ROWS of a routine, or the length of a series whose arguments are known.
    pub(crate) fn function_rows(&self, function: &TableFunctionRef, args: &[Scalar]) -> f64 {
        let rows = match function.as_routine() {
            Some(call) => self.context.catalog.function(call.oid).map(|defined| f64::from(defined.rows)),
            None if function.intrinsic() == Some(Intrinsic::Series) => self.known_values().series_rows(args),
            None => None,
        };
        rows.map_or(cost::FUNCTION_ROWS, |rows| rows.clamp(1.0, MAX_ROWS))
    }
}

impl KnownValues<'_> {
    /// The rows of `generate_series`.
    pub fn series_rows(self, args: &[Scalar]) -> Option<f64> {
        let values = self.of_all(args)?;
        if values.iter().any(Datum::is_null) {
            return Some(0.0);
        }
        let start = position(values.first()?)?;
        let stop = position(values.get(1)?)?;
        let steps = (stop - start) / values.get(2).map_or(Some(1.0), position)?;
        steps.is_finite().then(|| steps.floor() + 1.0)
    }
}

/// Converts a value to a float for estimates. Finite timestamps and intervals are converted to microseconds.
fn position(value: &Datum) -> Option<f64> {
    match value {
        Datum::Timestamp(us) | Datum::Timestamptz(us) => (!matches!(*us, i64::MIN | i64::MAX)).then_some(*us as f64),
        Datum::Interval(interval) => Some(interval.span_us() as f64),
        number => number.as_f64(),
    }
}
