//! The current partition of a window. Its rows are read from the input when a call needs them.

use alluvium_base::error::Result;
use alluvium_types::{Datum, Row};

use super::WindowCode;
use super::rows::PartitionRows;
use crate::Context;
use crate::operators::Operator;
use crate::spill::{RowSorter, SortedRows};

/// A prefix of a partition, given as a minimum number of rows and of complete peer groups.
#[derive(Clone, Copy, Default)]
pub(super) struct Reach {
    rows: i64,
    groups: i64,
}

impl Reach {
    pub(super) const ALL: Self = Self { rows: i64::MAX, groups: 0 };

    /// Returns the prefix that ends `offset` rows after row `number`.
    pub(super) fn row(number: usize, offset: i64) -> Self {
        Self { rows: (number as i64 + 1).saturating_add(offset), groups: 0 }
    }

    /// Returns the prefix that ends `offset` peer groups after group `number`.
    pub(super) fn group(number: i64, offset: i64) -> Self {
        Self { rows: 0, groups: (number + 1).saturating_add(offset) }
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self { rows: self.rows.max(other.rows), groups: self.groups.max(other.groups) }
    }
}

/// The input, before and after it is sorted.
enum Input {
    Operator(Box<dyn Operator>),
    Sorted(SortedRows),
    Exhausted,
}

/// A window's input, and the rows of one partition that have been read from it.
pub(super) struct Partition {
    input: Input,
    /// Rows with their computed keys and their [`super::frame::peer_group`].
    pub(super) rows: PartitionRows,
    /// The group of the last row.
    pub(super) last_group: i64,
    last_keys: Row,
    pub(super) is_complete: bool,
    /// The first row of the next partition.
    ahead: Option<Row>,
}

impl Partition {
    /// An empty partition before the first one.
    pub(super) fn new(input: Box<dyn Operator>, cx: &Context) -> Self {
        let input = Input::Operator(input);
        let rows = PartitionRows::new(cx);
        Self { input, rows, last_group: 0, last_keys: Row::new(), is_complete: true, ahead: None }
    }

    /// Replaces a complete partition by the first row of the next one; false when there is none.
    pub(super) fn begin_next(&mut self, code: &WindowCode, cx: &Context) -> Result<bool> {
        self.rows.clear();
        if self.ahead.is_none() {
            self.ahead = self.read(code, cx)?;
        }
        let Some(row) = self.ahead.take() else { return Ok(false) };
        self.last_group = 0;
        self.is_complete = false;
        self.note_keys(code, &row, 0);
        self.push(row).map(|()| true)
    }

    /// Reads rows until `reach` is covered or the partition ends.
    pub(super) fn load(&mut self, reach: Reach, code: &WindowCode, cx: &Context) -> Result<()> {
        while !self.is_complete && (reach.rows > self.rows.len() as i64 || reach.groups > self.last_group) {
            let Some(row) = self.read(code, cx)? else {
                self.is_complete = true;
                break;
            };
            let difference =
                code.order.keys().iter().zip(&self.last_keys).position(|((at, _), last)| row[*at] != *last);
            match difference {
                Some(key) if key < code.partition_keys => (self.ahead, self.is_complete) = (Some(row), true),
                Some(key) => {
                    self.last_group += 1;
                    self.note_keys(code, &row, key);
                    self.push(row)?;
                }
                None => self.push(row)?,
            }
        }
        Ok(())
    }

    /// Completes the partition without keeping its further rows.
    pub(super) fn skip_rest(&mut self, code: &WindowCode, cx: &Context) -> Result<()> {
        let keys = &code.order.keys()[..code.partition_keys];
        let mut row = Row::new();
        while !self.is_complete && self.read_into(&mut row, code, cx)? {
            if keys.iter().zip(&self.last_keys).any(|((at, _), last)| row[*at] != *last) {
                self.ahead = Some(row);
                break;
            }
        }
        self.is_complete = true;
        Ok(())
    }

    /// Copies the keys of a row, from the first that has changed.
    fn note_keys(&mut self, code: &WindowCode, row: &[Datum], first: usize) {
        self.last_keys.truncate(first);
        self.last_keys.extend(code.order.keys()[first..].iter().map(|(at, _)| row[*at].clone()));
    }

    fn push(&mut self, mut row: Row) -> Result<()> {
        row.reserve_exact(1);
        row.push(Datum::Int8(self.last_group));
        self.rows.push(row)
    }

    /// The next row in the window's order, with its computed keys.
    fn read(&mut self, code: &WindowCode, cx: &Context) -> Result<Option<Row>> {
        let mut row = Row::with_capacity(code.order.extended_width() + 1);
        Ok(self.read_into(&mut row, code, cx)?.then_some(row))
    }

    /// Reads the next row into a buffer. Returns false at the end.
    fn read_into(&mut self, row: &mut Row, code: &WindowCode, cx: &Context) -> Result<bool> {
        cx.poll()?;
        let order = &code.order;
        if let Input::Operator(input) = &mut self.input
            && !code.is_sorted
        {
            let mut sorter = RowSorter::new(order, order.extended_width(), cx);
            while order.read(&mut **input, row, cx)? {
                sorter.push(row, cx)?;
            }
            self.input = Input::Sorted(sorter.finish(cx)?);
        }
        let is_read = match &mut self.input {
            Input::Operator(input) => order.read(&mut **input, row, cx)?,
            Input::Sorted(rows) => rows.next(row)?,
            Input::Exhausted => false,
        };
        if !is_read {
            self.input = Input::Exhausted;
        }
        Ok(is_read)
    }
}
