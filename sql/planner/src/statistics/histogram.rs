//! The position of a value in a histogram, or beyond its end.

use alluvium_types::Datum;

/// The number of bytes of a string that are considered after the common prefix of the two bounds.
const BYTES: usize = 8;

/// The share of a histogram that lies below a value.
pub(super) fn part_below(histogram: &[Datum], value: &Datum) -> f64 {
    match histogram.partition_point(|bound| bound < value) {
        0 => 0.0,
        at if at == histogram.len() => 1.0,
        at => {
            let inside = part_of_bucket(&histogram[at - 1], &histogram[at], value);
            (at as f64 - 1.0 + inside) / (histogram.len() - 1) as f64
        }
    }
}

/// The share by which a histogram would have to grow, at the density of its last bucket, to reach a value.
pub(super) fn part_beyond(histogram: &[Datum], value: &Datum) -> Option<f64> {
    let [.., low, high] = histogram else { return None };
    let low = number(low)?;
    let high = number(high)?;
    let value = number(value).filter(|_| may_rise(value))?;
    (value > high && high > low).then(|| (value - high) / (high - low) / (histogram.len() - 1) as f64)
}

/// Whether a value is of a type whose columns often rise with each new row.
pub(super) fn may_rise(value: &Datum) -> bool {
    matches!(value, Datum::Int4(_) | Datum::Int8(_) | Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_))
}

/// Returns the relative position of a value between `low` and `high`, from 0 to 1. Returns 0.5 if the type has no
/// notion of distance.
pub fn part_of_bucket(low: &Datum, high: &Datum, value: &Datum) -> f64 {
    let numbers = match (low, high, value) {
        (Datum::Uuid(low), Datum::Uuid(high), Datum::Uuid(value)) => Some(of_bytes(low, high, value)),
        (Datum::Bytea(low), Datum::Bytea(high), Datum::Bytea(value)) => Some(of_bytes(low, high, value)),
        _ => match (low.as_str(), high.as_str(), value.as_str()) {
            (Some(low), Some(high), Some(value)) => Some(of_bytes(low.as_bytes(), high.as_bytes(), value.as_bytes())),
            _ => number(low).zip(number(high)).zip(number(value)).map(|((low, high), value)| [low, high, value]),
        },
    };
    match numbers {
        Some([low, high, value]) if high > low => ((value - low) / (high - low)).clamp(0.0, 1.0),
        _ => 0.5,
    }
}

fn number(value: &Datum) -> Option<f64> {
    match value {
        Datum::Date(days) => Some(f64::from(*days)),
        Datum::Time(micros) | Datum::Timestamp(micros) | Datum::Timestamptz(micros) => Some(*micros as f64),
        Datum::PgLsn(lsn) => Some(*lsn as f64),
        value => value.as_f64(),
    }
}

/// Converts two histogram bounds and a value from strings to base-256 fractions, after removing the bounds' common
/// prefix.
fn of_bytes(low: &[u8], high: &[u8], value: &[u8]) -> [f64; 3] {
    let common = low.iter().zip(high).take_while(|(a, b)| a == b).count();
    [low, high, value].map(|text| {
        let text = text.get(common..).unwrap_or_default();
        text.iter().take(BYTES).rev().fold(0.0, |fraction, byte| (fraction + f64::from(*byte)) / 256.0)
    })
}
