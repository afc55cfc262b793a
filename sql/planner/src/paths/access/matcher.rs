//! The matcher: finds the conditions that predicates put on one key of an index, be it a column or an expression.
//!
//! The other side of a comparison may be of another type of the key's family ([`alluvium_types::search_fit`]), and any
//! value that stays the same during the search: a parameter, a stable function, a subquery, a column of another table.

use alluvium_catalog::access_method::{IndexCondition, KeyColumn};
use alluvium_types::collation::Collator;
use alluvium_types::functions::{Comparison, Intrinsic, Volatility};
use alluvium_types::{BaseType, DataType, Datum, SearchFit, search_fit};

use super::indexes::IndexKey;
use crate::binder::is_key_of;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::plan::{KeyMatch, RangeEnd};
use crate::proofs::casts::searchable_operand;
use crate::rewrite::simplify::searchable;

/// Returns whether an expression can be an index search value. It must read none of the scanned columns `own`, and stay
/// constant during the search.
pub(crate) fn is_search_value(value: &Scalar, own: &ColumnSet) -> bool {
    !ColumnSet::of(value).intersects(own)
        && !value.any(&|part| match part {
            Scalar::Call { function, .. } => function.volatility() == Volatility::Volatile,
            // One that depends on nothing around it is run once, whatever it does.
            Scalar::Subquery(subquery) => !ColumnSet::free(&subquery.query).is_empty() && part.is_volatile(),
            _ => false,
        })
}

/// An expression over the table, with the collator by which its values are compared; `None`: by bytes.
#[derive(Clone, Copy)]
pub(super) struct Operand<'a> {
    pub expr: &'a Scalar,
    pub data_type: DataType,
    pub collator: Option<&'a Collator>,
}

impl<'a> Operand<'a> {
    /// Extracts the expression and collator from a collation sort key. Any other expression is used unchanged.
    pub fn of(scalar: &'a Scalar) -> Self {
        let (expr, collator) = scalar.ordered_by();
        Self { expr, data_type: expr.data_type(), collator }
    }

    /// Returns whether `side` is this operand's expression. A cast around it is allowed if an index search for a value
    /// of type `value` can ignore the cast.
    fn is(self, side: &Scalar, value: DataType) -> bool {
        side.same(self.expr) || searchable_operand(side, value).is_some_and(|operand| operand.same(self.expr))
    }

    /// Returns how exactly an index search on this operand can evaluate the comparison of `side` with a value of type
    /// `value`.
    fn fit(self, side: &Scalar, operator: Comparison, value: DataType) -> Option<SearchFit> {
        let (side, by) = side.ordered_by();
        match (by, self.collator) {
            _ if !self.is(side, value) => None,
            (Some(_), own) => (by == own).then_some(SearchFit::Exact),
            (None, Some(own)) if operator != Comparison::Equal || !own.is_deterministic() => None,
            (None, _) => search_fit(self.data_type, value),
        }
    }
}

/// The ends of a range on some keys.
#[derive(Default)]
pub(super) struct Bounds {
    pub lower: Option<RangeEnd<Scalar>>,
    pub upper: Option<RangeEnd<Scalar>>,
    /// The positions of the predicates that supply the bounds. Each is flagged if the range fully enforces the
    /// predicate.
    pub used: Vec<(usize, bool)>,
}

/// A table scan with its predicates, used to find the conditions on each index key.
#[derive(Clone, Copy)]
pub(super) struct Matcher<'a> {
    pub scan: &'a Scan,
    pub predicates: &'a [Scalar],
    /// The columns of the scan.
    pub own: &'a ColumnSet,
    pub table_rows: f64,
}

