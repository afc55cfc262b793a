//! The [events](crate::events) of one written row, in their order.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::TriggerEvent;
use alluvium_catalog::reach::{ReachesCatalog, ReachesSession};
use alluvium_storage::row::RowVersion;
use alluvium_types::Datum;

use super::RowWriter;
use super::references::WrittenRow;
use crate::events::Turn;
use crate::table::ForeignKeyAccess;
use crate::{Context, RowLocators};

/// One version of a row.
#[derive(Clone, Copy)]
pub(crate) struct RowState<'a> {
    pub(crate) values: &'a [Datum],
    /// The row's key and version. It is `None` for a row of a view or of a bulk load.
    pub(crate) stored: Option<(&'a [u8], RowVersion)>,
}

/// A row that has been inserted, updated or deleted.
#[derive(Clone, Copy)]
pub(crate) struct RowChange<'a> {
    pub(crate) old: Option<RowState<'a>>,
    pub(crate) new: Option<RowState<'a>>,
}

impl<'a> RowChange<'a> {
    pub(crate) fn event(&self) -> TriggerEvent {
        match (self.old, self.new) {
            (None, _) => TriggerEvent::Insert,
            (Some(_), Some(_)) => TriggerEvent::Update,
            (Some(_), None) => TriggerEvent::Delete,
        }
    }

    pub(crate) fn old_values(&self) -> Option<&'a [Datum]> {
        self.old.map(|old| old.values)
    }

    pub(crate) fn new_values(&self) -> Option<&'a [Datum]> {
        self.new.map(|new| new.values)
    }

    pub(crate) fn locators(&self) -> RowLocators {
        RowLocators::new(self.old.and_then(|old| old.stored), self.new.and_then(|new| new.stored))
    }

    /// Returns whether the change updates a row that the same transaction has written.
    fn is_rewrite(&self, cx: &Context) -> Result<bool> {
        let version = |state: Option<RowState<'_>>| state?.stored.map(|(_, version)| version);
        let Some((old, new)) = version(self.old).zip(version(self.new)) else { return Ok(false) };
        Ok(old.writer == new.writer || cx.eval().session()?.is_own_row(old)?)
    }
}

impl RowWriter {
    /// Queues the events of a written row. `referenced` are the foreign keys for which its old keys are gone.
    #[inline]
    pub(super) fn queue_events(
        &self,
        change: &RowChange<'_>,
        referenced: &[Arc<ForeignKeyAccess>],
        cx: &Context,
    ) -> Result<()> {
        let old = change.old_values();
        let new = change.new_values();
        let triggers = |turn| self.triggers.as_ref().map_or(Ok(()), |triggers| triggers.after_row(change, turn, cx));
        let unique_keys = |is_primary| new.map_or(Ok(()), |new| cx.note_unique(&self.access, is_primary, old, new));
        triggers(Turn::BeforePrimaryKey)?;
        unique_keys(true)?;
        triggers(Turn::BeforeRemovedKeys)?;
        old.map_or(Ok(()), |old| cx.record_deleted_keys(referenced, old, new))?;
        triggers(Turn::BeforeReferences)?;
        self.queue_references(change, cx)?;
        triggers(Turn::BeforeUniqueKeys)?;
        unique_keys(false)?;
        triggers(Turn::Last)?;
        self.triggers.as_ref().map_or(Ok(()), |triggers| triggers.capture(change.event(), old, new, cx))
    }

    /// Queues only the AFTER triggers of a row, whose new version is not in the table.
    pub(super) fn queue_triggers(&self, change: &RowChange<'_>, cx: &Context) -> Result<()> {
        let Some(triggers) = &self.triggers else { return Ok(()) };
        Turn::ALL.into_iter().try_for_each(|turn| triggers.after_row(change, turn, cx))?;
        triggers.capture(change.event(), change.old_values(), change.new_values(), cx)
    }

    #[inline]
    fn queue_references(&self, change: &RowChange<'_>, cx: &Context) -> Result<()> {
        let Some(new) = change.new.filter(|_| !self.access.table().foreign_keys.is_empty()) else { return Ok(()) };
        let row = WrittenRow { state: new, has_triggers: self.triggers.is_some() };
        if !change.is_rewrite(cx)? {
            return self.references.iter().try_for_each(|reference| cx.refer(reference, change.old_values(), row));
        }
        // The update makes the pending checks of the old version void, so its unchanged references are checked too.
        self.all_references(cx)?.iter().try_for_each(|reference| cx.refer(reference, None, row))
    }

    /// All enforced foreign keys of the table, with their referenced tables locked. The plan has only those whose columns it assigns.
    fn all_references(&self, cx: &Context) -> Result<Vec<Arc<ForeignKeyAccess>>> {
        let table = self.access.table();
        let is_replica = cx.eval().caller()?.is_replica_session();
        let mut references = Vec::with_capacity(table.foreign_keys.len());
        for key in table.foreign_keys.iter().filter(|key| table.enforces_key(key, is_replica)) {
            if let Some(planned) = self.references.iter().find(|planned| planned.constraint().oid == key.oid) {
                references.push(planned.clone());
                continue;
            }
            let catalog = cx.lock_and_read_catalog(key.parent, TableLockMode::RowShare)?;
            let parent = catalog.table(key.parent).ok_or_else(|| SqlError::internal("a referenced table is gone"))?;
            let known = self.unplanned_references.lock().get(&key.oid).cloned();
            if let Some(known) = known.filter(|known| Arc::ptr_eq(known.parent(), parent)) {
                references.push(known);
                continue;
            }
            let reference = Arc::new(ForeignKeyAccess::new(key, table, parent, cx.eval())?);
            self.unplanned_references.lock().insert(key.oid, reference.clone());
            references.push(reference);
        }
        Ok(references)
    }
}
