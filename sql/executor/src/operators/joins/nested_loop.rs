//! Nested-loop joins: any condition, any kind. Both sides are read only as far as the consumer asks.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::JoinKind;
use alluvium_types::{Datum, Row};

use crate::operators::{Factory, Node, Operator, passes};
use crate::spill::{RowBuffer, RowPosition};
use crate::{CompiledExpr, Context};

pub(crate) struct NestedLoopCode {
    pub(crate) kind: JoinKind,
    pub(crate) left: Node,
    pub(crate) right: Node,
    pub(crate) on: Option<CompiledExpr>,
    pub(crate) lateral: bool,
    /// Whether the right side is a [`super::kept_runs`] operator, which must not outlive a run of the join.
    pub(crate) keeps_runs: bool,
    pub(crate) left_width: usize,
    pub(crate) right_width: usize,
}

struct NestedLoop {
    code: Arc<NestedLoopCode>,
    left: Box<dyn Operator>,
    left_row: Row,
    /// A left row is being joined.
    active: bool,
    matched: bool,
    right_row: Row,
    /// The right side. It is rewound for each left row if the join is lateral, and otherwise runs once.
    right: Option<Box<dyn Operator>>,
    /// The right rows read so far, if the join is not lateral. The following fields hold the position in these rows
    /// and, for RIGHT and FULL joins, which rows have matched.
    buffer: Option<RowBuffer>,
    position: RowPosition,
    number: usize,
    right_matched: Vec<bool>,
    /// Whether the left input is exhausted, so that only unmatched right rows remain to be returned.
    is_in_tail: bool,
}

impl Factory for NestedLoopCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(NestedLoop {
            left: self.left.open(cx),
            left_row: Row::new(),
            active: false,
            matched: false,
            right_row: Row::new(),
            right: None,
            buffer: None,
            position: RowPosition::default(),
            number: 0,
            right_matched: Vec::new(),
            is_in_tail: false,
            code: self,
        })
    }
}

impl NestedLoop {
    /// Takes the next left row; false at their end.
    fn next_left(&mut self, cx: &Context) -> Result<bool> {
        if !self.left.next(cx, &mut self.left_row)? {
            return Ok(false);
        }
        self.active = true;
        self.matched = false;
        if self.code.lateral {
            if let Some(right) = &mut self.right {
                self.code.right.rewind(right);
            }
        } else {
            self.position = RowPosition::default();
            self.number = 0;
        }
        Ok(true)
    }

    /// Takes the next right row for the left row; false at their end.
    fn next_right(&mut self, cx: &Context) -> Result<bool> {
        let Some(buffer) = &mut self.buffer else {
            cx.push_outer(std::mem::take(&mut self.left_row));
            let more = self.right.get_or_insert_with(|| self.code.right.open(cx)).next(cx, &mut self.right_row);
            self.left_row = cx.pop_outer();
            return more;
        };
        while !self.position.next(buffer, &mut self.right_row)? {
            let Some(right) = &mut self.right else { return Ok(false) };
            if !right.next(cx, &mut self.right_row)? {
                self.right = None;
                return Ok(false);
            }
            buffer.push(std::mem::take(&mut self.right_row))?;
            if matches!(self.code.kind, JoinKind::Right | JoinKind::Full) {
                self.right_matched.push(false);
            }
        }
        self.number += 1;
        Ok(true)
    }

    fn next_unmatched_right(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        while self.next_right(cx)? {
            cx.poll()?;
            if !self.right_matched[self.number - 1] {
                out.clear();
                out.resize(self.code.left_width, Datum::Null);
                out.append(&mut self.right_row);
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Operator for NestedLoop {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let kind = self.code.kind;
        if self.is_in_tail {
            return self.next_unmatched_right(cx, out);
        }
        if self.buffer.is_none() && !self.code.lateral {
            self.buffer = Some(RowBuffer::of(cx));
            self.right.get_or_insert_with(|| self.code.right.open(cx));
        }
        loop {
            if !self.active && !self.next_left(cx)? {
                if !matches!(kind, JoinKind::Right | JoinKind::Full) {
                    return Ok(false);
                }
                self.is_in_tail = true;
                self.position = RowPosition::default();
                self.number = 0;
                return self.next_unmatched_right(cx, out);
            }
            while self.next_right(cx)? {
                cx.poll()?;
                out.clear();
                out.extend_from_slice(&self.left_row);
                out.append(&mut self.right_row);
                if !passes(self.code.on.as_ref(), out, cx)? {
                    continue;
                }
                self.matched = true;
                match kind {
                    JoinKind::Semi => {
                        self.active = false;
                        out.truncate(self.code.left_width);
                        return Ok(true);
                    }
                    JoinKind::Anti => break,
                    JoinKind::Right | JoinKind::Full => {
                        self.right_matched[self.number - 1] = true;
                        return Ok(true);
                    }
                    JoinKind::Inner | JoinKind::Left => return Ok(true),
                }
            }
            self.active = false;
            if !self.matched && matches!(kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti) {
                out.clear();
                out.append(&mut self.left_row);
                if kind != JoinKind::Anti {
                    out.resize(self.code.left_width + self.code.right_width, Datum::Null);
                }
                return Ok(true);
            }
        }
    }

    fn rewind(&mut self) -> bool {
        self.code.left.rewind(&mut self.left);
        if self.code.keeps_runs {
            self.right = None;
        }
        if let Some(right) = &mut self.right {
            self.code.right.rewind(right);
        }
        self.left_row.clear();
        self.right_row.clear();
        self.active = false;
        self.buffer = None;
        self.position = RowPosition::default();
        self.right_matched = Vec::new();
        self.is_in_tail = false;
        true
    }
}
