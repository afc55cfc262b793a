//! The value of a window function for the current row.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::FrameExclusion;
use alluvium_types::Datum;
use alluvium_types::functions::AggregateState;

use super::frame::{Current, Frames, Span, peer_group};
use super::moving::{AggregateInput, ArgumentReader, MovingAggregate};
use super::partition::Reach;
use super::{WindowCallCode, WindowFunctionCode};
use crate::operators::AggregateFunctionCode;
use crate::spill::RowCursor;
use crate::{CompiledExpr, Context};

/// The number of rows up to which aggregating a frame anew costs less than merging partial states.
const SHORT_FRAME_ROWS: usize = 12;

/// The state of one call, from row to row.
#[derive(Default)]
pub(super) struct CallState {
    pub(super) frames: Frames,
    /// The cursor for reading rows other than the current row.
    cursor: RowCursor,
    /// The argument of `ntile` in the partition's first row.
    buckets: Option<i64>,
    /// The distance from the current row to that of `lead` or, negated, of `lag`.
    offset: Option<i64>,
    /// The aggregate of the last frame.
    folded: Option<Folded>,
    moving: Option<Box<MovingAggregate>>,
    arguments: ArgumentReader,
}

struct Folded {
    frame: [Span; 3],
    /// The state of the whole frame, if it can take further rows.
    state: Option<Box<dyn AggregateState>>,
    value: Datum,
}

fn argument(call: &WindowCallCode, position: usize, row: &[Datum], cx: &Context) -> Result<Datum> {
    call.args.get(position).map_or(Ok(Datum::Null), |arg| arg.eval(row, cx))
}

/// An integer argument; `None` is NULL.
fn integer(call: &WindowCallCode, position: usize, row: &[Datum], cx: &Context) -> Result<Option<i64>> {
    match argument(call, position, row, cx)? {
        Datum::Null => Ok(None),
        value => value
            .as_i64()
            .map(Some)
            .ok_or_else(|| SqlError::internal(format!("invalid window function argument {value:?}"))),
    }
}

/// The row at a place in a frame, counted from 0.
fn nth(frame: [Span; 3], mut place: usize) -> Option<usize> {
    for (first, end) in frame {
        if place < end - first {
            return Some(first + place);
        }
        place -= end - first;
    }
    None
}

impl CallState {
    /// The state before the first row. An error for a bad offset of the frame.
    pub(super) fn open(call: &WindowCallCode, cx: &Context) -> Result<CallState> {
        let mut state = CallState::default();
        state.frames.open(call, cx)?;
        Ok(state)
    }

    /// Moves to a row, and returns the rows that [`CallState::value`] needs for it.
    pub(super) fn prepare(
        &mut self,
        call: &WindowCallCode,
        number: usize,
        row: &[Datum],
        cx: &Context,
    ) -> Result<Reach> {
        use WindowFunctionCode as F;
        Ok(match &call.function {
            F::RowNumber | F::Rank | F::DenseRank => Reach::default(),
            F::PercentRank | F::CumeDist | F::Ntile => Reach::ALL,
            F::Lag | F::Lead => {
                let offset = if call.args.len() > 1 { integer(call, 1, row, cx)? } else { Some(1) };
                self.offset = if matches!(call.function, F::Lag) { offset.map(i64::saturating_neg) } else { offset };
                Reach::row(number, self.offset.unwrap_or(0))
            }
            F::FirstValue | F::LastValue | F::NthValue | F::Aggregate(_) => self.frames.reach(call, number, row),
        })
    }

    /// The value for the current row. Must be called for each row of a partition in turn.
    pub(super) fn value(&mut self, call: &WindowCallCode, current: Current<'_>, cx: &Context) -> Result<Datum> {
        let Current { partition, number, row, peers } = current;
        let count = partition.len();
        let source = match &call.function {
            WindowFunctionCode::RowNumber => return Ok(Datum::Int8(number as i64 + 1)),
            WindowFunctionCode::Rank => return Ok(Datum::Int8(peers.0 as i64 + 1)),
            WindowFunctionCode::DenseRank => return Ok(Datum::Int8(peer_group(row) + 1)),
            WindowFunctionCode::PercentRank => return Ok(Datum::Float8(peers.0 as f64 / (count - 1).max(1) as f64)),
            WindowFunctionCode::CumeDist => return Ok(Datum::Float8(peers.1 as f64 / count as f64)),
            WindowFunctionCode::Ntile => return self.ntile(call, current, cx),
            WindowFunctionCode::Aggregate(aggregate) => return self.aggregate(call, aggregate, current, cx),
            WindowFunctionCode::Lag | WindowFunctionCode::Lead => {
                let Some(offset) = self.offset else { return Ok(Datum::Null) };
                match (number as i64).checked_add(offset).filter(|at| (0..count as i64).contains(at)) {
                    Some(at) => Some(at as usize),
                    None => return argument(call, 2, row, cx),
                }
            }
            WindowFunctionCode::FirstValue => nth(self.frames.of(call, current, cx)?, 0),
            WindowFunctionCode::LastValue => {
                let frame = self.frames.of(call, current, cx)?;
                frame.into_iter().rfind(|(first, end)| first < end).map(|(_, end)| end - 1)
            }
            WindowFunctionCode::NthValue => {
                let frame = self.frames.of(call, current, cx)?;
                let Some(place) = integer(call, 1, row, cx)? else { return Ok(Datum::Null) };
                if place <= 0 {
                    return Err(SqlError::new(
                        SqlState::new("22016"),
                        "argument of nth_value must be greater than zero",
                    ));
                }
                nth(frame, place as usize - 1)
            }
        };
        source.map_or(Ok(Datum::Null), |at| argument(call, 0, partition.row(at, &mut self.cursor)?, cx))
    }

