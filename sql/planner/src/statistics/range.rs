//! The selectivity of `<`, `<=`, `>` and `>=`, alone and as the two ends of a range.
//!
//! Keys and times rise, so the newest rows lie beyond the end of the histogram, and applications ask for just those. A range that begins
//! there is estimated as if the last bucket continued.

use std::ops::Bound;

use alluvium_catalog::ColumnStatistics;
use alluvium_types::collation::Collator;
use alluvium_types::functions::Comparison;
use alluvium_types::range::Span;
use alluvium_types::{Datum, Place};

use super::histogram::{part_below, part_beyond};
use super::known_values::KnownValues;
use super::variable::{NEVER, Variable};
use crate::Planner;
use crate::conditions::comparison;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::proofs::casts::estimated_column;

/// The share of a table that may have been added without an ANALYZE.
const NEW_ROWS: f64 = 0.1;
/// The maximum selectivity that one condition is assumed to have from rows added since ANALYZE. Such rows may not
/// exist, so this value must not rule out an index.
pub(super) const NEW_ROWS_MATCHED: f64 = 0.01;
/// The minimum selectivity of a range with only one bound, because a sample misses the extreme values.
const LEAST_OPEN: f64 = 0.0001;

/// An inequality, read as a bound on one of its operands.
#[derive(Clone, Copy)]
pub(super) struct RangeEnd<'s> {
    /// The comparison, oriented with the operand on the left.
    comparison: Comparison,
    pub operand: &'s Scalar,
    pub value: &'s Scalar,
    pub predicate: &'s Scalar,
    /// The position of the bounded operand among the two operands of the inequality.
    pub side: usize,
}

impl<'s> RangeEnd<'s> {
    /// Interprets a predicate as a bound on operand `side`. Returns `None` if the predicate is not an inequality.
    pub fn of(predicate: &'s Scalar, side: usize) -> Option<Self> {
        let Scalar::Call { function, args, .. } = predicate else { return None };
        let written = comparison(function).filter(|found| found.is_lower_bound() || found.is_upper_bound())?;
        let comparison = if side == 0 { written } else { written.commutator() };
        Some(Self { comparison, operand: &args[side], value: &args[1 - side], predicate, side })
    }

    fn column(&self) -> Option<ColumnId> {
        estimated_column(self.operand.ordered_by().0).map(|(id, _)| id)
    }

    fn has_operand_of(&self, other: &RangeEnd<'_>) -> bool {
        self.column().map_or_else(|| self.operand.same(other.operand), |id| other.column() == Some(id))
    }
}

/// Returns whether a range has both a lower and an upper end.
pub(super) fn is_closed(ends: &[RangeEnd<'_>]) -> bool {
    ends.iter().any(|end| end.comparison.is_lower_bound()) && ends.iter().any(|end| end.comparison.is_upper_bound())
}

impl Planner<'_> {
    /// Divides a conjunction into ranges and all other predicates. A range has two or more ends, which are not independent.
    pub(super) fn group_ranges<'s>(&self, predicates: &'s [Scalar]) -> (Vec<Vec<RangeEnd<'s>>>, Vec<&'s Scalar>) {
        let mut ranges = Vec::<Vec<RangeEnd<'s>>>::new();
        let mut open = Vec::<RangeEnd<'s>>::new();
        let mut others: Vec<&Scalar> = Vec::new();
        for predicate in predicates {
            let ends = [0, 1].map(|side| RangeEnd::of(predicate, side).filter(|end| self.is_bound_from_outside(end)));
            let range_of = |end: &RangeEnd<'s>| Some((ranges.iter().position(|own| own[0].has_operand_of(end))?, *end));
            if let Some((at, end)) = ends.iter().flatten().find_map(range_of) {
                ranges[at].push(end);
                continue;
            }
            let pair = ends
                .iter()
                .flatten()
                .find_map(|end| Some([*open.iter().find(|first| first.has_operand_of(end))?, *end]));
            if let Some(pair) = pair {
                open.retain(|end| !std::ptr::eq(end.predicate, pair[0].predicate));
                others.retain(|other| !std::ptr::eq(*other, pair[0].predicate));
                ranges.push(pair.to_vec());
            } else {
                open.extend(ends.into_iter().flatten());
                others.push(predicate);
            }
        }
        (ranges, others)
    }

    /// Returns whether an inequality bounds an expression over a table by a value that does not read the same table.
    fn is_bound_from_outside(&self, end: &RangeEnd<'_>) -> bool {
        let table_of = |id: ColumnId| id.wrapping_sub(self.columns.table_column(id).map_or(0, |(_, at)| at));
        let mut own = None;
        let mut is_shared = false;
        end.operand.for_each_column(&mut |id| own = Some(table_of(id)));
        end.value.for_each_column(&mut |id| is_shared |= own == Some(table_of(id)));
        own.is_some() && !is_shared
    }

    /// Whether a predicate compares another column than `id` with a value that is not known before it runs.
    pub(crate) fn is_unknown_range(&self, predicate: &Scalar, id: ColumnId) -> bool {
        let end = (0..2).filter_map(|side| RangeEnd::of(predicate, side)).find(|end| end.column().is_some());
        end.is_some_and(|end| end.column() != Some(id) && self.known_value(end.value).is_none())
    }
}

