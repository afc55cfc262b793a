//! Aggregates without GROUP BY. All rows form one group, so there is no hash table.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::AggregateCode;
use super::call::{CallInput, CallState, GroupedRow};
use crate::Context;
use crate::operators::Operator;

/// The running operator. Its vectors are empty between runs.
pub(super) struct Total {
    code: Arc<AggregateCode>,
    input: Box<dyn Operator>,
    calls: Vec<(CallState, CallInput)>,
    row: Row,
    /// Whether the one result row has been requested.
    is_done: bool,
}

impl Total {
    pub(super) fn new(code: Arc<AggregateCode>, cx: &Context) -> Self {
        Self { input: code.input.open(cx), code, calls: Vec::new(), row: Row::new(), is_done: false }
    }

    /// Drops all that refers to the input's rows.
    fn release_input(&mut self) {
        self.code.input.rewind(&mut self.input);
        self.row.clear();
    }
}

impl Operator for Total {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        if std::mem::replace(&mut self.is_done, true) {
            return Ok(false);
        }
        let mut memory = cx.hash_table_memory();
        self.calls.extend(self.code.calls.iter().map(|call| (call.group_state(), CallInput::default())));
        self.input.drain(cx, &mut self.row, &mut |row| {
            cx.poll()?;
            let input = GroupedRow { row, group: 0 };
            for (call, (state, deferred)) in self.code.calls.iter().zip(&mut self.calls) {
                // The result row serves as the scratch space for the arguments.
                deferred.update(call, state, input, out, &mut memory, cx)?;
            }
            Ok(())
        })?;
        // Sorts of the calls, and the operators above, may need the memory of the input.
        self.release_input();
        out.clear();
        for (call, (state, deferred)) in self.code.calls.iter().zip(self.calls.drain(..)) {
            out.push(deferred.finish(cx)?.result(call, state, 0, cx)?);
        }
        Ok(true)
    }

    fn rewind(&mut self) -> bool {
        self.release_input();
        self.calls.clear();
        self.is_done = false;
        true
    }
}
