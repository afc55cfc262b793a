//! Named stores, and the functions for the ledger of `COPY … (NEW_FILES)`.

use crate::functions::framework::define::session;
use crate::functions::{ScalarFunction, SessionFunction as F, SessionTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T};

/// A named store (an object store location for COPY) as SQL knows it, without its credentials.
#[derive(Clone, Debug)]
pub struct StoreEntry {
    /// The name in `store://NAME/…`.
    pub name: String,
    /// An identifier that distinguishes the store from earlier stores of the same name.
    pub id: u64,
    /// The bucket and the prefix.
    pub url: String,
}

/// The signatures of the scalar functions for the ledger of `COPY … (NEW_FILES)`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::AlluviumForgetFile, &[T::REGCLASS, T::TEXT], T::BOOL).volatile(),
    session(F::AlluviumSkipFiles, &[T::REGCLASS, T::array_of(BaseType::Text)], T::INT8).volatile(),
];

/// The signatures of the set-returning functions for the ledger of `COPY … (NEW_FILES)`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "alluvium_loaded_files",
    args: &[T::REGCLASS],
    columns: &[
        ("file", T::TEXT),
        ("state", T::TEXT),
        ("etag", T::TEXT),
        ("bytes", T::INT8),
        ("row_count", T::INT8),
        ("read_at", T::TIMESTAMPTZ),
        ("reason", T::TEXT),
    ],
    body: TableBody::Session(SessionTable::AlluviumLoadedFiles),
}];
