//! SELECT … FOR UPDATE and FOR SHARE.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, RowLockMode, WaitPolicy};
use alluvium_planner::plan::Recheck;
use alluvium_types::functions::split_member_locator;
use alluvium_types::{Datum, Row};

use super::recheck::{concurrent_update, passes_recheck};
use crate::hierarchy::Members;
use crate::operators::{Factory, Node, Operator};
use crate::table::{ColumnDecoder, Located, TableAccess, decode_columns, version_of};
use crate::{CompiledExpr, Context};

pub(crate) struct LockTargetCode {
    pub(crate) access: Arc<TableAccess>,
    pub(crate) columns_at: usize,
    pub(crate) key_at: usize,
    pub(crate) mode: RowLockMode,
    /// Positions of the columns that are not dropped.
    pub(crate) columns: Vec<usize>,
    /// The decoders for `columns`, used to reread a row that has changed.
    pub(crate) decoders: Vec<ColumnDecoder>,
    /// The descendant tables, if a row's locator identifies the descendant that stores it.
    pub(crate) members: Option<Box<Members>>,
}

impl LockTargetCode {
    /// Whether two versions of a row agree in the columns of all unique keys.
    fn have_same_keys(&self, old: &[Datum], new: &[Datum]) -> bool {
        let keys = self.access.unique_columns();
        let mut versions = self.columns.iter().zip(old.iter().zip(new));
        versions.all(|(column, (old, new))| !keys.contains(column) || old.is_identical(new))
    }

    /// Returns the lock target for the partition or child table that stores `row`, and the row's key and version in
    /// that table.
    fn in_member(&self, row: &[Datum], cx: &Context) -> Result<Option<(Self, Datum)>> {
        let Some(members) = &self.members else { return Ok(None) };
        let (table, locator) = split_member_locator(&row[self.key_at])?;
        let member = members.open(table, cx)?;
        let columns = self.columns.iter().map(|column| member.position(*column)).collect::<Result<Vec<_>>>()?;
        let access = member.writer.shared_access().clone();
        let decoders = access.codec().decoders(&columns, &[]);
        Ok(Some((Self { decoders, access, columns, members: None, ..*self }, locator)))
    }
}

pub(crate) struct LockRowsCode {
    pub(crate) input: Node,
    pub(crate) targets: Vec<LockTargetCode>,
    pub(crate) recheck: Recheck<CompiledExpr>,
    pub(crate) wait: WaitPolicy,
}

struct LockRows {
    code: Arc<LockRowsCode>,
    input: Box<dyn Operator>,
}

impl Factory for LockRowsCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(LockRows { input: self.input.open(cx), code: self })
    }
}

impl LockRowsCode {
    /// Locks the rows behind an input row; false when it is to be left out.
    fn lock(&self, row: &mut Row, cx: &Context) -> Result<bool> {
        let mut changed = false;
        for target in &self.targets {
            if row[target.key_at].is_null() {
                // The nullable side of an outer join.
                continue;
            }
            let of_member = target.in_member(row, cx)?;
            let is_member = target.members.is_some();
            let (target, locator) =
                of_member.as_ref().map_or((target, &row[target.key_at]), |(target, locator)| (target, locator));
            let Located { mut key, version: seen, has_out_of_line } = target.access.locate(locator)?;
            let locked = cx.follow_row(target.access.tree(), &mut key, seen.origin, target.mode, self.wait);
            let locked = locked.map_err(|error| self.name_relation(error, target))?;
            if !matches!(locked, LockedRow::Deleted | LockedRow::Skipped) {
                cx.assign_transaction_id()?;
            }
            match locked {
                LockedRow::Unchanged | LockedRow::WrittenByThisStatement => {}
                LockedRow::Deleted | LockedRow::Skipped | LockedRow::WrittenByLaterStatement => return Ok(false),
                LockedRow::Changed(bytes) => {
                    let mut latest = Row::with_capacity(target.columns.len());
                    let reader = target.access.codec().reader(&bytes)?;
                    decode_columns(&reader, &target.decoders, cx.statement(), &mut latest)?;
                    let version = version_of(&bytes)?;
                    // Only the keys are locked, so the version of the snapshot is as good as any with the same keys.
                    if target.mode == RowLockMode::KeyShare
                        && version.origin == seen.origin
                        && target.have_same_keys(&row[target.columns_at..], &latest)
                        && !cx.statement().has_key_update(target.access.tree(), &key)?
                    {
                        continue;
                    }
                    if !cx.statement().options().isolation.is_by_statement() {
                        return Err(concurrent_update());
                    }
                    for (old, new) in row[target.columns_at..].iter_mut().zip(latest) {
                        *old = new;
                    }
                    let locator = target.access.locator(&key, version, has_out_of_line);
                    row[target.key_at] = if is_member { target.access.member_locator(&locator)? } else { locator };
                    changed = true;
                }
            }
        }
        if changed { passes_recheck(&self.recheck, row, cx) } else { Ok(true) }
    }

    #[cold]
    fn name_relation(&self, error: SqlError, target: &LockTargetCode) -> SqlError {
        if self.wait != WaitPolicy::Error || error.state() != SqlState::LOCK_NOT_AVAILABLE {
            return error;
        }
        let message = format!("could not obtain lock on row in relation \"{}\"", target.access.table().name);
        SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
    }
}

impl Operator for LockRows {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if let Some(row) = cx.lock_queue.take_row() {
            *out = row.input;
        }
        while cx.lock_queue.is_resuming() || self.input.next(cx, out)? {
            cx.poll()?;
            let locked = self.code.lock(out, cx);
            if locked.map_err(|error| cx.lock_queue.keep_row(error, std::mem::take(out), Row::new()))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
