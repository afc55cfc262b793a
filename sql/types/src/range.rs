//! Ranges and multiranges: spans between bounds, sorted, none empty, none touching another. A range has one span, or none when
//! it is empty; a multirange any number.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Bound;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{BaseType, DataType, Datum};

/// A range or multirange.
#[derive(Clone, Debug)]
pub struct Ranges {
    /// Type of the bounds.
    pub subtype: DataType,
    pub spans: Vec<Span>,
}

/// The values between two bounds; for integers and dates always `[a,b)`.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Span {
    pub lower: Bound<Datum>,
    pub upper: Bound<Datum>,
}

/// The relation between the end of one span and the start of another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Meeting {
    Apart,
    Adjacent,
    Overlapping,
}

impl BaseType {
    /// The type of the bounds of a range or multirange type.
    pub fn range_subtype(self) -> Option<DataType> {
        use BaseType::*;
        Some(match self {
            Int4Range | Int4Multirange => DataType::INT4,
            Int8Range | Int8Multirange => DataType::INT8,
            NumRange | NumMultirange => DataType::NUMERIC,
            DateRange | DateMultirange => DataType::DATE,
            TsRange | TsMultirange => DataType::TIMESTAMP,
            TstzRange | TstzMultirange => DataType::TIMESTAMPTZ,
            _ => return None,
        })
    }

    /// Returns whether this is a multirange type, built in or user-defined.
    pub fn is_multirange(self) -> bool {
        self == BaseType::Multirange || self.range_of_multirange().is_some()
    }

    /// Returns whether this is a user-defined range or multirange type. The bounds of such types have no canonical
    /// form.
    pub fn is_custom_range(self) -> bool {
        matches!(self, BaseType::Range | BaseType::Multirange)
    }

    /// The range type of a built-in multirange type.
    pub fn range_of_multirange(self) -> Option<BaseType> {
        use BaseType::*;
        Some(match self {
            Int4Multirange => Int4Range,
            Int8Multirange => Int8Range,
            NumMultirange => NumRange,
            DateMultirange => DateRange,
            TsMultirange => TsRange,
            TstzMultirange => TstzRange,
            _ => return None,
        })
    }
}

fn value(bound: &Bound<Datum>) -> Option<&Datum> {
    match bound {
        Bound::Included(value) | Bound::Excluded(value) => Some(value),
        Bound::Unbounded => None,
    }
}

fn is_included(bound: &Bound<Datum>) -> bool {
    matches!(bound, Bound::Included(_))
}

/// Returns the bound of the adjacent span: an inclusive bound becomes exclusive, and vice versa.
fn other_side(bound: &Bound<Datum>) -> Bound<Datum> {
    match bound.clone() {
        Bound::Included(value) => Bound::Excluded(value),
        Bound::Excluded(value) => Bound::Included(value),
        Bound::Unbounded => Bound::Unbounded,
    }
}

/// Order of two lower bounds: an excluded one begins later.
fn compare_lower(a: &Bound<Datum>, b: &Bound<Datum>) -> Ordering {
    match (value(a), value(b)) {
        (Some(x), Some(y)) => x.compare(y).then_with(|| is_included(b).cmp(&is_included(a))),
        (x, y) => x.is_some().cmp(&y.is_some()),
    }
}

/// Order of two upper bounds: an included one ends later.
fn compare_upper(a: &Bound<Datum>, b: &Bound<Datum>) -> Ordering {
    match (value(a), value(b)) {
        (Some(x), Some(y)) => x.compare(y).then_with(|| is_included(a).cmp(&is_included(b))),
        (x, y) => y.is_some().cmp(&x.is_some()),
    }
}

fn meet(upper: &Bound<Datum>, lower: &Bound<Datum>) -> Meeting {
    let (Some(end), Some(start)) = (value(upper), value(lower)) else { return Meeting::Overlapping };
    match (end.compare(start), is_included(upper), is_included(lower)) {
        (Ordering::Less, ..) | (Ordering::Equal, false, false) => Meeting::Apart,
        (Ordering::Greater, ..) | (Ordering::Equal, true, true) => Meeting::Overlapping,
        (Ordering::Equal, ..) => Meeting::Adjacent,
    }
}

