//! The user-defined casts of a stored definition.
//!
//! The binder derives the conversions of a definition again whenever it loads it. No cast may take part in that except those which the
//! definition applied when it was made, because the owner of a type could otherwise put a function into the definitions of other roles.
//!
//! These casts are among the dependencies. A loaded statement lists them in its [`Origin`], and a loaded expression in an annotation of
//! its root. A loaded expression without that annotation applies none.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Annotation, Expr, Origin, Pos};

use super::{Definition, Dependency};
use crate::{Oid, Table};

impl Definition {
    /// Returns the origin to assign to the definition's loaded syntax tree.
    pub fn origin(&self) -> Origin {
        Origin::Stored { casts: self.casts().collect() }
    }

    /// Returns the OIDs of the user-defined casts that the definition applies, in ascending order.
    pub(super) fn casts(&self) -> impl Iterator<Item = Oid> + '_ {
        self.dependencies.iter().filter_map(|dependency| match dependency {
            Dependency::Cast(oid) => Some(*oid),
            _ => None,
        })
    }

    /// Returns the expression with the current column names of its table. Defaults and domain checks need no table.
    pub fn expression(&self, table: Option<&Table>) -> Result<Expr> {
        self.expression_with_casts(table, [])
    }

    /// Returns the expression with current column names, for binding it again with the `further` casts allowed. Only
    /// the table's owner may cause this, by changing a column's type.
    pub fn expression_with_casts(&self, table: Option<&Table>, further: impl IntoIterator<Item = Oid>) -> Result<Expr> {
        Ok(with_casts(self.named_expression(table, false)?, self.casts().chain(further).collect()))
    }
}

/// Annotates the root of an expression that was loaded from the catalog with the user-defined casts that it applies.
pub(super) fn with_casts(expr: Expr, casts: Vec<Oid>) -> Expr {
    if casts.is_empty() { expr } else { Expr { pos: Pos::STORED, ..expr.annotated(Annotation::Casts(casts)) } }
}
