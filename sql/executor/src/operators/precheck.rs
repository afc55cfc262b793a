//! The precheck of a security barrier: evaluates the operands that may fail before a hidden row can reach them.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::Row;

use super::{Factory, Node, Operator, eval_into};
use crate::{CompiledExpr, Context};

/// The compiled [`alluvium_planner::plan::Node::Precheck`]. It evaluates operands that may fail before any row behind a
/// security barrier is read.
pub(crate) struct PrecheckCode {
    pub(crate) input: Node,
    pub(crate) operands: Vec<CompiledExpr>,
    /// A test whether a visible row reaches the operands. With `None`, errors in the operands are always raised.
    pub(crate) probe: Option<CompiledExpr>,
    /// The operands may run a routine, whose work must be undone if its error is dropped.
    pub(crate) needs_subtransaction: bool,
}

impl PrecheckCode {
    /// Evaluates the operands. Returns false if an operand failed but no row needs it.
    fn evaluate(&self, cx: &Context, values: &mut Row) -> Result<bool> {
        let mut evaluate = || eval_into(&self.operands, &[], cx, values);
        let Some(probe) = &self.probe else { return evaluate().map(|()| true) };
        let Err(error) = attempt(self.needs_subtransaction, cx, &mut evaluate) else { return Ok(true) };
        if is_of_environment(&error) || probe.test(&[], cx)? { Err(error) } else { Ok(false) }
    }
}

/// Evaluates expressions whose error the caller may drop.
pub(super) fn attempt(
    needs_subtransaction: bool,
    cx: &Context,
    evaluate: &mut dyn FnMut() -> Result<()>,
) -> Result<()> {
    match cx.exec().runner.as_ref().filter(|_| needs_subtransaction) {
        Some(runner) => Arc::clone(runner).in_subtransaction(evaluate),
        None => evaluate(),
    }
}

/// Whether an error concerns the connection, the transaction or the server, and not the expression.
pub(crate) fn is_of_environment(error: &SqlError) -> bool {
    matches!(&error.code()[..2], "08" | "25" | "40" | "53" | "57" | "58" | "72" | "XX")
}

struct Precheck {
    code: Arc<PrecheckCode>,
    /// Whether the operands were evaluated without an error. It is `None` until they have been evaluated.
    has_passed: Option<bool>,
    values: Row,
    input: Option<Box<dyn Operator>>,
}

impl Factory for PrecheckCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Precheck { code: self, has_passed: None, values: Row::new(), input: None })
    }
}

impl Operator for Precheck {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.has_passed.is_none() {
            self.has_passed = Some(self.code.evaluate(cx, &mut self.values)?);
        }
        if self.has_passed == Some(false) {
            return Ok(false);
        }
        cx.push_outer(std::mem::take(&mut self.values));
        let more = self.input.get_or_insert_with(|| self.code.input.open(cx)).next(cx, out);
        self.values = cx.pop_outer();
        more
    }
}
