//! DELETE.

use alluvium_base::error::Result;
use alluvium_catalog::changes::RowAction;
use alluvium_planner::plan::Recheck;
use alluvium_types::{Datum, Row};

use super::modify::{Changes, Command};
use super::recheck::passes_recheck;
use crate::operators::Operator;
use crate::row_writer::{Intent, TargetState};
use crate::table::ColumnDecoder;
use crate::{CompiledExpr, Context, RowWriter};

pub(crate) struct DeleteCode {
    pub(crate) recheck: Recheck<CompiledExpr>,
    /// The decoders for the leading columns of an input row, used to reread a row that has changed.
    pub(crate) decoders: Vec<ColumnDecoder>,
}

impl Command for DeleteCode {
    fn may(&self, action: RowAction) -> bool {
        action == RowAction::Delete
    }

    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()> {
        // Columns that the deletion does not need stay NULL.
        let mut old: Row = vec![Datum::Null; writer.access().table().columns.len()];
        let mut row = cx.lock_queue.take_row().unwrap_or_default().input;
        while cx.lock_queue.is_resuming() || input.next(cx, &mut row)? {
            cx.poll()?;
            let state = match writer.lock(&self.decoders, &mut row, Intent::Delete, cx) {
                Ok(state) => state,
                Err(error) => return Err(cx.lock_queue.keep_row(error, row, Row::new())),
            };
            let target = match state {
                TargetState::Unchanged(target) => target,
                TargetState::Updated(target) if passes_recheck(&self.recheck, &mut row, cx)? => target,
                TargetState::Updated(target) => {
                    writer.pass_over(&target, cx)?;
                    continue;
                }
                TargetState::Deleted | TargetState::AlreadyWritten => continue,
            };
            for (decoder, value) in self.decoders.iter().zip(&row) {
                old[decoder.column].clone_from(value);
            }
            if writer.delete(target, &old, cx)? {
                changes.add(&row, cx)?;
            }
        }
        Ok(())
    }
}
