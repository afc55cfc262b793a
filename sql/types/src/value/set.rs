//! [`ValueSet`]: a set of values of one type, as intervals in the order of [`Datum::compare`].
//!
//! NULL is a member like any other, and sorts last. The order is taken to be dense, so the set of the integers above 1 differs from
//! that of the integers from 2 on. A test of inclusion may therefore fail for sets that are equal, but it never succeeds wrongly.

use std::ops::Bound;

use crate::Datum;
use crate::range::Span;

/// A position between values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cut {
    /// The position before all values.
    Start,
    Beside {
        value: Datum,
        is_after: bool,
    },
}

const BEFORE_NULL: Cut = Cut::Beside { value: Datum::Null, is_after: false };
const END: Cut = Cut::Beside { value: Datum::Null, is_after: true };

/// A set of values of one type, which may include NULL. The default is the empty set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValueSet {
    /// The intervals in ascending order. None is empty, and no two touch each other.
    intervals: Vec<std::ops::Range<Cut>>,
}

impl ValueSet {
    /// Returns the set of all values and NULL.
    pub fn all() -> Self {
        Self::of_cuts(Cut::Start, END)
    }

    /// Returns the set of all values except NULL.
    pub fn not_null() -> Self {
        Self::of_cuts(Cut::Start, BEFORE_NULL)
    }

    /// Returns the set of one value, which may be NULL.
    pub fn point(value: Datum) -> Self {
        Self::between(Bound::Included(value.clone()), Bound::Included(value))
    }

    /// Returns the values between two bounds. A missing upper bound does not include NULL.
    pub fn between(lower: Bound<Datum>, upper: Bound<Datum>) -> Self {
        let cut = |bound, is_upper: bool, unbounded| match bound {
            Bound::Included(value) => Cut::Beside { value, is_after: is_upper },
            Bound::Excluded(value) => Cut::Beside { value, is_after: !is_upper },
            Bound::Unbounded => unbounded,
        };
        Self::of_cuts(cut(lower, false, Cut::Start), cut(upper, true, BEFORE_NULL))
    }

    fn of_cuts(start: Cut, end: Cut) -> Self {
        Self { intervals: (start < end).then_some(start..end).into_iter().collect() }
    }

    /// Returns the values that are in any of the sets.
    pub fn union(sets: impl IntoIterator<Item = Self>) -> Self {
        let mut intervals: Vec<_> = sets.into_iter().flat_map(|set| set.intervals).collect();
        intervals.sort_by(|a, b| a.start.cmp(&b.start));
        intervals.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches && next.end > kept.end {
                std::mem::swap(&mut kept.end, &mut next.end);
            }
            touches
        });
        Self { intervals }
    }

    /// Returns the values that are in all of the sets.
    pub fn intersection(sets: impl IntoIterator<Item = Self>) -> Self {
        Self::union(sets.into_iter().map(Self::complement)).complement()
    }

    /// Returns the values that are not in the set. They include NULL unless the set does.
    #[must_use]
    pub fn complement(self) -> Self {
        let mut intervals = Vec::with_capacity(self.intervals.len() + 1);
        let mut start = Cut::Start;
        for interval in self.intervals.into_iter().chain(std::iter::once(END..END)) {
            if start < interval.start {
                intervals.push(start..interval.start);
            }
            start = interval.end;
        }
        Self { intervals }
    }

    /// Returns whether every member is also a member of `other`.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.intervals.iter().all(|own| other.encloses(&own.start, &own.end))
    }

    /// Returns whether a value, which may be NULL, is a member.
    pub fn contains(&self, value: &Datum) -> bool {
        let beside = |is_after| Cut::Beside { value: value.clone(), is_after };
        self.encloses(&beside(false), &beside(true))
    }

    /// Returns whether every value other than NULL is a member, so that the set cannot narrow a search.
    pub fn has_all_values(&self) -> bool {
        self.encloses(&Cut::Start, &BEFORE_NULL)
    }

    fn encloses(&self, start: &Cut, end: &Cut) -> bool {
        let at = self.intervals.partition_point(|interval| interval.end < *end);
        self.intervals.get(at).is_some_and(|interval| interval.start <= *start)
    }

    /// Returns the intervals of the members other than NULL, in ascending order.
    pub fn spans(&self) -> impl Iterator<Item = Span> {
        let bound = |cut: &Cut, is_upper: bool| match cut {
            Cut::Start | Cut::Beside { value: Datum::Null, .. } => Bound::Unbounded,
            Cut::Beside { value, is_after } if *is_after == is_upper => Bound::Included(value.clone()),
            Cut::Beside { value, .. } => Bound::Excluded(value.clone()),
        };
        let of_values = self.intervals.iter().filter(|interval| interval.start < BEFORE_NULL);
        of_values.map(move |interval| Span { lower: bound(&interval.start, false), upper: bound(&interval.end, true) })
    }

    /// Returns the members in ascending order, if each interval is a single value or NULL.
    pub fn points(&self) -> Option<Vec<Datum>> {
        let points = self.intervals.iter().map(|interval| match (&interval.start, &interval.end) {
            (Cut::Beside { value, .. }, Cut::Beside { value: last, .. }) if value == last => Some(value.clone()),
            _ => None,
        });
        points.collect()
    }
}
