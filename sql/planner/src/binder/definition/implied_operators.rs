//! Explicit forms of the comparisons that IN, BETWEEN, CASE, NULLIF and IS DISTINCT FROM imply.
//!
//! These have no place for the identity of a user-defined operator, so a definition stores an equivalent with the operator written out.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{
    Expr, ExprKind, Ident, Literal, OperatorName, Pos, QualifiedName, Select, SpecialForm, Test,
};
use alluvium_syntax::{Print, Visitor, VisitorMut, Walk};

use super::number;
use crate::binder::Binder;
use crate::binder::names::Scope;
use crate::binder::queries::output_names::output_name;

/// The most bytes of SQL text in all copies of an expression's operands. Nested forms would otherwise double it at each level.
const MAX_COPIED_BYTES: usize = 256 << 10;

/// The operands that the explicit form repeats, and the most copies of each. `None` if there is no such form.
fn repeated(expr: &Expr) -> Option<(Vec<&Expr>, usize)> {
    Some(match &expr.kind {
        ExprKind::InQuery { .. } => (Vec::new(), 0),
        ExprKind::InList { operand, list, .. } => (vec![operand], list.len()),
        ExprKind::Between { operand, symmetric: false, .. } => (vec![operand], 2),
        ExprKind::Between { operand, low, high, .. } => (vec![operand, low, high], 4),
        ExprKind::Case { operand: Some(operand), branches, .. } => (vec![operand], branches.len()),
        ExprKind::Distinct { left, right, .. } => (vec![left, right], 3),
        ExprKind::Special { form: SpecialForm::NullIf, args } => (args.iter().collect(), 3),
        _ => return None,
    })
}

impl Binder<'_> {
    /// Notes the innermost expression whose binding has failed at an implied operator, if its explicit form means the same.
    #[cold]
    pub(in crate::binder) fn record_failure(&mut self, expr: &Expr, scope: &Scope<'_>) {
        if !self.recorder.as_ref().is_some_and(|recorder| recorder.has_implied_operator.take()) {
            return;
        }
        let Some((operands, copies)) = repeated(expr) else { return };
        let bytes: usize = operands.iter().map(|operand| operand.to_sql().len()).sum();
        // IS NULL of a row tests its fields.
        let is_repeatable = bytes.saturating_mul(copies) <= MAX_COPIED_BYTES
            && operands.into_iter().all(|operand| {
                self.expr(operand, scope).is_ok_and(|value| !value.is_volatile() && !value.data_type().is_record())
            });
        if let Some(recorder) = self.recorder.as_mut().filter(|_| is_repeatable) {
            recorder.to_write_out = number(expr.pos);
        }
    }
}

/// Gives the expression that has this number in `numbered` its explicit form in `written`, which has the same shape.
pub(super) fn write_out(number: usize, numbered: &dyn Walk, written: &mut dyn Walk) -> Result<bool> {
    let mut search = Search { number, passed: 0, found: None };
    numbered.walk(&mut search)?;
    let Some(ordinal) = search.found else { return Ok(false) };
    let mut replacement = Replacement { ordinal, passed: 0, is_done: false };
    written.walk_mut(&mut replacement)?;
    Ok(replacement.is_done)
}

struct Search {
    number: usize,
    passed: usize,
    found: Option<usize>,
}

impl Visitor for Search {
    fn expr(&mut self, expr: &Expr) -> Result<()> {
        self.passed += 1;
        self.found = self.found.or((number(expr.pos) == Some(self.number)).then_some(self.passed));
        Ok(())
    }
}

struct Replacement {
    ordinal: usize,
    passed: usize,
    is_done: bool,
}

impl VisitorMut for Replacement {
    /// NULLIF gives its name to an output, which CASE would not.
    fn select(&mut self, select: &mut Select) -> Result<()> {
        let name = SpecialForm::NullIf.name();
        for target in select.targets.iter_mut().filter(|target| output_name(&target.expr) == name) {
            target.alias.get_or_insert_with(|| Ident::new(name));
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.passed += 1;
        if self.passed == self.ordinal
            && let Some(kind) = explicit_form(&expr.kind, expr.pos)
        {
            (expr.kind, self.is_done) = (kind, true);
        }
        Ok(())
    }
}

fn explicit_form(kind: &ExprKind, pos: Pos) -> Option<ExprKind> {
    let node = |kind| Expr::new(kind, pos);
    let boxed = |expr: &Expr| Box::new(expr.clone());
    let compare = |left: &Expr, symbol: &str, right: &Expr| super::prepare::compare(left, symbol, right, pos);
    let is_null = |value: &Expr, negated| node(ExprKind::Is { operand: boxed(value), test: Test::Null, negated });
    let connected = |terms, is_and| super::prepare::connected(terms, is_and, pos);
    let negated_if = |negates, kind| if negates { ExprKind::Not(Box::new(node(kind))) } else { kind };
    Some(match kind {
        ExprKind::InQuery { operand, query, negated } => {
            let any = ExprKind::QuantifiedQuery {
                left: operand.clone(),
                op: OperatorName(QualifiedName::new(None, "=")),
                all: false,
                query: query.clone(),
            };
            negated_if(*negated, any)
        }
        ExprKind::InList { operand, list, negated } => {
            let terms = list.iter().map(|item| compare(operand, if *negated { "<>" } else { "=" }, item));
            connected(terms.collect(), *negated).kind
        }
        ExprKind::Between { operand, low, high, negated, symmetric } => {
            super::prepare::between(operand, [low, high], *negated, *symmetric, pos).kind
        }
        ExprKind::Case { operand: Some(operand), branches, otherwise } => {
            let branches = branches.iter().map(|(value, result)| (compare(operand, "=", value), result.clone()));
            ExprKind::Case { operand: None, branches: branches.collect(), otherwise: otherwise.clone() }
        }
        ExprKind::Distinct { left, right, negated } => {
            let unequal = node(ExprKind::Literal(Literal::Boolean(false)));
            let branches = vec![(is_null(left, false), is_null(right, false)), (is_null(right, false), unequal)];
            let otherwise = Some(Box::new(compare(left, "=", right)));
            negated_if(!negated, ExprKind::Case { operand: None, branches, otherwise })
        }
        ExprKind::Special { form: SpecialForm::NullIf, args } => {
            let [left, right] = args.as_slice() else { return None };
            let equal = connected(vec![is_null(left, true), is_null(right, true), compare(left, "=", right)], true);
            let branches = vec![(equal, node(ExprKind::Literal(Literal::Null)))];
            ExprKind::Case { operand: None, branches, otherwise: Some(boxed(left)) }
        }
        _ => return None,
    })
}
