//! Spelling of identities in stored definitions. It is part of the catalog's format.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::Print;
use alluvium_syntax::ast::{Call, Expr, ExprKind, Ident, Literal, QualifiedName, TypeName};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, EnumLabel, text};

use crate::Oid;

/// The relation OID in a column's identity that means the definition's own table.
pub const OWN_TABLE: Oid = 0;

/// The function that marks the OIDs of enum labels.
pub(super) const LABEL: &str = "#label";

fn number(name: &str) -> Option<u32> {
    name.strip_prefix('#')?.parse().ok()
}

/// The identity of a relation.
pub fn relation(oid: Oid) -> QualifiedName {
    QualifiedName::new(Some("#"), oid.to_string())
}

/// The inverse of [`relation`].
pub fn relation_of(name: &QualifiedName) -> Option<Oid> {
    if name.qualifiers == ["#"] { name.name.parse().ok() } else { None }
}

/// The identity of a user-defined function or operator. It stands in the place of the schema.
pub fn routine(oid: Oid) -> String {
    format!("#{oid}")
}

/// The inverse of [`routine`].
pub fn routine_of(schema: &str) -> Option<Oid> {
    number(schema)
}

/// The identity of the column at a position.
pub fn column(relation: Oid, position: usize) -> Ident {
    Ident::new(format!("#{relation}.{}", position + 1))
}

/// The inverse of [`column()`].
pub fn column_of(name: &str) -> Option<(Oid, usize)> {
    let (relation, attribute) = name.split_once('.')?;
    Some((number(relation)?, attribute.parse::<usize>().ok()?.checked_sub(1)?))
}

/// The alias of an entry of FROM that is called after its relation.
pub fn entry(number: usize) -> String {
    format!("#{number}")
}

/// Whether an alias was made by [`entry`].
pub fn is_entry(alias: &str) -> bool {
    number(alias).is_some()
}

/// The name of a type without its modifier: an identity for one that is not built in.
pub fn type_name(data_type: DataType) -> TypeName {
    let mut name = TypeName::new(match data_type.custom {
        0 => QualifiedName::new(Some("pg_catalog"), data_type.base.info().name),
        custom => QualifiedName::new(None, format!("#{custom}")),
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

/// The OID in the identity of a type.
pub fn type_of(name: &QualifiedName) -> Option<Oid> {
    number(&name.name).filter(|_| name.qualifiers.is_empty())
}

/// The stored form of a constant of an enum, or of an array of one, without its cast.
pub fn labels(value: &str, is_array: bool, labels: &[EnumLabel]) -> Result<Expr> {
    let oid = |name: &str| labels.iter().find(|label| label.name == name).map(|label| label.oid.to_string());
    let oids = Literal::String(translate(value, is_array, &oid)?);
    Ok(ExprKind::Call(Box::new(Call::new(QualifiedName::new(None, LABEL), vec![oids.into()]))).into())
}

/// The OIDs in an expression that [`labels`] made.
pub fn label_oids(expr: &Expr) -> Option<&str> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    match call.args.first()?.value.as_literal()? {
        Literal::String(oids) if call.name.0.name == LABEL => Some(oids),
        _ => None,
    }
}

/// The constant that [`label_oids`] stand for now.
pub fn label_names(oids: &str, is_array: bool, labels: &[EnumLabel]) -> Result<String> {
    let name = |oid: &str| labels.iter().find(|label| oid.parse() == Ok(label.oid)).map(|label| label.name.clone());
    translate(oids, is_array, &name)
}

/// Replaces a value, or each element of an array.
fn translate(value: &str, is_array: bool, replacement: &dyn Fn(&str) -> Option<String>) -> Result<String> {
    let replace = |old: &str| replacement(old).ok_or_else(|| SqlError::internal(format!("no enum label for {old}")));
    if !is_array {
        return replace(value);
    }
    let (texts, eval) = (DataType::TEXT.to_array(), EvalContext::detached());
    let mut value = text::parse(value, texts, &eval)?;
    if let Datum::Array(array) = &mut value {
        for element in &mut Arc::make_mut(array).elements {
            if let Datum::Text(old) = element {
                *old = replace(old)?.into();
            }
        }
    }
    text::to_string(&value, texts, &eval)
}

/// The type whose text is stored for a constant of this one: `oid` for the types that name objects.
pub fn stored_type(data_type: DataType) -> DataType {
    let names_objects = data_type.base.info().name.starts_with("reg");
    if names_objects { DataType { array: data_type.array, ..DataType::OID } } else { data_type.bare() }
}

/// The schema of an extension's function that has a namesake in `pg_catalog`.
pub const EXTENSION_SCHEMA: &str = "#extension";

/// The schema that marks an operator of an extension.
pub fn extension(name: &str) -> String {
    format!("{EXTENSION_SCHEMA} {name}")
}

/// The inverse of [`extension()`].
pub fn extension_of(schema: &str) -> Option<&str> {
    schema.strip_prefix(EXTENSION_SCHEMA)?.strip_prefix(' ')
}
