//! Updates that wait for a unique key while other statements may look at their rows.
//!
//! A [postponed row](super::postponed) is in no tree, so a trigger, a function or a referential action would miss it. A statement
//! that can run any of those between its rows therefore holds back the whole update. The row stays in the table in its old version,
//! where queries and foreign keys find it. The held updates are written when the statement has no further row to change, and no nested
//! statement runs between them.
//!
//! A nested statement may change such a row meanwhile. If it has deleted the row, or updated other columns, the outcome is as if the held
//! update had come first. If it has given one of the held update's columns another value, the statement fails with 27000. An assignment
//! that leaves such a column as it was counts as one that came before the held update.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{CursorMark, RowLockMode};
use alluvium_catalog::changes::RowAction;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::target::already_modified;
use super::{Assignments, RowChange, RowState, RowWriter, TargetRow};
use crate::Context;
use crate::spill::{RowBuffer, RowPosition};
use crate::table::version_of;

/// The treatment of an update whose new unique key is still taken.
#[derive(Default)]
pub(crate) enum Holding {
    /// The update is written, and its row is postponed.
    #[default]
    Off,
    /// The update is held back. No update has been held so far.
    On,
    /// The update is held back, after these earlier updates.
    Updates(Box<HeldUpdates>),
}

/// The updates of one UPDATE or MERGE that are delayed because their new unique keys are still in use.
pub(crate) struct HeldUpdates {
    /// A mark for the transaction's primary key changes that precede the first held update.
    moves: CursorMark,
    /// One row for each held update. It holds the OID of the storing table, the row's key, the stored row, one byte per
    /// column that says whether it is assigned, the old columns and the new columns.
    rows: RowBuffer,
}

/// A single update that is held back in [`HeldUpdates`].
struct HeldUpdate<'a> {
    key: &'a Bytes,
    stored: &'a Bytes,
    is_assigned: &'a [u8],
    old: &'a [Datum],
    new: &'a [Datum],
}

impl HeldUpdates {
    /// Writes the updates. `root` is the statement's writer.
    #[cold]
    pub(super) fn write(self, root: &RowWriter, cx: &Context) -> Result<()> {
        let mut position = RowPosition::default();
        let mut row = Row::new();
        while position.next(&self.rows, &mut row)? {
            cx.poll()?;
            let [Datum::Oid(table), Datum::Bytea(key), Datum::Bytea(stored), Datum::Bytea(is_assigned), columns @ ..] =
                &row[..]
            else {
                return Err(SqlError::internal("a held update is malformed"));
            };
            let (old, new) = columns.split_at(is_assigned.len());
            let member = root.members().map(|members| members.open(*table, cx)).transpose()?;
            let writer = member.as_ref().map_or(root, |member| &member.writer);
            writer.write_held(&HeldUpdate { key, stored, is_assigned, old, new }, self.moves, cx)?;
        }
        Ok(())
    }
}

impl RowWriter {
    /// Holds an update back if holding is enabled for the statement and another row has one of the new unique keys.
    /// Returns whether the update was held.
    #[inline]
    pub(super) fn hold_if_blocked(
        &self,
        target: &TargetRow,
        old: &[Datum],
        assignments: &Assignments,
        new: &[Datum],
        cx: &Context,
    ) -> Result<bool> {
        if matches!(*cx.holding.borrow(), Holding::Off) {
            return Ok(false);
        }
        let access = &self.access;
        let statement = cx.statement();
        let (successor, is_blocked) = access.successor(cx.write_context(), &target.key, target.version, old, new)?;
        if !is_blocked {
            return Ok(false);
        }
        cx.note_written(access, &successor);
        // The row is written as it is, so that the statement does not update it a second time.
        let stored = statement.get_latest(access.tree(), &target.key)?;
        let stored = stored.ok_or_else(|| SqlError::internal("a locked row no longer exists"))?;
        statement.put(access.tree(), &target.key, stored.clone())?;
        let is_assigned = (0..old.len()).map(|column| u8::from(assignments.changes(access, column)));
        let head = [
            Datum::Oid(access.table().oid),
            Datum::Bytea(target.key.clone()),
            Datum::Bytea(stored),
            Datum::Bytea(is_assigned.collect()),
        ];
        let mut held = match cx.holding.take() {
            Holding::Updates(held) => held,
            _ => Box::new(HeldUpdates { moves: statement.mark_cursor(true)?, rows: RowBuffer::of(cx) }),
        };
        held.rows.push(head.into_iter().chain(old.iter().chain(&new[..old.len()]).cloned()).collect())?;
        cx.holding.replace(Holding::Updates(held));
        Ok(true)
    }

    fn write_held(&self, update: &HeldUpdate<'_>, moves: CursorMark, cx: &Context) -> Result<()> {
        let access = &*self.access;
        let statement = cx.statement();
        let HeldUpdate { key, old, new, .. } = *update;
        let latest = match statement.find_cursor_row(access.tree(), key, moves, RowLockMode::Update)? {
            Some(present) if present != *key => return Err(already_modified(RowAction::Update)),
            Some(_) => statement.get_latest(access.tree(), key)?,
            None => None,
        };
        let held_version = version_of(update.stored)?;
        let version = latest.as_deref().map(version_of).transpose()?;
        let Some((latest, version)) = latest.zip(version).filter(|(_, now)| now.origin == held_version.origin) else {
            return self.skip_deleted(update, cx);
        };
        let out_of_line = access.codec().out_of_line(&latest)?;
        let target = TargetRow {
            key: key.clone(),
            version,
            out_of_line,
            lock: RowLockMode::Update,
            is_checked: false,
            member: None,
        };
        // A trigger may have changed further columns.
        let is_changed = |column: &usize| update.is_assigned[*column] != 0 || !old[*column].is_identical(&new[*column]);
        let changed = || (0..old.len()).filter(is_changed);
        let assignments = Assignments::of_columns(access, changed());
        if latest == *update.stored {
            return self.replace(target, old, &assignments, new, cx).map(drop);
        }
        let mut present = Row::new();
        access.codec().decode_all(&latest, statement, &mut present)?;
        let mut merged = present.clone();
        for column in changed().filter(|column| access.table().columns[*column].generated.is_none()) {
            if !present[column].is_identical(&old[column]) {
                return Err(already_modified(RowAction::Update));
            }
            merged[column].clone_from(&new[column]);
        }
        access.generate(&mut merged, cx.eval())?;
        self.check_bounds(&merged, cx)?;
        self.replace(target, &present, &assignments, &merged, cx).map(drop)
    }

    /// Completes an update that was waiting for a unique key, after a nested statement has deleted its row.
    fn skip_deleted(&self, update: &HeldUpdate<'_>, cx: &Context) -> Result<()> {
        // A cascade may have found the row by a reference that the update takes away.
        for reference in &self.references {
            if reference.wanted(update.old, cx.eval())? != reference.wanted(update.new, cx.eval())? {
                return Err(already_modified(RowAction::Update));
            }
        }
        let old = RowState { values: update.old, stored: Some((update.key, version_of(update.stored)?)) };
        let new = RowState { values: update.new, stored: None };
        self.queue_triggers(&RowChange { old: Some(old), new: Some(new) }, cx)
    }
}
