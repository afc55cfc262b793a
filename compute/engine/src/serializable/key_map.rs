//! [`KeyMap`]: a value for every key of a tree, raised by key or by range.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// The memory of an entry besides its key.
pub(super) const ENTRY_BYTES: usize = 64;

/// A single key or a range of keys in a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Span<'a> {
    Key(&'a [u8]),
    /// The keys from the first bound (inclusive) up to the second (exclusive), which must be greater.
    Range(&'a [u8], Option<&'a [u8]>),
}

impl<'a> Span<'a> {
    /// Every key.
    pub(crate) const ALL: Self = Self::Range(&[], None);

    pub(super) fn bounds(self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        match self {
            Self::Key(key) => (Included(key), Included(key)),
            Self::Range(lower, upper) => (Included(lower), upper.map_or(Unbounded, Excluded)),
        }
    }
}

/// A map with a value for every key of a tree, which can be raised by key or by range. Every key starts with the
/// default value, which must be the lowest.
#[derive(Default)]
pub(super) struct KeyMap<V> {
    points: BTreeMap<Box<[u8]>, V>,
    /// A step function over keys. Each value applies from its key up to the next entry, whose value is different.
    steps: BTreeMap<Box<[u8]>, V>,
    bytes: usize,
}

impl<V: Copy + Default + Ord> KeyMap<V> {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Raises the value of every key in `span` to at least `value`.
    pub(super) fn raise(&mut self, span: Span<'_>, value: V) {
        match span {
            Span::Key(_) if self.reaches(span, value) => {}
            Span::Key(key) => {
                if self.points.insert(key.into(), value).is_none() {
                    self.bytes += ENTRY_BYTES + key.len();
                }
            }
            Span::Range(lower, upper) => self.raise_range(lower, upper, value),
        }
    }

    fn raise_range(&mut self, lower: &[u8], upper: Option<&[u8]>, value: V) {
        for key in upper.into_iter().chain([lower]) {
            let present = self.last_step(Included(key));
            if self.steps.insert(key.into(), present).is_none() {
                self.bytes += ENTRY_BYTES + key.len();
            }
        }
        let mut previous = self.last_step(Excluded(lower));
        let mut redundant = Vec::new();
        for (key, step) in self.steps.range_mut::<[u8], _>((Included(lower), upper.map_or(Unbounded, Included))) {
            if Some(&**key) != upper {
                *step = value.max(*step);
            }
            if std::mem::replace(&mut previous, *step) == *step {
                redundant.push(key.clone());
            }
        }
        for key in redundant {
            self.steps.remove(&key);
            self.bytes -= ENTRY_BYTES + key.len();
        }
    }

    fn last_step(&self, end: Bound<&[u8]>) -> V {
        self.steps.range::<[u8], _>((Unbounded, end)).next_back().map(|(_, step)| *step).unwrap_or_default()
    }

    /// Whether a key of the span has at least `value`.
    pub(super) fn reaches(&self, span: Span<'_>, value: V) -> bool {
        let bounds = span.bounds();
        self.last_step(bounds.0) >= value
            || self.points.range::<[u8], _>(bounds).any(|(_, point)| *point >= value)
            || self.steps.range::<[u8], _>(bounds).any(|(_, step)| *step >= value)
    }

    /// The spans that have been raised. They may overlap.
    pub(super) fn spans(&self) -> impl Iterator<Item = Span<'_>> {
        let ends = self.steps.keys().skip(1).map(|key| Some(&**key)).chain([None]);
        let raised = self.steps.iter().zip(ends).filter(|((_, step), _)| **step != V::default());
        raised.map(|((lower, _), upper)| Span::Range(lower, upper)).chain(self.points.keys().map(|key| Span::Key(key)))
    }

    /// Resets the values up to `floor`.
    pub(super) fn forget(&mut self, floor: V) {
        self.points.retain(|_, point| *point > floor);
        let mut previous = V::default();
        self.steps.retain(|_, step| {
            if *step <= floor {
                *step = V::default();
            }
            std::mem::replace(&mut previous, *step) != *step
        });
        self.bytes = self.points.keys().chain(self.steps.keys()).map(|key| ENTRY_BYTES + key.len()).sum();
    }
}
