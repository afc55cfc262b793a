//! The identities of relations, columns, entries of FROM and types in stored definitions.

use alluvium_syntax::Print;
use alluvium_syntax::ast::{Ident, Identity, QualifiedName, TypeName};
use alluvium_types::DataType;

use crate::Oid;

/// The placeholder relation OID by which a stored column reference refers to the table that the definition belongs to.
pub const OWN_TABLE: Oid = 0;

/// A reference to the relation, type or collation with an OID.
pub fn object(oid: Oid) -> QualifiedName {
    Ident::of(Identity::Object(oid)).into()
}

/// Makes the name of a function or an operator mean a user-defined one. The name stays for messages, and is not looked up.
pub fn set_routine(name: &mut QualifiedName, oid: Oid) {
    name.qualifiers.clear();
    name.identity = Some(Box::new(Identity::Object(oid)));
}

/// Makes the name of a built-in function, operator or type mean that of an extension.
pub fn set_extension(name: &mut QualifiedName, extension: &str) {
    name.identity = Some(Box::new(Identity::Extension(extension.to_owned())));
}

/// A reference to the column at a position.
pub fn column(relation: Oid, position: usize) -> Ident {
    Ident::of(Identity::Column { relation, position })
}

/// Returns the relation and the position in a column reference made by [`column()`].
pub fn column_of(name: &Ident) -> Option<(Oid, usize)> {
    match name.identity.as_deref() {
        Some(Identity::Column { relation, position }) => Some((*relation, *position)),
        _ => None,
    }
}

/// A reference to a constraint of a table.
pub fn constraint(table: Oid, oid: Oid) -> Ident {
    Ident::of(Identity::Constraint { table, oid })
}

/// Returns the OIDs of the table and the constraint in a reference made by [`constraint`].
pub(super) fn constraint_of(name: &Ident) -> Option<(Oid, Oid)> {
    match name.identity.as_deref() {
        Some(Identity::Constraint { table, oid }) => Some((*table, *oid)),
        _ => None,
    }
}

/// The position of a field of an anonymous row, if its name does not identify it.
pub fn field_of(name: &Ident) -> Option<usize> {
    match name.identity.as_deref() {
        Some(Identity::Field(position)) => Some(*position),
        _ => None,
    }
}

/// Returns the alias for a FROM item that takes its name from its relation.
pub fn entry(number: usize) -> Ident {
    Ident::of(Identity::Entry(number))
}

/// Returns the number of the FROM item that an alias made by [`entry`] refers to.
pub(super) fn entry_of(identity: Option<&Identity>) -> Option<usize> {
    match identity {
        Some(Identity::Entry(number)) => Some(*number),
        _ => None,
    }
}

/// Returns a reference to a type, without its modifier. A type that is not built in is referred to by OID.
pub fn type_name(data_type: DataType) -> TypeName {
    let mut name = TypeName::new(match data_type.custom {
        0 => QualifiedName::new(Some("pg_catalog"), data_type.base.info().name),
        custom => object(custom),
    });
    unqualify(&mut name);
    name.array_bounds.extend((data_type.array && !data_type.is_domain()).then_some(None));
    name
}

/// Removes the schema of a built-in type, unless that selects a spelling with keywords, or a user-defined type could hide it.
pub fn unqualify(name: &mut TypeName) {
    if super::Dependency::of_type_name(&name.name.name).is_none() && name.to_sql().starts_with("pg_catalog.") {
        name.name.qualifiers.clear();
    }
}
