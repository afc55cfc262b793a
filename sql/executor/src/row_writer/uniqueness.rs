//! Deferrable UNIQUE and PRIMARY KEY constraints, and EXCLUDE constraints. Their indexes accept any keys, which are checked when
//! the statement or the transaction ends (`sql/session/src/runner/constraints/unique_checks.rs`).

use alluvium_base::error::Result;
use alluvium_base::store::WaitPolicy;
use alluvium_types::Datum;

use crate::Context;
use crate::events::Event;
use crate::table::{IndexAccess, TableAccess, WrittenKey};

impl Context {
    /// Queues the primary key or the other keys of a written row for checking, and reserves them against other writers.
    /// `old` is the previous version of the row, if any. Only a non-deferrable constraint waits for other writers here.
    #[inline]
    pub(crate) fn note_unique(
        &self,
        access: &TableAccess,
        is_primary: bool,
        old: Option<&[Datum]>,
        row: &[Datum],
    ) -> Result<()> {
        if access.deferrable().is_empty() { Ok(()) } else { self.note_keys(access, is_primary, old, row) }
    }

    #[cold]
    fn note_keys(&self, access: &TableAccess, is_primary: bool, old: Option<&[Datum]>, row: &[Datum]) -> Result<()> {
        let indexes = access.deferrable().iter().map(|position| &access.indexes()[*position]);
        for index in indexes.filter(|index| index.index().primary == is_primary) {
            if index.index().is_exclusion() {
                index.require_period(access.table(), row)?;
                self.note_excluded(index, old, Some(row))?;
                continue;
            }
            let has_null = |values: Vec<Datum>| values.iter().any(Datum::is_null);
            if !index.index().nulls_not_distinct && index.values(self.eval(), row)?.is_none_or(has_null) {
                continue;
            }
            let mut key = Vec::new();
            let mut before = Vec::new();
            // Without the row's own key: what rows with the same values have in common.
            index.full_key(self.eval(), row, &[], &mut key)?;
            if let Some(old) = old {
                index.full_key(self.eval(), old, &[], &mut before)?;
                if key == before {
                    continue;
                }
            }
            let is_reserved = index.reserve_value(self.statement(), &key, WaitPolicy::Skip)?;
            self.keep_unique(index, WrittenKey { index: index.index().oid, key: key.into(), is_reserved })?;
        }
        Ok(())
    }

    fn keep_unique(&self, index: &IndexAccess, key: WrittenKey) -> Result<()> {
        if index.index().deferral.is_deferrable() {
            self.events().log_mut().push(Event::Unique(key))
        } else {
            self.events().push_exclusion(key, self.exec())
        }
    }

    /// Records the deletion of a row for the table's exclusion constraints.
    #[inline]
    pub(crate) fn note_deleted(&self, access: &TableAccess, old: &[Datum]) -> Result<()> {
        let indexes = access.deferrable().iter().map(|position| &access.indexes()[*position]);
        indexes
            .filter(|index| index.index().is_exclusion())
            .try_for_each(|index| self.note_excluded(index, Some(old), None))
    }

    #[cold]
    fn note_excluded(&self, index: &IndexAccess, old: Option<&[Datum]>, new: Option<&[Datum]>) -> Result<()> {
        let values = |row: Option<&[Datum]>| row.map_or(Ok(None), |row| index.excluded_values(self.eval(), row));
        let old = index.for_stored_row(self.eval(), || values(old))?;
        let new = values(new)?;
        if old != new
            && let Some(values) = new
        {
            let wait = if index.index().deferral.is_deferrable() { WaitPolicy::Skip } else { WaitPolicy::Block };
            let is_reserved = index.reserve_excluded(&values, self.statement(), self.eval(), wait)?;
            let key = index.excluded_key(&values)?.into();
            self.keep_unique(index, WrittenKey { index: index.index().oid, key, is_reserved })?;
        }
        // Values that stay are marked too, since the transaction may yet remove them.
        old.map_or(Ok(()), |values| index.mark_removed(&values, self.statement()))
    }
}
