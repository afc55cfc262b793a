//! The peers and the frame of a window's current row. Their ends only move forward, so each is found by one scan of the partition.

use std::cmp::Ordering;
use std::slice::from_ref;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::plan::{FrameBound, FrameUnits};
use alluvium_syntax::ast::FrameExclusion;
use alluvium_types::datetime::DAY_US;
use alluvium_types::{Datum, Interval, Numeric};

use super::WindowCallCode;
use super::partition::Reach;
use super::rows::PartitionRows;
use crate::spill::RowCursor;
use crate::{CompiledExpr, Context, compare};

/// A half-open range of row numbers in a partition.
pub(super) type Span = (usize, usize);

/// The current row of a window partition. Rows of the partition or peer group beyond the [`Reach`] of the window calls
/// may not have been read yet.
#[derive(Clone, Copy)]
pub(super) struct Current<'a> {
    pub(super) partition: &'a PartitionRows,
    pub(super) number: usize,
    pub(super) row: &'a [Datum],
    pub(super) peers: Span,
}

/// The number of a row's group of peers, counted from 0. It is the last column of a row in a partition.
#[inline]
pub(super) fn peer_group(row: &[Datum]) -> i64 {
    row.last().and_then(Datum::as_i64).expect("a row of a partition ends with its group")
}

/// A position that moves forward through a partition.
#[derive(Default)]
pub(super) struct Seeker {
    number: usize,
    cursor: RowCursor,
}

impl Seeker {
    /// Returns to the first row.
    pub(super) fn rewind(&mut self) {
        self.number = 0;
    }

    /// Moves past the rows that meet a test, and returns the number of the next one. Forgotten rows count as passed.
    pub(super) fn pass(
        &mut self,
        partition: &PartitionRows,
        cx: &Context,
        mut test: impl FnMut(&[Datum]) -> Result<bool>,
    ) -> Result<usize> {
        self.number = self.number.max(partition.first());
        while self.number < partition.len() && test(partition.row(self.number, &mut self.cursor)?)? {
            cx.poll()?;
            self.number += 1;
        }
        Ok(self.number)
    }
}

/// One end of the frames of a call.
#[derive(Default)]
struct Edge {
    /// The offset from the current row, negative for PRECEDING. It counts rows for ROWS, peer groups for GROUPS, and
    /// microseconds for RANGE over times of day.
    offset: i64,
    /// The offset from the current row's key for RANGE over floats, negative for PRECEDING.
    distance: Option<f64>,
    /// RANGE: the offset is negative, which is an error only once a frame is needed.
    is_invalid: bool,
    /// RANGE: the offset is an infinite interval.
    is_infinite: bool,
    seeker: Seeker,
}