/// The next integer or date; `None` of types without one, and of infinite dates.
fn successor(value: &Datum) -> Result<Option<Datum>> {
    let out_of_range = |name: &str| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{name} out of range"));
    Ok(match value {
        Datum::Int4(value) => Some(Datum::Int4(value.checked_add(1).ok_or_else(|| out_of_range("integer"))?)),
        Datum::Int8(value) => Some(Datum::Int8(value.checked_add(1).ok_or_else(|| out_of_range("bigint"))?)),
        Datum::Date(i32::MIN | i32::MAX) => None,
        Datum::Date(days) => Some(Datum::Date(crate::datetime::check_date(i64::from(*days) + 1)?)),
        _ => None,
    })
}

impl Span {
    /// Returns the span between two bounds. Returns `None` if it is empty. Fails with 22000 if they are in the wrong
    /// order.
    pub fn continuous(lower: Bound<Datum>, upper: Bound<Datum>) -> Result<Option<Self>> {
        if value(&lower).zip(value(&upper)).is_some_and(|(low, high)| low.compare(high).is_gt()) {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(SqlState::new("22000"), message));
        }
        Ok(Self::between(lower, upper))
    }

    /// Returns the span between two bounds, in the form that the range type `base` stores. Returns `None` if the span
    /// is empty.
    pub fn of_type(base: BaseType, lower: Bound<Datum>, upper: Bound<Datum>) -> Result<Option<Self>> {
        if base.is_custom_range() { Self::continuous(lower, upper) } else { Self::new(lower, upper) }
    }

    /// Returns the span between two bounds, with integers and dates in canonical form. Returns `None` if the span is
    /// empty.
    pub fn new(lower: Bound<Datum>, upper: Bound<Datum>) -> Result<Option<Self>> {
        let Some(Self { lower, upper }) = Self::continuous(lower, upper)? else { return Ok(None) };
        let lower = match &lower {
            Bound::Excluded(value) => successor(value)?.map_or(lower, Bound::Included),
            _ => lower,
        };
        let upper = match &upper {
            Bound::Included(value) => successor(value)?.map_or(upper, Bound::Excluded),
            _ => upper,
        };
        Ok(Self::between(lower, upper))
    }

    fn between(lower: Bound<Datum>, upper: Bound<Datum>) -> Option<Self> {
        (meet(&upper, &lower) == Meeting::Overlapping).then_some(Self { lower, upper })
    }

    fn contains(&self, other: &Self) -> bool {
        compare_lower(&self.lower, &other.lower).is_le() && compare_upper(&self.upper, &other.upper).is_ge()
    }

    fn intersection(&self, other: &Self) -> Option<Self> {
        let lower = if compare_lower(&self.lower, &other.lower).is_ge() { self } else { other }.lower.clone();
        let upper = if compare_upper(&self.upper, &other.upper).is_le() { self } else { other }.upper.clone();
        Self::between(lower, upper)
    }

    fn compare(&self, other: &Self) -> Ordering {
        compare_lower(&self.lower, &other.lower).then_with(|| compare_upper(&self.upper, &other.upper))
    }
}

impl Ranges {
    /// Creates a value from arbitrary spans, which are sorted and merged where they touch.
    pub fn new(subtype: DataType, mut spans: Vec<Span>) -> Self {
        spans.sort_by(|a, b| compare_lower(&a.lower, &b.lower));
        let mut joined: Vec<Span> = Vec::with_capacity(spans.len());
        for span in spans {
            match joined.last_mut() {
                Some(last) if meet(&last.upper, &span.lower) != Meeting::Apart => {
                    if compare_upper(&last.upper, &span.upper).is_lt() {
                        last.upper = span.upper;
                    }
                }
                _ => joined.push(span),
            }
        }
        Self { subtype, spans: joined }
    }

    /// The first lower and the last upper bound; `None` if it is empty.
    pub fn extent(&self) -> Option<Span> {
        let first = self.spans.first()?;
        let last = self.spans.last()?;
        Some(Span { lower: first.lower.clone(), upper: last.upper.clone() })
    }

