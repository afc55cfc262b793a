//! [`Operand`]: an expression whose values conditions restrict, and the reading of a condition as a [`Restriction`] of it.

use alluvium_types::collation::Collator;
use alluvium_types::functions::{Comparison, FunctionRef, ValueTest};
use alluvium_types::{BaseType, DataType, Datum, SearchFit, search_fit};

use super::{negation, normal_form};
use crate::logical::scalar::Scalar;
use crate::plan::{Quantifier, Restriction, Test};
use crate::proofs::casts::{conversion, keeps_order, searchable_operand};

/// An expression over a table, such as a key of an index or of a partitioned table.
#[derive(Clone, Copy)]
pub(crate) struct Operand<'a> {
    pub expr: &'a Scalar,
    pub data_type: DataType,
    /// The collator by which the values are ordered. Without one, text is ordered by its bytes.
    pub collator: Option<&'a Collator>,
}

/// Returns the comparison that a function makes. This includes the operators that compare text by its bytes, such as `~<~`.
pub(crate) fn comparison(function: &FunctionRef) -> Option<Comparison> {
    if let ValueTest::Compare(comparison) = function.value_test(0)? { Some(comparison) } else { None }
}

impl<'a> Operand<'a> {
    /// Extracts the expression and collator from a collation sort key. Any other expression is used unchanged.
    pub fn of(scalar: &'a Scalar) -> Self {
        let (expr, collator) = scalar.ordered_by();
        Self { expr, data_type: expr.data_type(), collator }
    }

    /// Returns the operand of the first test in a condition.
    pub fn tested_by(condition: &'a Scalar) -> Option<Self> {
        let reads_row = |side: &&Scalar| side.any(&|part| matches!(part, Scalar::Column { .. }));
        Some(Self::of(match condition {
            Scalar::And(terms) | Scalar::Or(terms) => return Self::tested_by(terms.first()?),
            Scalar::Call { function, args, .. } if (0..2).any(|at| function.value_test(at).is_some()) => {
                args.iter().find(reads_row)?
            }
            Scalar::Distinct { left, right, .. } => [&**left, &**right].into_iter().find(reads_row)?,
            Scalar::Not(expr)
            | Scalar::IsNull { expr, .. }
            | Scalar::BooleanTest { expr, .. }
            | Scalar::InList { expr, .. }
            | Scalar::Quantified { expr, .. } => expr,
            other => other,
        }))
    }

    /// Returns the operand beneath a cast that keeps the order of values.
    pub fn beneath_cast(self) -> Option<Self> {
        let (expr, _) = conversion(self.expr).filter(|(expr, to)| keeps_order(expr.data_type(), *to))?;
        Some(Self { expr, data_type: expr.data_type(), ..self })
    }

    /// Returns whether `side` is this operand's expression. Casts around it are allowed if a search for a value of the type
    /// `value` can ignore them.
    fn is(self, side: &Scalar, value: DataType) -> bool {
        side.same(self.expr.as_text()) || searchable_operand(side, value).is_some_and(|inner| self.is(inner, value))
    }

    /// Returns how exactly the order of this operand answers the comparison of `side` with a value of the type `value`.
    pub fn fit(self, side: &Scalar, operator: Comparison, value: DataType) -> Option<SearchFit> {
        let (side, by) = side.ordered_by();
        let needs_order = !matches!(operator, Comparison::Equal | Comparison::NotEqual);
        match (by, self.collator) {
            _ if !self.is(side, value) => None,
            (Some(_), own) => (by == own).then_some(SearchFit::Exact),
            (None, Some(own)) if needs_order || !own.is_deterministic() => None,
            (None, _) => search_fit(self.data_type, value),
        }
    }

    /// Returns the value that a boolean operand must have, if a condition is the operand itself or its negation.
    pub fn truth_value(self, condition: &Scalar) -> Option<bool> {
        match condition {
            _ if self.data_type.base != BaseType::Bool || self.data_type.array => None,
            _ if condition.same(self.expr) => Some(true),
            Scalar::Not(inner) if inner.same(self.expr) => Some(false),
            Scalar::BooleanTest { expr, value, negated: false } if expr.same(self.expr) => Some(*value),
            _ if matches!(self.expr, Scalar::Column { .. }) => None,
            // The key of an index keeps the form in which it was written.
            _ if condition.same(&normal_form(self.expr.clone())) => Some(true),
            _ => condition.same(&negation(self.expr.clone())).then_some(false),
        }
    }

