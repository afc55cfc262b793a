//! [`RowProgram`]: expressions over one row, outside of any statement. [`RowExpr`]: the same for another engine.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::Expr;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum};

use crate::context::Shape;
use crate::{CompiledExpr, Context, compile};

/// Immutable expressions over a row, as indexes and generated columns have them. They ask nothing of a transaction or a
/// session, so that they give the same result in every session.
pub(crate) struct RowProgram {
    codes: Vec<CompiledExpr>,
    shape: Shape,
    eval: Arc<EvalContext>,
    /// Whether a function may get the abbreviation of a time zone. It must then see the session's zone, in order to refuse an
    /// abbreviation that has another meaning there.
    may_abbreviate_zone: bool,
}

impl RowProgram {
    /// Compiles expressions that hold no subquery. Of `eval`, they keep only the behaviour of text.
    pub(crate) fn new(exprs: &[Expr], eval: &EvalContext) -> Result<Self> {
        Self::in_session(exprs, Arc::new(eval.without_catalog()?))
    }

    /// Compiles expressions without subqueries that depend on a session's settings, such as conversions of times to
    /// text.
    pub(crate) fn in_session(exprs: &[Expr], eval: Arc<EvalContext>) -> Result<Self> {
        let (codes, shape) = compile::compile_exprs(exprs, &eval)?;
        Ok(Self { codes, shape, eval, may_abbreviate_zone: exprs.iter().any(may_abbreviate_zone) })
    }

    /// Calls `run` with the expressions and a context to evaluate them in. Only user-defined functions, domains and abbreviated zones
    /// need the `caller`.
    pub(crate) fn run<T>(
        &self,
        caller: &EvalContext,
        run: impl FnOnce(&[CompiledExpr], &Context) -> Result<T>,
    ) -> Result<T> {
        if self.shape.routines.is_some() || self.shape.checks_domains || self.may_abbreviate_zone {
            return self.run_with(caller, run);
        }
        run(&self.codes, &Context::detached(&self.eval, &self.shape))
    }

    /// Calls `run` with the expressions and a context that has the time, settings and catalog of a statement.
    pub(crate) fn run_with<T>(
        &self,
        eval: &EvalContext,
        run: impl FnOnce(&[CompiledExpr], &Context) -> Result<T>,
    ) -> Result<T> {
        run(&self.codes, &Context::detached(&Arc::new(eval.clone()), &self.shape))
    }
}

/// Expressions without subqueries that a schema change evaluates for the rows of a table, on the session's thread.
pub struct RowExpressions {
    codes: Vec<CompiledExpr>,
    context: Context,
}

impl RowExpressions {
    /// Compiles expressions that use the time, settings and catalog of `eval`.
    pub fn new(exprs: &[Expr], eval: &Arc<EvalContext>) -> Result<Self> {
        let (codes, shape) = compile::compile_repeated_exprs(exprs, eval)?;
        Ok(Self { codes, context: Context::detached(eval, &shape) })
    }

    /// Evaluates the expression at a position.
    pub fn evaluate(&self, position: usize, row: &[Datum]) -> Result<Datum> {
        self.codes[position].eval(row, &self.context)
    }
}

/// An expression that another engine evaluates on its own threads, using the row engine's code.
pub struct RowExpr {
    code: CompiledExpr,
    shape: Shape,
    eval: Arc<EvalContext>,
}

impl RowExpr {
    /// Compiles an expression. Fails with 0A000 if it reads anything except its row and the settings in `eval`.
    pub fn new(expr: &Expr, eval: Arc<EvalContext>) -> Result<Self> {
        if asks_more(expr) {
            return Err(SqlError::unsupported("an expression that reads more than its row"));
        }
        if has_custom_type(expr) {
            // Fetches the catalog on the session's thread, so that the other threads find it.
            eval.types();
        }
        let (mut codes, shape) = compile::compile_repeated_exprs(std::slice::from_ref(expr), &eval)?;
        Ok(Self { code: codes.remove(0), shape, eval })
    }

    /// Calls `run` with a function that evaluates the expression for a row.
    pub fn run<T>(&self, run: impl FnOnce(&dyn Fn(&[Datum]) -> Result<Datum>) -> T) -> T {
        // A copy has a scratch buffer of its own, for which no other thread competes.
        let context = Context::detached(&Arc::new(EvalContext::clone(&self.eval)), &self.shape);
        run(&|row| self.code.eval(row, &context))
    }
}

fn may_abbreviate_zone(expr: &Expr) -> bool {
    let zone = match expr {
        Expr::Call { function, args, .. } => match function.name() {
            "timezone" => args.first(),
            "date_trunc" | "date_add" | "date_subtract" => args.get(2),
            _ => None,
        },
        _ => None,
    };
    let mut found = zone.is_some_and(|zone| match zone {
        Expr::Literal { value: Datum::Text(name), .. } => !name.contains('/') && !name.eq_ignore_ascii_case("utc"),
        other => other.data_type().base != BaseType::Interval,
    });
    expr.for_each_child(&mut |child| found |= may_abbreviate_zone(child));
    found
}

fn has_custom_type(expr: &Expr) -> bool {
    let mut found = expr.data_type().custom != 0;
    expr.for_each_child(&mut |child| found |= has_custom_type(child));
    found
}

/// Whether making a value of the type may test the constraints of a domain, which needs the session's thread.
fn may_be_checked(of: DataType) -> bool {
    of.has_domain() || of.custom != 0 && of.base != BaseType::Enum
}

/// Whether the names of the type's values are looked up through the session.
fn is_reference(of: DataType) -> bool {
    use BaseType::*;
    matches!(of.base, Regclass | Regtype | Regproc | Regprocedure | Regoper | Regoperator | Regnamespace | Regrole)
}

fn asks_more(expr: &Expr) -> bool {
    let mut more = match expr {
        Expr::Column { data_type, .. } => is_reference(*data_type),
        Expr::Cast { to, .. } => may_be_checked(*to) || is_reference(*to),
        Expr::Call { data_type, .. } if may_be_checked(*data_type) => true,
        Expr::Subquery(_) | Expr::Outer { .. } | Expr::Parameter { .. } => true,
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => !function.may_run_apart(),
        _ => false,
    };
    expr.for_each_child(&mut |child| more |= asks_more(child));
    more
}
