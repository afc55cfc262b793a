//! GROUP BY over sorted input. A *run* is a sequence of rows that are equal in the presorted keys. The group of its first row is folded
//! directly. Its other groups, if there are any, go through a hash aggregate and follow that one.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::call::{CallInput, CallState, GroupedRow};
use super::{Aggregate, AggregateCode, Groups, Pass};
use crate::operators::{Factory, Operator};
use crate::spill::Source;
use crate::{Context, Reservation};

/// The compiled operator.
pub(crate) struct GroupAggregateCode {
    /// The compiled aggregation. It has one grouping set, which contains all keys.
    pub(crate) aggregate: Arc<AggregateCode>,
    /// The number of leading grouping keys by which the input is sorted.
    pub(crate) presorted: usize,
}

/// The sorted input, and the first group of the current run. A run is a sequence of rows that are equal in the
/// presorted keys.
struct Run {
    input: Source,
    /// The row that was read last, with its keys.
    row: Row,
    keys: Row,
    /// Whether `row` begins the next run.
    is_ahead: bool,
    group_keys: Row,
    calls: Vec<(CallState, CallInput)>,
    memory: Reservation,
    /// Scratch space for the arguments of a call.
    args: Row,
}

impl Run {
    /// Starts the next run of rows with equal presorted keys. Returns false if there is none.
    fn begin(&mut self, code: &AggregateCode, cx: &Context) -> Result<bool> {
        if !std::mem::take(&mut self.is_ahead) && !code.read(&mut self.input, &mut self.row, &mut self.keys, cx)? {
            self.memory.release();
            return Ok(false);
        }
        std::mem::swap(&mut self.group_keys, &mut self.keys);
        self.calls.extend(code.calls.iter().map(|call| (call.group_state(), CallInput::default())));
        self.fold_row(code, cx).map(|()| true)
    }

    #[inline]
    fn fold_row(&mut self, code: &AggregateCode, cx: &Context) -> Result<()> {
        let input = GroupedRow { row: &self.row, group: 0 };
        for (call, (state, deferred)) in code.calls.iter().zip(&mut self.calls) {
            deferred.update(call, state, input, &mut self.args, &mut self.memory, cx)?;
        }
        Ok(())
    }

    /// Aggregates rows into the run's first group until a row of another group appears. Returns false when the run of
    /// equal presorted keys ends.
    fn find_other(&mut self, code: &GroupAggregateCode, cx: &Context) -> Result<bool> {
        while code.aggregate.read(&mut self.input, &mut self.row, &mut self.keys, cx)? {
            if let Some(key) = self.keys.iter().zip(&self.group_keys).position(|(a, b)| a != b) {
                self.is_ahead = key < code.presorted;
                return Ok(!self.is_ahead);
            }
            self.fold_row(&code.aggregate, cx)?;
        }
        self.input = Source::Nothing;
        Ok(false)
    }

    /// Replaces `out` by the result of the first group.
    fn finish(&mut self, code: &AggregateCode, cx: &Context, out: &mut Row) -> Result<()> {
        std::mem::swap(out, &mut self.group_keys);
        for (call, (state, deferred)) in code.calls.iter().zip(self.calls.drain(..)) {
            out.push(deferred.finish(cx)?.result(call, state, 0, cx)?);
        }
        self.memory.reuse();
        Ok(())
    }
}

struct GroupAggregate {
    code: Arc<GroupAggregateCode>,
    run: Run,
    /// The aggregation of all groups but the first in the latest run of rows with equal presorted keys.
    others: Option<Aggregate>,
}

impl Factory for GroupAggregateCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let run = Run {
            input: Source::Input(self.aggregate.input.open(cx)),
            row: Row::new(),
            keys: Row::new(),
            is_ahead: false,
            group_keys: Row::new(),
            calls: Vec::new(),
            memory: cx.hash_table_memory(),
            args: Row::new(),
        };
        Box::new(GroupAggregate { code: self, run, others: None })
    }
}

impl Operator for GroupAggregate {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if let Some(others) = &mut self.others
            && others.next(cx, out)?
        {
            return Ok(true);
        }
        self.others = None;
        let code = &*self.code;
        let run = &mut self.run;
        if !run.begin(&code.aggregate, cx)? {
            return Ok(false);
        }
        if run.find_other(code, cx)? {
            let others = self.others.insert(Aggregate::new(Arc::clone(&code.aggregate), None, cx));
            let mut pass = Pass::new(&code.aggregate, vec![Groups::new(&code.aggregate, 0, 0)]);
            loop {
                pass.add(&code.aggregate, &run.row, &run.keys, &mut others.memory, cx)?;
                if !run.find_other(code, cx)? {
                    break;
                }
            }
            others.complete(pass, cx)?;
        }
        run.finish(&code.aggregate, cx, out).map(|()| true)
    }
}
