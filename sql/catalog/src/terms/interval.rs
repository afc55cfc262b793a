//! Terms of ranges and networks, which are searched by overlap.
//!
//! Bounds are mapped to 64-bit ordinals that keep their order, though not strictly. An interval's term is its length class and
//! its lower end. The class limits how far before another an overlapping interval can begin, so a search reads one range of terms
//! for each class.
//!
//! ```text
//! class u8: the number of hexadecimal digits of the length · lower end u64, big-endian
//! ```

use std::ops::Bound;

use alluvium_types::Datum;

use super::{Term, TermSearch};

/// The inverted index term of an empty range.
pub(super) const EMPTY: [u8; 1] = [u8::MAX];

/// The bounds of a range or network value, mapped to order-preserving integers (ordinals).
#[derive(Clone, Copy)]
pub(super) struct Interval(u64, u64);

/// Maps a bound to a 64-bit ordinal that preserves its order. Returns `None` for a type without ordinals, whose values
/// are treated as spanning everything.
fn ordinal(value: &Datum) -> Option<u64> {
    let signed = |number: i64| number.cast_unsigned() ^ 1 << 63;
    match value {
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => value.as_i64().map(signed),
        Datum::Date(days) => Some(signed((*days).into())),
        Datum::Time(micros) | Datum::Timestamp(micros) | Datum::Timestamptz(micros) => Some(signed(*micros)),
        Datum::Numeric(_) | Datum::Float4(_) | Datum::Float8(_) => Some(match value.as_f64()? {
            number if number.is_nan() => u64::MAX,
            number if number < 0.0 => !number.to_bits(),
            number => number.to_bits() | 1 << 63,
        }),
        _ => None,
    }
}

impl Interval {
    /// The interval of a range, a multirange, a network or an element of a range; `None` if it is empty.
    pub fn of(value: &Datum) -> Option<Self> {
        let end = |bound: &Bound<Datum>| match bound {
            Bound::Included(value) | Bound::Excluded(value) => ordinal(value),
            Bound::Unbounded => None,
        };
        let (low, high) = match value {
            Datum::Range(ranges) => (end(&ranges.spans.first()?.lower), end(&ranges.spans.last()?.upper)),
            Datum::Inet(network) => {
                let address = ((network.number() << (128 - network.width())) >> 64) as u64;
                let hosts = u64::MAX.checked_shr(network.bits.into()).unwrap_or(0);
                (Some(address & !hosts), Some(address | hosts))
            }
            element => (ordinal(element), ordinal(element)),
        };
        Some(Self(low.unwrap_or(0), high.unwrap_or(u64::MAX)))
    }

    pub fn term(self) -> Term {
        term((u64::BITS - self.1.saturating_sub(self.0).leading_zeros()).div_ceil(4), self.0)
    }

    /// Returns the index search for the intervals that overlap this one.
    pub fn overlapping(self) -> TermSearch {
        let of_class = |class: u32| {
            let longest = u64::MAX.checked_shr(u64::BITS - 4 * class).unwrap_or(0);
            TermSearch::Range(term(class, self.0.saturating_sub(longest)), term(class, self.1))
        };
        TermSearch::Any((0..=u64::BITS / 4).map(of_class).collect())
    }
}

fn term(class: u32, lower: u64) -> Term {
    std::iter::once(class as u8).chain(lower.to_be_bytes()).collect()
}
