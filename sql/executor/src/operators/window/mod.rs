//! Window functions. Each window is an operator over rows sorted by its keys. It holds one partition at a time, in a buffer that spills,
//! and reads it only as far ahead of the current row as its calls need. Rows that no call can read again are forgotten.

mod frame;
mod function;
mod moving;
mod partition;
mod rows;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{FrameBound, WindowFrame};
use alluvium_types::Row;
use frame::{Current, Seeker, peer_group};
use function::CallState;
use partition::{Partition, Reach};

use super::{AggregateFunctionCode, Factory, Node, Operator, SortOrder, passes};
use crate::spill::RowCursor;
use crate::{CompiledExpr, Context};

pub(crate) enum WindowFunctionCode {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
    Aggregate(Box<AggregateFunctionCode>),
}

pub(crate) struct WindowCallCode {
    pub(crate) function: WindowFunctionCode,
    pub(crate) args: Vec<CompiledExpr>,
    pub(crate) frame: WindowFrame<CompiledExpr>,
    /// The order for comparing RANGE frame boundaries, given as single-column rows. It matches the window's first ORDER
    /// BY key.
    pub(crate) edges: Option<SortOrder>,
    /// Whether the function is an aggregate whose frames are computed from partial states (see [`moving`]).
    pub(crate) is_moving: bool,
}

impl WindowCallCode {
    /// Returns whether the function reads a RANGE frame that ends at an offset. Only the keys of the rows tell where that is.
    fn ends_by_value(&self) -> bool {
        use WindowFunctionCode as F;
        matches!(self.frame.end, FrameBound::Offset { edge: Some(_), .. })
            && matches!(self.function, F::FirstValue | F::LastValue | F::NthValue | F::Aggregate(_))
    }
}

/// The calls over one window. Their values are appended to the input's rows.
pub(crate) struct WindowCode {
    pub(crate) input: Node,
    /// The keys of PARTITION BY, then those of ORDER BY.
    pub(crate) order: Arc<SortOrder>,
    pub(crate) partition_keys: usize,
    /// The input's partitions are adjacent and sorted already.
    pub(crate) is_sorted: bool,
    pub(crate) calls: Vec<WindowCallCode>,
    /// A condition on the output rows. The output ends before the first row that fails the condition.
    pub(crate) run_condition: Option<CompiledExpr>,
    /// The column of a rank, and a value beyond which the consumer rejects it. The rest of a partition is then skipped.
    pub(crate) rank_bound: Option<(usize, CompiledExpr)>,
}

struct Window {
    code: Arc<WindowCode>,
    partition: Partition,
    /// The number of the next row to be put out.
    next: usize,
    cursor: RowCursor,
    /// The [`peer_group`] of the last row that was put out, and the number of that group's first row.
    group: i64,
    peers_start: usize,
    peers_end: Seeker,
    /// The state of each window call. The list is empty before the first call of `next`.
    calls: Vec<CallState>,
    /// A row has failed the run condition.
    has_ended: bool,
    /// The rank of the last row has exceeded [`WindowCode::rank_bound`].
    is_beyond_bound: bool,
}

impl Factory for WindowCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Window {
            partition: Partition::new(self.input.open(cx), cx),
            next: 0,
            cursor: RowCursor::default(),
            group: 0,
            peers_start: 0,
            peers_end: Seeker::default(),
            calls: Vec::new(),
            has_ended: false,
            is_beyond_bound: false,
            code: self,
        })
    }
}

impl Window {
    /// Reads the next row, and the rows that the calls need for it; false at the end.
    fn load(&mut self, cx: &Context) -> Result<bool> {
        let code = &*self.code;
        if std::mem::take(&mut self.is_beyond_bound) {
            self.partition.skip_rest(code, cx)?;
            self.next = self.partition.rows.len();
        }
        self.partition.load(Reach::row(self.next, 0), code, cx)?;
        if self.next == self.partition.rows.len() {
            self.next = 0;
            self.group = 0;
            self.peers_start = 0;
            self.peers_end.rewind();
            if !self.partition.begin_next(code, cx)? {
                return Ok(false);
            }
        }
        let row = self.partition.rows.row(self.next, &mut self.cursor)?;
        let mut reach = Reach::default();
        for (call, state) in code.calls.iter().zip(&mut self.calls) {
            reach = reach.union(state.prepare(call, self.next, row, cx)?);
        }
        self.partition.load(reach, code, cx)?;
        for (call, state) in code.calls.iter().zip(&mut self.calls).filter(|(call, _)| call.ends_by_value()) {
            while !self.partition.is_complete {
                let partition = &self.partition.rows;
                let row = partition.row(self.next, &mut self.cursor)?;
                // An end at an offset does not depend on the peers.
                let current = Current { partition, number: self.next, row, peers: (self.next, self.next) };
                if !state.frames.may_end_later(call, current, cx)? {
                    break;
                }
                self.partition.load(Reach::group(self.partition.last_group, 0), code, cx)?;
            }
        }
        Ok(true)
    }
}

impl Operator for Window {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.calls.is_empty() {
            self.calls = self.code.calls.iter().map(|call| CallState::open(call, cx)).collect::<Result<_>>()?;
        }
        if self.has_ended || !self.load(cx)? {
            return Ok(false);
        }
        cx.poll()?;
        let partition = &self.partition.rows;
        let number = self.next;
        self.next += 1;
        let row = partition.row(number, &mut self.cursor)?;
        let group = peer_group(row);
        if group != self.group {
            self.group = group;
            self.peers_start = number;
        }
        let peers_end = match group == self.partition.last_group {
            true => partition.len(),
            false => self.peers_end.pass(partition, cx, |row| Ok(peer_group(row) <= group))?,
        };
        let current = Current { partition, number, row, peers: (self.peers_start, peers_end) };
        out.clear();
        out.extend_from_slice(&row[..self.code.order.width()]);
        for (call, state) in self.code.calls.iter().zip(&mut self.calls) {
            out.push(state.value(call, current, cx)?);
        }
        // A complete partition grows no further.
        if !self.partition.is_complete {
            let needed =
                self.code.calls.iter().zip(&self.calls).map(|(call, state)| state.first_needed(call, self.next));
            self.partition.rows.trim(needed.fold(self.next, usize::min), cx)?;
        }
        self.has_ended = !passes(self.code.run_condition.as_ref(), out, cx)?;
        if let Some((column, most)) = &self.code.rank_bound {
            self.is_beyond_bound = most.eval(out, cx)?.as_i64().is_some_and(|most| out[*column].as_i64() > Some(most));
        }
        Ok(!self.has_ended)
    }
}
