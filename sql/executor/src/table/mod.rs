//! Table storage: the encoding of rows and index entries as keys and values of trees, and their insertion, update and
//! deletion.
//!
//! ```text
//! table tree   key   = primary key columns (ASC NULLS LAST), or the row id, 8 bytes big endian, or a dropped primary key
//!              value = all columns, dropped ones as NULL, then the version; long values may be apart, see [`out_of_line`]
//! index tree   key   = indexed columns, then the row's key (left out in a unique index without NULLs)
//!              value = the row's key in a unique index's entries without NULL, else empty; with INCLUDE, see [`included`]
//!              a key that is too long for the tree is abbreviated, see [`long_key`]
//!              a partial index has entries only for rows that meet its condition
//!              an index whose expressions can change their result also lists the entries of each row, see `index/back_reference.rs`
//!              the entries of a vector index do not follow from single rows, see [`vector`]
//! ```
//!
//! Rules that DML, COPY and DDL rely on:
//! - A transaction claims a unique key before it gives the key to a row, and locks the key before it removes its entry. The claim
//!   makes two inserters of one value wait for each other (`sql/base/src/store/row_locks.rs`).
//! - The newest state of a claimed key decides uniqueness, not the snapshot: a committed duplicate that the
//!   snapshot cannot see is a duplicate all the same.
//! - Trees made by this transaction are visible to no other: no locks are taken in them.

mod access;
mod batch;
mod built_in_calls;
mod check;
mod codec;
mod computed;
mod constraint;
mod deferred;
mod domain;
mod exclusion;
mod foreign_key;
mod included;
mod index;
mod key_order;
mod loader;
mod long_key;
mod out_of_line;
mod row_id;
mod stored_column;
mod tid;
mod unchecked_keys;
mod vector;
mod write_context;

#[cfg(test)]
mod tests;

pub(crate) use access::AwaitedKey;
pub use access::{Located, ReplacedRow, TableAccess, UniqueKey, Written, WrittenKey};
pub use batch::RowBatch;
pub(crate) use built_in_calls::BuiltInCalls;
pub use check::check_table;
pub(crate) use codec::version_of;
pub use codec::{ColumnDecoder, RowCodec, decode_columns};
pub use computed::require_immutable;
pub use constraint::{
    check_not_null, check_violation, format_row_values, no_partition, partition_violation, row_check_violation,
};
pub(crate) use deferred::Reference;
pub use domain::{check_domain, check_domain_by_oid};
pub use exclusion::Exclusion;
pub use foreign_key::{ForeignKeyAccess, KeyPlace, PeriodReference, Wanted};
pub(crate) use foreign_key::{RecentEntry, RecentKeys};
pub(crate) use included::take_field;
pub(crate) use index::IndexCursor;
pub use index::{Entry, IndexAccess};
pub(crate) use key_order::scan_in_key_order;
pub use loader::{LoadFailure, TableLoader};
pub use long_key::RunContext;
pub(crate) use long_key::{full_row_key, stored_key};
pub use out_of_line::{LoadingOutOfLine, OutOfLineLoader, OutOfLineSink, OutOfLineValues};
pub use row_id::RowIds;
pub(crate) use stored_column::{ScanColumns, StoredColumn};
pub(crate) use tid::keys_between_tids;
pub use tid::{key_of_tid, tid_of_stored_row};
pub use unchecked_keys::UncheckedKeys;
pub(crate) use vector::elements_of;
pub use vector::{OweVectorStep, VectorBuilder};
pub use write_context::WriteContext;
