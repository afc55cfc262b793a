//! Subplans that the columnar engine runs, and their fallback to the row engine.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::PartOptions;
use alluvium_types::Row;

use super::{Factory, Node, Operator};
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

struct Columnar {
    code: Arc<ColumnarCode>,
    running: Option<Box<dyn Operator>>,
    /// Whether the part has failed, so that the running operator is the fallback and repeats the part's work.
    has_failed: bool,
}

impl Factory for ColumnarCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Columnar { code: self, running: None, has_failed: false })
    }
}

impl Operator for Columnar {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let interrupt = cx.statement().interrupt();
        if let Some(running) = &mut self.running {
            // The statements of a routine could fail and be repeated too, which would double the work at each level of a recursion.
            if self.has_failed && cx.calls_routines {
                return interrupt.using_only_row_engine(|| running.next(cx, out));
            }
            return running.next(cx, out);
        }
        // The fallback raises the error of a condition if it reaches that condition.
        let holds = |condition: &CompiledExpr| matches!(condition.test(&[], cx), Ok(true));
        if interrupt.uses_only_row_engine() || !self.code.preconditions.iter().all(holds) {
            cx.poll()?;
            return self.running.insert(self.code.fallback.open(cx)).next(cx, out);
        }
        self.running.insert(self.code.part.open(cx)).next(cx, out).or_else(|error| {
            // An interrupt ends the statement in either engine.
            cx.poll()?;
            tracing::debug!(%error, "falling back to the row engine for a subplan");
            self.has_failed = true;
            self.running = Some(self.code.fallback.open(cx));
            self.next(cx, out)
        })
    }
}
