//! Collations in the binder.
//!
//! COLLATE is bound as a marker around its operand. When a statement is complete, one pass derives the collation of every
//! expression (`derivation`), removes the markers, and replaces the operands of comparisons, sorts and groupings by their sort
//! keys (`scalars`, `relations`). The pass is skipped where neither the statement nor the catalog has a collation, so it must
//! change nothing in such a statement.

mod derivation;
mod inlined;
mod keys;
mod relations;
mod scalars;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, Oid, PG_CATALOG_OID, collation};
use alluvium_syntax::ast::{CollationName, Expr};
use alluvium_types::functions::framework::define::scalar;
use alluvium_types::functions::strings::collation::{is_collatable, not_collatable};
use alluvium_types::functions::{FunctionRef, ScalarFunction};
use alluvium_types::{BaseType, DataType, Datum};
use derivation::Derivation;
pub(super) use inlined::unmarked_argument;
pub(crate) use keys::is_key_of;

use super::names::Scope;
use super::{Binder, Query};
use crate::PlanContext;
use crate::logical::scalar::{ColumnId, Scalar};

/// An internal function that attaches a collation to a value. Its arguments are the value, the collation's OID, and
/// whether the collation is explicit.
static MARKER: ScalarFunction =
    scalar("collate", &[DataType::TEXT, DataType::OID, DataType::BOOL], DataType::TEXT, |_, _| {
        Err(SqlError::internal("parse analysis has left COLLATE in an expression"))
    })
    .nullable();

/// The collation of a value that a definition stores or indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputCollation {
    /// The collation of the value's type, if the type has one.
    OfType,
    /// The collation with this OID.
    Derived(Oid),
    /// No collation, because the operands have different collations.
    Indeterminate,
}

/// Returns the catalog in which collations are looked up. For an expression outside a statement, this is the catalog
/// that supplies its types.
pub(super) fn catalog_of<'c>(context: &'c PlanContext<'_>) -> &'c Catalog {
    match context.catalog.database_oid() {
        0 => Catalog::of_types(&context.eval).unwrap_or(&context.catalog),
        _ => &context.catalog,
    }
}

/// Whether values of a type have a collation, or may have fields with one.
pub(super) fn may_hold_text(data_type: DataType) -> bool {
    is_collatable(data_type) || data_type.base == BaseType::Record
}

/// Whether the order of a type's values may depend on a collation.
fn may_be_collated(data_type: DataType) -> bool {
    may_hold_text(data_type) || data_type.base == BaseType::Jsonb
}

/// Returns whether an expression is the marker call that attaches a collation to a value. The first argument of the
/// call is the value.
pub(super) fn is_marker(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Call { function, .. } if function.is(&MARKER))
}

impl Binder<'_> {
    /// `expr COLLATE name`
    pub(super) fn collate(&mut self, expr: &Expr, name: &CollationName, scope: &Scope<'_>) -> Result<Scalar> {
        let value = self.expr(expr, scope)?;
        let data_type = value.data_type();
        if !is_collatable(data_type) && !data_type.is_unknown() {
            return Err(self.place(not_collatable(data_type, &self.context.eval), name.0.pos));
        }
        if !self.in_stored() && self.context.catalog.database_oid() != 0 {
            self.look_into_schema_of(&name.0)?;
        }
        let oid = self.collation_named(name)?;
        Ok(self.with_collation(value, oid, true))
    }

    /// The OID of the collation of a name.
    pub(super) fn collation_named(&self, CollationName(name): &CollationName) -> Result<Oid> {
        let catalog = catalog_of(self.context);
        let built_in = catalog.collation_in(PG_CATALOG_OID, &name.name).filter(|_| !name.is_qualified());
        let found = match built_in.filter(|_| self.in_stored()) {
            Some(found) => found,
            None => catalog
                .require_collation(name, self.context.search_path)
                .map_err(|error| self.place(error, name.pos))?,
        };
        if found.schema != PG_CATALOG_OID {
            // The plan now depends on the user-defined types, among which collations count.
            self.context.eval.types();
        }
        Ok(found.oid)
    }

    /// Gives a value a collation.
    pub(super) fn with_collation(&mut self, value: Scalar, oid: Oid, explicit: bool) -> Scalar {
        self.has_collations = true;
        let data_type = value.data_type();
        let oid = Scalar::Literal { value: Datum::Oid(oid), data_type: DataType::OID };
        Scalar::Call {
            function: FunctionRef::builtin(&MARKER),
            args: vec![value, oid, Scalar::bool(explicit)],
            data_type,
        }
    }

    /// Records the declared collation of a column that does not belong to a table.
    pub(super) fn declare_collation(&mut self, id: ColumnId, declared: Option<Oid>) {
        if let Some(oid) = declared {
            self.has_collations = true;
            self.columns.collations.insert(id, oid);
        }
    }

    /// Whether a call of constants must wait for its collation before it is evaluated.
    pub(super) fn awaits_collation(&self, call: &Scalar) -> bool {
        self.has_collations
            && matches!(call, Scalar::Call { function, args, .. }
                if args.iter().any(|arg| may_be_collated(arg.data_type())) && function.collation_use().is_some())
    }

    /// Applies the collations in a complete query, and returns the collations of its output columns. The list is empty
    /// if every column has the collation of its type.
    pub(super) fn apply_collations(&mut self, query: &mut Query) -> Result<Vec<OutputCollation>> {
        if !self.has_collations {
            return Ok(Vec::new());
        }
        let mut pass = scalars::Pass::new(self.context, &mut self.columns);
        pass.relation(&mut query.rel);
        let outputs: Vec<Derivation> = query.output.iter().map(|output| pass.column(output.id)).collect();
        let outputs = outputs.iter().map(|derived| pass.output(derived)).collect();
        pass.finish().map(|()| outputs)
    }

    /// Applies the collations in a complete expression, and returns the collation of the result.
    pub(super) fn apply_collations_in(&mut self, scalar: &mut Scalar) -> Result<OutputCollation> {
        if !self.has_collations {
            return Ok(OutputCollation::OfType);
        }
        let mut pass = scalars::Pass::new(self.context, &mut self.columns);
        let derived = pass.scalar(scalar);
        let output = pass.output(&derived);
        pass.finish().map(|()| output)
    }

    /// Makes a value compare by its bytes, regardless of its collation.
    pub(super) fn bytewise(&mut self, value: Scalar) -> Scalar {
        if self.has_collations { self.with_collation(value, collation::C, true) } else { value }
    }
}
