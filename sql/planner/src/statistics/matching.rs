//! The selectivity of patterns, text search, containment and overlap.
//!
//! The frequencies of elements are used where they answer the operator. Otherwise the operator is applied to the common values, and to
//! the bounds of the histogram as a sample of the others. The role may not be allowed to read these values, so only immutable built-in
//! operators get them, and errors are discarded.

use std::ops::Bound;

use alluvium_catalog::terms::{TermClass, TermSearch};
use alluvium_catalog::{ColumnStatistics, ElementStatistics};
use alluvium_types::functions::{FunctionRef, Intrinsic as I, Position, Volatility};
use alluvium_types::{BaseType, Datum, Parts, ValueSet, cast};

use super::histogram::part_below;
use super::known_values::KnownValues;
use super::variable::{NEVER, Variable};
use crate::logical::scalar::Scalar;

/// Selectivity of a pattern or a text search that is not known.
const MATCH: f64 = 0.05;
/// The default selectivity of containment and overlap operators.
const CONTAINS: f64 = 0.005;
/// The default selectivity of a test that one shape lies to one side of another.
const ASIDE: f64 = 0.1;
/// The default selectivity of trigram similarity.
const SIMILAR: f64 = 0.01;
/// The minimum number of bounds that a histogram needs to serve as a sample.
const LEAST_SAMPLE: usize = 10;

/// Returns the default selectivity of a matching operator, such as a pattern, text search or containment operator.
/// Returns `None` for any other operator.
pub(super) fn default_share(operator: I) -> Option<f64> {
    match operator {
        I::Contains
        | I::ContainedBy
        | I::Overlaps
        | I::Subnet
        | I::Supernet
        | I::SubnetOrEqual
        | I::SupernetOrEqual
        | I::Adjacent
        | I::PathExists
        | I::MatchesAnyPattern
        | I::MatchesLabels
        | I::HasKey
        | I::HasAnyKey
        | I::HasAllKeys => Some(CONTAINS),
        I::Position(Position::Same) => Some(CONTAINS),
        I::Position(_) => Some(ASIDE),
        I::Like | I::ILike | I::RegexMatch | I::RegexIMatch | I::StartsWith | I::Matches | I::MatchesPattern => {
            Some(MATCH)
        }
        I::Similar | I::SimilarWordIn | I::HasSimilarWord | I::StrictlySimilarWordIn | I::HasStrictlySimilarWord => {
            Some(SIMILAR)
        }
        _ => is_negated(operator).then_some(1.0 - MATCH),
    }
}

fn is_negated(operator: I) -> bool {
    matches!(operator, I::NotLike | I::NotILike | I::NotRegexMatch | I::NotRegexIMatch)
}

impl Variable {
    /// The share of the rows in which this array has an element, as for `@>`.
    pub fn with_element(&self, value: &Scalar, known: KnownValues<'_>) -> Option<f64> {
        let statistics = self.statistics().filter(|found| found.data_type.same_type(self.data_type))?;
        let elements = statistics.elements.as_ref()?;
        let element = self.data_type.element()?;
        let value = match known.of(value) {
            None => return Some(CONTAINS),
            Some(Datum::Null) => return Some(NEVER),
            Some(found) => cast::cast(&found, value.data_type(), element, false, known.eval).ok()?,
        };
        let array = Parts::of(vec![value]).ok()?.into_list(element);
        let search = TermClass::Array.search(I::Contains, &array, self.data_type, known.eval).ok()?;
        Some((self.not_null() * share_with_terms(elements, &search)).max(NEVER))
    }

