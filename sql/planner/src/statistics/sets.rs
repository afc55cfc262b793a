//! The selectivity of conditions by their sets of values ([`crate::conditions`]).

use std::ops::Bound;

use alluvium_types::collation::{Collator, plain};
use alluvium_types::functions::EvalContext;
use alluvium_types::range::Span;
use alluvium_types::{Datum, ValueSet};

use super::known_values::KnownValues;
use super::variable::{NEVER, Variable, sum_of};
use crate::Planner;
use crate::conditions::Operand;
use crate::logical::scalar::Scalar;
use crate::plan::Restriction;
use crate::proofs::casts::conversion;

impl Variable {
    /// Reads a predicate whose first test is on this variable as a restriction of it.
    pub fn restriction<'p>(&self, predicate: &'p Scalar) -> Option<(Operand<'p>, Restriction<&'p Scalar>)> {
        let written = Operand::tested_by(predicate)?;
        // The statistics are those of the column beneath a cast.
        let expr = if written.data_type.same_type(self.data_type) { written.expr } else { conversion(written.expr)?.0 };
        let operand = Operand { expr, data_type: self.data_type, ..written };
        let reads_no_row = |argument: &Scalar| !argument.any(&|part| matches!(part, Scalar::Column { .. }));
        Some((operand, operand.restriction(predicate, &reads_no_row)?))
    }

    /// The share of the rows in the set that encloses a predicate. `None` without statistics, or if an argument is unknown.
    pub fn enclosed_share(&self, predicate: &Scalar, known: KnownValues<'_>) -> Option<f64> {
        let (operand, restriction) = self.statistics().and_then(|_| self.restriction(predicate))?;
        let restriction = restriction.try_map(&mut |test| known.of(test.argument).ok_or(())).ok()?;
        let values = restriction
            .values(self.data_type, operand.collator, known.eval, &mut |test| Ok(Some(test.argument.clone())));
        self.share_of_set(&values.ok()?, operand.collator, known.eval)
    }

    /// The share of the rows whose value is in a set. With a collator, the members of the set are sort keys.
    pub fn share_of_set(&self, values: &ValueSet, collator: Option<&Collator>, eval: &EvalContext) -> Option<f64> {
        let statistics = self.with_distribution()?;
        let spans: Vec<Span> = values.spans().collect();
        let of_values = sum_of(&spans, |span| match (&span.lower, &span.upper) {
            (Bound::Included(first), Bound::Included(last)) if first == last => {
                self.share_of(statistics, &plain(first), self.data_type, eval)
            }
            _ => self.share_of_span(statistics, span, collator),
        });
        let of_nulls = if values.contains(&Datum::Null) { statistics.null_fraction } else { 0.0 };
        Some((of_values + of_nulls).clamp(NEVER, 1.0))
    }
}

impl Planner<'_> {
    /// The share of the rows in the set that encloses a predicate on one column or indexed expression, if it can be estimated.
    pub(crate) fn enclosed_share(&self, predicate: &Scalar) -> Option<f64> {
        self.own_variable(Operand::tested_by(predicate)?.expr)?.enclosed_share(predicate, self.known_values())
    }
}