/// The estimated fractions of a table's rows that sort before a range bound.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Position {
    sampled: f64,
    /// The fraction of rows that may have been added beyond the end of the histogram.
    added: f64,
}

impl Variable {
    /// The share of the rows within all ends of a range. `None` without statistics, or if a value is unknown.
    pub fn within(&self, ends: &[RangeEnd<'_>], known: KnownValues<'_>) -> Option<f64> {
        let statistics = self.with_distribution()?;
        let first = Position { sampled: 0.0, added: 0.0 };
        let last = Position { sampled: self.not_null(), added: NEW_ROWS };
        let mut low = first;
        let mut high = last;
        for end in ends {
            let value = known.of(end.value)?;
            if value.is_null() {
                return Some(NEVER);
            }
            let is_after_equal = matches!(end.comparison, Comparison::LessOrEqual | Comparison::Greater);
            let position = match end.operand.as_sort_key() {
                Some((_, collator)) => position_of_key(statistics, &value, collator),
                None => match self.place(&value, end.value.data_type(), known.eval)? {
                    Place::First => first,
                    Place::Last => last,
                    Place::At(value) => position_of(statistics, &value, is_after_equal),
                    Place::Above(value) => position_of(statistics, &value, true),
                    Place::Below(value) => position_of(statistics, &value, false),
                },
            };
            match end.comparison.is_upper_bound() {
                true if position < high => high = position,
                false if position > low => low = position,
                _ => {}
            }
        }
        Some(self.between(statistics, low, high, is_closed(ends)))
    }

    /// The statistics, if they tell how the values are distributed.
    pub fn with_distribution(&self) -> Option<&ColumnStatistics> {
        self.statistics().filter(|own| !own.histogram.is_empty() || !own.common.is_empty())
    }

    /// The share of the rows in an interval of a set. With a collator, its bounds are sort keys.
    pub fn share_of_span(&self, statistics: &ColumnStatistics, span: &Span, collator: Option<&Collator>) -> f64 {
        let position = |bound: &Bound<Datum>, is_upper: bool| match (bound, collator) {
            (Bound::Unbounded, _) => None,
            (Bound::Included(key) | Bound::Excluded(key), Some(collator)) => {
                Some(position_of_key(statistics, key, collator))
            }
            (Bound::Included(value), None) => Some(position_of(statistics, value, is_upper)),
            (Bound::Excluded(value), None) => Some(position_of(statistics, value, !is_upper)),
        };
        let low = position(&span.lower, false);
        let high = position(&span.upper, true);
        let first = Position { sampled: 0.0, added: 0.0 };
        let last = Position { sampled: self.not_null(), added: NEW_ROWS };
        self.between(statistics, low.unwrap_or(first), high.unwrap_or(last), low.and(high).is_some())
    }

    fn between(&self, statistics: &ColumnStatistics, low: Position, high: Position, is_closed: bool) -> f64 {
        let added = if low.added > 0.0 { (high.added - low.added).clamp(0.0, NEW_ROWS_MATCHED) } else { 0.0 };
        let least = if is_closed { statistics.rare_share().max(1.0 / self.rows) } else { LEAST_OPEN };
        (high.sampled - low.sampled + added).max(least).min(1.0)
    }
}

fn position_of(statistics: &ColumnStatistics, value: &Datum, is_after_equal: bool) -> Position {
    let before = statistics.common.iter().filter(|(common, _)| common < value || is_after_equal && common == value);
    let histogram = &statistics.histogram;
    let others = statistics.other_share();
    Position {
        sampled: before.map(|(_, share)| share).sum::<f64>() + others * part_below(histogram, value),
        added: part_beyond(histogram, value).map_or(0.0, |part| (others * part).min(NEW_ROWS)),
    }
}

/// The position of a sort key. The histogram is in byte order, so its bounds serve as a sample of the values.
fn position_of_key(statistics: &ColumnStatistics, key: &Datum, collator: &Collator) -> Position {
    let each = statistics.other_share() / statistics.histogram.len().max(1) as f64;
    let bounds = statistics.histogram.iter().map(|bound| (bound, each));
    let sample = statistics.common.iter().map(|(value, share)| (value, *share)).chain(bounds);
    let before = sample.filter(|(value, _)| match collator.compare_short(value, key) {
        Some(order) => order.is_lt(),
        None => collator.apply(value).is_ok_and(|own| own < *key),
    });
    Position { sampled: before.map(|(_, share)| share).sum(), added: 0.0 }
}
