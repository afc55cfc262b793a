//! The events of foreign keys, and the loading of the pages that they will read.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyBatch, Statement, UniqueKeys};
use alluvium_catalog::{ForeignKeyAction, Table};
use alluvium_types::functions::{EvalContext, split_locator};
use alluvium_types::{Datum, Row};

use super::Event;
use crate::read_ahead::RowLoader;
use crate::table::{ForeignKeyAccess, TableAccess, Wanted, version_of};

/// A pending foreign key check for a row written to the referencing table.
pub struct Reference {
    /// The constraint as it was when the row was written.
    pub constraint: Arc<ForeignKeyAccess>,
    /// A row of the referencing table that has only the referencing columns.
    pub(crate) row: Row,
    /// The key and the version of the row. It is NULL if the event may stand for several rows.
    pub(crate) locator: Datum,
}

/// The state of the row that has made a [`Reference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferringRow {
    /// The row is unchanged since it was written.
    Current,
    /// The row has been deleted or updated, so the reference is void. When a transaction updates a row that it wrote
    /// itself, all references of the row are queued again.
    Superseded,
    /// The row cannot be found by its key. Only a search of the table can show whether the reference still exists.
    Unknown,
}

impl Reference {
    /// Returns the values that the referenced columns must have under `present`, the definition that the constraint has now.
    /// Returns `None` if no row can satisfy the reference.
    pub fn referenced_values(&self, present: &ForeignKeyAccess, eval: &EvalContext) -> Option<Row> {
        let has_null = present.constraint().columns.iter().any(|column| self.row[*column].is_null());
        if has_null { None } else { present.referenced_values(&self.row, eval) }
    }

    /// The state of the referring row. `child` is the present definition of its table.
    pub fn referring_row(&self, child: &Table, transaction: &dyn UniqueKeys) -> Result<ReferringRow> {
        let Datum::Bytea(locator) = &self.locator else { return Ok(ReferringRow::Unknown) };
        // A rewrite of the table may have given the row another key, and has not queued its references again.
        if child.tree != self.constraint.child().tree {
            return Ok(ReferringRow::Unknown);
        }
        let (key, version) = split_locator(locator)?;
        let latest = transaction.get_latest(child.tree, key)?.as_deref().map(version_of).transpose()?;
        Ok(if latest == Some(version) { ReferringRow::Current } else { ReferringRow::Superseded })
    }

    /// 23503 for the referring row.
    #[cold]
    pub fn violation(&self, eval: &EvalContext) -> SqlError {
        match self.constraint.wanted(&self.row, eval) {
            Ok(wanted) => self.constraint.missing(&self.row, wanted == Wanted::Mixed, eval),
            Err(error) => error,
        }
    }
}

/// A referenced key that was removed, or that a written row refers to.
pub struct TakenKey {
    /// The constraint that refers to the key.
    pub constraint: Arc<ForeignKeyAccess>,
    /// Whether a row was written that refers to the key. Otherwise the key was taken away.
    pub is_new_reference: bool,
    /// Values of the referenced columns, in the constraint's order.
    pub old: Row,
    /// The values of the referenced columns after an UPDATE, or `None` if the row was deleted.
    pub new: Option<Row>,
}

impl TakenKey {
    /// The action that the constraint has for this change of a key.
    pub fn action(&self) -> ForeignKeyAction {
        let constraint = self.constraint.constraint();
        if self.new.is_some() { constraint.on_update } else { constraint.on_delete }
    }
}

/// Prefetches the pages for foreign key checks: the referenced keys, and the rows that reference removed keys. Returns
/// how many leading `events` are covered.
pub fn load_for_checks(
    events: &[Event],
    statement: &Statement,
    batch_pages: usize,
    eval: &EvalContext,
) -> Result<usize> {
    let mut parents = KeyBatch::default();
    // For each constraint, its removed keys with their places among the events.
    let mut removed: Vec<(&Arc<ForeignKeyAccess>, Vec<(usize, &Row)>)> = Vec::new();
    for (number, event) in events.iter().enumerate() {
        match event {
            Event::Reference(reference) => {
                let values = reference.referenced_values(&reference.constraint, eval);
                values.iter().for_each(|values| reference.constraint.add_key(values, &mut parents));
            }
            Event::RemovedKey(key) => match removed.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &key.constraint)) {
                Some((_, keys)) => keys.push((number, &key.old)),
                None => removed.push((&key.constraint, vec![(number, &key.old)])),
            },
            Event::Unique(_) | Event::Trigger(_) => {}
        }
    }
    let mut covered = events.len();
    for (constraint, keys) in removed {
        let access = TableAccess::new(constraint.child(), eval);
        let Some((index, columns)) = constraint.referring_index(&access) else { continue };
        let ranges: Vec<_> = keys.iter().map(|(_, values)| constraint.referring_range(columns, values, eval)).collect();
        let loader = RowLoader { statement, access: &access, long_columns: &[], batch_pages };
        let loaded = loader.load_searches(index, &ranges, Direction::Forward, usize::MAX)?;
        covered = keys.get(loaded).map_or(covered, |(number, _)| covered.min(*number));
    }
    statement.load(&parents)?;
    Ok(covered)
}