    /// Returns the earliest partition row that the window call may still read for row `next` or later. The value of the
    /// preceding row must have been computed.
    pub(super) fn first_needed(&self, call: &WindowCallCode, next: usize) -> usize {
        use WindowFunctionCode as F;
        let (first, end) = self.frames.last;
        let only_grows = call.frame.only_grows();
        match &call.function {
            F::RowNumber | F::Rank | F::DenseRank | F::PercentRank | F::CumeDist | F::Ntile => next,
            F::Lag | F::Lead => match call.args.get(1) {
                None | Some(CompiledExpr::Literal(_) | CompiledExpr::Parameter(_)) => {
                    next.saturating_add_signed(self.offset.unwrap_or(0) as isize)
                }
                Some(_) => 0,
            },
            F::LastValue if only_grows => end.saturating_sub(1),
            F::Aggregate(_) if only_grows && self.folded.as_ref().is_some_and(|folded| folded.state.is_some()) => end,
            F::FirstValue | F::LastValue | F::NthValue | F::Aggregate(_) => first.min(end),
        }
    }

    fn ntile(&mut self, call: &WindowCallCode, current: Current<'_>, cx: &Context) -> Result<Datum> {
        if current.number == 0 {
            self.buckets = integer(call, 0, current.row, cx)?;
        }
        let Some(buckets) = self.buckets else { return Ok(Datum::Null) };
        if buckets <= 0 {
            return Err(SqlError::new(SqlState::new("22014"), "argument of ntile must be greater than zero"));
        }
        let count = current.partition.len() as i64;
        let number = current.number as i64;
        let size = count / buckets;
        let larger = count % buckets;
        // The first `larger` buckets have one row more.
        let in_larger = larger * (size + 1);
        let bucket = if number < in_larger { number / (size + 1) } else { larger + (number - in_larger) / size };
        Ok(Datum::Int4((bucket + 1) as i32))
    }

    /// Computes an aggregate over the current frame. A frame that grows only at its end is accumulated incrementally,
    /// if the aggregate allows it. Other frames are merged from partial states if possible, and otherwise
    /// recomputed for each row.
    fn aggregate(
        &mut self,
        call: &WindowCallCode,
        aggregate: &AggregateFunctionCode,
        current: Current<'_>,
        cx: &Context,
    ) -> Result<Datum> {
        let frame = self.frames.of(call, current, cx)?;
        if current.number == 0 {
            self.folded = None;
            self.moving = None;
        }
        if let Some(folded) = self.folded.as_ref().filter(|folded| folded.frame == frame) {
            return Ok(folded.value.clone());
        }
        let input = AggregateInput { aggregate, partition: current.partition, cx };
        if call.is_moving && frame.iter().map(|(first, end)| end - first).sum::<usize>() > SHORT_FRAME_ROWS {
            let value = self.moving.get_or_insert_default().value(frame, input)?;
            self.folded = Some(Folded { frame, state: None, value: value.clone() });
            return Ok(value);
        }
        let grows = |folded: &Folded| call.frame.exclude == FrameExclusion::None && folded.frame[0].0 == frame[0].0;
        let (mut state, missing) = match self.folded.take().filter(grows) {
            Some(Folded { frame: last, state: Some(state), .. }) => (state, [(last[0].1, frame[0].1), (0, 0), (0, 0)]),
            _ => (aggregate.state(), frame),
        };
        for span in missing {
            self.arguments.fold(span, &mut *state, input)?;
        }
        let value = state.finish(cx.eval())?;
        self.folded = Some(Folded { frame, state: state.resumable().then_some(state), value: value.clone() });
        Ok(value)
    }
}
