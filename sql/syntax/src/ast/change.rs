//! The parts that INSERT, UPDATE, DELETE and MERGE have in common.

use super::{Assignment, ColumnTarget, ConflictAction, Dml, FromItem, MergeAction, Returning, WriteTarget};

impl Dml {
    /// The relation that a data change writes, and the entries of its FROM or USING.
    pub fn target_and_sources(&self) -> Option<(&WriteTarget, &[FromItem])> {
        match self {
            Self::Insert(insert) => Some((&insert.target, &[])),
            Self::Update(update) => Some((&update.target, &update.from)),
            Self::Delete(delete) => Some((&delete.target, &delete.using)),
            Self::Merge(merge) => Some((&merge.target, std::slice::from_ref(&merge.source))),
            Self::Query(_) => None,
        }
    }

    /// The RETURNING of a data change.
    pub fn returning(&self) -> Option<&Returning> {
        match self {
            Self::Insert(insert) => Some(&insert.returning),
            Self::Update(update) => Some(&update.returning),
            Self::Delete(delete) => Some(&delete.returning),
            Self::Merge(merge) => Some(&merge.returning),
            Self::Query(_) => None,
        }
    }

    /// The relation that a data change writes, the columns that it names there, and its RETURNING.
    pub fn written_mut(&mut self) -> Option<(&mut WriteTarget, Vec<&mut ColumnTarget>, &mut Returning)> {
        match self {
            Self::Insert(insert) => {
                let mut columns: Vec<_> = insert.columns.iter_mut().collect();
                if let Some(ConflictAction::Update { assignments, .. }) =
                    insert.on_conflict.as_mut().map(|it| &mut it.action)
                {
                    columns.extend(assigned(assignments));
                }
                Some((&mut insert.target, columns, &mut insert.returning))
            }
            Self::Update(update) => {
                Some((&mut update.target, assigned(&mut update.assignments).collect(), &mut update.returning))
            }
            Self::Delete(delete) => Some((&mut delete.target, Vec::new(), &mut delete.returning)),
            Self::Merge(merge) => {
                let merge = &mut **merge;
                let columns = merge.clauses.iter_mut().flat_map(|clause| match &mut clause.action {
                    MergeAction::Insert { columns, .. } => columns.iter_mut().collect(),
                    MergeAction::Update(assignments) => assigned(assignments).collect(),
                    MergeAction::Delete | MergeAction::Nothing => Vec::new(),
                });
                Some((&mut merge.target, columns.collect(), &mut merge.returning))
            }
            Self::Query(_) => None,
        }
    }
}

fn assigned(assignments: &mut [Assignment]) -> impl Iterator<Item = &mut ColumnTarget> {
    assignments.iter_mut().flat_map(|assignment| match assignment {
        Assignment::Single(column, _) => std::slice::from_mut(column),
        Assignment::Multiple(columns, _) => columns.as_mut_slice(),
    })
}
