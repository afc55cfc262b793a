//! Merge joins: both inputs are sorted by their keys. The right side is read only as far as the current left row needs, and its rows of
//! the current key are kept, in a buffer that spills, for further left rows of that key.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::JoinKind;
use alluvium_types::value::in_place::assign_joined;
use alluvium_types::{Datum, Row};

use crate::operators::{Factory, Node, Operator, SortOrder, eval_into, eval_key, passes};
use crate::spill::{RowBuffer, RowCursor};
use crate::{CompiledExpr, Context};

/// The compiled join: inner, left, semi, anti, or full without a filter.
pub(crate) struct MergeJoinCode {
    pub(crate) kind: JoinKind,
    pub(crate) left: Node,
    pub(crate) right: Node,
    pub(crate) left_keys: Vec<CompiledExpr>,
    pub(crate) right_keys: Vec<CompiledExpr>,
    /// The order of evaluated keys.
    pub(crate) order: SortOrder,
    pub(crate) filter: Option<CompiledExpr>,
    /// The number of result columns.
    pub(crate) width: usize,
}

/// The right input, and its rows of one key.
struct RightSide {
    /// The right input, or `None` after its last row.
    input: Option<Box<dyn Operator>>,
    key: Row,
    group: RowBuffer,
    /// Whether a right row beyond `key` has been seen, so that no row will be added to the group.
    is_complete: bool,
    /// An empty row whose allocation serves `head` after that has been moved to the group.
    spare: Row,
    cursor: RowCursor,
    /// The row that was read last, with its key.
    head: Row,
    head_key: Row,
    /// Whether `head` has been neither added to the group nor skipped.
    is_ahead: bool,
}

impl RightSide {
    /// Returns row `number` of the current key group, reading it from the input if it is the next row. Returns `None`
    /// after the last row.
    fn row(&mut self, number: usize, code: &MergeJoinCode, cx: &Context) -> Result<Option<&[Datum]>> {
        while number == self.group.len() {
            if self.is_complete || !self.is_ahead && !self.read(code, cx)? {
                return Ok(None);
            }
            let order = code.order.compare(&self.head_key, &self.key);
            // A full join passes over rows only in `next_unmatched`.
            self.is_ahead = if code.kind == JoinKind::Full { order.is_ne() } else { order.is_gt() };
            if self.is_ahead {
                // A full join also reads rows with a NULL in their key, which may be out of order.
                self.is_complete = code.kind != JoinKind::Full;
                return Ok(None);
            }
            if order.is_eq() {
                self.group.push(std::mem::replace(&mut self.head, std::mem::take(&mut self.spare)))?;
            }
        }
        self.group.row(number, &mut self.cursor).map(Some)
    }

    /// Puts the next right row into `out`, preceded by NULLs, unless the current or a later left row may match it.
    /// `is_in_tail` says that no left rows remain.
    fn next_unmatched(&mut self, is_in_tail: bool, code: &MergeJoinCode, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.is_ahead && !self.read(code, cx)? {
            return Ok(false);
        }
        self.is_ahead = !is_in_tail
            && !self.head_key.iter().any(Datum::is_null)
            && code.order.compare(&self.head_key, &self.key).is_ge();
        if self.is_ahead {
            return Ok(false);
        }
        out.clear();
        out.resize(code.width - self.head.len(), Datum::Null);
        out.append(&mut self.head);
        Ok(true)
    }

    /// Reads the next row; false at the end. Only a full join needs those with a NULL in their key.
    fn read(&mut self, code: &MergeJoinCode, cx: &Context) -> Result<bool> {
        let Some(input) = &mut self.input else { return Ok(false) };
        while input.next(cx, &mut self.head)? {
            cx.poll()?;
            eval_into(&code.right_keys, &self.head, cx, &mut self.head_key)?;
            if code.kind == JoinKind::Full || !self.head_key.iter().any(Datum::is_null) {
                return Ok(true);
            }
        }
        self.input = None;
        Ok(false)
    }

    /// Whether no further left row can match.
    fn is_exhausted(&self) -> bool {
        self.input.is_none() && self.group.len() == 0
    }
}

struct MergeJoin {
    code: Arc<MergeJoinCode>,
    left: Box<dyn Operator>,
    left_row: Row,
    /// Scratch space for the key of a left row.
    left_key: Row,
    right: RightSide,
    /// The next row of the group to try for the left row; `None` between left rows.
    candidate: Option<usize>,
    matched: bool,
    /// No further left row is read.
    is_in_tail: bool,
}

impl Factory for MergeJoinCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(MergeJoin {
            left: self.left.open(cx),
            left_row: Row::new(),
            left_key: Row::new(),
            right: RightSide {
                input: Some(self.right.open(cx)),
                key: Row::new(),
                group: RowBuffer::of(cx),
                is_complete: false,
                spare: Row::new(),
                cursor: RowCursor::default(),
                head: Row::new(),
                head_key: Row::new(),
                is_ahead: false,
            },
            candidate: None,
            matched: false,
            is_in_tail: false,
            code: self,
        })
    }
}

impl MergeJoin {
    /// Takes the next left row; false at their end.
    fn next_left(&mut self, cx: &Context) -> Result<bool> {
        if !self.left.next(cx, &mut self.left_row)? {
            return Ok(false);
        }
        self.matched = false;
        let key = eval_key(&self.code.left_keys, &self.left_row, cx, &mut self.left_key)?;
        if key.iter().any(Datum::is_null) {
            return Ok(true);
        }
        if *key != *self.right.key {
            assign_joined(key, &[], &mut self.right.key);
            self.right.is_complete = false;
            if self.right.group.len() > 0 {
                self.right.spare = self.right.group.recycle();
            }
        }
        self.candidate = Some(0);
        Ok(true)
    }

    /// Replaces `out` by the left row and its next partner; false if there is none.
    fn next_match(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        while let Some(number) = self.candidate.take() {
            cx.poll()?;
            let Some(right_row) = self.right.row(number, &self.code, cx)? else { break };
            self.candidate = Some(number + 1);
            assign_joined(&self.left_row, right_row, out);
            if passes(self.code.filter.as_ref(), out, cx)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Operator for MergeJoin {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let kind = self.code.kind;
        let width = self.code.width;
        let keeps_left = matches!(kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti);
        loop {
            if self.candidate.is_none() {
                let is_fruitless = !keeps_left && self.right.is_exhausted();
                self.is_in_tail = self.is_in_tail || is_fruitless || !self.next_left(cx)?;
            }
            if kind == JoinKind::Full
                && (self.is_in_tail || self.candidate == Some(0))
                && self.right.next_unmatched(self.is_in_tail, &self.code, cx, out)?
            {
                return Ok(true);
            }
            if self.is_in_tail {
                return Ok(false);
            }
            if self.next_match(cx, out)? {
                self.matched = true;
                if matches!(kind, JoinKind::Semi | JoinKind::Anti) {
                    self.candidate = None;
                }
                if kind != JoinKind::Anti {
                    out.truncate(width);
                    return Ok(true);
                }
            } else if keeps_left && !self.matched {
                std::mem::swap(out, &mut self.left_row);
                out.resize(width, Datum::Null);
                return Ok(true);
            }
        }
    }
}
