//! [`MovingAggregate`]: an aggregate over a frame whose start moves, computed by merging partial states.
//!
//! The rows of a span are divided at a pivot. One state has the rows after the pivot, and takes each row that enters. A stack has
//! the states of suffixes of the rows before the pivot. When the start passes the pivot, the end becomes the next pivot. This is the
//! two-stacks algorithm of Tangwongsan, Hirzel and Schneider, "Low-Latency Sliding-Window Aggregation in Worst-Case Constant Time" (2017).
//!
//! ```text
//!   first                 pivot          end
//!     ├─────────────────────┼─────────────┤
//!     ├──────suffixes───────┤├────tail────┤
//!             ├─────────────┤
//! ```
//!
//! Nothing is ever subtracted, so a row that has left the frame leaves no trace, not even its scale or its NaN.
//!
//! A frame can be larger than memory, so the stack does not have every suffix. A gap is divided into at most [`FAN_OUT`] parts when
//! the start enters it. The size of the stack, and the number of times that a row is read, grow with the logarithm of the frame's size.

use alluvium_base::error::Result;
use alluvium_types::functions::AggregateState;
use alluvium_types::{Datum, Row};

use super::frame::Span;
use super::rows::PartitionRows;
use crate::Context;
use crate::operators::AggregateFunctionCode;
use crate::spill::RowCursor;

/// The maximum number of suffixes that are computed at once.
const FAN_OUT: usize = 64;

/// An aggregate call and the partition that it reads.
#[derive(Clone, Copy)]
pub(super) struct AggregateInput<'a> {
    pub(super) aggregate: &'a AggregateFunctionCode,
    pub(super) partition: &'a PartitionRows,
    pub(super) cx: &'a Context,
}

/// A reader of the arguments of an aggregate, with its position in a spilled partition.
#[derive(Default)]
pub(super) struct ArgumentReader {
    cursor: RowCursor,
    args: Row,
}

impl ArgumentReader {
    /// Passes the rows of a span to a state.
    pub(super) fn fold(&mut self, span: Span, state: &mut dyn AggregateState, input: AggregateInput<'_>) -> Result<()> {
        let AggregateInput { aggregate, partition, cx } = input;
        for number in span.0..span.1 {
            cx.poll()?;
            if aggregate.arguments(partition.row(number, &mut self.cursor)?, cx, &mut self.args)? {
                state.update(cx.eval(), &self.args)?;
            }
        }
        Ok(())
    }
}

/// The partial states of the frames of one partition. EXCLUDE cuts a frame into pieces, which move separately.
#[derive(Default)]
pub(super) struct MovingAggregate {
    pieces: [MovingSpan; 3],
}

impl MovingAggregate {
    /// Returns the aggregate of a frame. The aggregate's states must be mergeable. Only rows of the frame are read.
    pub(super) fn value(&mut self, frame: [Span; 3], input: AggregateInput<'_>) -> Result<Datum> {
        let eval = input.cx.eval();
        let mut whole = input.aggregate.state();
        for (piece, span) in self.pieces.iter_mut().zip(frame).filter(|(_, (first, end))| first < end) {
            piece.move_to(span, input)?;
            for part in piece.suffixes.last().map(|suffix| &suffix.state).into_iter().chain(&piece.tail) {
                whole.merge(eval, &**part)?;
            }
        }
        whole.finish(eval)
    }
}

/// The state of the rows from `first` to the pivot.
struct Suffix {
    first: usize,
    state: Box<dyn AggregateState>,
}

/// The partial states of a run of adjacent rows.
#[derive(Default)]
struct MovingSpan {
    pivot: usize,
    end: usize,
    /// The suffixes, the longest last.
    suffixes: Vec<Suffix>,
    /// The state of the rows from the pivot to the end, if there are any.
    tail: Option<Box<dyn AggregateState>>,
    suffix_reader: ArgumentReader,
    tail_reader: ArgumentReader,
}

impl MovingSpan {
    /// Makes the longest suffix and the tail cover exactly the rows of `span`.
    fn move_to(&mut self, span: Span, input: AggregateInput<'_>) -> Result<()> {
        let (first, end) = span;
        // The tail has a row that is outside the span, and it cannot give that row up.
        if first > self.pivot || end < self.end {
            self.pivot = end;
            self.suffixes.clear();
            self.tail = None;
        } else if end > self.end {
            let tail = self.tail.get_or_insert_with(|| input.aggregate.state());
            self.tail_reader.fold((self.end, end), &mut **tail, input)?;
        }
        self.end = end;
        while self.suffixes.pop_if(|suffix| suffix.first < first).is_some() {}
        let covered = self.suffixes.last().map_or(self.pivot, |suffix| suffix.first);
        if first < covered { self.add_suffixes((first, covered), input) } else { Ok(()) }
    }

    /// Adds suffixes that begin in the gap before the longest suffix. The last one begins with the gap.
    fn add_suffixes(&mut self, gap: Span, input: AggregateInput<'_>) -> Result<()> {
        let known = self.suffixes.len();
        let part_rows = (gap.1 - gap.0).div_ceil(FAN_OUT);
        // The parts are read forward, because the rows may be in a file.
        for first in (gap.0..gap.1).step_by(part_rows) {
            let mut state = input.aggregate.state();
            self.suffix_reader.fold((first, gap.1.min(first + part_rows)), &mut *state, input)?;
            self.suffixes.push(Suffix { first, state });
        }
        self.suffixes[known..].reverse();
        for at in known.max(1)..self.suffixes.len() {
            let (shorter, longer) = self.suffixes.split_at_mut(at);
            longer[0].state.merge(input.cx.eval(), &*shorter[at - 1].state)?;
        }
        Ok(())
    }
}
