//! Subplans that the columnar engine runs, and their fallback to the row engine.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::PartOptions;
use alluvium_types::Row;

use super::{Factory, Node, Operator, repeated};
use crate::engine::{Part, Rows};
use crate::{CompiledExpr, Context};

/// The compiled operator for a subplan that the columnar engine runs.
pub(crate) struct PartCode {
    pub part: Arc<dyn Part>,
    pub options: PartOptions,
}

struct PartScan {
    code: Arc<PartCode>,
    rows: Option<Box<dyn Rows>>,
}

impl Factory for PartCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(PartScan { code: self, rows: None })
    }
}

impl Operator for PartScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        match &mut self.rows {
            Some(rows) => rows.next(out),
            None => self.rows.insert(self.code.part.run(cx.exec(), self.code.options)?).next(out),
        }
    }
}

/// A subplan for the columnar engine, with the row engine's operators for the same result. The subplan does all its
/// work before it returns the first row.
pub(crate) struct ColumnarCode {
    pub part: Node,
    /// Conditions that read no row. Unless all are true, the fallback has nothing to read, and the part is not started.
    pub preconditions: Vec<CompiledExpr>,
    pub fallback: Node,
}

impl ColumnarCode {
    /// Opens the fallback if the part must not be started.
    fn open_instead_of_part(&self, cx: &Context) -> Option<Box<dyn Operator>> {
        if cx.statement().interrupt().uses_only_row_engine() {
            return Some(self.fallback.open(cx));
        }
        self.preconditions.iter().find_map(|condition| match condition.test(&[], cx) {
            Ok(true) => None,
            Ok(false) => Some(self.fallback.open(cx)),
            // The fallback raises the error of a condition if it reaches that condition.
            Err(_) => Some(repeated::open(&self.fallback, cx)),
        })
    }
}

struct Columnar {
    code: Arc<ColumnarCode>,
    running: Option<Box<dyn Operator>>,
}

impl Factory for ColumnarCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Columnar { code: self, running: None })
    }
}

impl Operator for Columnar {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if let Some(running) = &mut self.running {
            return running.next(cx, out);
        }
        if let Some(fallback) = self.code.open_instead_of_part(cx) {
            cx.poll()?;
            return self.running.insert(fallback).next(cx, out);
        }
        self.running.insert(self.code.part.open(cx)).next(cx, out).or_else(|error| {
            // An interrupt ends the statement in either engine.
            cx.poll()?;
            tracing::debug!(%error, "falling back to the row engine for a subplan");
            self.running.insert(repeated::open(&self.code.fallback, cx)).next(cx, out)
        })
    }
}
