//! WHERE and select lists.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::{Datum, Row};

use super::distance_cutoff::{ColumnDistance, DistanceCutoff};
use super::{Factory, Need, Node, Operator, Sink, eval_into, passes};
use crate::{CompiledExpr, Context};

/// Keeps the rows for which the predicate is true.
pub(crate) struct FilterCode {
    pub(crate) input: Node,
    pub(crate) predicate: CompiledExpr,
}

struct Filter {
    code: Arc<FilterCode>,
    input: Box<dyn Operator>,
}

impl Factory for FilterCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Filter { input: self.input.open(cx), code: self })
    }
}

impl Operator for Filter {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        while self.input.next(cx, out)? {
            if passes(Some(&self.code.predicate), out, cx)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        let predicate = Some(&self.code.predicate);
        self.input.drain(cx, row, &mut |row| if passes(predicate, row, cx)? { sink(row) } else { Ok(()) })
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        true
    }
}

/// Computes expressions over each row.
pub(crate) struct ProjectCode {
    pub(crate) input: Node,
    pub(crate) exprs: Vec<CompiledExpr>,
    /// Expression `i` is column `i`, for all columns of the input: rows pass as they are.
    pub(crate) identity: bool,
}

struct Project {
    code: Arc<ProjectCode>,
    input: Box<dyn Operator>,
    row: Row,
}

impl Factory for ProjectCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let input = self.input.open(cx);
        if self.identity { input } else { Box::new(Project { input, code: self, row: Row::new() }) }
    }
}

impl Operator for Project {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.input.next(cx, &mut self.row)? {
            return Ok(false);
        }
        eval_into(&self.code.exprs, &self.row, cx, out)?;
        Ok(true)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        self.input.drain(cx, &mut self.row, &mut |input| {
            eval_into(&self.code.exprs, input, cx, row)?;
            sink(row)
        })
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let exprs = &self.code.exprs;
        // Any other expression may fail or have an effect, and PostgreSQL evaluates it for every row.
        let is_plain = |expr: &CompiledExpr| {
            matches!(expr, CompiledExpr::Column(_) | CompiledExpr::Literal(_) | CompiledExpr::Parameter(_))
        };
        if let Need::UpTo(column, cutoff) = need
            && let Some(distance) = ColumnDistance::of(&exprs[column])
            && cutoff.rejects_null()
            && exprs.iter().enumerate().all(|(at, expr)| at == column || is_plain(expr))
        {
            let read = |within: &DistanceCutoff<'_>| {
                self.input.next_for(Need::Within(distance.column, within), cx, &mut self.row)
            };
            if !distance.up_to(cutoff, cx, read)? {
                return Ok(false);
            }
            if self.row[distance.column].is_null() {
                out.clear();
                out.resize_with(exprs.len(), || Datum::Null);
                return Ok(true);
            }
            return eval_into(exprs, &self.row, cx, out).map(|()| true);
        }
        if !exprs.iter().all(is_plain) {
            return self.next(cx, out);
        }
        let need = match need {
            Need::Row => Need::Row,
            Need::Nothing => return self.input.next_for(need, cx, &mut self.row),
            Need::UpTo(column, cutoff) => match exprs[column] {
                CompiledExpr::Column(source) => Need::UpTo(source, cutoff),
                _ => Need::Row,
            },
            Need::Within(column, within) => match exprs[column] {
                CompiledExpr::Column(source) => Need::Within(source, within),
                _ => Need::Row,
            },
        };
        if !self.input.next_for(need, cx, &mut self.row)? {
            return Ok(false);
        }
        eval_into(exprs, &self.row, cx, out).map(|()| true)
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        self.row.clear();
        true
    }
}
