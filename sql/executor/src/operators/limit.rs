//! LIMIT and OFFSET.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Row;

use super::sort::{SortOrder, row_count};
use super::{Factory, Need, Node, Operator};
use crate::{CompiledExpr, Context};

pub(crate) struct LimitCode {
    pub(crate) input: Node,
    pub(crate) limit: Option<CompiledExpr>,
    pub(crate) offset: Option<CompiledExpr>,
    /// WITH TIES: rows that equal the last one in this order follow it.
    pub(crate) ties: Option<SortOrder>,
}

struct Limit {
    code: Arc<LimitCode>,
    input: Box<dyn Operator>,
    /// The number of rows still to return, or `None` before the first call.
    left: Option<u64>,
    /// WITH TIES: the last row given, with its keys.
    last: Option<Row>,
}

impl Factory for LimitCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Limit { input: self.input.open(cx), code: self, left: None, last: None })
    }
}

impl Operator for Limit {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let left = match &mut self.left {
            Some(left) => left,
            empty => {
                let limit = self.code.limit.as_ref().map(|limit| row_count(limit, cx, false)).transpose()?.flatten();
                if limit.is_none() && self.code.ties.is_some() {
                    let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
                    return Err(SqlError::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
                }
                let offset = self.code.offset.as_ref().map(|offset| row_count(offset, cx, true)).transpose()?.flatten();
                let left = empty.insert(limit.unwrap_or(u64::MAX));
                for _ in 0..offset.unwrap_or(0) {
                    if *left == 0 || !self.input.next_for(Need::Nothing, cx, out)? {
                        *left = 0;
                        break;
                    }
                }
                left
            }
        };
        if *left == 0 {
            return self.tied(cx, out);
        }
        if !self.input.next(cx, out)? {
            *left = 0;
            return Ok(false);
        }
        *left -= 1;
        if let (Some(ties), 0) = (&self.code.ties, *left) {
            let mut last = out.clone();
            ties.extend(&mut last, cx)?;
            self.last = Some(last);
        }
        Ok(true)
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        self.left = None;
        self.last = None;
        true
    }
}

impl Limit {
    /// The next row, if it equals the last one that the limit allowed.
    fn tied(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let (Some(ties), Some(last)) = (&self.code.ties, &self.last) else { return Ok(false) };
        if self.input.next(cx, out)? {
            ties.extend(out, cx)?;
            let tied = ties.compare(out, last).is_eq();
            ties.strip(out);
            if tied {
                return Ok(true);
            }
        }
        self.last = None;
        Ok(false)
    }
}
