//! The capture of single rows. A statement reads the columns of keys and indexes in any case; other columns of an old row, and long
//! values that it has not asked for, are read here before the write releases them.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Statement;
use alluvium_catalog::ReplicaIdentity;
use alluvium_catalog::changes::{FilterResult, RowAction, RowChangeEncoder};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use super::TableCapture;
use crate::Context;
use crate::row_writer::TargetRow;
use crate::table::{TableAccess, Written};

/// An update that is about to be written.
pub(crate) struct PendingUpdate<'a> {
    capture: &'a TableCapture,
    old: Cow<'a, [Datum]>,
    new: Cow<'a, [Datum]>,
    unchanged: Vec<usize>,
    filters: Vec<FilterResult>,
}

/// All columns of a locked row.
fn whole_row(access: &TableAccess, target: &TargetRow, cx: &Context) -> Result<Row> {
    let stored = cx.statement().get_latest(access.tree(), &target.key)?;
    let (stored, mut row) = (stored.ok_or_else(|| SqlError::internal("a locked row no longer exists"))?, Row::new());
    access.codec().decode_all(&stored, cx.statement(), &mut row)?;
    Ok(row)
}

impl TableCapture {
    fn has_full_identity(&self) -> bool {
        self.description.table.identity == ReplicaIdentity::Full
    }

    /// Captures a row that has been inserted.
    pub fn insert(&self, row: &[Datum], statement: &Statement, eval: &EvalContext) -> Result<()> {
        let (action, new) = (RowAction::Insert, Some(row));
        let filters = self.filter(action, None, new, eval)?;
        self.emit(&RowChangeEncoder { action, old: None, new, unchanged: &[], filters: &filters }, statement, eval)
    }

    /// Captures a row that is about to be deleted.
    pub(crate) fn delete(&self, access: &TableAccess, target: &TargetRow, old: &[Datum], cx: &Context) -> Result<()> {
        let whole = self.has_full_identity().then(|| whole_row(access, target, cx)).transpose()?;
        self.emit_deletion(whole.as_deref().unwrap_or(old), cx.statement(), cx.eval())
    }

    /// Captures the deletion of a row, of which the replica identity has been read.
    pub fn emit_deletion(&self, old: &[Datum], statement: &Statement, eval: &EvalContext) -> Result<()> {
        let action = RowAction::Delete;
        let filters = self.filter(action, Some(old), None, eval)?;
        let old = (self.has_full_identity() || !self.identity.is_empty()).then_some(old);
        let change = RowChangeEncoder { action, old, new: None, unchanged: &[], filters: &filters };
        self.emit(&change, statement, eval)
    }

    /// Whether a row that [waits for a unique key](crate::row_writer::postponed) is captured as it is written: deleted now, and inserted
    /// later. As an update it would take a key that a consumer still has for another row. A publication with only some of the actions
    /// would lose or gain rows by that.
    pub(crate) fn follows_postponed_rows(&self) -> bool {
        let mut all = self.description.publications.iter().map(|by| by.actions);
        all.all(|actions| actions.insert == actions.update && actions.update == actions.delete)
    }

    /// Reads what an update's change needs. `is_assigned` tells the columns whose long values are replaced.
    pub(crate) fn begin_update<'a>(
        &'a self,
        access: &TableAccess,
        target: &TargetRow,
        (old, new): (&'a [Datum], &'a [Datum]),
        is_assigned: impl Fn(usize) -> bool,
        cx: &Context,
    ) -> Result<PendingUpdate<'a>> {
        self.require_identity(RowAction::Update)?;
        let (long, is_full) = (&target.out_of_line, self.has_full_identity());
        let (mut old, mut new, mut unchanged) = (Cow::Borrowed(old), Cow::Borrowed(new), Vec::new());
        if is_full && !long.is_empty() {
            old = Cow::Owned(whole_row(access, target, cx)?);
        }
        let read = |column: usize| access.codec().read_long_column(long, column, cx.statement());
        for (column, is_apart) in long.places() {
            if is_assigned(column) || access.table().columns[column].dropped {
                continue;
            }
            if is_full {
                new.to_mut()[column].clone_from(&old[column]);
            } else if !is_apart {
                new.to_mut()[column] = read(column)?;
            }
            if is_apart && (is_full || !self.identity.contains(&column)) {
                unchanged.push(column);
            }
        }
        let filters = self.filter(RowAction::Update, Some(&old[..]), Some(&new[..]), cx.eval())?;
        // A consumer gets an insertion, and has no earlier value to keep.
        if filters.iter().any(|passes| passes.new && !passes.old) {
            for column in std::mem::take(&mut unchanged) {
                new.to_mut()[column] = read(column)?;
            }
        }
        Ok(PendingUpdate { capture: self, old, new, unchanged, filters })
    }
}

impl PendingUpdate<'_> {
    /// Captures the update, which has been written.
    pub(crate) fn finish(self, written: &Written, cx: &Context) -> Result<()> {
        let Self { capture, old, new, unchanged, filters } = self;
        if written.unplaced.is_some() && capture.follows_postponed_rows() {
            return capture.emit_deletion(&old, cx.statement(), cx.eval());
        }
        let has_old =
            capture.has_full_identity() || capture.identity.iter().any(|key| !old[*key].is_identical(&new[*key]));
        let (old, new) = (has_old.then_some(&old[..]), Some(&new[..]));
        let change = RowChangeEncoder { action: RowAction::Update, old, new, unchanged: &unchanged, filters: &filters };
        capture.emit(&change, cx.statement(), cx.eval())
    }
}