    /// Reads a condition in normal form as a restriction of this operand. Returns `None` if any part of it tests something else.
    /// `is_argument` accepts the expressions that the operand may be tested against.
    pub fn restriction<'c>(
        self,
        condition: &'c Scalar,
        is_argument: &dyn Fn(&Scalar) -> bool,
    ) -> Option<Restriction<&'c Scalar>> {
        if let Some(value) = self.truth_value(condition) {
            return Some(Restriction::Is(value));
        }
        let each =
            |terms: &'c [Scalar]| terms.iter().map(|term| self.restriction(term, is_argument)).collect::<Option<_>>();
        let test = |side: &Scalar, kind, argument: &'c Scalar, quantifier| {
            self.test(side, kind, argument, quantifier).filter(|_| is_argument(argument)).map(Restriction::Test)
        };
        match condition {
            Scalar::And(terms) => each(terms).map(Restriction::All),
            Scalar::Or(terms) => each(terms).map(Restriction::Any),
            Scalar::Literal { value: Datum::Null | Datum::Bool(false), .. } => Some(Restriction::Any(Vec::new())),
            // On a composite value, the test examines the fields.
            Scalar::IsNull { expr, negated } if !self.data_type.is_record() && self.is(expr, self.data_type) => {
                Some(Restriction::Null { negated: *negated })
            }
            Scalar::BooleanTest { expr, value, negated: true } if expr.same(self.expr) => {
                Some(Restriction::Any(vec![Restriction::Is(!value), Restriction::Null { negated: false }]))
            }
            Scalar::Distinct { left, right, negated } => {
                let kind = ValueTest::Distinct { negated: *negated };
                test(left, kind, right, None).or_else(|| test(right, kind, left, None))
            }
            Scalar::Call { function, args, .. } if args.len() == 2 => {
                (0..2).find_map(|at| test(&args[at], function.value_test(at)?, &args[1 - at], None))
            }
            Scalar::InList { expr, list, negated } => {
                let kind = ValueTest::Compare(if *negated { Comparison::NotEqual } else { Comparison::Equal });
                let tests = list.iter().map(|item| test(expr, kind, item, None)).collect::<Option<_>>()?;
                Some(if *negated { Restriction::All(tests) } else { Restriction::Any(tests) })
            }
            Scalar::Quantified { expr, operator, array, all } => {
                test(expr, operator.value_test(0)?, array, Some(if *all { Quantifier::All } else { Quantifier::Any }))
            }
            _ => None,
        }
    }

    /// Describes a test of `side`, if that is this operand and the test agrees with its order.
    fn test<'c>(
        self,
        side: &Scalar,
        kind: ValueTest,
        argument: &'c Scalar,
        quantifier: Option<Quantifier>,
    ) -> Option<Test<&'c Scalar>> {
        let declared = if quantifier.is_some() { argument.data_type().element()? } else { argument.data_type() };
        let compared = if kind == ValueTest::InRange { declared.base.range_subtype()? } else { declared };
        let operator = if let ValueTest::Compare(operator) = kind { operator } else { Comparison::Equal };
        let fit = self.fit(side, operator, compared)?;
        // The blanks at the end of a text count in a comparison as text, but not in the order of padded values.
        let is_padded =
            self.data_type.base == BaseType::Bpchar && !matches!(compared.base, BaseType::Bpchar | BaseType::Bytea);
        if is_padded && !kind.is_pattern() {
            return None;
        }
        let is_exact = kind.is_exact() && fit == SearchFit::Exact;
        let is_zoned = (self.data_type.base == BaseType::Timestamptz) != (compared.base == BaseType::Timestamptz);
        Some(Test { kind, argument, quantifier, is_exact, is_zoned })
    }
}
