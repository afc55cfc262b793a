//! [`TargetRow`]: the stored row that an update or a deletion replaces, and its lock.
//!
//! The mode of the lock is chosen before it is requested, so a statement holds nothing of a row while it waits for it. The choice is
//! PostgreSQL's. Without BEFORE triggers it follows from the new values, and the lock tells at once that the row is being written. With
//! them it follows from the assigned columns, and the row is merely locked while they run. The lock is raised later only where
//! PostgreSQL raises it too: if a trigger, or the newer version of the row, leads to the change of a key.
//!
//! Without BEFORE triggers, the new row is also tested against the constraints before the lock is requested. An update that violates one
//! therefore waits for nothing. If the row turns out to have changed, the update is computed and tested again.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, RowLockMode, WaitPolicy};
use alluvium_catalog::TriggerEvent;
use alluvium_catalog::changes::RowAction;
use alluvium_storage::row::RowVersion;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::{Assignments, MemberRow, RowWriter};
use crate::Context;
use crate::table::{ColumnDecoder, Located, OutOfLineValues, decode_columns, version_of};

/// The stored row that an update or a deletion replaces. The transaction holds its lock. A statement that does not write the row
/// after all gives it to [`RowWriter::pass_over`].
pub(crate) struct TargetRow {
    pub(crate) key: Bytes,
    pub(crate) version: RowVersion,
    pub(crate) out_of_line: OutOfLineValues,
    /// The mode in which the statement has locked the row.
    pub(crate) lock: RowLockMode,
    /// Whether the pending update of the row has its generated columns and has passed the policies and constraints.
    pub(crate) is_checked: bool,
    /// The row in its descendant table, if a descendant stores it.
    pub(crate) member: Option<Box<MemberRow>>,
}

/// The purpose for which a row is locked.
pub(crate) enum Intent<'a> {
    /// An update to the columns that [`RowWriter::assign`] has computed.
    Update(&'a Assignments, &'a mut [Datum]),
    Delete,
}

impl Intent<'_> {
    pub(super) fn action(&self) -> RowAction {
        match self {
            Self::Update(..) => RowAction::Update,
            Self::Delete => RowAction::Delete,
        }
    }
}

/// Result of [`RowWriter::lock`].
pub(crate) enum TargetState {
    /// The row is as the statement read it.
    Unchanged(TargetRow),
    /// Another transaction has updated the row. The input row now has the new values, and its conditions must be tested again.
    Updated(TargetRow),
    /// Another transaction has deleted the row.
    Deleted,
    /// This statement has already written the row.
    AlreadyWritten,
}

impl RowWriter {
    /// Locks the stored row behind an input row, which begins with the columns that `decoders` read and the row's locator.
    /// 27000 if a nested statement has written the row.
    #[inline]
    pub(crate) fn lock(
        &self,
        decoders: &[ColumnDecoder],
        row: &mut [Datum],
        intent: Intent<'_>,
        cx: &Context,
    ) -> Result<TargetState> {
        if self.is_view {
            return Ok(TargetState::Unchanged(TargetRow {
                key: Bytes::new(),
                version: RowVersion::FROZEN,
                out_of_line: OutOfLineValues::default(),
                lock: RowLockMode::Delete,
                is_checked: false,
                member: None,
            }));
        }
        if let Some(members) = self.members() {
            return self.lock_member(members, decoders, row, intent, cx);
        }
        let action = intent.action();
        let (mode, is_checked) = match intent {
            Intent::Delete => (self.lock_mode_for_deletion(), false),
            Intent::Update(assignments, _) if self.triggers_before(TriggerEvent::Update).is_some() => {
                (self.lock_mode_by_columns(assignments), false)
            }
            Intent::Update(assignments, new) => {
                if !cx.lock_queue.is_resuming() {
                    self.check_before_lock(&row[..=decoders.len()], assignments, new, cx)?;
                }
                (assignments.lock_mode_by_values(row, new), true)
            }
        };
        let mut state = self.lock_stored(decoders, row, mode, action, cx)?;
        if let TargetState::Unchanged(target) = &mut state {
            target.is_checked = is_checked;
        }
        Ok(state)
    }

    /// Computes the generated columns of an update and tests the new row. `old` has the columns and the locator of the row as it was read.
    #[inline]
    fn check_before_lock(
        &self,
        old: &[Datum],
        assignments: &Assignments,
        new: &mut [Datum],
        cx: &Context,
    ) -> Result<()> {
        let access = &*self.access;
        let (locator, old) = old.split_last().expect("a row that is updated has a locator");
        self.complete_update(new, cx)?;
        access.require_calls(Some(old), new, cx.eval())?;
        let long_values = || {
            let stored = cx.statement().get(access.tree(), &access.locate(locator)?.key)?;
            access.codec().out_of_line(&stored.ok_or_else(|| SqlError::internal("a scanned row no longer exists"))?)
        };
        self.with_whole_row(long_values, assignments, new, cx, |new| self.check_constraints(new, cx))
    }

