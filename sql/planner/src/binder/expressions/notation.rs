//! The equivalence of `field(row)` and `row.field`, and of `row.function` and `function(row)`.
//!
//! The other notation is tried where the written one names nothing. Only for a row that is a name or a parameter, because
//! it is bound a second time.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Call, ColumnRef, Expr, ExprKind, Ident, QualifiedName, Step};

use crate::binder::Binder;
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

fn is_simple(row: &Expr) -> bool {
    matches!(row.kind, ExprKind::Column(_) | ExprKind::Parameter(_))
}

/// Converts between function notation, `f(row)`, and field notation, `row.f`. New nodes get the position of the
/// original node.
fn other_notation(expr: &Expr, state: SqlState) -> Option<ExprKind> {
    let call = |name: &Ident, row: Expr| {
        let name = QualifiedName { pos: expr.pos, ..QualifiedName::new(None, &name.name) };
        ExprKind::Call(Box::new(Call::new(name, vec![row])))
    };
    match (&expr.kind, state) {
        (ExprKind::Call(written), SqlState::UNDEFINED_FUNCTION) => {
            let [arg] = written.args.as_slice() else { return None };
            let name = &written.name.0;
            let is_plain = name.qualifiers.is_empty()
                && name.identity.is_none()
                && arg.name.is_none()
                && !written.variadic
                && written.over.is_none();
            (is_plain && is_simple(&arg.value) && crate::binder::calls::call::require_plain_call(written).is_ok()).then(
                || {
                    let steps = vec![Step::Field(Ident::at(&name.name, expr.pos))];
                    ExprKind::Indirection { base: Box::new(arg.value.clone()), steps }
                },
            )
        }
        (ExprKind::Column(ColumnRef { parts, star: false }), SqlState::UNDEFINED_COLUMN) => {
            let (name, entry) = parts.split_last().filter(|(_, entry)| !entry.is_empty())?;
            let row = ExprKind::Column(ColumnRef { parts: entry.to_vec(), star: true });
            Some(call(name, Expr { kind: row, pos: expr.pos }))
        }
        (ExprKind::Indirection { base, steps }, SqlState::UNDEFINED_COLUMN | SqlState::WRONG_OBJECT_TYPE) => {
            let [Step::Field(name)] = steps.as_slice() else { return None };
            is_simple(base).then(|| call(name, Expr::clone(base)))
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// Binds a failed expression again after switching between `f(row)` and `row.f`. If that also fails, returns the
    /// original `error`.
    #[cold]
    pub(crate) fn retry_notation(&mut self, expr: &Expr, error: SqlError, scope: &Scope<'_>) -> Result<Scalar> {
        let Some(other) = other_notation(expr, error.state()) else { return Err(error) };
        let bound = match &other {
            ExprKind::Call(call) => self.function(call, scope),
            ExprKind::Indirection { base, steps } => self.access(base, steps, scope),
            _ => return Err(error),
        };
        let bound = bound.map_err(|_| error)?;
        self.record_notation(expr, other);
        Ok(bound)
    }
}
