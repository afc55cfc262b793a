//! Terms of ranges and networks, which are searched by overlap, containment and position.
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
use alluvium_types::functions::{Intrinsic, Position};
use alluvium_types::range::Span;

use super::{Term, TermRange, TermSearch};

/// The most parts of a multirange that are searched separately. Beyond that, neighbouring parts are searched together.
const MAX_PARTS: usize = 256;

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
        let (low, high) = match value {
            Datum::Range(ranges) => return Self::around(&ranges.spans),
            Datum::Inet(network) => {
                let address = ((network.number() << (128 - network.width())) >> 64) as u64;
                let hosts = u64::MAX.checked_shr(network.bits.into()).unwrap_or(0);
                (Some(address & !hosts), Some(address | hosts))
            }
            element => (ordinal(element), ordinal(element)),
        };
        Some(Self(low.unwrap_or(0), high.unwrap_or(u64::MAX)))
    }

    /// Returns the interval that encloses ascending spans, if there are any.
    fn around(spans: &[Span]) -> Option<Self> {
        let low = finite(&spans.first()?.lower).and_then(ordinal);
        let high = finite(&spans.last()?.upper).and_then(ordinal);
        Some(Self(low.unwrap_or(0), high.unwrap_or(u64::MAX)))
    }

    pub fn term(self) -> Term {
        term((u64::BITS - self.1.saturating_sub(self.0).leading_zeros()).div_ceil(4), self.0)
    }
}

fn finite(bound: &Bound<Datum>) -> Option<&Datum> {
    match bound {
        Bound::Included(value) | Bound::Excluded(value) => Some(value),
        Bound::Unbounded => None,
    }
}

/// Returns the search for the ranges or networks for which an operator may hold with `value` as its right operand.
pub(super) fn search(operator: Intrinsic, value: &Datum) -> TermSearch {
    use Intrinsic as I;
    const ANY: Interval = Interval(0, u64::MAX);
    let up_to = |most| Interval(0, most);
    let from = |least| Interval(least, u64::MAX);
    // An empty range is contained in every range, and satisfies no other operator.
    let mut ranges = Vec::from_iter((operator == I::ContainedBy).then(|| TermRange::prefix(&EMPTY)));
    let Some(whole @ Interval(low, high)) = Interval::of(value) else {
        return if operator == I::Contains { TermSearch::EVERYTHING } else { TermSearch::ranges(ranges) };
    };
    let spans = if let Datum::Range(ranges) = value { &ranges.spans[..] } else { &[] };
    let parts = match spans.len() {
        0 | 1 => vec![whole],
        count => spans.chunks(count.div_ceil(MAX_PARTS)).filter_map(Interval::around).collect(),
    };
    let mut bounds = spans.iter().flat_map(|span| [&span.lower, &span.upper]).filter_map(finite);
    let mut add = |lower, upper| add_terms(lower, upper, &mut ranges);
    match operator {
        I::Overlaps => parts.iter().for_each(|part| add(up_to(part.1), from(part.0))),
        I::ContainedBy | I::Subnet | I::SubnetOrEqual => parts.iter().for_each(|part| add(*part, whole)),
        I::Contains | I::Supernet | I::SupernetOrEqual => add(up_to(low), from(high)),
        // The terms of a type without ordinals say nothing about positions.
        _ if bounds.any(|bound| ordinal(bound).is_none()) => return TermSearch::EVERYTHING,
        I::Position(Position::Left) => add(ANY, up_to(low)),
        I::Position(Position::Right) => add(from(high), ANY),
        I::Position(Position::NotRight) => add(ANY, up_to(high)),
        I::Position(Position::NotLeft) => add(from(low), ANY),
        I::Adjacent => {
            add(ANY, Interval(low, low));
            add(Interval(high, high), ANY);
        }
        _ => return TermSearch::EVERYTHING,
    }
    TermSearch::ranges(ranges)
}

/// Adds the terms of the intervals whose lower end is within `lower`, and whose upper end is within `upper`.
fn add_terms(lower: Interval, upper: Interval, ranges: &mut Vec<TermRange>) {
    for class in 0..=u64::BITS / 4 {
        let longest = u64::MAX.checked_shr(u64::BITS - 4 * class).unwrap_or(0);
        let shortest = longest.div_ceil(16);
        let Some(latest) = upper.1.checked_sub(shortest) else { break };
        let first = lower.0.max(upper.0.saturating_sub(longest));
        let last = lower.1.min(latest);
        if first <= last {
            ranges.push(TermRange::between(&term(class, first), &term(class, last)));
        }
    }
}

fn term(class: u32, lower: u64) -> Term {
    std::iter::once(class as u8).chain(lower.to_be_bytes()).collect()
}