    /// The share of the rows for which an operator holds whose operand number `side` is this variable.
    pub fn matching(
        &self,
        function: &FunctionRef,
        args: &[Scalar],
        side: usize,
        known: KnownValues<'_>,
    ) -> Option<f64> {
        let operator = function.intrinsic().filter(|_| function.may_run_apart())?;
        let default = default_share(operator)?;
        let statistics = self.statistics().filter(|found| found.data_type.same_type(self.data_type))?;
        let value = known.of(&args[1 - side])?;
        let types = [args[0].data_type(), args[1].data_type()];
        if value.is_null() {
            return Some(NEVER);
        }
        if args[side].as_sort_key().is_some() {
            return None;
        }
        let on_left = if side == 0 { Some(operator) } else { operator.commutator() };
        if let (Some(elements), Some(operator)) = (&statistics.elements, on_left)
            && let Some(class) = ElementStatistics::class_of(self.data_type)
            // A search by `<@` finds every array that overlaps, which says little about the result.
            && operator != I::ContainedBy
            && class.answers(operator, self.data_type, types[1 - side])
        {
            let search = class.search(operator, &value, types[1 - side], known.eval).ok()?;
            // An SQL/JSON path may be selective without naming any term.
            if search != TermSearch::EVERYTHING || types[1 - side].base != BaseType::Jsonpath {
                return Some((self.not_null() * share_with_terms(elements, &search)).max(NEVER));
            }
        }
        if function.volatility() != Volatility::Immutable {
            return None;
        }
        let pattern = function.value_test(side).filter(|test| test.is_pattern());
        let enclosing = pattern.map(|test| test.values(&value, self.data_type, known.eval));
        if let Some(texts) = enclosing.as_ref().filter(|values| values.points().is_some()) {
            return self.share_of_set(texts, None, known.eval);
        }
        let is_negated = is_negated(operator);
        let is_match = |own: &Datum| {
            let mut operands = [value.clone(), value.clone()];
            operands[side] = match self.data_type.same_type(types[side]) {
                true => own.clone(),
                false => cast::cast(own, self.data_type, types[side], false, known.eval).ok()?,
            };
            let result = function.call(known.eval, &operands, &types).ok()?;
            Some(matches!(result, Datum::Bool(holds) if holds != is_negated))
        };
        let mut share: f64 = 0.0;
        let mut hits: usize = 0;
        for (common, frequency) in &statistics.common {
            share += if is_match(common)? { *frequency } else { 0.0 };
        }
        // The first and the last bound are extremes, and not typical.
        let sample = statistics.histogram.get(1..statistics.histogram.len().saturating_sub(1)).unwrap_or_default();
        for bound in sample {
            hits += usize::from(is_match(bound)?);
        }
        // A pattern that matches its own prefix is taken to match all texts with that prefix.
        let of_prefixes = enclosing.iter().flat_map(ValueSet::spans).map(|span| match (&span.lower, &span.upper) {
            (Bound::Included(prefix), Bound::Excluded(end)) if is_match(prefix) == Some(true) => {
                part_below(&statistics.histogram, end) - part_below(&statistics.histogram, prefix)
            }
            _ => 0.0,
        });
        let of_others = match hits {
            0 if sample.len() < LEAST_SAMPLE => default.min(MATCH),
            0 => share_below_sample(statistics, on_left, &value).max(of_prefixes.sum()),
            _ => hits as f64 / sample.len() as f64,
        };
        share += of_others * statistics.other_share();
        Some(f64::max(if is_negated { self.not_null() - share } else { share }, 1.0 / self.rows))
    }
}

/// The share of a histogram's values that match although none of its bounds does: less than one bucket.
fn share_below_sample(statistics: &ColumnStatistics, operator: Option<I>, value: &Datum) -> f64 {
    let histogram = &statistics.histogram;
    let half_bucket = 0.5 / histogram.len() as f64;
    let (Some(I::Like | I::ILike | I::RegexMatch | I::RegexIMatch), Some(pattern)) = (operator, value.as_str()) else {
        return half_bucket;
    };
    // Each character beyond the third halves it, down to a fiftieth.
    let fixed = |branch: &str| branch.chars().filter(|character| character.is_alphanumeric()).count();
    let shortest = pattern.split('|').map(fixed).min().unwrap_or(0);
    half_bucket * 0.5_f64.powf(shortest.saturating_sub(3) as f64).max(0.02)
}

/// The share of the values that a search by terms finds, if terms occur independently.
fn share_with_terms(elements: &ElementStatistics, search: &TermSearch) -> f64 {
    match search {
        TermSearch::Term(term) => elements.share(term),
        TermSearch::All(parts) => parts.iter().map(|part| share_with_terms(elements, part)).product(),
        TermSearch::Any(parts) => {
            1.0 - parts.iter().map(|part| 1.0 - share_with_terms(elements, part)).product::<f64>()
        }
        TermSearch::Ranges(ranges) => {
            let common = elements
                .common
                .iter()
                .filter(|(term, _)| ranges.iter().any(|range| range.contains(term)))
                .map(|(_, share)| *share);
            // A prefix stands for a few rare terms as well.
            1.0 - common.chain([elements.rare_share; 4]).map(|share| 1.0 - share).product::<f64>()
        }
        _ => MATCH,
    }
}
