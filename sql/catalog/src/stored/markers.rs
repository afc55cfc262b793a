//! Markers in stored text that have no effect on binding. Their spelling is part of the catalog's format.

use alluvium_base::error::Result;
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{Argument, Call, Expr, ExprKind, Ident, Literal, Pos, QualifiedName, TypeName};
use alluvium_types::DataType;

use super::identity;
use crate::Oid;

const CAST: &str = "#cast";
const USING: &str = "#using";
const ROW: &str = "#row";

fn marker(name: &str, args: Vec<Argument>) -> Expr {
    ExprKind::Call(Box::new(Call { args, ..Call::new(QualifiedName::new(None, name), Vec::new()) })).into()
}

fn arguments<'e>(expr: &'e mut Expr, marker: &str) -> Option<&'e mut Vec<Argument>> {
    match &mut expr.kind {
        ExprKind::Call(call) if call.name.0.name == marker && call.name.0.qualifiers.is_empty() => Some(&mut call.args),
        _ => None,
    }
}

/// Moves an expression out of its place.
pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Literal::Null.into())
}

/// An operand with the cast that the binder applies to it.
pub fn implicit_cast(operand: Expr, to: DataType) -> Expr {
    let cast = ExprKind::Cast { operand: Box::new(operand), to: Box::new(identity::type_name(to)) };
    marker(CAST, vec![Argument { name: None, value: cast.into() }])
}

/// The type of a written or an implicit cast.
pub fn cast_type(expr: &Expr) -> Option<&TypeName> {
    match &expr.kind {
        ExprKind::Cast { to, .. } => Some(to),
        ExprKind::Call(call) if call.name.0.name == CAST => cast_type(&call.args.first()?.value),
        _ => None,
    }
}

/// Marks an operand whose implied operator belongs to the extension of a type.
pub fn extension_operand(operand: &mut Expr, type_name: &str) {
    let mut to = identity::type_name(DataType::TEXT);
    to.name = QualifiedName::new(Some(identity::EXTENSION_SCHEMA), type_name);
    let cast = ExprKind::Cast { operand: Box::new(take(operand)), to: Box::new(to) };
    *operand = marker(CAST, vec![Argument { name: None, value: cast.into() }]);
}

/// An operand without the cast that [`extension_operand`] has left in it.
pub(super) fn plain_operand(mut expr: Expr) -> Expr {
    match &mut expr.kind {
        ExprKind::Cast { operand, to } if to.name.schema() == Some(identity::EXTENSION_SCHEMA) => take(operand),
        _ => expr,
    }
}

/// Marks `ROW(…)` or a function in FROM whose fields or columns are the attributes of a composite type or a relation.
pub fn row(object: Oid, expr: Expr) -> Expr {
    let values = [Literal::Integer(object.into()).into(), expr];
    marker(ROW, values.into_iter().map(|value| Argument { name: None, value }).collect())
}

/// The expression that [`row`] has marked for this object.
pub(super) fn row_of(expr: &mut Expr, object: Oid) -> Option<&mut Expr> {
    let [own, marked] = arguments(expr, ROW)?.as_mut_slice() else { return None };
    (own.value.as_literal() == Some(&Literal::Integer(object.into()))).then_some(&mut marked.value)
}

/// The condition of a join with USING or NATURAL: the equality of each column. Without the names it is always shown with ON.
pub fn using(equalities: Vec<(Ident, Expr)>, keeps_names: bool) -> Expr {
    let argument = |(name, value)| Argument { name: keeps_names.then_some(name), value };
    marker(USING, equalities.into_iter().map(argument).collect())
}

/// The equalities of a condition that [`using`] made.
pub(super) fn using_columns(condition: &mut Expr) -> Option<&[Argument]> {
    arguments(condition, USING).map(|args| args.as_slice())
}

/// Replaces the markers by plain syntax.
pub(super) struct Unmark {
    /// Whether implicit casts become explicit. If not, they are left to the binder.
    pub shows_casts: bool,
}

impl VisitorMut for Unmark {
    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(cast) = arguments(expr, CAST).and_then(Vec::pop) {
            *expr = match cast.value.kind {
                ExprKind::Cast { operand, .. } if !self.shows_casts => *operand,
                kind => kind.into(),
            };
        } else if let Some(marked) = arguments(expr, ROW).and_then(Vec::pop) {
            *expr = marked.value;
        } else if let Some(equalities) = arguments(expr, USING) {
            let mut terms: Vec<Expr> = equalities.drain(..).map(|equality| equality.value).collect();
            *expr = if terms.len() == 1 { terms.remove(0) } else { ExprKind::And(terms).into() };
        }
        expr.pos = Pos::STORED;
        Ok(())
    }
}
