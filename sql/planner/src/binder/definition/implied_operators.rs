//! User-defined operators that syntax applies without naming them: USING, IN, BETWEEN, LIKE, CASE, NULLIF, IS DISTINCT FROM, and the
//! comparison of rows.
//!
//! Where it can, a definition stores an equivalent in which the operator is written out, because the text of that form also means the same
//! under another search path, as in a dump. Otherwise the expression stays as it is, with an annotation that lists its operators.

use std::cell::RefCell;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Oid;
use alluvium_catalog::stored::identity;
use alluvium_syntax::ast::{
    Expr, ExprKind, Ident, Literal, OperatorName, Pos, QualifiedName, Select, SpecialForm, Test,
};
use alluvium_syntax::{Print, Visitor, VisitorMut, Walk};
use alluvium_types::functions::extensions::extension_of_type;
use hashbrown::HashMap;

use super::number;
use super::recorder::{Recorder, unstorable};
use crate::binder::Binder;
use crate::binder::names::Scope;
use crate::binder::queries::output_names::output_name;
use crate::logical::scalar::Scalar;

/// The maximum size of the SQL text in all copies of an expression's operands. Without this limit, nested forms would
/// double the text at each level.
const MAX_COPIED_BYTES: usize = 256 << 10;

/// The recorded user-defined operators that a definition applies without naming them, as in IN or BETWEEN.
#[derive(Default)]
pub(super) struct ImpliedOperators {
    /// The implied operators that the current node has applied so far.
    noted: RefCell<Vec<Oid>>,
    /// The implied operators of each node that keeps its written form, by node number.
    pub annotated: HashMap<usize, Vec<Oid>>,
    /// The node at which binding stopped. Binding is repeated with the explicit form of that node.
    pub to_write_out: Option<WriteOut>,
}

impl ImpliedOperators {
    /// Fails with 0A000 if an implied operator was applied outside any expression, where no annotation of the stored
    /// tree can record it.
    pub fn require_all_placed(&self) -> Result<()> {
        if self.noted.borrow().is_empty() { Ok(()) } else { Err(unstorable("a user-defined operator in this clause")) }
    }
}

/// An expression that must be rewritten so that it names its operators explicitly.
#[derive(Clone, Copy)]
pub(super) struct WriteOut {
    number: usize,
    /// Whether an operand is a row, of which IS NULL would test the fields.
    has_row: bool,
}

/// Returns the operands that are duplicated when `expr` is rewritten with explicit operators, and the maximum number of
/// copies of each. Returns `None` if no such rewrite exists.
fn repeated(expr: &Expr) -> Option<(Vec<&Expr>, usize)> {
    Some(match &expr.kind {
        ExprKind::InQuery { .. } => (Vec::new(), 0),
        ExprKind::InList { operand, list, .. } => (vec![operand], list.len()),
        ExprKind::Between { operand, symmetric: false, .. } => (vec![operand], 2),
        ExprKind::Between { operand, low, high, .. } => (vec![operand, low, high], 4),
        ExprKind::Case { operand: Some(operand), branches, .. } => (vec![operand], branches.len()),
        ExprKind::Distinct { left, right, .. } if paired_fields(left, right).is_some() => (Vec::new(), 0),
        ExprKind::Distinct { left, right, .. } => (vec![left, right], 3),
        ExprKind::Special { form: SpecialForm::NullIf, args } => (args.iter().collect(), 3),
        _ => return None,
    })
}

/// The fields of two row constructors, side by side.
fn paired_fields<'e>(left: &'e Expr, right: &'e Expr) -> Option<impl Iterator<Item = (&'e Expr, &'e Expr)>> {
    match (&left.kind, &right.kind) {
        (ExprKind::Row { fields: left, .. }, ExprKind::Row { fields: right, .. }) => Some(left.iter().zip(right)),
        _ => None,
    }
}

impl Recorder {
    /// Whether an expression compares row constructors whose fields are not at their written positions, because one has a `*`.
    fn compares_expanded_rows(&self, expr: &Expr) -> bool {
        let ExprKind::Distinct { left, right, .. } = &expr.kind else { return false };
        let is_star = |field: &Expr| number(field.pos).is_some_and(|own| self.stars.contains_key(&own));
        let has_star = |row: &Expr| matches!(&row.kind, ExprKind::Row { fields, .. } if fields.iter().any(is_star));
        paired_fields(left, right).is_some() && (has_star(left) || has_star(right))
    }
}