    fn ends<'a>(&'a self, other: &'a Self) -> Option<[(&'a Bound<Datum>, &'a Bound<Datum>); 2]> {
        let bounds = |ranges: &'a Self| Some((&ranges.spans.first()?.lower, &ranges.spans.last()?.upper));
        Some([bounds(self)?, bounds(other)?])
    }

    /// The spans that have a value in common with `span`, found by bisection.
    fn overlapping(&self, span: &Span) -> &[Span] {
        let first = self.spans.partition_point(|own| meet(&own.upper, &span.lower) != Meeting::Overlapping);
        let rest = &self.spans[first..];
        &rest[..rest.partition_point(|own| meet(&span.upper, &own.lower) == Meeting::Overlapping)]
    }

    /// Implements the range operator `@>`.
    pub fn contains(&self, other: &Self) -> bool {
        other.spans.iter().all(|inner| self.overlapping(inner).iter().any(|outer| outer.contains(inner)))
    }

    /// Implements the range operator `@>` for a single element.
    pub fn contains_value(&self, value: &Datum) -> bool {
        let point = Span { lower: Bound::Included(value.clone()), upper: Bound::Included(value.clone()) };
        self.spans.iter().any(|span| span.intersection(&point).is_some())
    }

    /// Implements the range operator `&&`.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.spans.iter().any(|a| other.overlapping(a).iter().any(|b| a.intersection(b).is_some()))
    }

    /// Implements the range operator `<<`.
    pub fn is_before(&self, other: &Self) -> bool {
        self.ends(other).is_some_and(|[(_, upper), (lower, _)]| meet(upper, lower) != Meeting::Overlapping)
    }

    /// Implements the range operator `&<`.
    pub fn ends_no_later(&self, other: &Self) -> bool {
        self.ends(other).is_some_and(|[(_, a), (_, b)]| compare_upper(a, b).is_le())
    }

    /// Implements the range operator `&>`.
    pub fn begins_no_earlier(&self, other: &Self) -> bool {
        self.ends(other).is_some_and(|[(a, _), (b, _)]| compare_lower(a, b).is_ge())
    }

    /// Implements the range operator `-|-`.
    pub fn is_adjacent(&self, other: &Self) -> bool {
        self.ends(other).is_some_and(|[(lower, upper), (other_lower, other_upper)]| {
            meet(upper, other_lower) == Meeting::Adjacent || meet(other_upper, lower) == Meeting::Adjacent
        })
    }

    /// Implements the range operator `+`.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::new(self.subtype, self.spans.iter().chain(&other.spans).cloned().collect())
    }

    /// Implements the range operator `*`.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let pairs = self.spans.iter().flat_map(|a| other.overlapping(a).iter().filter_map(|b| a.intersection(b)));
        Self::new(self.subtype, pairs.collect())
    }

    /// Implements the range operator `-`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut rest = Vec::new();
        for span in &self.spans {
            let mut behind = Some(span.clone());
            for taken in other.overlapping(span) {
                let Some(Span { lower, upper }) = behind.take() else { break };
                if !matches!(taken.lower, Bound::Unbounded) {
                    rest.extend(Span::between(lower, other_side(&taken.lower)));
                }
                if !matches!(taken.upper, Bound::Unbounded) {
                    behind = Span::between(other_side(&taken.upper), upper);
                }
            }
            rest.extend(behind);
        }
        Self { subtype: self.subtype, spans: rest }
    }

    /// Compares two ranges. The empty range sorts first, and other ranges sort by lower bound and then by upper bound.
    pub fn compare(&self, other: &Self) -> Ordering {
        let difference = self.spans.iter().zip(&other.spans).map(|(a, b)| a.compare(b)).find(|order| order.is_ne());
        difference.unwrap_or_else(|| self.spans.len().cmp(&other.spans.len()))
    }

    /// Returns the approximate heap memory of the value, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let bounds = self.spans.iter().flat_map(|span| [value(&span.lower), value(&span.upper)]);
        64 + self.spans.len() * size_of::<Span>() + bounds.flatten().map(Datum::heap_bytes).sum::<usize>()
    }
}

impl Hash for Ranges {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for span in &self.spans {
            for bound in [&span.lower, &span.upper] {
                is_included(bound).hash(state);
                value(bound).hash(state);
            }
        }
    }
}
