//! The work that a primary does by itself: statistics, and the upkeep of indexes.

pub(crate) mod auto_analyze;
pub(crate) mod vector_indexes;
