//! Functions of arrays and ranges, and assignment to parts of values.

pub mod array;
pub(crate) mod array_order;
pub mod assign;
pub(crate) mod range;