impl Binder<'_> {
    /// Notes the operator that the name at `pos` means, or that syntax implies: a user-defined one by its OID, or else a built-in one.
    pub(in crate::binder) fn record_operator(&self, pos: Pos, oid: Option<Oid>) {
        let Some(recorder) = &self.recorder else { return };
        let mut noted = recorder.operators.noted.borrow_mut();
        let Some(number) = number(pos) else { return noted.extend(oid) };
        let mut routines = recorder.routines.borrow_mut();
        let known = routines.entry(number).or_insert(oid);
        // Between rows, one name stands for an operator of each pair of fields. It can have an identity only if they are the same.
        if *known != oid {
            noted.extend(known.take().into_iter().chain(oid));
        }
    }

    /// Replaces the implied operators recorded for the current syntax node with `others`, and returns the previous
    /// list.
    pub(in crate::binder) fn replace_noted_operators(&self, others: Vec<Oid>) -> Vec<Oid> {
        self.recorder.as_ref().map_or_else(Vec::new, |recorder| recorder.operators.noted.replace(others))
    }

    /// Notes an expression that has been bound. `node` is `expr` without the annotation of its operators. Fails if the definition
    /// must be bound again in another form.
    pub(in crate::binder) fn record_expression(
        &mut self,
        expr: &Expr,
        node: &Expr,
        scalar: &Scalar,
        scope: &Scope<'_>,
    ) -> Result<()> {
        let Some(own) = number(node.pos).filter(|_| self.recorder.is_some()) else { return Ok(()) };
        let mut oids = self.replace_noted_operators(Vec::new());
        self.record_type(node, scalar);
        if !std::ptr::eq(expr, node) {
            self.record_type(expr, scalar);
        }
        // The operands of a node are bound again to decide on its form. Their own forms are not decided again.
        let is_decided = |recorder: &Recorder| recorder.operators.annotated.contains_key(&own);
        if oids.is_empty() || self.recorder.as_deref().is_some_and(is_decided) {
            return Ok(());
        }
        let explicit = self.explicit_form_of(node, own, scope)?;
        let operators = &mut self.recorder.as_mut().expect("it was found above").operators;
        if let Some(explicit) = explicit {
            operators.to_write_out.get_or_insert(explicit);
            return Err(SqlError::internal("an implied operator has not been written out"));
        }
        oids.sort_unstable();
        oids.dedup();
        operators.annotated.insert(own, oids);
        Ok(())
    }

    /// Decides whether an expression such as IN or BETWEEN can be rewritten with explicit operators. The result must be
    /// equivalent and small enough.
    fn explicit_form_of(&mut self, expr: &Expr, number: usize, scope: &Scope<'_>) -> Result<Option<WriteOut>> {
        // In a tree that was loaded, a written operator without an identity is a built-in one.
        let has_form = !self.in_stored() && self.recorder.as_ref().is_some_and(|own| !own.compares_expanded_rows(expr));
        let Some((operands, copies)) = repeated(expr).filter(|_| has_form) else { return Ok(None) };
        let bytes: usize = operands.iter().map(|operand| operand.to_sql().len()).sum();
        if bytes.saturating_mul(copies) > MAX_COPIED_BYTES {
            return Ok(None);
        }
        // These two evaluate their operand for each comparison in any case.
        let repeats = matches!(expr.kind, ExprKind::InList { .. } | ExprKind::Between { .. });
        let mut has_row = false;
        for operand in operands.into_iter().filter(|_| !repeats) {
            let value = self.expr(operand, scope)?;
            if value.is_volatile() {
                return Ok(None);
            }
            has_row |= value.data_type().is_record();
        }
        Ok(Some(WriteOut { number, has_row }))
    }

    /// Compares a pair of columns of USING or NATURAL, and notes the comparison with its operator.
    pub(in crate::binder) fn using_equality(&mut self, name: &str, left: &Scalar, right: &Scalar) -> Result<Scalar> {
        let noted_outside = self.replace_noted_operators(Vec::new());
        let equality = self.operator("=", left.clone(), right.clone());
        let noted = self.replace_noted_operators(noted_outside);
        let Some(recorder) = &mut self.recorder else { return equality };
        let data_type = left.data_type();
        let is_alike = data_type.base == right.data_type().base && !data_type.array;
        let mut op = QualifiedName::new(None, "=");
        match (noted.first(), extension_of_type(data_type.base.info().name)) {
            (Some(oid), _) => identity::set_routine(&mut op, *oid),
            (None, Some(extension)) if is_alike => identity::set_extension(&mut op, extension),
            (None, _) => {}
        }
        let left = Box::new(recorder.column(left)?);
        let right = Box::new(recorder.column(right)?);
        recorder.equalities.push((Ident::new(name), ExprKind::Binary { left, op: OperatorName(op), right }.into()));
        equality
    }
}

/// Rewrites one expression with explicit operators. The expression is located in the tree `numbered` and replaced in
/// `written`, which has the same structure.
pub(super) fn write_out(node: WriteOut, numbered: &dyn Walk, written: &mut dyn Walk) -> Result<()> {
    let missing = || SqlError::internal("an expression with an implied operator has no explicit form");
    let mut search = Search { number: node.number, passed: 0, found: None };
    numbered.walk(&mut search)?;
    let ordinal = search.found.ok_or_else(missing)?;
    let mut replacement = Replacement { ordinal, has_row: node.has_row, passed: 0, is_done: false };
    written.walk_mut(&mut replacement)?;
    if replacement.is_done { Ok(()) } else { Err(missing()) }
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
    has_row: bool,
    passed: usize,
    is_done: bool,
}

impl VisitorMut for Replacement {
    /// Preserves the output column name that NULLIF provides, which the equivalent CASE would lose.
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
            && let Some(kind) = explicit_form(&expr.kind, self.has_row, expr.pos)
        {
            expr.kind = kind;
            self.is_done = true;
        }
        Ok(())
    }
}

fn explicit_form(kind: &ExprKind, has_row: bool, pos: Pos) -> Option<ExprKind> {
    let node = |kind| Expr::new(kind, pos);
    let boxed = |expr: &Expr| Box::new(expr.clone());
    let compare = |left: &Expr, symbol: &str, right: &Expr| super::prepare::compare(left, symbol, right, pos);
    let distinct = |left: &Expr, right: &Expr, negated| {
        node(ExprKind::Distinct { left: boxed(left), right: boxed(right), negated })
    };
    let is_null = |value: &Expr, negated: bool| match has_row {
        true => distinct(value, &node(ExprKind::Literal(Literal::Null)), !negated),
        false => node(ExprKind::Is { operand: boxed(value), test: Test::Null, negated }),
    };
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
        ExprKind::Distinct { left, right, negated } if let Some(pairs) = paired_fields(left, right) => {
            connected(pairs.map(|(left, right)| distinct(left, right, *negated)).collect(), *negated).kind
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
