//! Operators that write or lock rows.

mod arbiters;
pub(crate) mod delete;
pub(crate) mod insert;
pub(crate) mod lock_rows;
pub(crate) mod merge;
pub(crate) mod modify;
mod recheck;
pub(crate) mod update;
