//! The logical plan: relational operators and scalar expressions, as the binder produces them.

pub(crate) mod check;
pub(crate) mod column_set;
mod cost;
pub mod rel;
pub(crate) mod same;
pub mod scalar;
