//! UPDATE.

use alluvium_base::error::Result;
use alluvium_catalog::changes::RowAction;
use alluvium_planner::plan::Recheck;

use super::modify::{Changes, Command};
use super::recheck::passes_recheck;
use crate::lock_queue::QueuedRow;
use crate::operators::Operator;
use crate::row_writer::{Assignments, Intent, TargetState};
use crate::table::ColumnDecoder;
use crate::{CompiledExpr, Context, RowWriter};

pub(crate) struct UpdateCode {
    pub(crate) assignments: Assignments,
    pub(crate) recheck: Recheck<CompiledExpr>,
    /// The decoders used to reread a row that has changed.
    pub(crate) decoders: Vec<ColumnDecoder>,
}

impl Command for UpdateCode {
    fn may(&self, action: RowAction) -> bool {
        action == RowAction::Update
    }

    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()> {
        let QueuedRow { input: mut row, mut new } = cx.lock_queue.take_row().unwrap_or_default();
        while cx.lock_queue.is_resuming() || input.next(cx, &mut row)? {
            cx.poll()?;
            if !cx.lock_queue.is_resuming() {
                writer.assign(&row, &self.assignments, &mut new, cx)?;
            }
            let state = match writer.lock(&self.decoders, &mut row, Intent::Update(&self.assignments, &mut new), cx) {
                Ok(state) => state,
                Err(error) => return Err(cx.lock_queue.keep_row(error, row, new)),
            };
            let target = match state {
                TargetState::Unchanged(target) => target,
                TargetState::Updated(target) if passes_recheck(&self.recheck, &mut row, cx)? => {
                    writer.assign(&row, &self.assignments, &mut new, cx)?;
                    target
                }
                TargetState::Updated(target) => {
                    writer.pass_over(&target, cx)?;
                    continue;
                }
                TargetState::Deleted | TargetState::AlreadyWritten => continue,
            };
            if !writer.update(target, &row, &self.assignments, &mut new, cx)? {
                continue;
            }
            row[..new.len()].swap_with_slice(&mut new);
            if changes.returns_rows() {
                // RETURNING finds the old values last.
                row.append(&mut new);
            }
            changes.add(&row, cx)?;
        }
        Ok(())
    }
}
