//! The share of rows that meet predicates: from statistics where there are any, else by PostgreSQL's defaults.

use alluvium_types::functions::Intrinsic;
use alluvium_types::{DataType, Datum};

use super::matching::default_share;
use super::range::{RangeEnd, is_closed};
use super::variable::Variable;
use crate::Planner;
use crate::logical::scalar::Scalar;

/// Selectivity of an equality nothing is known about.
pub(super) const EQUAL: f64 = 0.005;
pub(super) const INEQUALITY: f64 = 1.0 / 3.0;
/// The default selectivity of a range with two bounds.
const RANGE: f64 = 0.005;
/// The default selectivity of any other predicate.
const OTHER: f64 = 0.25;
/// The elements of an array of patterns that are estimated. The others are taken to be like them.
const SAMPLED_ELEMENTS: usize = 8;
/// The maximum number of cached selectivities in [`Planner::sampled_shares`].
const MAX_SAMPLED_SHARES: usize = 64;

impl Planner<'_> {
    /// Share of rows that meet all predicates.
    pub(crate) fn selectivity_of_all(&self, predicates: &[Scalar]) -> f64 {
        let (ranges, others) = self.group_ranges(predicates);
        let ranges = ranges.into_iter().map(|ends| self.range_selectivity(ends));
        let others = others.into_iter().map(|predicate| self.selectivity(predicate));
        self.correlation(predicates.iter()) * ranges.chain(others).product::<f64>()
    }

    /// Share of rows within several bounds on one expression.
    fn range_selectivity(&self, mut ends: Vec<RangeEnd<'_>>) -> f64 {
        let assumed = ends.iter().find_map(|end| self.assumed_share(end.predicate));
        let default = assumed.unwrap_or(if is_closed(&ends) { RANGE } else { INEQUALITY });
        let Some(variable) = self.own_variable(ends[0].operand) else { return default };
        variable.within(&ends, self.known_values()).unwrap_or_else(|| {
            // The ends that are known still limit the range.
            ends.retain(|end| self.known_value(end.value).is_some());
            variable.within(&ends, self.known_values()).map_or(default, |share| share.min(default))
        })
    }

    /// Share of rows that meet a predicate.
    pub(crate) fn selectivity(&self, predicate: &Scalar) -> f64 {
        let negated_if = |is_negated: bool, share: f64| if is_negated { 1.0 - share } else { share };
        match predicate {
            _ if let Some(share) = self.assumed_share(predicate) => share,
            Scalar::Literal { value: Datum::Bool(true), .. } => 1.0,
            Scalar::Literal { .. } => 0.0,
            Scalar::And(terms) => self.selectivity_of_all(terms),
            Scalar::Or(terms) => 1.0 - terms.iter().map(|term| 1.0 - self.selectivity(term)).product::<f64>(),
            Scalar::Not(_) | Scalar::BooleanTest { .. } | Scalar::Distinct { .. }
                if let Some(share) = self.enclosed_share(predicate) =>
            {
                share
            }
            Scalar::Not(inner) => 1.0 - self.selectivity(inner),
            Scalar::IsNull { expr, negated } => negated_if(*negated, self.null_share(expr)),
            Scalar::InList { list, negated, .. } => self
                .restricted_share(predicate)
                .unwrap_or_else(|| negated_if(*negated, (EQUAL * list.len() as f64).min(1.0))),
            Scalar::Quantified { .. } => {
                self.restricted_share(predicate).or_else(|| self.any_match_share(predicate)).unwrap_or(OTHER)
            }
            Scalar::BooleanTest { expr, value: true, negated } => negated_if(*negated, self.selectivity(expr)),
            Scalar::Column { .. } => self.true_share(predicate).unwrap_or(0.5),
            Scalar::Call { function, args, .. } => match function.intrinsic() {
                Some(operator) => self.operator_selectivity(predicate, operator, args),
                None => self.true_share(predicate).or_else(|| self.enclosed_share(predicate)).unwrap_or(OTHER),
            },
            Scalar::Distinct { left, right, negated: true } => match (&**left, &**right) {
                (Scalar::Column { .. }, Scalar::Column { .. }) => {
                    EQUAL.min(1.0 / self.distinct_values(left).max(self.distinct_values(right)))
                }
                _ => EQUAL,
            },
            _ => OTHER,
        }
    }

    fn operator_selectivity(&self, predicate: &Scalar, operator: Intrinsic, args: &[Scalar]) -> f64 {
        match operator {
            Intrinsic::EQUAL => match (self.own_variable(&args[0]), self.own_variable(&args[1])) {
                (Some(left), Some(right)) if left.joins_by_values() && right.joins_by_values() => {
                    self.remembered(predicate, || Some(left.joined_with(&right))).unwrap_or(EQUAL)
                }
                (Some(left), Some(right)) => left.joined_with(&right),
                (Some(left), None) => left.equal_to(&args[1], self.known_values()),
                (None, Some(right)) => right.equal_to(&args[0], self.known_values()),
                (None, None) => EQUAL,
            },
            Intrinsic::NOT_EQUAL if !args.iter().any(Scalar::is_stable_constant) => 1.0 - EQUAL,
            Intrinsic::NOT_EQUAL => self.restricted_share(predicate).unwrap_or(1.0 - EQUAL),
            Intrinsic::Compare(_) => self.restricted_share(predicate).unwrap_or(INEQUALITY),
            // These predicates may take too long to be tried on a sample.
            Intrinsic::ImpliesOverlap | Intrinsic::WithinDistance => {
                default_share(Intrinsic::Overlaps).unwrap_or(OTHER)
            }
            _ => self.sampled_share(predicate).or(default_share(operator)).unwrap_or(OTHER),
        }
    }

    /// The share of `value operator ANY (array)` for patterns, containment and the like. The elements are taken to be independent.
    fn any_match_share(&self, predicate: &Scalar) -> Option<f64> {
        let Scalar::Quantified { expr, operator, array, all: false } = predicate else { return None };
        let default = default_share(operator.intrinsic()?)?;
        let data_type = array.data_type().element()?;
        let share = |value: &Datum| {
            let args = vec![Scalar::clone(expr), Scalar::Literal { value: value.clone(), data_type }];
            self.selectivity(&Scalar::Call { function: operator.clone(), args, data_type: DataType::BOOL })
        };
        let each = match self.known_value(array) {
            Some(Datum::Array(known)) if !known.elements.is_empty() => {
                let sample = &known.elements[..known.elements.len().min(SAMPLED_ELEMENTS)];
                sample.iter().map(share).sum::<f64>() / sample.len() as f64
            }
            _ => default,
        };
        Some(1.0 - (1.0 - each).powf(self.array_length(array).max(1.0)))
    }

    /// Returns the column or indexed expression that an operator or IN list tests, and its position among the operands.
    pub(super) fn restricted_variable(&self, predicate: &Scalar) -> Option<(Variable, usize)> {
        match predicate {
            Scalar::InList { expr, .. } => Some((self.own_variable(expr)?, 0)),
            Scalar::Quantified { expr, array, .. } => {
                [expr, array].into_iter().enumerate().find_map(|(side, arg)| Some((self.own_variable(arg)?, side)))
            }
            Scalar::Call { args, .. } if args.len() == 2 => {
                args.iter().enumerate().find_map(|(side, arg)| Some((self.own_variable(arg)?, side)))
            }
            _ => None,
        }
    }

    fn restricted_share(&self, predicate: &Scalar) -> Option<f64> {
        let (variable, side) = self.restricted_variable(predicate)?;
        variable.selectivity(predicate, side, self.known_values())
    }

    /// Estimates a selectivity like [`Planner::restricted_share`], where the estimate applies an operator to hundreds
    /// of values.
    fn sampled_share(&self, predicate: &Scalar) -> Option<f64> {
        let (variable, side) = self.restricted_variable(predicate)?;
        self.remembered(predicate, || variable.selectivity(predicate, side, self.known_values()))
    }

    /// An expensive selectivity, computed once although each path asks for it.
    fn remembered(&self, predicate: &Scalar, compute: impl FnOnce() -> Option<f64>) -> Option<f64> {
        let mut shares = self.sampled_shares.borrow_mut();
        if let Some((_, share)) = shares.iter().find(|(known, _)| known.same(predicate)) {
            return Some(*share);
        }
        let share = compute()?;
        shares.truncate(MAX_SAMPLED_SHARES - 1);
        shares.push((predicate.clone(), share));
        Some(share)
    }

    fn null_share(&self, expr: &Scalar) -> f64 {
        if let Scalar::Column { id, .. } = expr
            && self
                .columns
                .table_column(*id)
                .is_some_and(|(table, position)| crate::proofs::nulls::is_declared_not_null(table, position))
        {
            return 0.0;
        }
        self.variable(expr).and_then(|variable| Some(variable.statistics()?.null_fraction)).unwrap_or(EQUAL)
    }

    /// The share of the rows in which an analyzed boolean column or expression is true.
    fn true_share(&self, predicate: &Scalar) -> Option<f64> {
        let variable = self.variable(predicate)?;
        variable.with_common_values().map(|_| variable.equal_to(&Scalar::bool(true), self.known_values()))
    }
}
