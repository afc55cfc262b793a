//! Paths of filters with one-time conditions ([`crate::rewrite::one_time`]).
//!
//! Such conditions let all rows pass or none. The input therefore gets the demand of the parent unchanged, and its estimates assume
//! that the conditions hold. As in PostgreSQL, they are not tested if the statement itself shows that the input has no rows.

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_types::Datum;
use hashbrown::HashMap;

use super::Demand;
use super::path::{Path, PathRef, Step};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;
use crate::proofs::equality::equated;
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
        if inputs.iter().all(|path| is_empty(path)) || self.is_contradictory(input, &rest) {
            return Ok(self.filter_each(inputs, &conditions));
        }
        let tested = |input: &PathRef<'r>| {
            let step = Step::OneTimeFilter { input: input.clone(), conditions: conditions.clone() };
            Rc::new(Path::over(input, step, input.estimate))
        };
        Ok(inputs.iter().map(tested).collect())
    }

    /// Whether the conditions of a join tree and the predicates above it equate a column with two values, or ask for NULL in a
    /// column that has none.
    fn is_contradictory(&self, rel: &Rel, predicates: &[Scalar]) -> bool {
        let mut conditions: Vec<&Scalar> = predicates.iter().collect();
        add_conditions(rel, &mut conditions);
        let mut values = HashMap::new();
        conditions.into_iter().any(|condition| match condition {
            // A row is NULL also if all its fields are.
            Scalar::IsNull { expr, negated: false } => !self.nullable(expr) && !expr.data_type().is_record(),
            other => equated(other).any(|(id, value)| match value {
                Scalar::Literal { value, .. } => *values.entry(id).or_insert(value) != value,
                _ => false,
            }),
        })
    }
}

/// Adds the conditions that all rows of a join tree have met.
fn add_conditions<'r>(rel: &'r Rel, conditions: &mut Vec<&'r Scalar>) {
    match rel {
        Rel::Filter { predicates, .. } | Rel::Join { kind: JoinKind::Inner, on: predicates, .. } => {
            conditions.extend(predicates);
            rel.for_each_input(&mut |input| add_conditions(input, conditions));
        }
        Rel::Join { kind: JoinKind::Left | JoinKind::Semi | JoinKind::Anti, left, .. } => {
            add_conditions(left, conditions);
        }
        _ => {}
    }
}

/// Whether a path has no rows because of a false condition, or because all partitions of a table were pruned.
fn is_empty(path: &Path<'_>) -> bool {
    match &path.step {
        Step::Empty { .. } => true,
        Step::Filter { input, .. }
        | Step::OneTimeFilter { input, .. }
        | Step::Project { input, .. }
        | Step::Subtree { input, .. } => is_empty(input),
        Step::Join { kind, left, right, .. } => match kind {
            JoinKind::Inner | JoinKind::Semi => is_empty(left) || is_empty(right),
            JoinKind::Left | JoinKind::Anti => is_empty(left),
            JoinKind::Right => is_empty(right),
            JoinKind::Full => is_empty(left) && is_empty(right),
        },
        Step::Append { inputs, .. } => inputs.iter().all(|(input, _)| is_empty(input)),
        _ => false,
    }
}

/// Whether a predicate is the constant false or NULL.
pub(super) fn is_never_true(predicate: &Scalar) -> bool {
    matches!(predicate, Scalar::Literal { value: Datum::Bool(false) | Datum::Null, .. })
}
