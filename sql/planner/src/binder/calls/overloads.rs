//! Lookup of the functions and operators that a statement names. The catalog gives the candidates along the search path.

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_syntax::ast::{OperatorName, Pos, QualifiedName};
use alluvium_types::DataType;
use alluvium_types::functions::Overloads;

use super::resolve::Resolved;
use crate::binder::Binder;
use crate::logical::scalar::Scalar;

/// The name of an operator: `=` or `OPERATOR(schema.=)`.
#[derive(Clone, Copy)]
pub(crate) struct Operator<'a> {
    pub schema: Option<&'a str>,
    pub symbol: &'a str,
    /// The OID of the user-defined operator that the name refers to in a stored definition.
    pub oid: Option<Oid>,
    /// The position of the name; none where other syntax implies the operator.
    pub pos: Pos,
}

impl<'a> Operator<'a> {
    /// Names a built-in operator for an expression that the binder generates. The search path does not affect the
    /// lookup.
    pub fn builtin(symbol: &'a str) -> Self {
        Self { schema: Some("pg_catalog"), symbol, oid: None, pos: Pos::NONE }
    }
}

impl<'a> From<&'a str> for Operator<'a> {
    fn from(symbol: &'a str) -> Self {
        Self { schema: None, symbol, oid: None, pos: Pos::NONE }
    }
}

impl<'a> From<&'a OperatorName> for Operator<'a> {
    fn from(name: &'a OperatorName) -> Self {
        // `written_operator` has checked the database. A definition that 0.5.0 has stored may name any, and must stay usable.
        let schema = name.0.qualifiers.last().map(String::as_str);
        Self { schema, symbol: &name.0.name, oid: name.0.oid(), pos: name.0.pos }
    }
}

impl<'c> Binder<'c> {
    /// The candidates for a call of a function.
    pub(crate) fn overloads<'n>(&self, name: &'n QualifiedName) -> Overloads<'n>
    where
        'c: 'n,
    {
        if self.in_stored() && name.is_system() {
            return Overloads::builtin(&name.name).naming(&self.context.eval).casting(self.implicit_casts());
        }
        self.context
            .catalog
            .overloads(name, self.context.search_path)
            .naming(&self.context.eval)
            .casting(self.implicit_casts())
    }

    /// Converts an operator name from the statement to an `Operator`. `OPERATOR(schema.op)` requires USAGE on the
    /// schema.
    pub(crate) fn written_operator<'n>(&mut self, name: &'n OperatorName) -> Result<Operator<'n>> {
        self.look_into_existing_schema(&name.0)?;
        Ok(name.into())
    }

    /// Resolves an operator; `left` is `None` for a prefix operator. 42883, 42725.
    pub(crate) fn resolve_operator<'n>(
        &self,
        operator: impl Into<Operator<'n>>,
        left: Option<DataType>,
        right: DataType,
    ) -> Result<Resolved> {
        let operator = operator.into();
        let Operator { schema, symbol, pos, .. } = operator;
        let mut resolved = self.operators(operator).operator(left, right)?;
        if let Some(exact) = self.better_builtin(&resolved, schema, symbol, left, right) {
            resolved = exact;
        }
        self.note_call(&resolved.function);
        self.record_operator(pos, resolved.function.as_routine().and_then(|routine| routine.operator));
        if let Some(extension) = resolved.function.extension() {
            if !self.in_stored() && self.context.catalog.extension_schema(extension).is_none() {
                return Overloads::new(symbol).naming(&self.context.eval).operator(left, right);
            }
            self.record_extension(pos, extension);
        }
        if resolved.function.is_builtin() {
            // Arrays of shapes or of json have no order that a hash table or an index could use: the operator reports that.
            let is_comparison =
                matches!(resolved.function.intrinsic(), Some(alluvium_types::functions::Intrinsic::Compare(_)));
            if is_comparison && resolved.args.iter().all(|operand| operand.array && !operand.has_equality()) {
                resolved.function = resolved.function.untagged();
            }
            return Ok(resolved);
        }
        self.typed_operator(resolved, &left.into_iter().chain([right]).collect::<Vec<_>>())
    }

    /// Returns the built-in operator for the operand types, if the chosen operator expects a domain that an operand
    /// does not have. Operator resolution treats a domain as its base type. Without this check, any role's operator
    /// could capture calls meant for an extension's operator.
    fn better_builtin(
        &self,
        chosen: &Resolved,
        schema: Option<&str>,
        symbol: &str,
        left: Option<DataType>,
        right: DataType,
    ) -> Option<Resolved> {
        let declared = &chosen.function.as_routine()?.args;
        let given = || left.into_iter().chain([right]);
        let is_other_domain =
            |(own, given): (&DataType, DataType)| own.is_domain() && own.custom != given.custom && !given.is_unknown();
        if self.in_stored() || !declared.iter().zip(given()).any(is_other_domain) {
            return None;
        }
        let found = Overloads::builtin(symbol).operator(left, right).ok()?;
        let catalog = &self.context.catalog;
        let wanted = found.function.args();
        let home = catalog.schema_of_builtin(found.function.extension())?;
        let is_exact = wanted.iter().zip(given()).all(|(own, given)| given.is_unknown() || own.same_type(given));
        (is_exact && schema.is_none_or(|schema| catalog.schema_oid(schema) == Some(home))).then_some(found)
    }

    /// Returns the candidates for an operator. In a view or a constraint, an operator without a stored identity is
    /// built in, unless the expression's annotation lists it.
    pub(crate) fn operators<'n>(&self, Operator { schema, symbol, oid, .. }: Operator<'n>) -> Overloads<'n>
    where
        'c: 'n,
    {
        let context = self.context;
        let overloads = match oid {
            Some(oid) => self.stored_catalog().operators_of(&[oid], symbol),
            None if !self.in_stored() => context.catalog.operator_overloads(schema, symbol, context.search_path),
            None if self.implied_operators.is_empty() || schema == Some("pg_catalog") => Overloads::builtin(symbol),
            None => {
                // They come first, because they were chosen over any built-in operator with the same operands.
                let mut overloads = self.stored_catalog().operators_of(&self.implied_operators, symbol);
                overloads.push_builtins();
                overloads
            }
        };
        overloads.naming(&context.eval).casting(self.implicit_casts())
    }

    /// Whether `left symbol item` is a built-in operator for every item, so that the values may be compared without a call.
    pub(crate) fn compares_by_builtins(&self, symbol: &str, left: &Scalar, items: &[Scalar]) -> bool {
        let overloads = self.operators(symbol.into());
        let is_builtin = |item: &Scalar| {
            let resolved = self.resolve_operator(symbol, Some(left.data_type()), item.data_type());
            resolved.is_ok_and(|resolved| resolved.function.is_builtin())
        };
        !overloads.has_routines() || items.iter().all(is_builtin)
    }
}