impl Matcher<'_> {
    /// If `predicate` compares `key` with a value, returns the operator, the value, and how exactly an index search can
    /// evaluate the comparison.
    fn compared<'p>(self, predicate: &'p Scalar, key: Operand<'_>) -> Option<(Comparison, &'p Scalar, SearchFit)> {
        let Scalar::Call { function, args, .. } = predicate else { return None };
        let (Some(operator), [left, right]) = (searchable(function), args.as_slice()) else { return None };
        [(operator, left, right), (operator.commutator(), right, left)].into_iter().find_map(
            |(operator, side, value)| {
                let fit = key.fit(side, operator, value.data_type())?;
                is_search_value(value, self.own).then_some((operator, value, fit))
            },
        )
    }

    /// Returns whether an index search on `key` finds exactly the rows where `side` equals the searched value. That
    /// value is `value` itself, or each of its elements of type `data_type`.
    fn finds(self, key: Operand<'_>, side: &Scalar, value: &Scalar, data_type: DataType) -> bool {
        key.fit(side, Comparison::Equal, data_type) == Some(SearchFit::Exact) && is_search_value(value, self.own)
    }

    /// The value that a key must equal, if a predicate says exactly that.
    fn equal(self, predicate: &Scalar, key: Operand<'_>) -> Option<Scalar> {
        match predicate {
            _ if predicate.same(key.expr) => Some(Scalar::bool(true)),
            Scalar::Not(inner) if inner.same(key.expr) => Some(Scalar::bool(false)),
            Scalar::BooleanTest { expr, value, negated: false } if expr.same(key.expr) => Some(Scalar::bool(*value)),
            Scalar::InList { expr, list, negated: false } => match list.as_slice() {
                [value] if self.finds(key, expr, value, value.data_type()) => Some(value.clone()),
                _ => None,
            },
            _ => match self.compared(predicate, key)? {
                (Comparison::Equal, value, SearchFit::Exact) => Some(value.clone()),
                _ => None,
            },
        }
    }

    /// Finds a predicate that restricts a key to one value or to NULL. Returns the predicate's position and the search
    /// that enforces it.
    pub fn single(self, key: Operand<'_>) -> Option<(usize, KeyMatch<Scalar>)> {
        self.predicates.iter().enumerate().find_map(|(at, predicate)| match null_test(predicate, key) {
            Some(true) => Some((at, KeyMatch::Null)),
            _ => self.equal(predicate, key).map(|value| (at, KeyMatch::Equal(value))),
        })
    }

    /// Returns the values of `key IN (…)` or `key = ANY (…)`. An index search for them fully enforces the predicate.
    pub fn listed(self, predicate: &Scalar, key: Operand<'_>) -> Option<KeyMatch<Scalar>> {
        match predicate {
            Scalar::InList { expr, list, negated: false } => {
                let fits = list.iter().all(|value| self.finds(key, expr, value, value.data_type()));
                fits.then(|| KeyMatch::List(list.clone()))
            }
            Scalar::Quantified { expr, operator, array, all: false } if operator.is_equality() => {
                let fits = self.finds(key, expr, array, array.data_type().element()?);
                fits.then(|| KeyMatch::Array(Scalar::clone(array)))
            }
            _ => None,
        }
    }

    /// Finds an equality on `key` in each branch of an OR. Returns the position of each equality among its branch's
    /// [`terms`], and the compared values.
    pub fn in_branches(self, branches: &[Scalar], key: Operand<'_>) -> Option<(Vec<usize>, Vec<Scalar>)> {
        let find = |branch: &Scalar| {
            terms(branch).iter().enumerate().find_map(|(at, term)| self.equal(term, key).map(|value| (at, value)))
        };
        Some(branches.iter().map(find).collect::<Option<Vec<_>>>()?.into_iter().unzip())
    }

    /// Returns the range bounds for the first of `keys`. A row comparison extends the bounds to the following keys.
    pub fn bounds(self, keys: &[IndexKey]) -> Bounds {
        let Some(key) = keys.first().map(IndexKey::operand) else { return Bounds::default() };
        // The lower and the upper end, each with its entry of `used`.
        let mut ends: [Option<(RangeEnd<Scalar>, (usize, bool))>; 2] = [None, None];
        for (at, predicate) in self.predicates.iter().enumerate() {
            if ends.iter().all(Option::is_none)
                && let Some(around) = self.enclosing(predicate, key)
            {
                ends = around.map(|end| end.map(|end| (end, (at, false))));
            } else if let Some((is_lower, end, is_complete)) = self.row_end(predicate, keys) {
                let place = &mut ends[usize::from(!is_lower)];
                // A row says more than its first column.
                if place.as_ref().is_none_or(|(present, _)| present.values.len() < end.values.len()) {
                    *place = Some((end, (at, is_complete)));
                }
            }
        }
        if ends.iter().all(Option::is_none) {
            let present = self.predicates.iter().position(|predicate| null_test(predicate, key) == Some(false));
            ends[0] = present.map(|at| (RangeEnd { values: Vec::new(), included: true }, (at, true)));
        }
        let used = ends.iter().flatten().map(|(_, used)| *used).collect();
        let [lower, upper] = ends.map(|end| end.map(|(end, _)| end));
        Bounds { lower, upper, used }
    }

    /// Returns the first lower or upper bound that an inequality predicate places on `key`.
    pub fn end(self, key: Operand<'_>, is_lower: bool) -> Option<RangeEnd<Scalar>> {
        let mut comparisons = self.predicates.iter().filter_map(|predicate| self.compared(predicate, key));
        let (operator, value, _) = comparisons
            .find(|(operator, ..)| *operator != Comparison::Equal && operator.is_lower_bound() == is_lower)?;
        Some(RangeEnd { values: vec![value.clone()], included: operator.is_inclusive() })
    }

    /// Returns bounds that enclose all values that match a pattern or an inexact equality. The predicate must still be
    /// tested on each row.
    fn enclosing(self, predicate: &Scalar, key: Operand<'_>) -> Option<[Option<RangeEnd<Scalar>>; 2]> {
        let end = |value: Scalar, included: bool| RangeEnd { values: vec![value], included };
        if let Some((Comparison::Equal, value, SearchFit::Loose)) = self.compared(predicate, key) {
            return Some([Some(end(value.clone(), true)), Some(end(value.clone(), true))]);
        }
        let (low, high) = prefix_range(predicate, key)?;
        Some([Some(end(low, true)), high.map(|high| end(high, false))])
    }

    /// Derives a range bound from an inequality or from a row comparison such as `(a, b) > (1, 2)`, which is bound as
    /// `a > 1 OR (a = 1 AND b > 2)`. Returns whether it is a lower bound, its values for the keys that it covers, and
    /// whether it expresses the whole predicate.
    fn row_end(self, predicate: &Scalar, keys: &[IndexKey]) -> Option<(bool, RangeEnd<Scalar>, bool)> {
        let (next, rest) = keys.split_first()?;
        if let Scalar::Or(branches) = predicate
            && let [first, Scalar::And(second)] = branches.as_slice()
            && let [equal, within] = second.as_slice()
        {
            let (operator, value, SearchFit::Exact) = self.compared(first, next.operand())? else { return None };
            let (Comparison::Equal, same, _) = self.compared(equal, next.operand())? else { return None };
            if operator.is_inclusive() || !is_key_of(value, same) {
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

    /// Matches a call against `key operator value`. The key must be one of `keys`, and `takes` says which operators the
    /// access method supports.
    pub fn operation(
        self,
        call: &Scalar,
        keys: &[IndexKey],
        takes: impl Fn(&KeyColumn, Intrinsic, DataType) -> bool,
    ) -> Option<IndexCondition<Scalar>> {
        let Scalar::Call { function, args, .. } = call else { return None };
        let ([left, right], Some(operator)) = (args.as_slice(), function.intrinsic()) else { return None };
        let commutator = if operator == Intrinsic::Distance { Some(operator) } else { operator.commutator() };
        let exchanged = commutator.map(|operator| (operator, right, left));
        std::iter::once((operator, left, right)).chain(exchanged).find_map(|(operator, side, value)| {
            let value_type = value.data_type();
            let fits = |key: &IndexKey| takes(&key.column, operator, value_type) && has_value_of(side, &key.expr);
            let column = keys.iter().position(fits).filter(|_| is_search_value(value, self.own))?;
            Some(IndexCondition { column, operator, value: value.clone(), value_type })
        })
    }

    /// Matches `key IN (…)` or `key operator ANY (array)` against the keys and operators of an access method. The
    /// result includes the type of one value.
    pub fn listed_operation(
        self,
        predicate: &Scalar,
        keys: &[IndexKey],
        takes: impl Fn(&KeyColumn, Intrinsic, DataType) -> bool,
    ) -> Option<IndexCondition<KeyMatch<Scalar>>> {
        let find = |side: &Scalar, operator: Intrinsic, value_type: DataType| {
            keys.iter().position(|key| takes(&key.column, operator, value_type) && has_value_of(side, &key.expr))
        };
        match predicate {
            Scalar::InList { expr, list, negated: false } => {
                let operator = Intrinsic::EQUAL;
                let value_type = list.first()?.data_type();
                let fits = |value: &Scalar| value.data_type().same_type(value_type) && is_search_value(value, self.own);
                let column = find(expr, operator, value_type).filter(|_| list.iter().all(fits))?;
                Some(IndexCondition { column, operator, value: KeyMatch::List(list.clone()), value_type })
            }
            Scalar::Quantified { expr, operator, array, all: false } => {
                let operator = operator.intrinsic()?;
                let value_type = array.data_type().element()?;
                let column = find(expr, operator, value_type).filter(|_| is_search_value(array, self.own))?;
                Some(IndexCondition { column, operator, value: KeyMatch::Array(Scalar::clone(array)), value_type })
            }
            _ => None,
        }
    }
}

/// The terms of an AND; any other scalar is its only term.
pub(super) fn terms(branch: &Scalar) -> &[Scalar] {
    match branch {
        Scalar::And(terms) => terms,
        term => std::slice::from_ref(term),
    }
}

/// Returns true for `key IS NULL` and false for `key IS NOT NULL`. On a composite value these tests examine the fields,
/// which an index search cannot do.
fn null_test(predicate: &Scalar, key: Operand<'_>) -> Option<bool> {
    let Scalar::IsNull { expr, negated } = predicate else { return None };
    (expr.same(key.expr) && key.data_type.base != BaseType::Record).then_some(!*negated)
}

/// Whether a scalar is a key, as it is or under a cast that keeps its representation.
fn has_value_of(side: &Scalar, key: &Scalar) -> bool {
    use BaseType::{Cidr, Inet, Text, Varchar};
    let keeps_value = |from: DataType, to: DataType| {
        let is_relabelled = matches!((from.base, to.base), (Text | Varchar, Text | Varchar) | (Cidr, Inet));
        (from.same_type(to) || from.array == to.array && is_relabelled)
            && (to.modifier < 0 || to.modifier == from.modifier)
    };
    side.same(key)
        || matches!(side, Scalar::Cast { expr, to, .. } if keeps_value(expr.data_type(), *to) && expr.same(key))
}

/// Returns the key range for a prefix pattern. For `key LIKE 'abc%'`, the range starts at `abc` and ends before `abd`.
fn prefix_range(predicate: &Scalar, key: Operand<'_>) -> Option<(Scalar, Option<Scalar>)> {
    let Scalar::Call { function, args, .. } = predicate else { return None };
    let [side, Scalar::Literal { value: Datum::Text(pattern), .. }] = args.as_slice() else { return None };
    let is_text = matches!(key.data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Name);
    if function.intrinsic() != Some(Intrinsic::Like)
        || !is_text
        || key.collator.is_some()
        || !key.is(side, DataType::TEXT)
    {
        return None;
    }
    let prefix = &pattern[..pattern.find(['%', '_', '\\']).unwrap_or(pattern.len())];
    if prefix.is_empty() {
        return None;
    }
    let text = |value: &str| Scalar::Literal { value: Datum::text(value), data_type: key.data_type };
    let mut above: Vec<char> = prefix.chars().collect();
    let mut high = None;
    while let Some(last) = above.pop() {
        if let Some(next) = char::from_u32(last as u32 + 1) {
            above.push(next);
            high = Some(text(&above.iter().collect::<String>()));
            break;
        }
    }
    Some((text(prefix), high))
}
