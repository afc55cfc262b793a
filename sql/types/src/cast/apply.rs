//! Execution of casts.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{CastContext, apply_modifier, cast_context};
use crate::datetime::{
    DAY_US, HOUR_US, MAX_TIMESTAMP_US, MIN_TIMESTAMP_US, local_from_utc, offset_at, timestamp_from_parts,
    utc_from_local,
};
use crate::functions::ValueContext;
use crate::json::Json;
use crate::{BaseType, BitString, DataType, Datum, Interval, Numeric, Parts, SqlString, json, text};

/// Converts a value to another type and applies that type's modifier. `explicit` is set for CAST syntax, which
/// truncates text that is too long. NULL stays NULL.
pub fn cast(value: &Datum, from: DataType, to: DataType, explicit: bool, context: &ValueContext) -> Result<Datum> {
    if value.is_null() {
        return Ok(Datum::Null);
    }
    let converted = if from.same_type(to) { value.clone() } else { convert(value, from, to, explicit, context)? };
    converted.check_limits()?;
    value.poll_if_large()?;
    converted.poll_if_large()?;
    if to.modifier < 0 || from == to { Ok(converted) } else { apply_modifier(converted, to, explicit) }
}

#[cold]
fn out_of_range(to: DataType) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{} out of range", to.builtin_name()))
}

