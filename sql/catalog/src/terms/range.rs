//! [`TermRange`]: consecutive terms of an inverted index.

use std::ops::Bound;

use alluvium_base::store::KeyRange;
use alluvium_types::functions::Comparison;

use super::{KEPT_BYTES, Term, entries_between, put_term};

/// A range of terms. Long terms keep their order only in their first bytes, so a long bound is rounded outwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TermRange {
    /// The least term in the range.
    start: Term,
    /// The least term above the range, if there is one.
    end: Option<Term>,
}

impl TermRange {
    /// All terms.
    pub(super) const ALL: Self = Self { start: Term::new(), end: None };

    /// Returns the terms from `first` to the last one that begins with `last`.
    pub(super) fn between(first: &[u8], last: &[u8]) -> Self {
        let [first, last] = [first, last].map(|bound| &bound[..bound.len().min(KEPT_BYTES)]);
        let end = last.iter().rposition(|byte| *byte < u8::MAX).map(|at| [&last[..at], &[last[at] + 1]].concat());
        Self { start: first.to_vec(), end }
    }

    /// Returns the terms that begin with a prefix.
    pub(super) fn prefix(prefix: &[u8]) -> Self {
        Self::between(prefix, prefix)
    }

    /// Returns the terms of the values for which a comparison with the value of `term` may hold.
    pub(super) fn compared(comparison: Comparison, term: &[u8]) -> Vec<Self> {
        let is_exact = term.len() < KEPT_BYTES;
        let equal =
            if is_exact { Self { start: term.to_vec(), end: Some([term, &[0]].concat()) } } else { Self::prefix(term) };
        let mut ranges = Vec::new();
        if comparison.holds(std::cmp::Ordering::Less) {
            ranges.push(Self { start: Term::new(), end: Some(equal.start.clone()) });
        }
        if comparison.holds(std::cmp::Ordering::Greater) {
            ranges.extend(equal.end.clone().map(|start| Self { start, end: None }));
        }
        if comparison.is_inclusive() || !is_exact {
            ranges.push(equal);
        }
        Self::union(ranges)
    }

    /// Returns whether a term is in the range.
    pub fn contains(&self, term: &[u8]) -> bool {
        self.start.as_slice() <= term && self.end.as_deref().is_none_or(|end| term < end)
    }

    /// Returns the keys of the entries that these terms have in an index column.
    pub(crate) fn entries(&self, column: usize) -> KeyRange {
        let first_entry = |term: &[u8]| {
            let mut key = Vec::with_capacity(2 * term.len() + 3);
            put_term(column, term, &mut key);
            key.into()
        };
        let upper = match &self.end {
            Some(end) => Bound::Excluded(first_entry(end)),
            None => entries_between(column, &[], &[]).upper,
        };
        KeyRange { lower: Bound::Included(first_entry(&self.start)), upper }
    }

    fn ends_before(&self, other: &Self) -> bool {
        self.end.is_some() && (other.end.is_none() || self.end < other.end)
    }

    /// Returns the terms of some ranges as ascending, disjoint ranges, none of which is empty.
    pub(super) fn union(mut ranges: Vec<Self>) -> Vec<Self> {
        ranges.retain(|range| range.contains(&range.start));
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup_by(|next, kept| {
            let is_joined = kept.end.as_ref().is_none_or(|end| next.start <= *end);
            if is_joined && kept.ends_before(next) {
                kept.end = next.end.take();
            }
            is_joined
        });
        ranges
    }

    /// Returns the terms that are in both lists of ascending, disjoint ranges.
    pub(super) fn intersection<'r>(mut left: &'r [Self], mut right: &'r [Self]) -> Vec<Self> {
        let mut shared = Vec::new();
        while !left.is_empty() && !right.is_empty() {
            if right[0].ends_before(&left[0]) {
                std::mem::swap(&mut left, &mut right);
            }
            let start = std::cmp::max(&left[0].start, &right[0].start);
            if left[0].contains(start) {
                shared.push(Self { start: start.clone(), end: left[0].end.clone() });
            }
            left = &left[1..];
        }
        shared
    }
}
