//! Window functions: the input is kept whole, and sorted for each different window.

use std::cmp::Ordering;
use std::slice::from_ref;
use std::sync::Arc;

use super::aggregate::AggregateFunctionCode;
use super::sort::SortOrder;
use super::{Factory, Node, Operator};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::compare;
use crate::executor::hash::row_bytes;
use crate::executor::{CompiledExpr, Context, Reservation};
use crate::plan::{FrameBound, FrameExclusion, FrameUnits, WindowFrame};
use crate::types::{Datum, Interval, Numeric, Row};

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
    /// Orders by the partition's keys only: equal rows are one partition.
    pub(crate) partition: SortOrder,
    /// Orders by the ORDER BY keys: equal rows are peers.
    pub(crate) order: SortOrder,
    pub(crate) ordered: bool,
    /// The same window as the call before: its sort serves.
    pub(crate) same_window: bool,
    pub(crate) frame: WindowFrame<CompiledExpr>,
    /// Orders rows of one column as the first ORDER BY key orders the partition.
    pub(crate) edges: Option<SortOrder>,
}

pub(crate) struct WindowCode {
    pub(crate) input: Node,
    pub(crate) calls: Vec<WindowCallCode>,
    pub(crate) width: usize,
}

struct Window {
    code: Arc<WindowCode>,
    input: Box<dyn Operator>,
    rows: Option<std::vec::IntoIter<Row>>,
    memory: Reservation,
}

impl Factory for WindowCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Window { input: self.input.open(cx), code: self, rows: None, memory: cx.reservation() })
    }
}

impl Operator for Window {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.rows.is_none() {
            self.rows = Some(self.compute(cx)?.into_iter());
        }
        cx.poll()?;
        match self.rows.as_mut().expect("computed above").next() {
            Some(row) => {
                *out = row;
                Ok(true)
            }
            None => Ok(false),
        }
    }
}

/// A row with the keys of the current window: partition keys appended, then order keys appended.
struct Keyed {
    row: Row,
    partition: Row,
    order: Row,
}

impl Window {
    fn compute(&mut self, cx: &Context) -> Result<Vec<Row>> {
        let code = &*self.code;
        let mut rows = Vec::new();
        let mut row = Row::new();
        while self.input.next(cx, &mut row)? {
            cx.poll()?;
            self.memory.grow(row_bytes(&row) * 2)?;
            rows.push(Keyed { row: std::mem::take(&mut row), partition: Row::new(), order: Row::new() });
        }
        for call in &code.calls {
            if !call.same_window {
                for keyed in &mut rows {
                    let mut input: Row = keyed.row[..code.width].to_vec();
                    call.partition.extend(&mut input, cx)?;
                    keyed.partition.clone_from(&input);
                    call.partition.strip(&mut input);
                    call.order.extend(&mut input, cx)?;
                    keyed.order = input;
                }
                rows.sort_by(|a, b| {
                    let partition = call.partition.compare(&a.partition, &b.partition);
                    partition.then_with(|| call.order.compare(&a.order, &b.order))
                });
            }
            let mut start = 0;
            while start < rows.len() {
                cx.poll()?;
                let same = |keyed: &&Keyed| {
                    call.partition.compare(&keyed.partition, &rows[start].partition) == Ordering::Equal
                };
                let length = rows[start..].iter().take_while(same).count();
                let values = Partition::new(call, &rows[start..start + length], code.width, cx)?.values(cx)?;
                for (keyed, value) in rows[start..start + length].iter_mut().zip(values) {
                    keyed.row.push(value);
                }
                start += length;
            }
        }
        Ok(rows.into_iter().map(|keyed| keyed.row).collect())
    }
}

/// One partition and a call over it.
struct Partition<'a> {
    call: &'a WindowCallCode,
    rows: &'a [Keyed],
    width: usize,
    /// For each row the first of its peers and the one behind the last.
    peers: Vec<(usize, usize)>,
    /// The same of its frame, where the function reads one. EXCLUDE is left out of account.
    frames: Vec<(usize, usize)>,
}