fn convert(value: &Datum, from: DataType, to: DataType, explicit: bool, context: &ValueContext) -> Result<Datum> {
    use BaseType as B;
    if (from.array || from.is_vector()) && to.array {
        let Datum::Array(array) = value else { return Err(cannot_cast(from, to)) };
        let source = from.element().unwrap_or(from);
        let target = to.element().unwrap_or(to);
        let elements = array.elements.iter().map(|item| cast(item, source, target.bare(), explicit, context));
        return Parts::collect(elements)?.into_array(target, array.dimensions.clone());
    }
    if let (Datum::Array(array), true) = (value, from.array && to.is_vector()) {
        if array.dimensions.len() > 1 || array.elements.iter().any(Datum::is_null) {
            let message = format!("array is not a valid {}", to.builtin_name());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        return Ok(Parts::concat([&array.elements[..]])?.into_vector(array.element));
    }
    if let Some(cast) = crate::extension::Cast::of_array(from, to) {
        return (cast.convert)(value);
    }
    if from.array || to.array || from.base == B::Unknown {
        return through_text(value, from, to, context);
    }
    if let (Datum::Record(record), B::Record) = (value, to.base) {
        if context.is_inherited_row(from, to) {
            return super::record::inherited_part(record, to, context);
        }
        return if to.custom == 0 { Ok(value.clone()) } else { super::record::convert(record, to, explicit, context) };
    }
    if let Some(cast) = crate::extension::Cast::find(from.base, to.base) {
        return (cast.convert)(value);
    }
    match to.base {
        B::Int2 | B::Int4 | B::Int8 => to_integer(value, from, to, context),
        B::Float4 => match to_number(value, from) {
            // The digits are rounded once. A double in between could fall exactly halfway between two reals.
            Some(Datum::Numeric(number)) => text::parse_float4(&number.to_string()).map(Datum::Float4),
            Some(Datum::Float8(number)) => narrow(number),
            Some(number) => number.as_i64().map(|n| Datum::Float4(n as f32)).ok_or_else(|| cannot_cast(from, to)),
            None => from_json_or_text(value, from, to, context),
        },
        B::Float8 => match to_number(value, from) {
            Some(Datum::Numeric(number)) => {
                let double = number.to_f64();
                if number.is_finite() && (double.is_infinite() || double == 0.0 && !number.is_zero()) {
                    let message = format!("\"{number}\" is out of range for type double precision");
                    return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
                }
                Ok(Datum::Float8(double))
            }
            Some(number) => number.as_f64().map(Datum::Float8).ok_or_else(|| cannot_cast(from, to)),
            None => from_json_or_text(value, from, to, context),
        },
        B::Numeric => match value {
            Datum::Float4(value) => Ok(Datum::Numeric(Numeric::from_f32(*value))),
            Datum::Float8(value) => Ok(Datum::Numeric(Numeric::from_f64(*value))),
            Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => {
                value.as_numeric().map(Datum::Numeric).ok_or_else(|| cannot_cast(from, to))
            }
            Datum::Money(cents) => Ok(Datum::Numeric(Numeric::new((*cents).into(), 2))),
            _ => from_json_or_text(value, from, to, context),
        },
        B::Bytea => match value {
            Datum::Int2(number) => Ok(Datum::Bytea(number.to_be_bytes().to_vec().into())),
            Datum::Int4(number) => Ok(Datum::Bytea(number.to_be_bytes().to_vec().into())),
            Datum::Int8(number) => Ok(Datum::Bytea(number.to_be_bytes().to_vec().into())),
            _ => through_text(value, from, to, context),
        },
        B::Bool => match value {
            Datum::Int4(value) => Ok(Datum::Bool(*value != 0)),
            _ => from_json_or_text(value, from, to, context),
        },
        B::Text | B::Varchar | B::Bpchar | B::Citext | B::Name | B::InternalChar => to_string(value, from, to, context),
        B::Timetz => match value {
            Datum::Time(us) => {
                let now = context.transaction_timestamp_us;
                Ok(Datum::Timetz(*us, -offset_at(&context.time_zone(), now)))
            }
            Datum::Timestamptz(us) if *us != i64::MIN && *us != i64::MAX => {
                let local = local_from_utc(&context.time_zone(), *us);
                Ok(Datum::Timetz(local.rem_euclid(DAY_US), -offset_at(&context.time_zone(), *us)))
            }
            Datum::Timestamptz(_) => Ok(Datum::Null),
            _ => through_text(value, from, to, context),
        },
        B::Money => match value.as_numeric() {
            Some(amount) => {
                let cents = Datum::Numeric(amount.mul(&Numeric::from(100))?);
                let cents = to_integer(&cents, DataType::NUMERIC, DataType::INT8, context)?;
                cents.as_i64().map(Datum::Money).ok_or_else(|| cannot_cast(from, to))
            }
            None => through_text(value, from, to, context),
        },
        B::Inet | B::Cidr => match value {
            Datum::Inet(address) if to.base == B::Cidr => Ok(Datum::Inet(Arc::new(address.network()))),
            Datum::Inet(_) => Ok(value.clone()),
            _ => through_text(value, from, to, context),
        },
        B::Bit | B::Varbit => match value {
            Datum::Bits(_) => Ok(value.clone()),
            Datum::Int4(_) | Datum::Int8(_) => {
                let number = value.as_i64().unwrap_or_default();
                Ok(Datum::Bits(Arc::new(BitString::from_integer(number, to.modifier.max(1) as u32))))
            }
            _ => through_text(value, from, to, context),
        },
        B::Oid
        | B::Regproc
        | B::Regprocedure
        | B::Regoper
        | B::Regoperator
        | B::Regclass
        | B::Regtype
        | B::Regnamespace
        | B::Regrole
        | B::Regconfig
        | B::Regdictionary => match value {
            Datum::Oid(_) => Ok(value.clone()),
            Datum::Int2(value) => Ok(Datum::Oid(i32::from(*value) as u32)),
            Datum::Int4(value) => Ok(Datum::Oid(*value as u32)),
            Datum::Int8(value) => u32::try_from(*value)
                .map(Datum::Oid)
                .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "OID out of range")),
            // This cast takes only names, whereas the input function would read these texts as OIDs.
            Datum::Text(name)
                if matches!((from.base, to.base), (B::Text | B::Varchar, B::Regclass))
                    && (&**name == "-" || !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit())) =>
            {
                text::parse(&text::quote_identifier(name), to.bare(), context)
            }
            _ => through_text(value, from, to, context),
        },
        B::Date | B::Time | B::Timestamp | B::Timestamptz | B::Interval => to_time(value, from, to, context),
        B::Json => match value {
            Datum::Jsonb(document) => {
                let mut text = String::new();
                json::format(document.root(), &mut text)?;
                Ok(Datum::Json(text.into()))
            }
            _ => through_text(value, from, to, context),
        },
        // An hstore is an object already.
        B::Jsonb if matches!(value, Datum::Jsonb(_)) => Ok(value.clone()),
        B::Multirange if from.base == B::Range => match context.range_types(to)?.range.same_type(from) {
            true => Ok(value.clone()),
            false => {
                let message = format!("cannot cast type {} to {}", from.name(context), to.name(context));
                Err(SqlError::new(SqlState::CANNOT_COERCE, message))
            }
        },
        base if base.range_of_multirange() == Some(from.base) => Ok(value.clone()),
        B::Any | B::AnyElement | B::AnyCompatible => Ok(value.clone()),
        _ => through_text(value, from, to, context),
    }
}

