//! Values that are written where they will stay.
//!
//! A function that returns a [`Datum`] writes its tag and its payload separately, and the caller then moves it with wider loads.
//! The processor cannot serve such a load from pending stores, and waits for them. Dropping the old value is a call too, although
//! most values own nothing. Loops over rows avoid both costs by overwriting the values of the previous row.

use std::mem;

use crate::{Datum, Numeric, Row, SqlString};

impl Datum {
    /// Returns whether the value is known to own no memory.
    #[inline(always)]
    fn owns_nothing(&self) -> bool {
        use Datum::*;
        matches!(self, Null | Bool(_) | Int2(_) | Int4(_) | Int8(_) | Float4(_) | Float8(_))
            || matches!(self, Date(_) | Time(_) | Timestamp(_) | Timestamptz(_) | Uuid(_) | Enum(_))
    }

    /// Drops the value, and returns its place.
    #[inline(always)]
    pub(super) fn vacate(&mut self) -> Vacancy<'_> {
        if !self.owns_nothing() {
            *self = Datum::Null;
        }
        Vacancy(self)
    }

    /// Replaces the value by a clone of `source`.
    #[inline]
    pub fn assign(&mut self, source: &Datum) {
        let place = self.vacate();
        match source {
            Datum::Null => place.fill(Datum::Null),
            Datum::Bool(value) => place.fill(Datum::Bool(*value)),
            Datum::Int4(value) => place.fill(Datum::Int4(*value)),
            Datum::Int8(value) => place.fill(Datum::Int8(*value)),
            Datum::Float8(value) => place.fill(Datum::Float8(*value)),
            Datum::Date(days) => place.fill(Datum::Date(*days)),
            Datum::Timestamp(us) => place.fill(Datum::Timestamp(*us)),
            Datum::Timestamptz(us) => place.fill(Datum::Timestamptz(*us)),
            Datum::Uuid(bytes) => place.fill(Datum::Uuid(*bytes)),
            Datum::Numeric(value) if let Some((mantissa, scale)) = value.small() => {
                place.fill(Datum::Numeric(Numeric::new(mantissa, scale)));
            }
            Datum::Text(text) => place.fill_with_text().assign(text),
            other => place.fill(other.clone()),
        }
    }
}

/// The place of a value that owns nothing, and can therefore be overwritten without being dropped.
pub(super) struct Vacancy<'a>(&'a mut Datum);

impl<'a> Vacancy<'a> {
    #[inline(always)]
    pub(super) fn fill(self, value: Datum) {
        mem::forget(mem::replace(self.0, value));
    }

    /// Writes an empty text, and returns its string.
    #[inline(always)]
    pub(super) fn fill_with_text(self) -> &'a mut SqlString {
        Vacancy(self.0).fill(Datum::Text(SqlString::EMPTY));
        let Datum::Text(text) = self.0 else { unreachable!("a text has just been written") };
        text
    }
}

/// Truncates a row, or extends it with NULLs.
#[inline(always)]
pub fn set_width(row: &mut Row, width: usize) {
    if row.len() != width {
        row.resize_with(width, || Datum::Null);
    }
}

/// Replaces `out` by clones of the values of `left`, followed by those of `right`.
pub fn assign_joined(left: &[Datum], right: &[Datum], out: &mut Row) {
    set_width(out, left.len() + right.len());
    let (of_left, of_right) = out.split_at_mut(left.len());
    of_left.iter_mut().zip(left).for_each(|(place, value)| place.assign(value));
    of_right.iter_mut().zip(right).for_each(|(place, value)| place.assign(value));
}