impl<'a> Partition<'a> {
    fn new(call: &'a WindowCallCode, rows: &'a [Keyed], width: usize, cx: &Context) -> Result<Self> {
        let mut peers = Vec::with_capacity(rows.len());
        let mut start = 0;
        while start < rows.len() {
            let same = |keyed: &&Keyed| !call.ordered || call.order.compare(&keyed.order, &rows[start].order).is_eq();
            let end = start + rows[start..].iter().take_while(same).count();
            peers.resize(end, (start, end));
            start = end;
        }
        let mut partition = Self { call, rows, width, peers, frames: Vec::new() };
        let reads_frame = matches!(
            call.function,
            WindowFunctionCode::FirstValue
                | WindowFunctionCode::LastValue
                | WindowFunctionCode::NthValue
                | WindowFunctionCode::Aggregate(_)
        );
        if reads_frame {
            partition.frames = partition.find_frames(cx)?;
        }
        Ok(partition)
    }

    fn row(&self, number: usize) -> &[Datum] {
        &self.rows[number].row[..self.width]
    }

    fn arg(&self, position: usize, number: usize, cx: &Context) -> Result<Datum> {
        self.call.args.get(position).map_or(Ok(Datum::Null), |arg| arg.eval(self.row(number), cx))
    }

    /// An integer argument; `None` is NULL.
    fn integer(&self, position: usize, number: usize, cx: &Context) -> Result<Option<i64>> {
        match self.arg(position, number, cx)? {
            Datum::Null => Ok(None),
            value => {
                let integer = value.as_i64();
                integer.map(Some).ok_or_else(|| SqlError::internal(format!("window function argument {value:?}")))
            }
        }
    }

    fn find_frames(&self, cx: &Context) -> Result<Vec<(usize, usize)>> {
        let frame = &self.call.frame;
        let count = self.rows.len();
        let start = Edge::new(&frame.start, frame.units, "starting", cx)?;
        let end = Edge::new(&frame.end, frame.units, "ending", cx)?;
        let mut keys = Vec::new();
        if let Some(key) = &frame.key {
            for number in 0..count {
                keys.push([key.eval(self.row(number), cx)?]);
            }
        }
        // Where each group of peers begins, and the group of each row.
        let (mut groups, mut group_of) = (Vec::new(), Vec::with_capacity(count));
        for number in 0..count {
            if self.peers[number].0 == number {
                groups.push(number);
            }
            group_of.push(groups.len() - 1);
        }
        // The first row whose key is at or, with `behind`, beyond the edge of a row.
        let beyond = |edge: &CompiledExpr, number: usize, behind: bool| -> Result<usize> {
            let (mut edge, order) = ([edge.eval(self.row(number), cx)?], self.call.edges.as_ref());
            // Infinitely far from an infinity: the frame reaches over all numbers. NaN is none.
            if let Some([low, high]) = infinities(&edge[0])
                && !is_nan(&keys[number][0])
            {
                let rises = order.is_none_or(|order| order.compare(from_ref(&low), from_ref(&high)).is_lt());
                edge = [if rises == behind { high } else { low }];
            }
            let before = |key: &[Datum; 1]| {
                let order = order.map_or(Ordering::Equal, |order| order.compare(key, &edge));
                order.is_lt() || behind && order.is_eq()
            };
            Ok(keys.partition_point(before))
        };
        let moved = |from: usize, by: i64| usize::try_from((from as i64).saturating_add(by)).ok();
        let frame_of = |number: usize| -> Result<(usize, usize)> {
            let first = match &start {
                Edge::Unbounded => 0,
                Edge::Current if frame.units == FrameUnits::Rows => number,
                Edge::Current => self.peers[number].0,
                Edge::Rows(by) if frame.units == FrameUnits::Rows => moved(number, *by).unwrap_or(0),
                Edge::Rows(by) => moved(group_of[number], *by).map_or(0, |at| groups.get(at).copied().unwrap_or(count)),
                Edge::Key(edge) => beyond(edge, number, false)?,
            };
            let end = match &end {
                Edge::Unbounded => count,
                Edge::Current if frame.units == FrameUnits::Rows => number + 1,
                Edge::Current => self.peers[number].1,
                Edge::Rows(by) if frame.units == FrameUnits::Rows => moved(number, *by).map_or(0, |at| at + 1),
                Edge::Rows(by) => {
                    moved(group_of[number], *by).map_or(0, |at| groups.get(at + 1).copied().unwrap_or(count))
                }
                Edge::Key(edge) => beyond(edge, number, true)?,
            };
            let (first, end) = (first.min(count), end.min(count));
            Ok((first, end.max(first)))
        };
        (0..count).map(frame_of).collect()
    }