/// Creates error 42846 for a cast that does not exist.
pub(super) fn cannot_cast(from: DataType, to: DataType) -> SqlError {
    SqlError::new(SqlState::CANNOT_COERCE, format!("cannot cast type {} to {}", from.builtin_name(), to.builtin_name()))
}

fn through_text(value: &Datum, from: DataType, to: DataType, context: &ValueContext) -> Result<Datum> {
    let known = from.same_type(to) || from.is_unknown() || cast_context(from, to) <= Some(CastContext::Explicit);
    if !known || cast_context(from, to).is_none() && !from.is_unknown() {
        return Err(cannot_cast(from, to));
    }
    match value.as_str() {
        Some(text) => text::parse(text, to.bare(), context),
        None => text::parse(&text::to_string(value, from, context)?, to.bare(), context),
    }
}

/// The number in a value of a numeric type.
fn to_number(value: &Datum, from: DataType) -> Option<Datum> {
    match (value, from.base) {
        (Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Float8(_) | Datum::Numeric(_), _) => {
            Some(value.clone())
        }
        (Datum::Float4(value), _) => Some(Datum::Float8((*value).into())),
        _ => None,
    }
}

/// Converts a double to a real. Fails with 22003 if the value would overflow to infinity or underflow to zero.
fn narrow(double: f64) -> Result<Datum> {
    let single = double as f32;
    let problem = match () {
        () if single.is_infinite() && double.is_finite() => "overflow",
        () if single == 0.0 && double != 0.0 => "underflow",
        () => return Ok(Datum::Float4(single)),
    };
    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {problem}")))
}

fn to_integer(value: &Datum, from: DataType, to: DataType, context: &ValueContext) -> Result<Datum> {
    let whole = match value {
        Datum::Float4(value) => float_to_i64((*value).into(), to)?,
        Datum::Float8(value) => float_to_i64(*value, to)?,
        Datum::Numeric(value) => {
            if !value.is_finite() {
                let what = if value.is_nan() { "NaN" } else { "infinity" };
                let message = format!("cannot convert {what} to {}", to.builtin_name());
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            value.to_i64().ok_or_else(|| out_of_range(to))?
        }
        Datum::Bool(value) => i64::from(*value),
        Datum::Text(text) if from.base == BaseType::InternalChar => {
            text.chars().next().map_or(0, |c| c as u32 as u8 as i8).into()
        }
        Datum::Oid(oid) if to.base == BaseType::Int4 => i64::from(*oid as i32),
        Datum::Bytea(bytes) => {
            let width = to.base.info().length as usize;
            if bytes.len() > width {
                return Err(out_of_range(to));
            }
            // Only a value of the full width can be negative.
            let sign = if bytes.len() == width && bytes[0] >= 0x80 { -1 } else { 0 };
            bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte))
        }
        Datum::Bits(bits) => {
            let width = if to.base == BaseType::Int4 { 32 } else { 64 };
            let number = bits.to_integer(width).ok_or_else(|| out_of_range(to))?;
            if width == 32 { i64::from(number as u32 as i32) } else { number as i64 }
        }
        other => match other.as_i64() {
            Some(value) => value,
            None => return from_json_or_text(value, from, to, context),
        },
    };
    match to.base {
        BaseType::Int2 => i16::try_from(whole).map(Datum::Int2).map_err(|_| out_of_range(to)),
        BaseType::Int4 => i32::try_from(whole).map(Datum::Int4).map_err(|_| out_of_range(to)),
        _ => Ok(Datum::Int8(whole)),
    }
}

/// Rounds halves to even, as rint does.
fn float_to_i64(value: f64, to: DataType) -> Result<i64> {
    let rounded = value.round_ties_even();
    // 2^63 itself is out; every double below it fits.
    if rounded.is_nan() || !(-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&rounded) {
        return Err(out_of_range(to));
    }
    Ok(rounded as i64)
}

