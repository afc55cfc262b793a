//! Operators that this engine adds to those of DataFusion.

pub(crate) mod aggregates;
pub(crate) mod append;
pub(crate) mod duplicate_keys;
pub(crate) mod exact_sum;
pub(crate) mod flatten;
pub(crate) mod join_filters;
pub(crate) mod key_set;
pub(crate) mod scan;
pub(crate) mod streaming;
pub(crate) mod window;
