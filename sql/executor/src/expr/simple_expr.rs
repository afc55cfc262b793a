//! [`SimpleExpr`]: an expression of a routine that reads only its variables, and runs outside of any statement.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::Expr;
use alluvium_types::Datum;
use alluvium_types::functions::{EvalContext, Intrinsic, Reach};

use crate::context::Shape;
use crate::{CompiledExpr, Context, compile};

/// A compiled expression whose columns are variables.
pub struct SimpleExpr {
    code: CompiledExpr,
    shape: Shape,
    is_pure: bool,
}

impl SimpleExpr {
    /// Compiles an expression. Returns `None` if it needs a statement, because it has a subquery or uses the snapshot.
    pub fn new(expr: &Expr, eval: &Arc<EvalContext>) -> Result<Option<Self>> {
        let needs_statement = |part: &Expr| match part {
            Expr::Call { function, .. } => function.intrinsic() == Some(Intrinsic::Snapshot),
            other => matches!(other, Expr::Subquery(_)),
        };
        if any(expr, &needs_statement) {
            return Ok(None);
        }
        let is_pure = !any(expr, &|part| match part {
            Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => {
                function.reach() > Reach::Values && !function.is_domain_cast()
            }
            _ => false,
        });
        let (mut codes, shape) = compile::compile_exprs(std::slice::from_ref(expr), eval)?;
        Ok(codes.pop().map(|code| Self { code, shape, is_pure }))
    }

    /// Returns whether the expression leaves the session and the catalog unchanged.
    #[inline]
    pub fn is_pure(&self) -> bool {
        self.is_pure
    }
}

fn any(expr: &Expr, test: &dyn Fn(&Expr) -> bool) -> bool {
    let mut found = test(expr);
    expr.for_each_child(&mut |child| found = found || any(child, test));
    found
}

/// Evaluates the simple expressions of one call.
pub struct Evaluator {
    eval: Arc<EvalContext>,
    /// The context shared by the expressions that keep no state.
    context: Context,
}

impl Evaluator {
    /// Creates an evaluator with the time, settings and catalog of `eval`.
    pub fn new(eval: &Arc<EvalContext>) -> Self {
        Self { eval: eval.clone(), context: Context::detached(eval, &Shape::default()) }
    }

    /// The value of integer arithmetic over the variables, without a [`Datum`]. `None`: [`Evaluator::evaluate`] must be called.
    #[inline]
    pub fn integer(&self, expr: &SimpleExpr, variables: &[Datum]) -> Option<i64> {
        expr.code.integer(variables, &self.context)
    }

    /// The value of an expression for these values of the variables.
    #[inline]
    pub fn evaluate(&self, expr: &SimpleExpr, variables: &[Datum]) -> Result<Datum> {
        match expr.is_pure && expr.shape.lists == 0 {
            true => expr.code.eval(variables, &self.context),
            false => expr.code.eval(variables, &Context::detached(&self.eval, &expr.shape)),
        }
    }
}
