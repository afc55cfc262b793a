//! The signature of `alluvium_key_ranges`, which divides a table among parallel readers.

use crate::functions::{SnapshotTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T};

/// The signature of `alluvium_key_ranges`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "alluvium_key_ranges",
    args: &[T::REGCLASS, T::INT4],
    columns: &[
        ("part", T::INT4),
        ("lower_bound", T::array_of(BaseType::Text)),
        ("upper_bound", T::array_of(BaseType::Text)),
        ("predicate", T::TEXT),
    ],
    body: TableBody::Snapshot(SnapshotTable::AlluviumKeyRanges),
}];
