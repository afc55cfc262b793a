//! Proofs that a column is never NULL.

use alluvium_catalog::Table;

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

/// Whether a table has a column at a position, and stores no NULL in it. This tells nothing of the table's children.
pub(crate) fn is_declared_not_null(table: &Table, position: usize) -> bool {
    table.columns.get(position).is_some_and(|column| column.has_no_nulls())
}

/// Returns a column that is never NULL in the output of a tree, if one is easy to find.
pub(crate) fn never_null(rel: &Rel) -> Option<ColumnId> {
    match rel {
        Rel::Scan(scan) => Some(scan.key()),
        Rel::Barrier { input, .. } => never_null(input),
        Rel::Filter { input, .. } | Rel::Map { input, .. } | Rel::Sort { input, .. } | Rel::Limit { input, .. } => {
            never_null(input)
        }
        Rel::Join { kind: JoinKind::Inner | JoinKind::Left, left, .. } => never_null(left),
        _ => None,
    }
}

impl Planner<'_> {
    /// Whether a scalar may be NULL.
    pub(crate) fn nullable(&self, scalar: &Scalar) -> bool {
        match scalar {
            Scalar::Literal { value, .. } => value.is_null(),
            Scalar::Column { id, .. } if !self.null_extended.contains(*id) => {
                let Some((table, position)) = self.columns.table_column(*id) else { return true };
                // Unlike a partition, a child may lack the constraint.
                let has_children = !table.is_partitioned() && self.context.catalog.is_parent(table);
                has_children || !is_declared_not_null(table, position)
            }
            _ => true,
        }
    }

    /// Returns whether an output column of a query may be NULL. A NOT NULL column cannot be NULL unless an outer join
    /// null-extends it.
    pub(crate) fn nullable_output(&self, query: &Rel, id: ColumnId) -> bool {
        match query {
            Rel::Scan(_) => self.nullable(&self.columns.scalar(id)),
            Rel::Filter { input, .. } | Rel::Sort { input, .. } | Rel::Limit { input, .. } => {
                self.nullable_output(input, id)
            }
            Rel::Map { input, exprs } => match exprs.iter().find(|(column, _)| *column == id) {
                Some((_, expr)) => match expr {
                    Scalar::Column { id, .. } => self.nullable_output(input, *id),
                    Scalar::Literal { value, .. } => value.is_null(),
                    _ => true,
                },
                None => self.nullable_output(input, id),
            },
            Rel::Join { kind: JoinKind::Inner, left, right, .. } => {
                let side = if ColumnSet::output(left).contains(id) { left } else { right };
                self.nullable_output(side, id)
            }
            Rel::Distinct { input, on: None, .. } => self.nullable_output(input, id),
            Rel::Aggregate { input, keys, sets: None, .. } => match keys.iter().find(|(key, _)| *key == id) {
                Some((_, Scalar::Column { id, .. })) => self.nullable_output(input, *id),
                _ => true,
            },
            _ => true,
        }
    }
}
