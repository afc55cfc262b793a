//! Lookup of the functions and operators that a statement names. The catalog gives the candidates along the search path.

use syntax::ast::OperatorName;

use super::Binder;
use super::resolve::Resolved;
use super::scalar::Scalar;
use crate::error::Result;
use crate::functions::Overloads;
use crate::types::DataType;

/// The name of an operator: `=` or `OPERATOR(schema.=)`.
#[derive(Clone, Copy)]
pub(super) struct Operator<'a> {
    pub schema: Option<&'a str>,
    pub symbol: &'a str,
}

impl<'a> Operator<'a> {
    /// An operator that the binder makes up, and that the search path must not redirect.
    pub fn builtin(symbol: &'a str) -> Self {
        Self { schema: Some("pg_catalog"), symbol }
    }
}

impl<'a> From<&'a str> for Operator<'a> {
    fn from(symbol: &'a str) -> Self {
        Self { schema: None, symbol }
    }
}

impl<'a> From<&'a OperatorName> for Operator<'a> {
    fn from(name: &'a OperatorName) -> Self {
        Self { schema: name.0.schema(), symbol: &name.0.name }
    }
}

impl<'c> Binder<'c> {
    /// The candidates for a call of a function.
    pub(super) fn overloads<'n>(&self, schema: Option<&str>, name: &'n str) -> Overloads<'n>
    where
        'c: 'n,
    {
        if self.in_stored && schema == Some("pg_catalog") {
            return Overloads::builtin(name).naming(&self.context.eval);
        }
        self.context.catalog.overloads(schema, name, self.context.search_path).naming(&self.context.eval)
    }

    /// Resolves an operator; `left` is `None` for a prefix operator. 42883, 42725.
    pub(super) fn resolve_operator<'n>(
        &self,
        operator: impl Into<Operator<'n>>,
        left: Option<DataType>,
        right: DataType,
    ) -> Result<Resolved> {
        let Operator { schema, symbol } = operator.into();
        // An operator that is created later must not change the meaning of a definition.
        if self.in_stored
            && schema.is_none()
            && let Ok(resolved) = Overloads::builtin(symbol).operator(left, right)
        {
            return Ok(resolved);
        }
        let mut overloads = self.overloads(schema, symbol);
        // The operators of extensions are built in, and are named with the extension's schema.
        overloads.push_builtins();
        overloads.operator(left, right)
    }

    /// Whether `left symbol item` is a built-in operator for every item, so that the values may be compared without a call.
    pub(super) fn compares_by_builtins(&self, symbol: &str, left: &Scalar, items: &[Scalar]) -> bool {
        let overloads = self.overloads(None, symbol);
        let is_builtin = |item: &Scalar| {
            let resolved = self.resolve_operator(symbol, Some(left.data_type()), item.data_type());
            resolved.is_ok_and(|resolved| resolved.function.is_builtin())
        };
        !overloads.has_routines() || items.iter().all(is_builtin)
    }
}
