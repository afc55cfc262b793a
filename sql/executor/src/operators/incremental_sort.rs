//! Incremental sort: the input is sorted by the first keys, and each group of rows that are equal in those is sorted by itself.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::sort::sort_rows;
use super::{Factory, Operator, SortCode};
use crate::Context;
use crate::spill::SortedRows;

/// The compiled operator.
pub(crate) struct IncrementalSortCode {
    pub(crate) sort: SortCode,
    /// The number of keys that the input is sorted by.
    pub(crate) presorted: usize,
}

/// The sort's input with one row of lookahead. That row includes its computed sort keys.
struct Reader {
    input: Box<dyn Operator>,
    ahead: Row,
    has_row: bool,
}

impl Reader {
    /// Moves the lookahead row into `row`. Returns whether the following row has the same presorted keys.
    fn advance(&mut self, code: &IncrementalSortCode, row: &mut Row, cx: &Context) -> Result<bool> {
        let order = &code.sort.order;
        std::mem::swap(row, &mut self.ahead);
        self.has_row = order.read(&mut *self.input, &mut self.ahead, cx)?;
        Ok(self.has_row && order.first_difference(row, &self.ahead).is_none_or(|key| key >= code.presorted))
    }
}

struct IncrementalSort {
    code: Arc<IncrementalSortCode>,
    reader: Reader,
    group: Option<SortedRows>,
    /// The rows that may still be put out; `None` before the first call.
    rows_left: Option<u64>,
}

impl Factory for IncrementalSortCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let reader = Reader { input: self.sort.input.open(cx), ahead: Row::new(), has_row: false };
        Box::new(IncrementalSort { code: self, reader, group: None, rows_left: None })
    }
}

impl IncrementalSort {
    /// Sorts the next group, and replaces `out` by its first row; false if there is none.
    fn next_group(&mut self, limit: u64, cx: &Context, out: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let reader = &mut self.reader;
        // Its memory serves the next one.
        self.group = None;
        if !reader.has_row {
            return Ok(false);
        }
        if !reader.advance(code, out, cx)? {
            code.sort.order.strip(out);
            return Ok(true);
        }
        let mut first = Some(std::mem::take(out));
        let mut has_more = true;
        let read = |row: &mut Row, _: Option<&Row>| -> Result<bool> {
            match first.take() {
                Some(first) => *row = first,
                None if has_more => has_more = reader.advance(code, row, cx)?,
                None => return Ok(false),
            }
            Ok(true)
        };
        self.group.insert(sort_rows(&code.sort.order, limit, read, cx)?).next(out)
    }
}

impl Operator for IncrementalSort {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        let rows_left = match self.rows_left {
            Some(rows) => rows,
            None => {
                let sort = &self.code.sort;
                let reader = &mut self.reader;
                let rows = sort.wanted_rows(cx)?;
                reader.has_row = rows > 0 && sort.order.read(&mut *reader.input, &mut reader.ahead, cx)?;
                rows
            }
        };
        self.rows_left = Some(rows_left.saturating_sub(1));
        if rows_left == 0 {
            self.group = None;
            return Ok(false);
        }
        if let Some(group) = &mut self.group
            && group.next(out)?
        {
            return Ok(true);
        }
        self.next_group(rows_left, cx, out)
    }
}
