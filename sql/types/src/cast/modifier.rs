//! Type modifiers: coercion of values to `varchar(n)`, `char(n)`, `numeric(p, s)` and the precision of times.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory;

use crate::datetime::round_to_digits;
use crate::{BaseType, DataType, Datum, IntervalFields, Parts, SqlString};

/// Coerces a value to its type's modifier. An explicit cast truncates text that is too long. An assignment may truncate
/// only blanks, and otherwise fails with 22001.
pub fn apply_modifier(value: Datum, data_type: DataType, explicit: bool) -> Result<Datum> {
    if data_type.modifier < 0 {
        return Ok(value);
    }
    let fitted = fit(value, data_type, explicit)?;
    fitted.poll_if_large().map(|()| fitted)
}

#[inline]
fn fit(value: Datum, data_type: DataType, explicit: bool) -> Result<Datum> {
    let modifier = data_type.modifier;
    match (value, data_type.base) {
        (Datum::Array(array), _) if data_type.array => {
            let element = data_type.element().unwrap_or(data_type);
            let fitted = array.elements.iter().map(|item| apply_modifier(item.clone(), element, explicit));
            Parts::collect(fitted)?.into_array(array.element, array.dimensions.clone())
        }
        (Datum::Text(text), BaseType::Varchar) => {
            Ok(Datum::Text(limit(text, modifier - 4, explicit, "character varying")?))
        }
        (Datum::Bpchar(text), BaseType::Bpchar) => {
            let text = limit(text, modifier - 4, explicit, "character")?;
            Ok(Datum::Bpchar(pad(text, modifier - 4)?))
        }
        (Datum::Numeric(value), BaseType::Numeric) => {
            // A value of the column's scale that is small enough is the common case.
            value.apply_modifier(modifier).map(Datum::Numeric)
        }
        (Datum::Extension(value), _) => value.fit(modifier, explicit),
        (Datum::Timetz(us, west), BaseType::Timetz) => Ok(Datum::Timetz(round_to_digits(us, modifier), west)),
        (Datum::Bits(bits), BaseType::Bit | BaseType::Varbit) => {
            let varying = data_type.base == BaseType::Varbit;
            Ok(Datum::Bits(Arc::new(bits.fit(modifier as u32, varying, explicit)?)))
        }
        (Datum::Time(us), BaseType::Time) => Ok(Datum::Time(round_to_digits(us, modifier))),
        (Datum::Timestamp(us), BaseType::Timestamp) if is_finite(us) => {
            Ok(Datum::Timestamp(round_to_digits(us, modifier)))
        }
        (Datum::Timestamptz(us), BaseType::Timestamptz) if is_finite(us) => {
            Ok(Datum::Timestamptz(round_to_digits(us, modifier)))
        }
        (Datum::Interval(interval), BaseType::Interval) => {
            Ok(Datum::Interval(IntervalFields::of_modifier(modifier).fit(&interval)))
        }
        (value, _) => Ok(value),
    }
}

fn is_finite(timestamp_us: i64) -> bool {
    timestamp_us != i64::MIN && timestamp_us != i64::MAX
}

fn limit(text: SqlString, characters: i32, explicit: bool, type_name: &str) -> Result<SqlString> {
    let limit = characters.max(0) as usize;
    if text.len() <= limit {
        return Ok(text);
    }
    let Some((end, _)) = text.char_indices().nth(limit) else { return Ok(text) };
    if !explicit && text[end..].bytes().any(|byte| byte != b' ') {
        let message = format!("value too long for type {type_name}({characters})");
        return Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message));
    }
    Ok(text[..end].into())
}

/// A block of blanks for padding. Adding blanks one at a time would dominate the cost of loading `char(n)` values.
const BLANKS: &str = "                                                                ";

fn pad(text: SqlString, characters: i32) -> Result<SqlString> {
    let wanted = characters.max(0) as usize;
    let present = if text.is_ascii() { text.len() } else { text.chars().count() };
    if present >= wanted {
        return Ok(text);
    }
    let _reserved = memory::reserve_value(text.len() + wanted - present)?;
    let mut padded = String::with_capacity(text.len() + wanted - present);
    padded.push_str(&text);
    let mut missing = wanted - present;
    while missing > 0 {
        let step = missing.min(BLANKS.len());
        padded.push_str(&BLANKS[..step]);
        missing -= step;
    }
    Ok(padded.into())
}
