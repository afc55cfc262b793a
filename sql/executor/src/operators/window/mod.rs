//! Window functions. Each window is an operator over rows sorted by its keys. It holds one partition at a time, in a buffer that spills.

mod frame;
mod function;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::WindowFrame;
use alluvium_types::{Datum, Row};
use frame::{Current, Seeker, Span, peer_group};
use function::CallState;

use super::{AggregateFunctionCode, Factory, Node, Operator, SortOrder};
use crate::spill::{RowBuffer, RowCursor, RowSorter, SortedRows};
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
    /// Orders rows of one column as the first ORDER BY key orders the partition.
    pub(crate) edges: Option<SortOrder>,
}

/// The calls over one window. Their values are appended to the input's rows.
pub(crate) struct WindowCode {
    pub(crate) input: Node,
    /// The keys of PARTITION BY, then those of ORDER BY.
    pub(crate) order: Arc<SortOrder>,
    pub(crate) partition_keys: usize,
    pub(crate) calls: Vec<WindowCallCode>,
}

/// The input, before and after it is sorted.
enum Input {
    Unsorted(Box<dyn Operator>),
    Sorted(SortedRows),
    Exhausted,
}

struct Window {
    code: Arc<WindowCode>,
    input: Input,
    /// The first row of the next partition.
    ahead: Option<Row>,
    /// Rows with their computed keys and their [`peer_group`].
    partition: RowBuffer,
    /// The number of the next row to be put out.
    next: usize,
    cursor: RowCursor,
    peers: Span,
    peers_end: Seeker,
    /// Empty before the first call of `next`.
    calls: Vec<CallState>,
}

impl Factory for WindowCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Window {
            input: Input::Unsorted(self.input.open(cx)),
            ahead: None,
            partition: RowBuffer::of(cx),
            next: 0,
            cursor: RowCursor::default(),
            peers: (0, 0),
            peers_end: Seeker::default(),
            calls: Vec::new(),
            code: self,
        })
    }
}

impl Window {
    /// The next row in the window's order, with its computed keys.
    fn read(&mut self, cx: &Context) -> Result<Option<Row>> {
        cx.poll()?;
        let order = &self.code.order;
        let mut row = Row::with_capacity(order.extended_width() + 1);
        if let Input::Unsorted(input) = &mut self.input
            && !order.keys().is_empty()
        {
            let mut sorter = RowSorter::new(order, order.extended_width(), cx);
            while input.next(cx, &mut row)? {
                cx.poll()?;
                order.extend(&mut row, cx)?;
                sorter.push(&mut row, cx)?;
            }
            self.input = Input::Sorted(sorter.finish(cx)?);
        }
        let is_read = match &mut self.input {
            Input::Unsorted(input) => input.next(cx, &mut row)?,
            Input::Sorted(rows) => rows.next(&mut row)?,
            Input::Exhausted => false,
        };
        if !is_read {
            self.input = Input::Exhausted;
        }
        Ok(is_read.then_some(row))
    }

    /// Replaces the partition by the next one; false when there is none.
    fn load_partition(&mut self, cx: &Context) -> Result<bool> {
        self.partition.clear();
        (self.next, self.peers) = (0, (0, 0));
        self.peers_end.rewind();
        if self.ahead.is_none() {
            self.ahead = self.read(cx)?;
        }
        let mut group = 0;
        while let Some(mut row) = self.ahead.take() {
            self.ahead = self.read(cx)?;
            let difference = self.ahead.as_ref().and_then(|next| self.code.order.first_difference(&row, next));
            row.reserve_exact(1);
            row.push(Datum::Int8(group));
            self.partition.push(row)?;
            match difference {
                Some(key) if key < self.code.partition_keys => break,
                Some(_) => group += 1,
                None => {}
            }
        }
        Ok(self.partition.len() > 0)
    }
}

impl Operator for Window {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.calls.is_empty() {
            self.calls = self.code.calls.iter().map(|call| CallState::open(call, cx)).collect::<Result<_>>()?;
        }
        if self.next == self.partition.len() && !self.load_partition(cx)? {
            return Ok(false);
        }
        cx.poll()?;
        let (partition, number) = (&self.partition, self.next);
        self.next += 1;
        let row = partition.row(number, &mut self.cursor)?;
        if number == self.peers.1 {
            let group = peer_group(row);
            let end = match self.code.order.keys().len() > self.code.partition_keys {
                true => self.peers_end.pass(partition, cx, |row| Ok(peer_group(row) <= group))?,
                false => partition.len(),
            };
            self.peers = (number, end);
        }
        let current = Current { partition, number, row, peers: self.peers };
        out.clear();
        out.extend_from_slice(&row[..self.code.order.width()]);
        for (call, state) in self.code.calls.iter().zip(&mut self.calls) {
            out.push(state.value(call, current, cx)?);
        }
        Ok(true)
    }
}
