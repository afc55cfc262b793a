//! `pg_type_is_visible` and its kin, for the kinds of objects that a built-in extension can put into any schema.

use alluvium_types::DataType;
use alluvium_types::functions::{FunctionRef, SessionFunction as F};

use crate::system::{ListedClass, builtin_operator, extension_function, function_noun_and_name};
use crate::{Catalog, Oid, class};

/// Returns whether the search path finds an object by its unqualified name, or `None` if the object does not exist. The caller
/// checks that a type exists.
pub(super) fn is_visible(catalog: &Catalog, asked: F, oid: Oid, path: &[String]) -> Option<bool> {
    let extension = match asked {
        F::PgTypeIsVisible => match DataType::from_oid(oid) {
            // An earlier schema has a type of the same name.
            Some(found) if !catalog.has_builtin_type(None, found, path) => return Some(false),
            Some(found) => found.extension(),
            None => return Some(catalog.is_type_visible(oid, path)),
        },
        F::PgFunctionIsVisible => match catalog.function(oid) {
            Some(found) => return Some(catalog.is_function_visible(found, path)),
            None => function_noun_and_name(oid).map(|_| extension_function(oid).map(|(.., extension)| extension))?,
        },
        F::PgOperatorIsVisible => match catalog.operator(oid) {
            Some(found) => return Some(catalog.is_operator_visible(found, path)),
            None => FunctionRef::builtin(builtin_operator(oid)?).extension(),
        },
        F::PgOpclassIsVisible => ListedClass::find(class::OPERATOR_CLASS, oid)?.1.extension,
        _ => ListedClass::find(class::OPERATOR_FAMILY, oid)?.1.extension,
    };
    Some(extension.is_none_or(|name| catalog.extension_qualifier(name, path).is_none()))
}
