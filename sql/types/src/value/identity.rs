//! Identity of values, which is stricter than equality: `1.0` and `1.00`, or `1 month` and `30 days`, are equal but give different
//! results in further computations. Caches and shortcuts may replace a value only by an identical one.

use std::mem::discriminant;
use std::ops::Bound;

use crate::Datum;

impl Datum {
    /// Whether no function can tell two values apart. NULL is identical to NULL. Identical values are equal and hash alike.
    pub fn is_identical(&self, other: &Self) -> bool {
        use Datum::*;
        match (self, other) {
            (Float4(a), Float4(b)) => a.to_bits() == b.to_bits(),
            (Float8(a), Float8(b)) => a.to_bits() == b.to_bits(),
            (Numeric(a), Numeric(b)) => a.scale() == b.scale() && a == b,
            (Bpchar(a), Bpchar(b)) | (Citext(a), Citext(b)) => a == b,
            (Interval(a), Interval(b)) => a == b,
            (Collated(a), Collated(b)) => a.key == b.key && (a.rule.is_some() || a.value.is_identical(&b.value)),
            (Extension(a), Extension(b)) => a.of.info.base == b.of.info.base && a.bytes == b.bytes,
            // Numbers in a document are compared by their digits.
            (Jsonb(a), Jsonb(b)) => a == b,
            (Range(a), Range(b)) => {
                let mut spans = a.spans.iter().zip(&b.spans);
                a.spans.len() == b.spans.len()
                    && spans.all(|(a, b)| bounds_identical(&a.lower, &b.lower) && bounds_identical(&a.upper, &b.upper))
            }
            (Array(a), Array(b)) => a.dimensions == b.dimensions && rows_identical(&a.elements, &b.elements),
            (Record(a), Record(b)) => a.row_type == b.row_type && rows_identical(&a.values, &b.values),
            _ => discriminant(self) == discriminant(other) && self == other,
        }
    }
}

/// Whether two lists hold identical values.
pub(crate) fn rows_identical(a: &[Datum], b: &[Datum]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_identical(b))
}

fn bounds_identical(a: &Bound<Datum>, b: &Bound<Datum>) -> bool {
    match (a, b) {
        (Bound::Included(a), Bound::Included(b)) | (Bound::Excluded(a), Bound::Excluded(b)) => a.is_identical(b),
        (Bound::Unbounded, Bound::Unbounded) => true,
        _ => false,
    }
}
