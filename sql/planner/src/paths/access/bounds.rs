//! The bounds that predicates put on one key of an index. The plan carries all of them, and the scan intersects them.

use std::ops::Bound;

use alluvium_types::SearchFit;
use alluvium_types::functions::{Comparison, Intrinsic, ValueTest};

use super::indexes::IndexKey;
use super::matcher::{Matcher, is_search_value};
use crate::binder::is_key_of;
use crate::conditions::Operand;
use crate::logical::scalar::Scalar;
use crate::plan::{KeyLimit, KeyMatch, RangeEnd, Restriction, Test};

/// The limits that one predicate puts on a key.
#[derive(Clone)]
pub(super) struct Bounds {
    /// The position of the predicate.
    pub predicate: usize,
    pub limits: Vec<KeyLimit<Scalar>>,
    /// Whether every entry within the limits meets the predicate.
    pub is_exact: bool,
}

impl Bounds {
    /// Returns whether the scan must build a set of values, which may have many intervals.
    pub fn has_set(&self) -> bool {
        self.limits.iter().any(|limit| matches!(limit, KeyLimit::Within(_)))
    }
}

impl Matcher<'_> {
    /// Returns the bounds for a search that goes through the values of the first of `keys`. Lists are left to the searches that
    /// descend for each of their values.
    pub fn bounds(self, keys: &[IndexKey]) -> Vec<Bounds> {
        let Some(key) = keys.first().map(IndexKey::operand) else { return Vec::new() };
        let is_list = |predicate: &Scalar| match predicate {
            Scalar::Or(branches) => self.in_branches(branches, key).is_some(),
            _ => self.listed(predicate, key).or_else(|| self.spelled_out(predicate, key)).is_some(),
        };
        let others = (0..self.predicates.len()).filter(|at| !is_list(&self.predicates[*at]));
        let mut found: Vec<Bounds> = others.filter_map(|at| self.bounds_of(at, keys)).collect();
        // Nearly every other bound excludes NULL too.
        if found.is_empty()
            && let Some(predicate) = self.predicates.iter().position(|own| self.null_test(own, key) == Some(false))
        {
            let limits = vec![KeyLimit::Lower(RangeEnd { values: Vec::new(), included: true })];
            found.push(Bounds { predicate, limits, is_exact: true });
        }
        found
    }

    /// Returns the bounds that the predicate at a position puts on the first of `keys`. Those of a row comparison extend to the
    /// following keys.
    pub fn bounds_of(self, predicate: usize, keys: &[IndexKey]) -> Option<Bounds> {
        let condition = &self.predicates[predicate];
        if let Some((is_lower, end, is_exact)) = self.row_end(condition, keys) {
            let limits = vec![if is_lower { KeyLimit::Lower(end) } else { KeyLimit::Upper(end) }];
            return Some(Bounds { predicate, limits, is_exact });
        }
        let key = keys.first()?.operand();
        let restriction = key.restriction(condition, &|value| is_search_value(value, self.own));
        let restriction = restriction.filter(Restriction::is_selective)?;
        // A pattern that is not known yet may well begin with a wildcard.
        if restriction.has_test(|test| test.kind.is_pattern() && (key.collator.is_some() || !is_computed_prefix(test)))
        {
            let values = Some(key.constant_set(&restriction).values).filter(|values| !values.has_all_values())?;
            let mut spans = values.spans();
            // The range of a single pattern need not be derived again for each scan.
            if let (Scalar::Call { .. }, None, Some(span), None) = (condition, key.collator, spans.next(), spans.next())
            {
                let limits =
                    [end_at(span.lower, key).map(KeyLimit::Lower), end_at(span.upper, key).map(KeyLimit::Upper)];
                return Some(Bounds { predicate, limits: limits.into_iter().flatten().collect(), is_exact: false });
            }
        }
        let limits = vec![KeyLimit::Within(restriction.map(|test| test.argument.clone()))];
        Some(Bounds { predicate, limits, is_exact: !restriction.has_test(|test| !test.is_exact) })
    }

    /// Returns the only values of a key that can match a pattern without wildcards, such as `^(a|b)$`. The pattern must still be
    /// tested on each row.
    pub fn spelled_out(self, predicate: &Scalar, key: Operand<'_>) -> Option<KeyMatch<Scalar>> {
        let (Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. }) = predicate else {
            return None;
        };
        function.value_test(0).filter(|test| test.is_pattern())?;
        let restriction = key.restriction(predicate, &Scalar::is_constant)?;
        let values = Operand { collator: None, ..key }.constant_set(&restriction).values.points()?;
        let mut list: Vec<_> =
            values.into_iter().map(|value| Scalar::Literal { value, data_type: key.data_type }).collect();
        if list.len() > 1 { Some(KeyMatch::List(list)) } else { list.pop().map(KeyMatch::Equal) }
    }

    /// Derives a range bound from an inequality or from a row comparison such as `(a, b) > (1, 2)`, which is bound as
    /// `a > 1 OR (a = 1 AND b > 2)`. Returns whether it is a lower bound, its values for the keys that it covers, and
    /// whether it expresses the whole predicate.
    fn row_end(self, predicate: &Scalar, keys: &[IndexKey]) -> Option<(bool, RangeEnd<Scalar>, bool)> {
        let (next, rest) = keys.split_first()?;
        if let Scalar::Or(branches) = predicate
            && let [beyond, Scalar::And(tie)] | [Scalar::And(tie), beyond] = branches.as_slice()
            && let [first, second] = tie.as_slice()
        {
            let (operator, value, SearchFit::Exact) = self.compared(beyond, next.operand())? else { return None };
            let is_tie = |term: &Scalar| matches!(self.compared(term, next.operand()), Some((Comparison::Equal, same, _)) if is_key_of(value, same));
            let (_, within) = [(first, second), (second, first)].into_iter().find(|(equal, _)| is_tie(equal))?;
            if operator.is_inclusive() {
                return None;
            }
            let is_lower = operator.is_lower_bound();
            let mut values = vec![value.clone()];
            return Some(match self.row_end(within, rest) {
                Some((is_within_lower, end, is_complete))
                    if is_within_lower == is_lower
                        && rest[0].column.order.descending == next.column.order.descending =>
                {
                    values.extend(end.values);
                    // A NULL beside an equal column leaves the comparison open, but has a place in the index.
                    (is_lower, RangeEnd { values, included: end.included }, is_complete && rest[0].is_never_null)
                }
                // The index ends here, or goes another way: its rows with the same first column are all tested.
                _ => (is_lower, RangeEnd { values, included: true }, false),
            });
        }
        let (operator, value, fit) = self.compared(predicate, next.operand())?;
        let end = RangeEnd { values: vec![value.clone()], included: operator.is_inclusive() };
        (operator != Comparison::Equal).then_some((operator.is_lower_bound(), end, fit == SearchFit::Exact))
    }
}

