//! Relations, and the objects and properties that belong to them.

pub mod analyses;
pub mod extended_statistics;
pub(crate) mod inheritance;
pub(crate) mod operator_class;
pub(crate) mod out_of_line;
pub mod progress;
pub(crate) mod relation;
pub mod sequence;
pub(crate) mod statistics;
pub(crate) mod temporary;
pub(crate) mod trigger;
pub(crate) mod tuning;
pub mod updatable;