impl Edge {
    fn open(&mut self, bound: &FrameBound<CompiledExpr>, which: &str, cx: &Context) -> Result<()> {
        let FrameBound::Offset { offset, preceding, edge } = bound else { return Ok(()) };
        let offset = offset.eval(&[], cx)?;
        if offset.is_null() {
            let message = format!("frame {which} offset must not be null");
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        if edge.is_some() {
            if let Datum::Interval(interval) = &offset {
                // A week reaches beyond all times of day in all zones.
                let us = interval.microseconds.clamp(-7 * DAY_US, 7 * DAY_US);
                self.offset = if *preceding { -us } else { us };
                self.is_infinite = !interval.is_finite();
            }
            if let Datum::Float8(distance) = offset {
                self.distance = Some(if *preceding { -distance } else { distance });
            }
            self.is_invalid = is_negative(&offset);
            return Ok(());
        }
        let rows = offset.as_i64().ok_or_else(|| SqlError::internal(format!("invalid frame offset {offset:?}")))?;
        if rows < 0 {
            return Err(invalid_offset(format!("frame {which} offset must not be negative")));
        }
        self.offset = if *preceding { -rows } else { rows };
        Ok(())
    }

    /// Returns the number of the frame's first row. With `is_end`, returns the number of the row after its last row.
    fn find(&mut self, call: &WindowCallCode, is_end: bool, current: Current<'_>, cx: &Context) -> Result<usize> {
        let Current { partition, number, row, peers } = current;
        let moved = |from: i64| from.saturating_add(self.offset).saturating_add(i64::from(is_end));
        match if is_end { &call.frame.end } else { &call.frame.start } {
            FrameBound::Unbounded => Ok(if is_end { partition.len() } else { 0 }),
            _ if call.frame.units == FrameUnits::Rows => {
                Ok(moved(number as i64).clamp(0, partition.len() as i64) as usize)
            }
            FrameBound::CurrentRow => Ok(if is_end { peers.1 } else { peers.0 }),
            FrameBound::Offset { edge: None, .. } => {
                let group = moved(peer_group(row));
                self.seeker.pass(partition, cx, |row| Ok(peer_group(row) < group))
            }
            FrameBound::Offset { edge: Some(edge), .. } => {
                let (Some(key), Some(order)) = (&call.frame.key, &call.edges) else {
                    return Err(SqlError::internal("a RANGE frame with an offset has no key"));
                };
                if self.is_invalid {
                    return Err(invalid_offset("invalid preceding or following size in window function".to_owned()));
                }
                let mut edge = match self.distance {
                    None if self.is_infinite => {
                        let rises = order.compare(&[Datum::Time(0)], &[Datum::Time(1)]).is_lt();
                        infinitely_far(key.eval(row, cx)?, rises == (self.offset > 0), rises == is_end)
                    }
                    None => edge.eval(row, cx)?,
                    // The edge of a float overflows to an infinity, where the operator raises an error.
                    Some(distance) => {
                        let rises = order.compare(&[Datum::Float8(0.0)], &[Datum::Float8(1.0)]).is_lt();
                        let by = if rises { distance } else { -distance };
                        key.eval(row, cx)?.as_f64().map_or(Datum::Null, |key| Datum::Float8(key + by))
                    }
                };
                // The edge of a time of day does not wrap around at midnight, as its sum with an interval does.
                if matches!(edge, Datum::Time(_) | Datum::Timetz(..)) {
                    let rises = order.compare(&[Datum::Time(0)], &[Datum::Time(1)]).is_lt();
                    let by = if rises { self.offset } else { -self.offset };
                    edge = match key.eval(row, cx)? {
                        Datum::Time(us) => Datum::Time(us + by),
                        Datum::Timetz(us, west) => Datum::Timetz(us + by, west),
                        other => other,
                    };
                }
                // Infinitely far from an infinity: the frame reaches over all numbers. NaN is none.
                if let Some([low, high]) = infinities(&edge)
                    && !is_nan(&key.eval(row, cx)?)
                {
                    let rises = order.compare(from_ref(&low), from_ref(&high)).is_lt();
                    edge = if rises == is_end { high } else { low };
                }
                self.seeker.pass(partition, cx, |row| {
                    let order = order.compare(&[key.eval(row, cx)?], from_ref(&edge));
                    Ok(order == Ordering::Less || is_end && order == Ordering::Equal)
                })
            }
        }
    }
}

/// The frames of one call.
#[derive(Default)]
pub(super) struct Frames {
    start: Edge,
    end: Edge,
    /// The frame start and end found for the previous row. In some empty frames, the end precedes the start.
    pub(super) last: Span,
    /// The end of the current row's frame, if [`Frames::may_end_later`] has found it.
    found_end: Option<usize>,
}

impl Frames {
    /// Evaluates and checks the offsets. Must be called once, whether or not there are rows.
    pub(super) fn open(&mut self, call: &WindowCallCode, cx: &Context) -> Result<()> {
        self.start.open(&call.frame.start, "starting", cx)?;
        self.end.open(&call.frame.end, "ending", cx)
    }

    /// The rows that must have been read to find the frame of a row. Must be called once for each row, in order.
    pub(super) fn reach(&mut self, call: &WindowCallCode, number: usize, row: &[Datum]) -> Reach {
        if number == 0 {
            self.start.seeker.rewind();
            self.end.seeker.rewind();
        }
        match call.frame.units {
            _ if call.frame.reads_whole_partition() => Reach::ALL,
            FrameUnits::Rows => Reach::row(number, self.end.offset),
            FrameUnits::Range => Reach::group(peer_group(row), 0),
            FrameUnits::Groups => Reach::group(peer_group(row), self.end.offset),
        }
    }

