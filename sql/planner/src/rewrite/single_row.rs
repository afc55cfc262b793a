//! Proofs that a subtree has at most one row. They rest on its form and on unique keys, never on estimates.

use super::simplify::equality;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;
use crate::statistics::estimate::unique_keys;

impl Planner<'_> {
    /// Whether a subtree is certain to have at most one row each time that it runs.
    pub(crate) fn is_single_row(&self, rel: &Rel) -> bool {
        match rel {
            Rel::Values { rows, .. } => rows.len() <= 1,
            Rel::Aggregate { keys, sets: None, input, .. } => keys.is_empty() || self.is_single_row(input),
            Rel::Limit { limit: Some(Scalar::Literal { value, .. }), ties, .. }
                if ties.is_empty() && value.as_i64().is_some_and(|limit| limit <= 1) =>
            {
                true
            }
            Rel::Cte { id, .. } => self.derived.single_ctes.contains(id),
            Rel::Filter { input, predicates } => match input.as_ref() {
                Rel::Scan(scan) => fixes_a_key(scan, predicates),
                input => self.is_single_row(input),
            },
            Rel::Join { kind: JoinKind::Semi | JoinKind::Anti, left, .. } => self.is_single_row(left),
            Rel::Join { kind: JoinKind::Inner | JoinKind::Left, left, right, .. } => {
                self.is_single_row(left) && self.is_single_row(right)
            }
            Rel::Barrier { input }
            | Rel::Map { input, .. }
            | Rel::Window { input, .. }
            | Rel::Distinct { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::With { input, .. }
            | Rel::Lock { input, .. } => self.is_single_row(input),
            Rel::Insert(insert) => self.is_single_row(&insert.input),
            Rel::Update(update) => self.is_single_row(&update.input),
            Rel::Delete(delete) => self.is_single_row(&delete.input),
            _ => false,
        }
    }
}

/// Whether predicates equate every column of a unique key with a value that does not depend on the row.
fn fixes_a_key(scan: &Scan, predicates: &[Scalar]) -> bool {
    if scan.inherit && !scan.table.is_partitioned() {
        return false;
    }
    let fixes = |position: usize, own: &Scalar, value: &Scalar| {
        matches!(own, Scalar::Column { id, .. } if *id == scan.first + position)
            && !value.is_volatile()
            && !ColumnSet::of(value).intersects(&ColumnSet::output_of_scan(scan))
    };
    let is_fixed = |position: &usize| {
        predicates.iter().filter_map(equality).any(|(a, b)| fixes(*position, a, b) || fixes(*position, b, a))
    };
    unique_keys(&scan.table).any(|key| key.iter().all(is_fixed))
}
