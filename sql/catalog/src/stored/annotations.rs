//! The annotations of a stored tree. Most serve only its display or a later change of a type, and are removed when it is loaded.

use alluvium_base::error::Result;
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{Annotation, Expr, ExprKind, Ident, Literal, Pos, QualifiedName, TypeName};
use alluvium_types::DataType;
use alluvium_types::functions::extensions::CaselessType;

use super::identity;
use crate::Oid;

/// Moves an expression out of its place.
pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Literal::Null.into())
}

/// Wraps an operand in an annotation for the implicit cast that the binder applies to it.
pub fn implicit_cast(operand: Expr, to: DataType) -> Expr {
    operand.annotated(Annotation::ImplicitCast(identity::type_name(to)))
}

/// The type of a written or an implicit cast.
pub fn cast_type(expr: &Expr) -> Option<&TypeName> {
    match &expr.kind {
        ExprKind::Cast { to, .. } => Some(to),
        ExprKind::Annotated { annotation, .. } if let Annotation::ImplicitCast(to) = &**annotation => Some(to),
        _ => None,
    }
}

/// Marks an operand whose implied operator belongs to the extension of a type.
pub fn extension_operand(operand: &mut Expr, of: CaselessType) {
    let mut name = QualifiedName::new(None, of.name());
    identity::set_extension(&mut name, of.extension);
    *operand = take(operand).annotated(Annotation::ImplicitCast(TypeName::new(name)));
}

/// Whether [`extension_operand`] has marked an operand.
pub(super) fn is_extension_operand(operand: &Expr) -> bool {
    cast_type(operand).is_some_and(|to| to.name.extension().is_some())
}

/// An operand without the cast that [`extension_operand`] has left in it.
pub(super) fn plain_operand(mut expr: Expr) -> Expr {
    match &mut expr.kind {
        ExprKind::Cast { operand, to } if to.name.extension().is_some() => take(operand),
        _ => expr,
    }
}

/// `ROW(…)` or the call of a function in FROM, if its fields are annotated as the attributes of this object.
pub(super) fn row_of(expr: &mut Expr, object: Oid) -> Option<&mut Expr> {
    match &mut expr.kind {
        ExprKind::Annotated { annotation, operand } if **annotation == Annotation::AttributesOf(object) => {
            Some(operand)
        }
        _ => None,
    }
}

/// The condition of a join with USING or NATURAL: the equality of each column. Without the names it is always shown with ON.
pub fn using(equalities: Vec<(Ident, Expr)>, keeps_names: bool) -> Expr {
    let (names, mut terms): (Vec<Ident>, Vec<Expr>) = equalities.into_iter().unzip();
    let condition = if terms.len() == 1 { terms.remove(0) } else { ExprKind::And(terms).into() };
    condition.annotated(Annotation::Using(if keeps_names { names } else { Vec::new() }))
}

/// The names and the equalities of a condition that [`using`] made.
pub(super) fn using_columns(condition: &Expr) -> Option<(&[Ident], &[Expr])> {
    let ExprKind::Annotated { annotation, operand } = &condition.kind else { return None };
    let Annotation::Using(names) = &**annotation else { return None };
    match &operand.kind {
        ExprKind::And(terms) => Some((names, terms)),
        _ => Some((names, std::slice::from_ref(&**operand))),
    }
}

/// Removes the annotations that the binder does not read.
pub(super) struct RemoveAnnotations {
    /// Whether implicit casts become explicit. If not, they are left to the binder.
    pub shows_casts: bool,
}

impl VisitorMut for RemoveAnnotations {
    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let ExprKind::Annotated { annotation, operand } = &mut expr.kind else { return Ok(()) };
        *expr = match &**annotation {
            Annotation::ImplicitCast(to) if self.shows_casts => {
                Expr::new(ExprKind::Cast { operand: Box::new(take(operand)), to: Box::new(to.clone()) }, Pos::STORED)
            }
            Annotation::ImplicitCast(_) | Annotation::AttributesOf(_) | Annotation::Using(_) => take(operand),
            Annotation::AddedAttribute(_) if self.shows_casts => take(operand),
            Annotation::Operators(_)
            | Annotation::ProcedureCall
            | Annotation::Casts(_)
            | Annotation::AddedAttribute(_) => {
                return Ok(());
            }
        };
        Ok(())
    }
}