    /// Returns whether a frame that [ends by value](WindowCallCode::ends_by_value) may have rows that have not been read yet.
    pub(super) fn may_end_later(&mut self, call: &WindowCallCode, current: Current<'_>, cx: &Context) -> Result<bool> {
        self.found_end = Some(self.end.find(call, true, current, cx)?).filter(|end| *end < current.partition.len());
        Ok(self.found_end.is_none())
    }

    /// Returns the frame of the current row in up to three pieces. Without EXCLUDE, the first piece is the whole frame.
    /// Must be called for each row in order.
    pub(super) fn of(&mut self, call: &WindowCallCode, current: Current<'_>, cx: &Context) -> Result<[Span; 3]> {
        let number = current.number;
        let first = self.start.find(call, false, current, cx)?;
        self.last = (first, self.found_end.take().map_or_else(|| self.end.find(call, true, current, cx), Ok)?);
        let end = self.last.1.max(first);
        let (without, but) = match call.frame.exclude {
            FrameExclusion::None => return Ok([(first, end), (end, end), (end, end)]),
            FrameExclusion::CurrentRow => ((number, number + 1), (0, 0)),
            FrameExclusion::Group => (current.peers, (0, 0)),
            FrameExclusion::Ties => (current.peers, (number, number + 1)),
        };
        let within = |(a, b): Span| {
            let a = a.clamp(first, end);
            (a, b.clamp(a, end))
        };
        Ok([within((first, without.0)), within(but), within((without.1, end))])
    }
}

fn invalid_offset(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message)
}

/// Returns the RANGE frame boundary that lies an infinite interval above or below `key`. If `key` is the opposite
/// infinity, the frame covers all values, so an upper boundary (`is_upper`) is the greatest value. A time of day is
/// returned unchanged.
fn infinitely_far(key: Datum, is_above: bool, is_upper: bool) -> Datum {
    let is_high = |is_opposite: bool| if is_opposite { is_upper } else { is_above };
    let moment = |is_opposite: bool| if is_high(is_opposite) { i64::MAX } else { i64::MIN };
    let opposite = Interval::infinite(!is_above);
    match key {
        Datum::Date(days) => Datum::Timestamp(moment(days == opposite.days)),
        Datum::Timestamp(us) => Datum::Timestamp(moment(us == opposite.microseconds)),
        Datum::Timestamptz(us) => Datum::Timestamptz(moment(us == opposite.microseconds)),
        Datum::Interval(length) => Datum::Interval(Interval::infinite(is_high(length == opposite))),
        other => other,
    }
}

fn is_nan(value: &Datum) -> bool {
    match value {
        Datum::Float4(number) => number.is_nan(),
        Datum::Float8(number) => number.is_nan(),
        Datum::Numeric(number) => number.is_nan(),
        _ => false,
    }
}

/// If `value` is NaN, returns the two infinities of its type.
fn infinities(value: &Datum) -> Option<[Datum; 2]> {
    match value {
        _ if !is_nan(value) => None,
        Datum::Float4(_) => Some([f32::NEG_INFINITY, f32::INFINITY].map(Datum::Float4)),
        Datum::Float8(_) => Some([f64::NEG_INFINITY, f64::INFINITY].map(Datum::Float8)),
        _ => Some([Numeric::NEGATIVE_INFINITY, Numeric::INFINITY].map(Datum::Numeric)),
    }
}

fn is_negative(offset: &Datum) -> bool {
    match offset {
        value if is_nan(value) => true,
        Datum::Float4(number) => *number < 0.0,
        Datum::Float8(number) => *number < 0.0,
        Datum::Numeric(number) => number.signum() < 0,
        Datum::Interval(_) => compare(offset, &Datum::Interval(Interval::default())).is_lt(),
        other => other.as_i64().is_some_and(|number| number < 0),
    }
}
