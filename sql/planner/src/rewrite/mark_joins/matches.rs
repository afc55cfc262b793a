//! Marks for any conditions. A semi join of a copy of the outer rows finds the outer values that have a match, and the outer rows
//! are joined with the distinct ones (Neumann and Kemper, "Unnesting Arbitrary Queries", BTW 2015).

use alluvium_types::functions::Overloads;
use alluvium_types::{BaseType, DataType};

use super::correlation::{Tie, aggregate};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::Demand;
use crate::plan::JoinKind;
use crate::proofs::equal_values::depends_only_on;

/// The maximum number of subquery rows per join key. A columnar hash join tests all of these rows, while the row engine
/// stops at the first match.
const MAX_ROWS_PER_KEY: f64 = 100.0;

impl Planner<'_> {
    /// Whether a semi join by these equalities is expected to test many more pairs of rows than the subquery would.
    pub(super) fn has_large_key_groups(&mut self, query: &Rel, keys: &[Tie]) -> bool {
        if keys.is_empty() {
            return false;
        }
        let keys: Vec<Scalar> = keys.iter().map(|key| key.inner.clone()).collect();
        let rows =
            self.by_rows(|planner| planner.cheapest_path(query, &Demand::all(&[])).map(|path| path.estimate.rows));
        !rows.is_ok_and(|rows| rows <= self.group_count(&keys, rows) * MAX_ROWS_PER_KEY)
    }

    /// Builds the right side and the conditions of a left join that sets the column `mark` for each row of `outer` with
    /// a match in `query`. The right side contains a copy of `outer`, but outputs only new columns so that column ids
    /// do not collide.
    pub(super) fn matched_values(
        &mut self,
        outer: &Rel,
        query: Rel,
        on: Vec<Scalar>,
        mark: ColumnId,
    ) -> Option<(Rel, Vec<Scalar>)> {
        let columns = ColumnSet::output(outer);
        let mut values = Vec::new();
        on.iter().for_each(|condition| add_outer_values(condition, &columns, &mut values));
        let is_decided =
            |condition: &Scalar| !condition.has_subquery() && depends_only_on(condition, &values, &columns);
        if !is_deterministic(outer) || !on.iter().all(is_decided) {
            return None;
        }
        let input = Rel::Join { kind: JoinKind::Semi, left: Box::new(outer.clone()), right: Box::new(query), on };
        if !ColumnSet::free(&input).is_empty() {
            return None;
        }
        let mut keys = Vec::new();
        let mut equalities = Vec::new();
        for value in values {
            let id = self.columns.add(value.data_type(), "key");
            let left = Box::new(value.clone());
            let right = Box::new(self.columns.scalar(id));
            equalities.push(Scalar::Distinct { left, right, negated: true });
            keys.push((id, value));
        }
        let aggregates = vec![(mark, aggregate("bool_or", Scalar::bool(true))?)];
        Some((Rel::Aggregate { input: Box::new(input), keys, aggregates, sets: None }, equalities))
    }
}

/// Adds the largest parts of a scalar that read only the `outer` columns and can be keys.
fn add_outer_values(scalar: &Scalar, outer: &ColumnSet, values: &mut Vec<Scalar>) {
    let read = ColumnSet::of(scalar);
    if read.is_empty() || !read.is_subset(outer) || !can_be_key(scalar.data_type()) {
        scalar.for_each_child(&mut |child| add_outer_values(child, outer, values));
    } else if !values.iter().any(|known| known.same(scalar)) {
        values.push(scalar.clone());
    }
}

/// Whether a type has a built-in equality. A bytea may be the sort key of a collation, whose text is taken instead.
fn can_be_key(of: DataType) -> bool {
    of.base != BaseType::Bytea
        && Overloads::builtin("=").operator(Some(of.bare()), of.bare()).is_ok_and(|equal| equal.function.is_equality())
}

/// Returns whether a copy of a tree produces identical rows. The result of a limit or of a floating-point sum depends
/// on the read order.
fn is_deterministic(rel: &Rel) -> bool {
    let mut found = matches!(
        rel,
        Rel::Scan(_) | Rel::Values { .. } | Rel::Cte { .. } | Rel::Filter { .. } | Rel::Map { .. } | Rel::Join { .. }
    );
    rel.for_each_scalar(&mut |scalar| found = found && !scalar.has_subquery());
    rel.for_each_input(&mut |input| found = found && is_deterministic(input));
    found
}
