//! Operators that read tables, indexes, functions and lists of values.

pub(crate) mod function_scan;
pub(crate) mod index_only_scan;
pub(crate) mod index_scan;
pub(crate) mod inverted_scan;
pub(crate) mod scan;
pub(crate) mod values;
