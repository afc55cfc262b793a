//! Deferrable UNIQUE and PRIMARY KEY constraints, and EXCLUDE constraints. Their indexes accept any keys, which are checked when
//! the statement or the transaction ends (`sql/session/src/transactions/deferred.rs`).

use alluvium_base::error::Result;
use alluvium_base::store::{RowLockMode, WaitPolicy};
use alluvium_types::{Datum, Row};

use crate::Context;
use crate::table::{IndexAccess, TableAccess, stored_key};

impl Context {
    /// A row has been written; `old` is what it was before, if it was. Its keys are locked, so that other writers of the
    /// same keys wait, and kept for the check.
    #[inline]
    pub(crate) fn note_unique(&self, access: &TableAccess, old: Option<&[Datum]>, row: &[Datum]) -> Result<()> {
        if access.deferrable().is_empty() { Ok(()) } else { self.note_keys(access, old, row) }
    }

    #[cold]
    fn note_keys(&self, access: &TableAccess, old: Option<&[Datum]>, row: &[Datum]) -> Result<()> {
        for position in access.deferrable() {
            let index = &access.indexes()[*position];
            if index.index().is_exclusion() {
                index.require_period(access.table(), row)?;
                self.note_excluded(index, old, Some(row))?;
                continue;
            }
            let (mut key, mut before) = (Vec::new(), Vec::new());
            // Without the row's own key: what rows with the same values have in common.
            index.full_key(self.eval(), row, &[], &mut key)?;
            if let Some(old) = old {
                index.full_key(self.eval(), old, &[], &mut before)?;
                if key == before {
                    continue;
                }
            }
            if !self.statement().is_own_tree(index.tree()) {
                self.statement().lock_row(
                    index.tree(),
                    &stored_key(&key),
                    RowLockMode::Exclusive,
                    WaitPolicy::Block,
                )?;
            }
            let kept: Row = vec![Datum::Oid(index.index().oid), Datum::Bytea(key.into())];
            self.references.keep_unique(kept, self.exec())?;
        }
        Ok(())
    }

    /// A row has been deleted.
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
        let (old, new) = (values(old)?, values(new)?);
        if old != new
            && let Some(values) = new
        {
            index.reserve_excluded(&values, self.statement(), self.eval())?;
            let key = Datum::Bytea(index.excluded_key(&values)?.into());
            self.references.keep_unique(vec![Datum::Oid(index.index().oid), key], self.exec())?;
        }
        // Values that stay are marked too, since the transaction may yet remove them.
        old.map_or(Ok(()), |values| index.mark_removed(&values, self.statement()))
    }
}
