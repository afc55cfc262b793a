//! The search of a `timestamp` or `date` key by an instant, as in `created_at > now() - interval '5 minutes'`.
//!
//! [`alluvium_types::place`] widens such a search by a day, because local times are not in the order of their instants where the clocks
//! change. Away from a change, the instant stands for exactly one local time, and a search by that time needs no margin.

use std::time::{Duration, UNIX_EPOCH};

use alluvium_types::datetime::{DAY_US, HOUR_US, local_from_utc};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum};

/// The distance within which a change of the clocks may affect a comparison. Some zones have skipped a whole day.
const REACH_US: i64 = DAY_US + HOUR_US;
/// The start of 1970 as a timestamp.
const UNIX_EPOCH_US: i64 = -10_957 * DAY_US;

/// Returns the local time that compares with all values of the type `key` as the instant `value` does. Returns `None` for other
/// types, near a change of the clocks, and outside the years from 1970 to 9999.
pub fn equivalent_local_time(value: &Datum, key: DataType, eval: &EvalContext) -> Option<Datum> {
    let (Datum::Timestamptz(instant), BaseType::Date | BaseType::Timestamp) = (value, key.base) else { return None };
    let shifted = |by_us: i64| {
        let unix_us = u64::try_from(instant.checked_add(by_us - UNIX_EPOCH_US)?).ok()?;
        UNIX_EPOCH.checked_add(Duration::from_micros(unix_us))?.try_into().ok()
    };
    let start = shifted(-REACH_US)?;
    let end = shifted(REACH_US)?;
    let zone = eval.time_zone();
    let is_steady = zone.following(start).next().is_none_or(|change| change.timestamp() > end);
    is_steady.then(|| Datum::Timestamp(local_from_utc(&zone, *instant)))
}
