//! The capture of single rows. A statement reads the columns of keys and indexes in any case; other columns of an old row, and long
//! values that it has not asked for, are read here before the write releases them.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Statement;
use alluvium_catalog::ReplicaIdentity;
use alluvium_catalog::changes::{FilterResult, RowAction, RowChangeEncoder};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use super::TableCapture;
use super::order::{ChangeOrder, HeldChanges, HeldUpdate};
use super::postgres::NewRow;
use crate::Context;
use crate::row_writer::TargetRow;
use crate::table::{TableAccess, Written};

/// An update that is about to be written.
pub(crate) struct PendingUpdate<'a> {
    capture: &'a Arc<TableCapture>,
    old: Cow<'a, [Datum]>,
    new: Cow<'a, [Datum]>,
    unchanged: Vec<usize>,
    filters: Vec<FilterResult>,
}

/// All columns of a locked row.
fn whole_row(access: &TableAccess, key: &[u8], cx: &Context) -> Result<Row> {
    let stored = cx.statement().get_latest(access.tree(), key)?;
    let stored = stored.ok_or_else(|| SqlError::internal("a locked row no longer exists"))?;
    let mut row = Row::new();
    access.codec().decode_all(&stored, cx.statement(), &mut row)?;
    Ok(row)
}

impl TableCapture {
    fn has_full_identity(&self) -> bool {
        self.description.table.identity == ReplicaIdentity::Full
    }

    /// Fails if a subscribing PostgreSQL could not hold a row.
    #[inline]
    fn require_limits(&self, row: NewRow<'_>, eval: &EvalContext) -> Result<()> {
        self.limits.iter().try_for_each(|limits| limits.require(&self.description.table, row, eval))
    }

    /// Captures a row that has been inserted.
    pub fn insert(&self, row: &[Datum], statement: &Statement, eval: &EvalContext) -> Result<()> {
        self.require_limits(NewRow::inserted(row), eval)?;
        let action = RowAction::Insert;
        let new = Some(row);
        let filters = self.filter(action, None, new, eval)?;
        self.emit(&RowChangeEncoder { action, old: None, new, unchanged: &[], filters: &filters }, statement, eval)
    }

    /// Captures an inserted row like [`TableCapture::insert`], in a statement that may hold back its changes to order
    /// them.
    pub(crate) fn insert_in_order(
        self: &Arc<Self>,
        access: &Arc<TableAccess>,
        row: &[Datum],
        cx: &Context,
    ) -> Result<()> {
        match &mut *cx.change_order.borrow_mut() {
            ChangeOrder::Held(held) => {
                self.require_limits(NewRow::inserted(row), cx.eval())?;
                let action = RowAction::Insert;
                let new = Some(row);
                let filters = self.filter(action, None, new, cx.eval())?;
                let change = RowChangeEncoder { action, old: None, new, unchanged: &[], filters: &filters };
                held.insert(access, self, self.encoded(&change, cx.eval())?)
            }
            _ => self.insert(row, cx.statement(), cx.eval()),
        }
    }

    /// Captures a row that is about to be deleted.
    pub(crate) fn delete(&self, access: &TableAccess, target: &TargetRow, old: &[Datum], cx: &Context) -> Result<()> {
        let whole = self.has_full_identity().then(|| whole_row(access, &target.key, cx)).transpose()?;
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

    /// Returns whether consumers receive the table's updates and can apply them, so that the order of the updates
    /// matters.
    fn orders_updates(&self) -> bool {
        (self.has_full_identity() || !self.identity.is_empty()) && self.wants(|actions| actions.update)
    }

    /// Returns whether an update that waits for a unique key was recorded as a separate deletion and insertion. If so,
    /// [`TableCapture::second_half`] must be called when the new row is written.
    pub(crate) fn splits_at_once(&self, cx: &Context) -> bool {
        self.orders_updates() && matches!(*cx.change_order.borrow(), ChangeOrder::AsWritten)
    }

    /// Encodes one half of an update that is replicated as a deletion and an insertion. Only one of `old` and `new` is
    /// given.
    fn half(&self, old: Option<&[Datum]>, new: Option<&[Datum]>, cx: &Context) -> Result<Vec<u8>> {
        let action = if old.is_some() { RowAction::Delete } else { RowAction::Insert };
        let filters = self.filter(RowAction::Update, old, new, cx.eval())?;
        let mut bytes = Vec::new();
        let half = RowChangeEncoder { action, old, new, unchanged: &[], filters: &filters };
        half.require_decodable(&self.description, cx.eval())?;
        half.encode_half(&self.description, &mut bytes);
        Ok(bytes)
    }

    /// Records the insertion half of an update that is replicated as a deletion and an insertion. It reads the row
    /// again, because the statement may not have its compressed or out-of-line values.
    pub(crate) fn second_half(&self, access: &TableAccess, key: &[u8], cx: &Context) -> Result<()> {
        let row = whole_row(access, key, cx)?;
        self.queue(&self.half(None, Some(&row[..]), cx)?, cx.statement(), cx.eval())
    }

    /// Reads the data needed to capture an update. `is_assigned` identifies the columns whose long values are replaced.
    pub(crate) fn begin_update<'a>(
        self: &'a Arc<Self>,
        access: &TableAccess,
        target: &TargetRow,
        old: &'a [Datum],
        new: &'a [Datum],
        is_assigned: impl Fn(usize) -> bool,
        cx: &Context,
    ) -> Result<PendingUpdate<'a>> {
        self.require_identity(RowAction::Update)?;
        let long = &target.out_of_line;
        let is_full = self.has_full_identity();
        let mut old = Cow::Borrowed(old);
        let mut new = Cow::Borrowed(new);
        let mut unchanged = Vec::new();
        if is_full && !long.is_empty() {
            old = Cow::Owned(whole_row(access, &target.key, cx)?);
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
        self.require_limits(NewRow { values: &new, old: Some(&old[..]), unsent: &unchanged }, cx.eval())?;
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
    pub(crate) fn finish(self, access: &Arc<TableAccess>, written: &Written, cx: &Context) -> Result<()> {
        let Self { capture, old, new, unchanged, filters } = self;
        let old = &old[..];
        let new = &new[..];
        let is_postponed = written.unplaced.is_some();
        if is_postponed && capture.splits_at_once(cx) {
            return capture.queue(&capture.half(Some(old), None, cx)?, cx.statement(), cx.eval());
        }
        let has_old =
            capture.has_full_identity() || capture.identity.iter().any(|key| !old[*key].is_identical(&new[*key]));
        let change = RowChangeEncoder {
            action: RowAction::Update,
            old: has_old.then_some(old),
            new: Some(new),
            unchanged: &unchanged,
            filters: &filters,
        };
        let mut order = cx.change_order.borrow_mut();
        if is_postponed && matches!(*order, ChangeOrder::Free) && capture.orders_updates() {
            *order = ChangeOrder::Held(HeldChanges::new(cx));
        }
        match &mut *order {
            ChangeOrder::Held(held) if capture.orders_updates() => {
                let whole = capture.encoded(&change, cx.eval())?;
                let first_half = capture.half(Some(old), None, cx)?;
                held.update(access, capture, HeldUpdate { old, new, key: written.key.clone(), whole, first_half }, cx)
            }
            _ => capture.emit(&change, cx.statement(), cx.eval()),
        }
    }
}