/// Returns whether a test is for a prefix that a user's function computes, as in `LIKE normalized('Ab') || '%'`. PostgreSQL calls an
/// immutable function while it plans, and so searches by such a prefix.
fn is_computed_prefix(test: &Test<&Scalar>) -> bool {
    fn joined(text: &Scalar) -> Option<&[Scalar]> {
        let Scalar::Call { function, args, .. } = text else { return None };
        (function.intrinsic() == Some(Intrinsic::Concatenate)).then_some(args)
    }
    let prefix = match (test.kind, joined(test.argument)) {
        (ValueTest::StartsWith, _) => test.argument,
        (ValueTest::Like { ignores_case: false }, Some([first, _])) if joined(first).is_none() => first,
        _ => return false,
    };
    test.quantifier.is_none() && test.argument.is_stable_constant() && prefix.calls_routine()
}

/// Converts a bound of a set to an end of a range.
fn end_at(bound: Bound<alluvium_types::Datum>, key: Operand<'_>) -> Option<RangeEnd<Scalar>> {
    let included = matches!(bound, Bound::Included(_));
    let (Bound::Included(value) | Bound::Excluded(value)) = bound else { return None };
    Some(RangeEnd { values: vec![Scalar::Literal { value, data_type: key.data_type }], included })
}
