//! Comparison of values, with fast paths for the common representations.

use std::cmp::Ordering;

use alluvium_base::error::Result;
use alluvium_base::supervision;
use alluvium_types::Datum;

/// Order of two values that are not NULL and of one type; integers may differ in width.
#[inline]
pub(crate) fn compare(a: &Datum, b: &Datum) -> Ordering {
    match (a, b) {
        (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => a.cmp(b),
        (Datum::Int8(a), Datum::Int8(b))
        | (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::Timestamptz(a), Datum::Timestamptz(b)) => a.cmp(b),
        (Datum::Text(a), Datum::Text(b)) => a.as_bytes().cmp(b.as_bytes()),
        _ => a.compare(b),
    }
}

/// Compares two values like [`compare`], and checks for interrupts. An expression can have any number of terms, and
/// each may read a large value.
#[inline]
pub(crate) fn compare_polled(a: &Datum, b: &Datum) -> Result<Ordering> {
    match (a, b) {
        (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => Ok(a.cmp(b)),
        (Datum::Int8(a), Datum::Int8(b)) => Ok(a.cmp(b)),
        _ => supervision::poll().map(|()| compare(a, b)),
    }
}