    /// The rows of a row's frame, in up to three pieces.
    fn frame(&self, number: usize) -> [(usize, usize); 3] {
        let (first, end) = self.frames[number];
        let (without, but) = match self.call.frame.exclude {
            FrameExclusion::None => return [(first, end), (end, end), (end, end)],
            FrameExclusion::CurrentRow => ((number, number + 1), None),
            FrameExclusion::Group => (self.peers[number], None),
            FrameExclusion::Ties => (self.peers[number], Some(number)),
        };
        let within = |(a, b): (usize, usize)| {
            let a = a.clamp(first, end);
            (a, b.clamp(a, end))
        };
        let own = but.map_or((0, 0), |number| (number, number + 1));
        [within((first, without.0)), within(own), within((without.1, end))]
    }

    /// The row at a place in a frame, counted from 0.
    fn nth(&self, number: usize, mut nth: usize) -> Option<usize> {
        for (first, end) in self.frame(number) {
            if nth < end - first {
                return Some(first + nth);
            }
            nth -= end - first;
        }
        None
    }

    fn values(&self, cx: &Context) -> Result<Vec<Datum>> {
        if let WindowFunctionCode::Aggregate(aggregate) = &self.call.function {
            return self.aggregate(aggregate, cx);
        }
        let mut dense = 0;
        (0..self.rows.len())
            .map(|number| {
                cx.poll()?;
                dense += i64::from(self.peers[number].0 == number);
                self.value(number, dense, cx)
            })
            .collect()
    }

    fn value(&self, number: usize, dense_rank: i64, cx: &Context) -> Result<Datum> {
        let count = self.rows.len();
        let (first_peer, behind_peers) = self.peers[number];
        Ok(match &self.call.function {
            WindowFunctionCode::RowNumber => Datum::Int8(number as i64 + 1),
            WindowFunctionCode::Rank => Datum::Int8(first_peer as i64 + 1),
            WindowFunctionCode::DenseRank => Datum::Int8(dense_rank),
            WindowFunctionCode::PercentRank if count < 2 => Datum::Float8(0.0),
            WindowFunctionCode::PercentRank => Datum::Float8(first_peer as f64 / (count - 1) as f64),
            WindowFunctionCode::CumeDist => Datum::Float8(behind_peers as f64 / count as f64),
            WindowFunctionCode::Ntile => self.ntile(number, cx)?,
            WindowFunctionCode::Lag => self.shifted(number, -1, cx)?,
            WindowFunctionCode::Lead => self.shifted(number, 1, cx)?,
            WindowFunctionCode::FirstValue => self.nth(number, 0).map_or(Ok(Datum::Null), |at| self.arg(0, at, cx))?,
            WindowFunctionCode::LastValue => {
                let pieces = self.frame(number);
                let last = pieces.iter().rev().find(|(first, end)| first < end);
                last.map_or(Ok(Datum::Null), |(_, end)| self.arg(0, end - 1, cx))?
            }
            WindowFunctionCode::NthValue => {
                let Some(nth) = self.integer(1, number, cx)? else { return Ok(Datum::Null) };
                if nth <= 0 {
                    return Err(SqlError::new(SqlState("22016"), "argument of nth_value must be greater than zero"));
                }
                self.nth(number, nth as usize - 1).map_or(Ok(Datum::Null), |at| self.arg(0, at, cx))?
            }
            WindowFunctionCode::Aggregate(_) => return Err(SqlError::internal("an aggregate is computed by frames")),
        })
    }

