//! MERGE.

use super::modify::{Changes, Command};
use super::{Operator, eval_into, passes};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::row_writer::{Assignments, TargetRow, TargetState};
use crate::executor::{CompiledExpr, Context, InsertBuffer, RowWriter};
use crate::store::{RowLockMode, WaitPolicy};
use crate::table::ColumnDecoder;
use crate::types::{Datum, Row};

pub(crate) struct MergeCode {
    /// The condition of ON.
    pub(crate) recheck: Option<CompiledExpr>,
    /// Read a changed row anew.
    pub(crate) decoders: Vec<ColumnDecoder>,
    pub(crate) clauses: Vec<MergeClauseCode>,
}

pub(crate) struct MergeClauseCode {
    pub(crate) matched: bool,
    pub(crate) condition: Option<CompiledExpr>,
    pub(crate) action: MergeActionCode,
}

pub(crate) enum MergeActionCode {
    Nothing,
    Delete,
    Update(Assignments),
    Insert(Vec<CompiledExpr>),
}

/// The row of the table that an input row matches, as far as it still does.
enum Matched<'a> {
    /// Locked, for this action.
    Row(TargetRow, &'a MergeActionCode),
    /// It is gone or meets the condition no more: the source's row matches nothing.
    Gone,
    /// Nothing is to be done with it.
    Left,
}

impl Command for MergeCode {
    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()> {
        let columns = self.decoders.len();
        let (mut row, mut new) = (Row::new(), Row::new());
        while input.next(cx, &mut row)? {
            cx.poll()?;
            let matched = if row[columns].is_null() { Matched::Gone } else { self.lock(writer, &mut row, cx)? };
            let is_written = match matched {
                Matched::Left => continue,
                Matched::Row(target, MergeActionCode::Update(assignments)) => {
                    writer.update(target, &row, assignments, &mut new, cx)?
                }
                Matched::Row(target, _) => writer.delete(target, &row[..columns], cx)?,
                Matched::Gone => {
                    row[..=columns].fill(Datum::Null);
                    let Some(MergeActionCode::Insert(values)) = self.action(false, &row, cx)? else { continue };
                    eval_into(values, &row, cx, &mut new)?;
                    // Not buffered: a later action may free the key that this row collides with.
                    writer.insert(&mut new, &mut InsertBuffer::None, cx).map_err(|failure| failure.error)?
                }
            };
            if is_written {
                changes.add(&row, cx)?;
            }
        }
        Ok(())
    }
}

impl MergeCode {
    /// The action of the clause that applies to a row.
    fn action(&self, matched: bool, row: &[Datum], cx: &Context) -> Result<Option<&MergeActionCode>> {
        for clause in self.clauses.iter().filter(|clause| clause.matched == matched) {
            if passes(clause.condition.as_ref(), row, cx)? {
                return Ok(Some(&clause.action));
            }
        }
        Ok(None)
    }

    /// The action that changes a matched row, with the lock that it takes.
    fn change(&self, row: &[Datum], cx: &Context) -> Result<Option<(&MergeActionCode, RowLockMode)>> {
        Ok(self.action(true, row, cx)?.and_then(|action| match action {
            MergeActionCode::Update(_) => Some((action, RowLockMode::NoKeyUpdate)),
            MergeActionCode::Delete => Some((action, RowLockMode::Exclusive)),
            MergeActionCode::Nothing | MergeActionCode::Insert(_) => None,
        }))
    }

    /// Locks the row of the table that `row` matches and brings its columns up to date.
    fn lock(&self, writer: &RowWriter, row: &mut Row, cx: &Context) -> Result<Matched<'_>> {
        let Some((action, mode)) = self.change(row, cx)? else { return Ok(Matched::Left) };
        match writer.lock(&self.decoders, row, mode, cx)? {
            TargetState::Unchanged(target) => Ok(Matched::Row(target, action)),
            TargetState::Updated(target) if passes(self.recheck.as_ref(), row, cx)? => {
                let Some((action, mode)) = self.change(row, cx)? else { return Ok(Matched::Left) };
                if mode == RowLockMode::Exclusive {
                    cx.statement().lock_row(writer.access().tree(), &target.key, mode, WaitPolicy::Block)?;
                }
                Ok(Matched::Row(target, action))
            }
            TargetState::Updated(_) | TargetState::Deleted => Ok(Matched::Gone),
            TargetState::AlreadyWritten => {
                let message = "MERGE command cannot affect row a second time";
                Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message)
                    .with_hint("Ensure that not more than one source row matches any one target row."))
            }
        }
    }
}
