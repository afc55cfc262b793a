//! Values as search keys over a column of another type of their family: `int_column = 5::bigint`,
//! `date_column < now()`.
//!
//! An index holds the column's own type, so a search finds out where the value stands among the column's values:
//! at one of them, between two, or beyond all. Equality with a value between two finds nothing, and so does one that
//! the column's type cannot hold: neither is an error.

use crate::datetime::{self, DAY_US};
use crate::functions::ValueContext;
use crate::{BaseType, DataType, Datum};

/// Where a value stands in the order of a column's values.
#[derive(Clone, Debug)]
pub enum Place {
    /// The value is below all values of the column.
    First,
    /// The value equals this column value.
    At(Datum),
    /// The value lies between this column value and the next.
    Above(Datum),
    /// The value lies between this column value and the previous one.
    Below(Datum),
    /// The value is above all values of the column.
    Last,
}

/// How well a search by a value of another type answers a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchFit {
    /// The search finds exactly the rows for which the comparison is true.
    Exact,
    /// The search may find additional rows, so the comparison must be rechecked.
    Loose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SearchEnd {
    Equal,
    Lower,
    Upper,
}

fn is_integer(base: BaseType) -> bool {
    matches!(base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8)
}

fn is_text(base: BaseType) -> bool {
    matches!(base, BaseType::Text | BaseType::Varchar | BaseType::Name)
}

fn is_oid(base: BaseType) -> bool {
    use BaseType::{Oid, Regclass, Regnamespace, Regproc, Regrole, Regtype};
    matches!(base, Oid | Regclass | Regnamespace | Regproc | Regrole | Regtype)
}

/// Whether an index over a column can be searched by values of a type that the column is compared with.
pub fn search_fit(column: DataType, value: DataType) -> Option<SearchFit> {
    use BaseType::{Bpchar, Date, Float4, Float8, Int8, Numeric, Timestamp, Timestamptz};
    if column.same_type(value) {
        return Some(SearchFit::Exact);
    }
    if column.array || value.array {
        return None;
    }
    let exact = match (column.base, value.base) {
        (a, b) if is_integer(a) && is_integer(b) || is_text(a) && is_text(b) || is_oid(a) && is_oid(b) => true,
        (a, Numeric) if is_integer(a) => true,
        // A bigint loses digits where it is compared as a double.
        (a, Float4 | Float8) if is_integer(a) && a != Int8 => true,
        (Float4, Float8) | (Float8, Float4) => true,
        (BaseType::Cidr | BaseType::Inet, BaseType::Cidr | BaseType::Inet) => true,
        (Bpchar, b) if is_text(b) => true,
        (Date, Timestamp) | (Timestamp | Timestamptz, Date) | (Timestamptz, Timestamp) => true,
        (Date | Timestamp, Timestamptz) => false,
        _ => return None,
    };
    Some(if exact { SearchFit::Exact } else { SearchFit::Loose })
}

/// Locates a non-NULL value in the order of a column's values. [`search_fit`] must not return `None` for the two types.
pub fn place(value: &Datum, column: DataType, end: SearchEnd, eval: &ValueContext) -> Place {
    use Datum::{Date, Float4, Float8, Int2, Int4, Int8, Numeric, Timestamp, Timestamptz};
    if column.array {
        return Place::At(value.clone());
    }
    match (column.base, value) {
        (BaseType::Int2, Int2(_)) | (BaseType::Int4, Int4(_)) | (BaseType::Int8, Int8(_)) => Place::At(value.clone()),
        (base, Int2(_) | Int4(_) | Int8(_)) if is_integer(base) => {
            among_integers(value.as_i64().unwrap_or_default(), true, base)
        }
        (base, Numeric(number)) if is_integer(base) => {
            let floor = number.floor();
            match floor.to_i64() {
                Some(whole) => among_integers(whole, floor == *number, base),
                None if number.signum() < 0 => Place::First,
                None => Place::Last,
            }
        }
        (base, Float4(_) | Float8(_)) if is_integer(base) => {
            let number = value.as_f64().unwrap_or_default();
            match number.floor() {
                _ if number.is_nan() => Place::Last,
                floor if floor < -9.0e18 => Place::First,
                floor if floor > 9.0e18 => Place::Last,
                floor => among_integers(floor as i64, floor == number, base),
            }
        }
        (BaseType::Float8, Float4(number)) => Place::At(Float8((*number).into())),
        (BaseType::Float4, Float8(number)) => {
            let near = *number as f32;
            match crate::compare_floats(near.into(), *number) {
                std::cmp::Ordering::Equal => Place::At(Float4(near)),
                std::cmp::Ordering::Less => Place::Above(Float4(near)),
                std::cmp::Ordering::Greater => Place::Below(Float4(near)),
            }
        }
        (BaseType::Timestamp, Date(_)) => Place::At(Timestamp(midnight(value))),
        (BaseType::Timestamptz, Date(_) | Timestamp(_)) => Place::At(Timestamptz(utc(midnight(value), eval))),
        (BaseType::Date, Timestamp(local)) => among_dates(*local),
        (BaseType::Date | BaseType::Timestamp, Timestamptz(instant)) => {
            let local = if datetime::is_infinite(*instant) {
                *instant
            } else {
                datetime::local_from_utc(&eval.time_zone(), *instant)
            };
            // Where clocks are set back or forward, local times are not in the order of their instants: a range is
            // searched with a day to spare.
            let local = match end {
                SearchEnd::Lower if !datetime::is_infinite(local) => local.saturating_sub(DAY_US),
                SearchEnd::Upper if !datetime::is_infinite(local) => local.saturating_add(DAY_US),
                _ => local,
            };
            match column.base {
                BaseType::Date => among_dates(local),
                _ => Place::At(Timestamp(local)),
            }
        }
        _ => Place::At(value.clone()),
    }
}

/// Locates a number among the values of an integer type. The number is `whole` if `exact`, and otherwise lies between
/// `whole` and the next integer.
fn among_integers(whole: i64, exact: bool, base: BaseType) -> Place {
    let (value, least) = match base {
        BaseType::Int2 => (i16::try_from(whole).ok().map(Datum::Int2), i64::from(i16::MIN)),
        BaseType::Int4 => (i32::try_from(whole).ok().map(Datum::Int4), i64::from(i32::MIN)),
        _ => (Some(Datum::Int8(whole)), i64::MIN),
    };
    match value {
        Some(value) if exact => Place::At(value),
        Some(value) => Place::Above(value),
        None if whole < least => Place::First,
        None => Place::Last,
    }
}

fn among_dates(local: i64) -> Place {
    if datetime::is_infinite(local) {
        return Place::At(Datum::Date(if local < 0 { i32::MIN } else { i32::MAX }));
    }
    let days = local.div_euclid(DAY_US) as i32;
    if local.rem_euclid(DAY_US) == 0 { Place::At(Datum::Date(days)) } else { Place::Above(Datum::Date(days)) }
}

/// A date or timestamp as a local time.
fn midnight(value: &Datum) -> i64 {
    match value {
        Datum::Date(days) => datetime::comparable_midnight(*days),
        Datum::Timestamp(local) => *local,
        _ => 0,
    }
}

fn utc(local: i64, eval: &ValueContext) -> i64 {
    if datetime::is_infinite(local) { local } else { datetime::utc_from_local(&eval.time_zone(), local) }
}

#[cfg(test)]
#[path = "search_key_tests.rs"]
mod tests;