    fn ntile(&self, number: usize, cx: &Context) -> Result<Datum> {
        let Some(buckets) = self.integer(0, 0, cx)? else { return Ok(Datum::Null) };
        if buckets <= 0 {
            return Err(SqlError::new(SqlState("22014"), "argument of ntile must be greater than zero"));
        }
        let (count, number) = (self.rows.len() as i64, number as i64);
        let (size, larger) = (count / buckets, count % buckets);
        // The first `larger` buckets have one row more.
        let in_larger = larger * (size + 1);
        let bucket = if number < in_larger { number / (size + 1) } else { larger + (number - in_larger) / size };
        Ok(Datum::Int4((bucket + 1) as i32))
    }

    fn shifted(&self, number: usize, direction: i64, cx: &Context) -> Result<Datum> {
        let offset = if self.call.args.len() > 1 {
            match self.integer(1, number, cx)? {
                Some(offset) => offset,
                None => return Ok(Datum::Null),
            }
        } else {
            1
        };
        let at = (number as i64).checked_add(offset.saturating_mul(direction));
        match at.filter(|at| (0..self.rows.len() as i64).contains(at)) {
            Some(at) => self.arg(0, at as usize, cx),
            None => self.arg(2, number, cx),
        }
    }

    /// Frames that only grow at their end are folded once where the aggregate allows it, others anew for each row.
    fn aggregate(&self, call: &AggregateFunctionCode, cx: &Context) -> Result<Vec<Datum>> {
        let (mut args, mut memory) = (Row::new(), cx.reservation());
        let mut values: Vec<Datum> = Vec::with_capacity(self.rows.len());
        let mut state = call.state();
        let mut folded = (0, 0);
        if self.call.frame.exclude != FrameExclusion::None {
            for number in 0..self.rows.len() {
                let mut state = call.state();
                for member in self.frame(number).into_iter().flat_map(|(first, end)| first..end) {
                    cx.poll()?;
                    call.update(&mut state, self.row(member), cx, &mut args, &mut memory)?;
                }
                values.push(call.result(&mut state, cx)?);
            }
            return Ok(values);
        }
        for (number, &(first, end)) in self.frames.iter().enumerate() {
            if number > 0 && folded == (first, end) {
                let value = values[number - 1].clone();
                values.push(value);
                continue;
            }
            if folded.0 != first || folded.1 > end || !(state.resumable() || folded.1 == first) {
                state = call.state();
                folded = (first, first);
            }
            for member in folded.1..end {
                cx.poll()?;
                call.update(&mut state, self.row(member), cx, &mut args, &mut memory)?;
            }
            folded = (first, end);
            values.push(call.result(&mut state, cx)?);
        }
        Ok(values)
    }
}

/// One end of the frames of a partition.
enum Edge<'a> {
    Unbounded,
    Current,
    /// So many rows or groups behind the current one.
    Rows(i64),
    /// The key at the edge, over a row.
    Key(&'a CompiledExpr),
}

impl<'a> Edge<'a> {
    fn new(bound: &'a FrameBound<CompiledExpr>, units: FrameUnits, which: &str, cx: &Context) -> Result<Self> {
        let (offset, preceding, edge) = match bound {
            FrameBound::Unbounded => return Ok(Self::Unbounded),
            FrameBound::CurrentRow => return Ok(Self::Current),
            FrameBound::Offset { offset, preceding, edge } => (offset.eval(&[], cx)?, *preceding, edge),
        };
        let invalid = SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE;
        if offset.is_null() {
            let message = format!("frame {which} offset must not be null");
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        if let Some(edge) = edge {
            return match is_negative(&offset) {
                false => Ok(Self::Key(edge)),
                true => Err(SqlError::new(invalid, "invalid preceding or following size in window function")),
            };
        }
        let rows = offset.as_i64().ok_or_else(|| SqlError::internal(format!("a frame offset of {offset:?}")))?;
        if rows < 0 {
            return Err(SqlError::new(invalid, format!("frame {which} offset must not be negative")));
        }
        debug_assert!(units != FrameUnits::Range, "RANGE has a key at its edge");
        Ok(Self::Rows(if preceding { -rows } else { rows }))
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

/// Both infinities of the type of a NaN.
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
        Datum::Interval(_) => compare(offset, &Datum::Interval(Interval::default().into())).is_lt(),
        other => other.as_i64().is_some_and(|number| number < 0),
    }
}
