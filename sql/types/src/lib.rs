//! SQL values and their types, with PostgreSQL's representations, limits and OIDs.
//!
//! # Invariants
//!
//! - A value does not carry its type, except a row value, which has the names and types of its columns
//!   (`sql/types/src/data_type/row_type.rs`). A function that accepts any type is given the declared types of its arguments
//!   (`functions::Body::Typed`).
//! - User-defined types are read, written and named through the `TypeLookup` of an explicit `ValueContext`.
//! - A body in this crate gets only a `ValueContext`, which has no way to the role or the session. Any other function has just its
//!   signature and a tag here. Whether a call may be folded, stored, run by columns or forwarded follows from that and from its
//!   volatility (`sql/types/src/functions/framework/reach.rs`).
//! - A base type without a variant of `Datum` is one table of operations over its stored bytes
//!   (`sql/types/src/extension/`).
//! - An enum value is stored as its label's position, which never changes. Adding or renaming a label touches no row
//!   (`sql/types/src/scalars/enum_label.rs`).
//! - A composite value is stored by attribute number, with their count, so adding or dropping an attribute rewrites
//!   nothing (`sql/types/src/codec/shape.rs`). In memory it has only the attributes that are not dropped. `DataType`
//!   names the outermost domain and the base type; the catalog has those between.
//! - A bound call holds a `FunctionRef`: a built-in function or a shared `Routine`. Code that treats a function
//!   specially matches on its `Intrinsic` tag, never on its name; only built-in functions have tags. The binder still
//!   recognizes plain window functions, ordered-set aggregates, named arguments and `json_*_record` by name.
//! - Caches and common subexpressions compare values by identity, not by equality: `1.0` is not `1.00`
//!   (`sql/types/src/value/identity.rs`).
//! - A value has a bounded size and depth, with shared parts counted each time (`sql/types/src/value/limit.rs`).
//!   `FunctionRef::call`, casts, constructors and aggregates check their results, so comparing, hashing and encoding
//!   need no checks.
//! - Code that makes a value for each field or element collects them in `Parts`, which adds up their sizes and polls
//!   (`sql/types/src/value/parts.rs`). Input functions and casts also poll after each large value, so no loop over them
//!   can outrun the interrupt.
//! - Text is UTF-8, and a `Datum` orders it by its bytes. Another collation is an ICU4X sort key that carries its text
//!   (`sql/types/src/collation/`). Single-byte client encodings are converted on input and output
//!   (`sql/types/src/text/encoding/mod.rs`).
//! - A cast has one volatility (`sql/types/src/cast/volatility.rs`), which folding, inlining and the checks of index
//!   expressions share.
//! - **Absent:** the catalog and the syntax tree.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod binary;
pub mod cast;
pub mod codec;
pub mod collation;
pub mod data_type;
pub mod datetime;
pub mod extension;
pub mod functions;
pub mod geometry;
#[cfg(test)]
pub(crate) mod golden;
pub mod json;
pub mod jsonpath;
pub mod numeric;
pub mod range;
pub mod required;
pub mod scalars;
pub mod text;
pub mod text_search;
pub mod value;
pub mod xml;

pub use data_type::info::{Category, TYPES, TypeInfo};
pub use data_type::lookup::{PartitionEntry, RangeTypes, TypeLookup};
pub use data_type::row_type::{Record, RowType, relation_of_type, row_array_oid, row_type_oid};
pub use data_type::{BaseType, DataType, DomainScope};
pub use datetime::interval_fields::IntervalFields;
pub use numeric::Numeric;
pub use scalars::bits::BitString;
pub use scalars::enum_label::EnumLabel;
pub use scalars::network::Inet;
pub use scalars::tid::{
    INVALID_TID, KeySecret, SharedTidAliases, TidAliases, TidScheme, require_resolved_tid, row_key_of_tid,
    row_keys_between_tids, tid_of_row, tid_with_revision,
};
pub use value::borrowed::{ValueKind, ValueRef};
pub use value::datum::{Array, Datum, Interval, MAX_ROW_BYTES, Row};
pub(crate) use value::identity::rows_identical;
pub use value::limit::check_wide_row;
pub use value::order::{compare_floats, without_blanks};
pub use value::parts::Parts;
pub use value::search_key::{Place, SearchEnd, SearchFit, place, search_fit};
pub use value::set::ValueSet;
pub use value::string::{SqlString, StringBuffers};
