//! Lock levels of the forms of ALTER TABLE, as PostgreSQL's manual lists them.

use alluvium_base::store::TableLockMode;
use alluvium_catalog::Relation;
use alluvium_syntax::ast::{ColumnAction, ConstraintKind, TableAction, TableSwitch};

/// The lock that an action takes on a relation. A statement takes the strongest of its actions first, so that it never upgrades.
pub(crate) fn of_action(relation: &Relation, action: &TableAction) -> TableLockMode {
    use TableAction::*;
    match action {
        Rename(_) if matches!(relation, Relation::Index(_)) => TableLockMode::ShareUpdateExclusive,
        // The options of a view change the meaning of queries; those of tables and indexes are hints.
        Options { .. } if !matches!(relation, Relation::View(_)) => TableLockMode::ShareUpdateExclusive,
        ValidateConstraint(_)
        | AlterColumn { action: ColumnAction::SetStatistics(_) | ColumnAction::Options { .. }, .. }
        | ExpressionStatistics { .. }
        | ClusterOn(_)
        | Switch(TableSwitch::SetWithoutCluster)
        | AttachPartition { .. } => TableLockMode::ShareUpdateExclusive,
        AddConstraint(constraint) if matches!(constraint.kind, ConstraintKind::ForeignKey(_)) => {
            TableLockMode::ShareRowExclusive
        }
        Triggers { .. } | Sequence(_) => TableLockMode::ShareRowExclusive,
        _ => TableLockMode::AccessExclusive,
    }
}
