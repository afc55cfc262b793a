//! The matcher: finds the conditions that predicates put on one key of an index, be it a column or an expression.
//!
//! The other side of a comparison may be of another type of the key's family ([`alluvium_types::search_fit`]), and any
//! value that stays the same during the search: a parameter, a stable function, a subquery, a column of another table.

use alluvium_catalog::access_method::{IndexCondition, KeyColumn};
use alluvium_types::functions::extensions::postgis::search;
use alluvium_types::functions::{Comparison, Intrinsic, Volatility};
use alluvium_types::{BaseType, DataType, SearchFit};

use super::indexes::IndexKey;
use crate::conditions::Operand;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::plan::{KeyMatch, RangeEnd, Restriction};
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
    pub fn compared<'p>(self, predicate: &'p Scalar, key: Operand<'_>) -> Option<(Comparison, &'p Scalar, SearchFit)> {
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
            _ if let Some(value) = key.truth_value(predicate) => Some(Scalar::bool(value)),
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
        self.predicates.iter().enumerate().find_map(|(at, predicate)| match self.null_test(predicate, key) {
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

    /// Returns the first lower or upper bound that an inequality predicate places on `key`.
    pub fn end(self, key: Operand<'_>, is_lower: bool) -> Option<RangeEnd<Scalar>> {
        let mut comparisons = self.predicates.iter().filter_map(|predicate| self.compared(predicate, key));
        let (operator, value, _) = comparisons
            .find(|(operator, ..)| *operator != Comparison::Equal && operator.is_lower_bound() == is_lower)?;
        Some(RangeEnd { values: vec![value.clone()], included: operator.is_inclusive() })
    }

    /// Returns true for `key IS NULL` and false for `key IS NOT NULL`.
    pub fn null_test(self, predicate: &Scalar, key: Operand<'_>) -> Option<bool> {
        let Scalar::IsNull { negated, .. } = predicate else { return None };
        matches!(key.restriction(predicate, &|_| false)?, Restriction::Null { .. }).then_some(!*negated)
    }

    /// Matches a call against `key operator value`. The key must be one of `keys`, and `takes` says which operators the
    /// access method supports.
    pub fn operation(
        self,
        call: &Scalar,
        keys: &[IndexKey],
        takes: impl Fn(&KeyColumn, Intrinsic, DataType) -> bool,
    ) -> Option<IndexCondition<Scalar>> {
        // A Boolean key is a condition by itself.
        let (tested, truth) = match call {
            Scalar::Not(inner) => (&**inner, false),
            Scalar::BooleanTest { expr, value, negated: false } => (&**expr, *value),
            other => (other, true),
        };
        let is_tested = |key: &IndexKey| takes(&key.column, Intrinsic::EQUAL, DataType::BOOL) && tested.same(&key.expr);
        if let Some(column) = keys.iter().position(is_tested) {
            let value = Scalar::bool(truth);
            return Some(IndexCondition { column, operator: Intrinsic::EQUAL, value, value_type: DataType::BOOL });
        }
        let Scalar::Call { function, args, .. } = call else { return None };
        let (operator, left, right, distance) = match (function.intrinsic()?, args.as_slice()) {
            // The rows that a spatial search finds are always rechecked.
            (Intrinsic::ImpliesOverlap, [left, right]) => (Intrinsic::Overlaps, left, right, None),
            (Intrinsic::WithinDistance, [left, right, distance, ..]) => {
                (Intrinsic::Overlaps, left, right, Some(distance))
            }
            (operator, [left, right]) => (operator, left, right, None),
            _ => return None,
        };
        let commutator = if operator == Intrinsic::Distance { Some(operator) } else { operator.commutator() };
        let exchanged = commutator.map(|operator| (operator, right, left));
        std::iter::once((operator, left, right)).chain(exchanged).find_map(|(operator, side, value)| {
            let value_type = value.data_type();
            let fits = |key: &IndexKey| takes(&key.column, operator, value_type) && has_value_of(side, &key.expr);
            let column = keys.iter().position(fits).filter(|_| is_search_value(value, self.own))?;
            let value = distance.map_or_else(|| Some(value.clone()), |distance| self.box_around(value, distance))?;
            Some(IndexCondition { column, operator, value_type: value.data_type(), value })
        })
    }

    /// Returns the box that every shape within `distance` of `shape` overlaps, unless the distance depends on the row.
    fn box_around(self, shape: &Scalar, distance: &Scalar) -> Option<Scalar> {
        let function = search::box_around(shape.data_type()).filter(|_| is_search_value(distance, self.own))?;
        let data_type = function.signature().result;
        Some(Scalar::Call { function, args: vec![shape.clone(), distance.clone()], data_type })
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
