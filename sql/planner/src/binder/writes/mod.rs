//! Binding of INSERT, UPDATE, DELETE and MERGE.

pub(crate) mod conflict;
pub(crate) mod dml;
pub(crate) mod insert;
pub(crate) mod merge;
pub(crate) mod part;
pub(crate) mod returning;
pub(crate) mod trigger;
pub(crate) mod write_target;
