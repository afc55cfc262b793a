//! The operations of [steps](super). Each returns the same value as its SQL function, or gives up by returning `None`.

use alluvium_types::ValueRef::{self, Bool, Bpchar, Float, Integer, Null, Numeric, Text};
use alluvium_types::numeric::MAX_SCALE;

use super::Strict;
use crate::expr::Arithmetic;
use crate::expr::like::SimplePattern;

impl Strict {
    #[inline]
    pub(super) fn apply<'a>(self, left: ValueRef<'a>, right: ValueRef<'a>) -> Option<ValueRef<'a>> {
        match (self, left, right) {
            (_, Null, _) | (_, _, Null) => Some(Null),
            (Self::Compare(comparison), ..) => Some(Bool(comparison.holds(left.compare(right)?))),
            (Self::Integer(operation, width), Integer(a), Integer(b)) => {
                operation.on_integers(a, b).filter(|value| width.holds(*value)).map(Integer)
            }
            (Self::Float(operation), Float(a), Float(b)) => operation.on_floats(a, b).map(Float),
            (Self::Numeric(Arithmetic::Multiply), Numeric(a, x), Numeric(b, y)) => {
                Some(Numeric(a.checked_mul(b)?, x.checked_add(y).filter(|scale| *scale <= MAX_SCALE)?))
            }
            (Self::Numeric(operation @ (Arithmetic::Add | Arithmetic::Subtract)), Numeric(a, x), Numeric(b, y)) => {
                let scale = x.max(y);
                let aligned = |mantissa: i64, own: u16| mantissa.checked_mul(10_i64.checked_pow((scale - own).into())?);
                Some(Numeric(operation.on_integers(aligned(a, x)?, aligned(b, y)?)?, scale))
            }
            (Self::Like { negated }, Text(text) | Bpchar(text), pattern) => {
                Some(Bool(SimplePattern::of(pattern)?.matches(text) != negated))
            }
            _ => None,
        }
    }
}

pub(super) fn and<'a>(left: ValueRef<'a>, right: ValueRef<'a>) -> Option<ValueRef<'a>> {
    Some(if matches!(left, Bool(false)) || matches!(right, Bool(true)) { left } else { right })
}

pub(super) fn or<'a>(left: ValueRef<'a>, right: ValueRef<'a>) -> Option<ValueRef<'a>> {
    Some(if matches!(left, Bool(true)) || matches!(right, Bool(false)) { left } else { right })
}

pub(super) fn coalesce<'a>(left: ValueRef<'a>, right: ValueRef<'a>) -> Option<ValueRef<'a>> {
    Some(if left.is_null() { right } else { left })
}

pub(super) fn is_distinct<'a>(left: ValueRef<'a>, right: ValueRef<'a>) -> Option<ValueRef<'a>> {
    let has_null = left.is_null() || right.is_null();
    Some(Bool(if has_null { left.is_null() != right.is_null() } else { left.compare(right)?.is_ne() }))
}

pub(super) fn is_null(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    Some(Bool(value.is_null()))
}

pub(super) fn not(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    if let Bool(value) = value { Some(Bool(!value)) } else { only_null(value) }
}

pub(super) fn integer_to_numeric(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    if let Integer(value) = value { Some(Numeric(value, 0)) } else { only_null(value) }
}

pub(super) fn integer_to_float(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    if let Integer(value) = value { Some(Float(value as f64)) } else { only_null(value) }
}

/// Counts the characters of a text, which are its bytes other than the continuation bytes of UTF-8.
pub(super) fn length(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    let Text(text) = value else { return only_null(value) };
    Some(Integer(text.iter().filter(|byte| **byte & 0xC0 != 0x80).count() as i64))
}

fn only_null(value: ValueRef<'_>) -> Option<ValueRef<'_>> {
    value.is_null().then_some(Null)
}
