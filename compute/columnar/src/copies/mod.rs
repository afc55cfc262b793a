//! Columnar copies of tables: their segments, their upkeep, and where they are kept.

pub(crate) mod cache;
pub(crate) mod changed;
pub(crate) mod copy;
pub(crate) mod layout;
pub(crate) mod masked;
pub(crate) mod segment;
pub(crate) mod stored;
pub(crate) mod tables;
