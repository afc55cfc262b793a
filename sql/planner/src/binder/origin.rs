//! The [`Origin`] of the tree that is being bound: a client's text, or a stored definition.
//!
//! Within a stored definition, an operator or a function without an identity is built in, and only the definition's own casts exist.
//! The conversion of a definition's value belongs to the definition. So each function here binds and converts in one closure.

use alluvium_catalog::Cast;
use alluvium_catalog::stored::Definition;
use alluvium_syntax::ast::{Annotation, Expr, ExprKind, Origin};

use super::Binder;

impl Binder<'_> {
    /// Whether the current node is a part of a definition from the catalog.
    #[inline]
    pub(crate) fn in_stored(&self) -> bool {
        matches!(self.origin, Origin::Stored { .. })
    }

    /// Whether the current node may apply a user-defined cast.
    pub(super) fn sees_cast(&self, cast: &Cast) -> bool {
        match &self.origin {
            Origin::Written => true,
            Origin::Stored { casts } => casts.contains(&cast.oid),
        }
    }

    /// Binds a syntax tree with the given origin, independently of the enclosing tree.
    pub(super) fn with_origin<T>(&mut self, origin: Origin, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outside = std::mem::replace(&mut self.origin, origin);
        let bound = bind(self);
        self.origin = outside;
        bound
    }

    /// Runs `bind` for a query or DML statement. `origin` says whether the statement starts a definition from the
    /// catalog or belongs to the tree already being bound.
    #[inline]
    pub(super) fn in_statement<T>(&mut self, origin: &Origin, bind: impl FnOnce(&mut Self) -> T) -> T {
        match origin {
            Origin::Written => bind(self),
            Origin::Stored { .. } => self.with_origin(origin.clone(), bind),
        }
    }

    /// Runs `bind` on an expression, switching the binder's origin if the expression starts a definition from the
    /// catalog. The annotation that lists the definition's casts is removed first.
    #[inline]
    pub(super) fn in_expression<T>(&mut self, expr: &Expr, bind: impl FnOnce(&mut Self, &Expr) -> T) -> T {
        let (casts, root) = match &expr.kind {
            ExprKind::Annotated { annotation, operand } if let Annotation::Casts(casts) = &**annotation => {
                (casts.clone(), &**operand)
            }
            _ if expr.pos.is_stored() && !self.in_stored() => (Vec::new(), expr),
            _ => return bind(self, expr),
        };
        self.with_origin(Origin::Stored { casts }, |binder| bind(binder, root))
    }

    /// Runs `bind` for a catalog definition, such as a view, that the current statement uses. The definition's nodes
    /// are not recorded, and its errors get no position in the statement.
    pub(super) fn in_definition<T>(&mut self, definition: &Definition, bind: impl FnOnce(&mut Self) -> T) -> T {
        let recorder = self.recorder.take();
        let has_source = std::mem::replace(&mut self.has_source, false);
        let bound = self.with_origin(definition.origin(), bind);
        self.recorder = recorder;
        self.has_source = has_source;
        bound
    }
}
