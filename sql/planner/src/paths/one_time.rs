//! Paths of filters with one-time conditions ([`crate::rewrite::one_time`]).
//!
//! Such conditions let all rows pass or none. The input therefore gets the demand of the parent unchanged, and its estimates assume
//! that the conditions hold.

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::Demand;
use super::path::{Path, PathRef, Step};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::rewrite::one_time::{is_one_time, take_one_time};

impl Planner<'_> {
    /// Returns the paths of a filter. Its one-time conditions are tested above the others, in their written order.
    pub(super) fn filter_paths<'r>(
        &mut self,
        input: &'r Rel,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let own = ColumnSet::output(input);
        let has_one_time = predicates.iter().any(|predicate| is_one_time(predicate, &own));
        if !has_one_time || input.is_unit() || predicates.iter().any(is_never_true) || self.is_for_columnar() {
            return self.row_filter_paths(input, predicates, demand);
        }
        let mut rest = predicates.to_vec();
        let conditions = Rc::<[Scalar]>::from(take_one_time(&mut rest, &own));
        let inputs =
            if rest.is_empty() { self.paths(input, demand)? } else { self.row_filter_paths(input, &rest, demand)? };
        let tested = |input: &PathRef<'r>| {
            let step = Step::OneTimeFilter { input: input.clone(), conditions: conditions.clone() };
            Rc::new(Path::over(input, step, input.estimate))
        };
        Ok(inputs.iter().map(tested).collect())
    }
}

/// Whether a predicate is the constant false or NULL.
pub(super) fn is_never_true(predicate: &Scalar) -> bool {
    matches!(predicate, Scalar::Literal { value: Datum::Bool(false) | Datum::Null, .. })
}
