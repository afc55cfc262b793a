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
    /// The origin of its loaded tree.
    pub fn origin(&self) -> Origin {
        Origin::Stored { casts: self.casts().collect() }
    }

    /// The OIDs of the user-defined casts that it applies, ascending.
    fn casts(&self) -> impl Iterator<Item = Oid> + '_ {
        self.dependencies.iter().filter_map(|dependency| match dependency {
            Dependency::Cast(oid) => Some(*oid),
            _ => None,
        })
    }

    /// The expression, with the current names of the columns of its table. Defaults and the checks of domains need none.
    pub fn expression(&self, table: Option<&Table>) -> Result<Expr> {
        self.expression_with_casts(table, [])
    }

    /// The same, for binding it anew with `further` casts. Only the owner of its table may ask for that, by changing a column's type.
    pub fn expression_with_casts(&self, table: Option<&Table>, further: impl IntoIterator<Item = Oid>) -> Result<Expr> {
        Ok(with_casts(self.named_expression(table, false)?, self.casts().chain(further).collect()))
    }
}

/// Lists the casts of a loaded expression at its root.
pub(super) fn with_casts(expr: Expr, casts: Vec<Oid>) -> Expr {
    if casts.is_empty() { expr } else { Expr { pos: Pos::STORED, ..expr.annotated(Annotation::Casts(casts)) } }
}