    /// The mode in which a row of this writer's own table is locked in order to be deleted.
    #[inline]
    pub(super) fn lock_mode_for_deletion(&self) -> RowLockMode {
        if self.triggers_before(TriggerEvent::Delete).is_some() { RowLockMode::Exclusive } else { RowLockMode::Delete }
    }

    /// The mode for an update whose new values are not known yet: ON CONFLICT DO UPDATE, or one with BEFORE triggers.
    pub(crate) fn lock_mode_by_columns(&self, assignments: &Assignments) -> RowLockMode {
        let mode = if assignments.assigns_key() { RowLockMode::Delete } else { RowLockMode::Update };
        if self.triggers_before(TriggerEvent::Update).is_some() { mode.strength() } else { mode }
    }

    /// Locks a row that is stored in this writer's own table, as [`RowWriter::lock`] describes.
    #[inline]
    pub(super) fn lock_stored(
        &self,
        decoders: &[ColumnDecoder],
        row: &mut [Datum],
        lock: RowLockMode,
        action: RowAction,
        cx: &Context,
    ) -> Result<TargetState> {
        let access = &*self.access;
        let statement = cx.statement();
        let Located { mut key, version, has_out_of_line } = access.locate(&row[decoders.len()])?;
        Ok(match cx.follow_row(access.tree(), &mut key, version.origin, lock, WaitPolicy::Block)? {
            LockedRow::Unchanged => {
                let out_of_line = if has_out_of_line {
                    let bytes = statement.get(access.tree(), &key)?;
                    access
                        .codec()
                        .out_of_line(&bytes.ok_or_else(|| SqlError::internal("a locked row no longer exists"))?)?
                } else {
                    OutOfLineValues::default()
                };
                TargetState::Unchanged(TargetRow { key, version, out_of_line, lock, is_checked: false, member: None })
            }
            LockedRow::Changed(bytes) => {
                let version = version_of(&bytes)?;
                let mut latest = Row::new();
                decode_columns(&access.codec().reader(&bytes)?, decoders, statement, &mut latest)?;
                row.iter_mut().zip(latest).for_each(|(old, new)| *old = new);
                row[decoders.len()] = access.locator(&key, version, has_out_of_line);
                let out_of_line = access.codec().out_of_line(&bytes)?;
                TargetState::Updated(TargetRow { key, version, out_of_line, lock, is_checked: false, member: None })
            }
            LockedRow::Deleted => TargetState::Deleted,
            LockedRow::WrittenByThisStatement => TargetState::AlreadyWritten,
            LockedRow::WrittenByLaterStatement => return Err(already_modified(action)),
            LockedRow::Skipped => return Err(SqlError::internal("a blocking lock request was skipped")),
        })
    }

    /// The writer of the table that stores a row.
    pub(super) fn storing<'a>(&'a self, target: &'a TargetRow) -> &'a Self {
        target.member.as_ref().map_or(self, |stored| &stored.member.writer)
    }

    /// Upgrades the lock on a row of this writer's own table to at least `mode`. Every write of a row calls this.
    #[inline]
    pub(super) fn raise_lock(&self, target: &TargetRow, mode: RowLockMode, cx: &Context) -> Result<()> {
        let is_covered = target.lock.strength() >= mode.strength() && (target.lock.is_write() || !mode.is_write());
        if !is_covered {
            cx.statement().lock_name(self.access.tree(), &target.key, mode, WaitPolicy::Block)?;
        }
        Ok(())
    }

    /// Declares that a locked row will not be written. The row stays locked, but checks of its keys no longer wait for
    /// this transaction.
    pub(crate) fn pass_over(&self, target: &TargetRow, cx: &Context) -> Result<()> {
        if self.is_view {
            return Ok(());
        }
        cx.assign_transaction_id()?;
        if !target.lock.is_write() {
            return Ok(());
        }
        cx.statement().withdraw_write(self.storing(target).access.tree(), &target.key)
    }

    /// 27000 if a nested statement has written the row since it was locked.
    pub(super) fn require_unwritten(&self, target: &TargetRow, action: RowAction, cx: &Context) -> Result<()> {
        let locked = || cx.statement().lock_row(self.access.tree(), &target.key, target.lock, WaitPolicy::Block);
        if !self.is_view && locked()? == LockedRow::WrittenByLaterStatement {
            return Err(already_modified(action));
        }
        Ok(())
    }
}

/// 27000 for a row that a nested statement has written.
#[cold]
pub(super) fn already_modified(action: RowAction) -> SqlError {
    let action = if action == RowAction::Delete { "deleted" } else { "updated" };
    let message = format!("tuple to be {action} was already modified by an operation triggered by the current command");
    SqlError::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message)
        .with_hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.")
}
