//! Operators that read tables, indexes, functions and lists of values.

pub(crate) mod function_scan;
pub(crate) mod index_only_scan;
pub(crate) mod index_scan;
mod key_prefixes;
pub(crate) mod key_scan;
mod leaf_scan;
pub(crate) mod nearest_scan;
pub(crate) mod range_ends;
pub(crate) mod row_lookups;
pub(crate) mod row_search;
mod sample;
pub(crate) mod scan;
pub(crate) mod values;
pub(super) mod vector_scan;
