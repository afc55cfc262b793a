//! SQL values and their types, with PostgreSQL's representations, limits and OIDs.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// Modules of this crate reach these as `crate::…`.
extern crate self as types;

use base::{error, memory, stack, supervision};

pub mod binary;
mod bits;
pub mod cast;
pub mod codec;
pub mod collation;
pub mod custom;
mod data_type;
pub mod datetime;
mod datum;
pub mod encoding;
mod enum_label;
pub mod extension;
pub mod functions;
#[cfg(test)]
pub(crate) mod golden;
pub mod hash;
pub mod hstore;
mod identity;
mod interval_fields;
pub mod json;
pub mod jsonpath;
mod lookup;
pub mod ltree;
mod money;
mod network;
pub mod numeric;
mod order;
pub mod range;
mod row_type;
mod search_key;
pub mod text;
pub mod text_search;
pub(crate) mod tid;
mod type_info;
mod value_limit;

pub use bits::BitString;
pub use data_type::{BaseType, DataType, DomainScope};
pub use datum::{Array, Datum, Interval, MAX_ROW_BYTES, Row};
pub use enum_label::EnumLabel;
pub(crate) use identity::rows_identical;
pub use interval_fields::IntervalFields;
pub use lookup::{PartitionEntry, RangeTypes, TypeLookup};
pub use network::Inet;
pub use numeric::Numeric;
pub use order::{compare_floats, without_blanks};
pub use row_type::{Record, RowType, relation_of_type, row_array_oid, row_type_oid};
pub use search_key::{Place, SearchEnd, SearchFit, keeps_order, place, search_fit};
pub use tid::{INVALID_TID, TidAliases};
pub use type_info::{Category, TYPES, TypeInfo};
