//! The constants of stored definitions.
//!
//! A string is read, and checked against its domains, once: when the definition is made. The value is then stored as a table would store
//! it. So loading it needs the layout of its type and nothing else, and a renamed label or a new attribute does not change it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::TypedValue;
use alluvium_types::codec::{decode_shaped, encode_shaped};
use alluvium_types::data_type::custom::element_of_array;
use alluvium_types::{BaseType, DataType, Datum};

use super::Dependency;
use crate::{Catalog, FIRST_USER_OID};

/// The stored form of a value. `None` for the pseudo-types `void` and `cstring`, which have none.
pub fn store(value: &Datum, data_type: DataType, catalog: &Catalog) -> Result<Option<TypedValue>> {
    if value.is_null() || data_type.base == BaseType::Cstring {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    encode_shaped(value, catalog.shape(data_type)?.as_ref(), &mut bytes);
    Ok(Some(TypedValue { type_oid: data_type.oid(), bytes: bytes.into() }))
}

/// Decodes a constant that [`store`] has encoded, and returns its value and type.
pub fn load(stored: &TypedValue, catalog: &Catalog) -> Result<(Datum, DataType)> {
    let oid = stored.type_oid;
    let missing = || SqlError::internal(format!("a stored definition has a value of type {oid}, which does not exist"));
    let data_type = catalog.type_of_oid(oid).ok_or_else(missing)?;
    Ok((decode_shaped(data_type, catalog.shape(data_type)?.as_ref(), &stored.bytes)?, data_type))
}

/// Returns the objects that a constant names, and the types whose attributes it has. Fails with 0A000 for a role, which
/// is not an object of one database.
pub(super) fn dependencies(stored: &TypedValue, catalog: &Catalog) -> Result<Vec<Dependency>> {
    let (value, data_type) = load(stored, catalog)?;
    if data_type.base == BaseType::Regrole && !data_type.array {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "constant of the type regrole cannot be used here"));
    }
    let items = match &value {
        Datum::Array(array) => array.elements.as_slice(),
        single => std::slice::from_ref(single),
    };
    if data_type.base == BaseType::Record && !items.is_empty() {
        return Ok(catalog.objects_in([data_type]).into_iter().map(Dependency::Values).collect());
    }
    let named = |item: &Datum| match (item, data_type.base) {
        // The schema `public` has the OID of a built-in object, but it can be dropped.
        (Datum::Oid(oid), BaseType::Regnamespace) => catalog.schema(*oid).map(|_| Dependency::Schema(*oid)),
        (Datum::Oid(..FIRST_USER_OID), _) => None,
        (Datum::Oid(oid), BaseType::Regoper | BaseType::Regoperator) => {
            catalog.operator(*oid).map(|_| Dependency::Operator(*oid))
        }
        (Datum::Oid(oid), BaseType::Regconfig | BaseType::Regdictionary) => Some(Dependency::TextSearch(*oid)),
        (Datum::Oid(oid), BaseType::Regclass) => Some(Dependency::Regclass(*oid)),
        (Datum::Oid(oid), BaseType::Regproc | BaseType::Regprocedure) => Some(Dependency::Function(*oid)),
        (Datum::Oid(oid), BaseType::Regtype) => Some(Dependency::Type(element_of_array(*oid).unwrap_or(*oid))),
        _ => None,
    };
    Ok(items.iter().filter_map(named).collect())
}