/// Casts a jsonb scalar directly, and any other value through its text representation.
fn from_json_or_text(value: &Datum, from: DataType, to: DataType, context: &ValueContext) -> Result<Datum> {
    let Datum::Jsonb(document) = value else { return through_text(value, from, to, context) };
    let kind = match (document.root().read()?, to.base) {
        (Json::Bool(value), BaseType::Bool) => return Ok(Datum::Bool(value)),
        (Json::Number(number), target) if target != BaseType::Bool => {
            let number = Datum::Numeric(json::to_numeric(number));
            return cast(&number, DataType::NUMERIC, to.bare(), true, context);
        }
        (Json::Null, _) => return Ok(Datum::Null),
        (Json::Bool(_), _) => "boolean",
        (Json::Number(_), _) => "numeric",
        (Json::String(_), _) => "string",
        (Json::Array(_), _) => "array",
        (Json::Object(_), _) => "object",
    };
    let message = format!("cannot cast jsonb {kind} to type {}", to.builtin_name());
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

fn to_string(value: &Datum, from: DataType, to: DataType, context: &ValueContext) -> Result<Datum> {
    let text: SqlString = match value {
        // char(n) loses its padding, but not on the way to char(n).
        Datum::Bpchar(text) if to.base != BaseType::Bpchar => text.trim_end_matches(' ').into(),
        Datum::Text(text) if from.base == BaseType::InternalChar && to.base != from.base && !text.is_ascii() => {
            text::to_string(value, from, context)?.into()
        }
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => text.clone(),
        Datum::Bool(_) if to.base == BaseType::Name => text::to_string(value, from, context)?.into(),
        Datum::Bool(value) => if *value { "true" } else { "false" }.into(),
        Datum::Int4(value) if to.base == BaseType::InternalChar => {
            let code = i8::try_from(*value)
                .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"char\" out of range"))?;
            if code == 0 { "".into() } else { char::from(code as u8).to_string().into() }
        }
        // The prefix is always written here, unlike in output.
        Datum::Inet(address) => {
            let mut out = String::new();
            address.format(true, &mut out);
            out.into()
        }
        _ => context.scratch.build(|out| text::format(value, from, context, out))?,
    };
    Ok(match to.base {
        BaseType::Bpchar => Datum::Bpchar(text),
        BaseType::Citext => Datum::Citext(text),
        BaseType::Name => Datum::Text(text::truncate_name(&text).into()),
        BaseType::InternalChar if !matches!(value, Datum::Int4(_)) && from.base != to.base => {
            Datum::Text(text::single_character(&text).into())
        }
        _ => Datum::Text(text),
    })
}

fn timestamp_out_of_range() -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range")
}

fn to_time(value: &Datum, from: DataType, to: DataType, context: &ValueContext) -> Result<Datum> {
    use BaseType as B;
    let zone = &context.time_zone();
    let is_finite = |us: i64| us != i64::MIN && us != i64::MAX;
    let in_range = |us: i64| match us {
        MIN_TIMESTAMP_US..=MAX_TIMESTAMP_US => Ok(us),
        _ => Err(timestamp_out_of_range()),
    };
    let local = |us: i64| if is_finite(us) { local_from_utc(zone, us) } else { us };
    let utc = |us: i64| if is_finite(us) { in_range(utc_from_local(zone, us)) } else { Ok(us) };
    let midnight = |days: i32| match days {
        i32::MIN => Ok(i64::MIN),
        i32::MAX => Ok(i64::MAX),
        days => timestamp_from_parts(days.into(), 0)
            .ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp")),
    };
    let day_of = |us: i64| match us {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        us => us.div_euclid(DAY_US) as i32,
    };
    Ok(match (value, to.base) {
        (Datum::Date(days), B::Timestamp) => Datum::Timestamp(midnight(*days)?),
        (Datum::Date(days), B::Timestamptz) => Datum::Timestamptz(utc(midnight(*days)?)?),
        (Datum::Timestamp(us), B::Timestamptz) => Datum::Timestamptz(utc(*us)?),
        (Datum::Timestamp(us), B::Date) => Datum::Date(day_of(*us)),
        (Datum::Timestamp(us), B::Time) if is_finite(*us) => Datum::Time(us.rem_euclid(DAY_US)),
        (Datum::Timestamptz(us), B::Timestamp) => Datum::Timestamp(local(*us)),
        (Datum::Timestamptz(us), B::Date) => Datum::Date(day_of(local(*us))),
        (Datum::Timestamptz(us), B::Time) if is_finite(*us) => Datum::Time(local(*us).rem_euclid(DAY_US)),
        (Datum::Timestamp(_) | Datum::Timestamptz(_), B::Time) => Datum::Null,
        (Datum::Time(us), B::Interval) => Datum::Interval(Interval { months: 0, days: 0, microseconds: *us }),
        (Datum::Timetz(us, _), B::Time) => Datum::Time(*us),
        (Datum::Interval(interval), B::Time) if !interval.is_finite() => {
            return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "cannot convert infinite interval to time"));
        }
        (Datum::Interval(interval), B::Time) => Datum::Time(interval.microseconds.rem_euclid(24 * HOUR_US)),
        _ => return through_text(value, from, to, context),
    })
}
