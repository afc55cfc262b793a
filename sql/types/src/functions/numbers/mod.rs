//! Functions of numbers.

pub(crate) mod format_number;
pub(crate) mod math;
pub(crate) mod money;
pub(crate) mod random;
mod roman;
pub(crate) mod series;
