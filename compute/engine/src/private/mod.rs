//! Data that stays outside the pages: uncommitted writes, temporary trees, and the record of rows whose keys have changed.
//!
//! All of it is kept in memory up to a budget, and in sorted runs on local disk beyond that. None of it survives the compute.

pub(crate) mod moved_rows;
pub(crate) mod overlay;
mod runs;
pub(crate) mod spilling;
pub(crate) mod temporary;
