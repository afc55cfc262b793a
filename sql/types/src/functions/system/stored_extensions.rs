//! Signatures of the functions for extensions whose files are stored in the database.

use crate::functions::framework::define::session;
use crate::functions::{ScalarFunction, SessionFunction as F, TableBody, TableFunction};
use crate::{DataType as T, Datum};

/// The functions that manage files, and the function by which a script marks its configuration tables.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::AlluviumStoreExtensionFile, &[T::TEXT, T::TEXT], T::VOID).volatile(),
    session(F::AlluviumReadExtensionFile, &[T::TEXT], T::TEXT).volatile(),
    session(F::AlluviumRemoveExtensionFile, &[T::TEXT], T::BOOL).volatile(),
    session(F::PgExtensionConfigDump, &[T::REGCLASS, T::TEXT], T::VOID).volatile(),
];

/// The function `pg_extension_update_paths`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pg_extension_update_paths",
    args: &[T::NAME],
    columns: &[("source", T::TEXT), ("target", T::TEXT), ("path", T::TEXT)],
    body: TableBody::Plain(|context, args| match (context.types(), &args[0]) {
        (Some(catalog), Datum::Text(name)) => catalog.extension_update_paths(name),
        _ => Ok(Box::new(std::iter::empty())),
    }),
}];
