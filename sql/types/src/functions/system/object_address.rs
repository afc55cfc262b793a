//! Signatures of `pg_get_object_address` and `pg_get_acl`: the address of a named object, and the privileges at an address.

use crate::functions::framework::define::snapshot;
use crate::functions::{ScalarFunction, SnapshotFunction, SnapshotTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T};

const TEXTS: T = T::array_of(BaseType::Text);

/// The signature of `pg_get_acl`.
pub static FUNCTIONS: &[ScalarFunction] =
    &[snapshot("pg_get_acl", &[T::OID, T::OID, T::INT4], TEXTS, SnapshotFunction::PgGetAcl)];

/// The signature of `pg_get_object_address`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pg_get_object_address",
    args: &[T::TEXT, TEXTS, TEXTS],
    columns: &[("classid", T::OID), ("objid", T::OID), ("objsubid", T::INT4)],
    body: TableBody::Snapshot(SnapshotTable::PgGetObjectAddress),
}];
