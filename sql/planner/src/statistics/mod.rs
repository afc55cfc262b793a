//! Estimates of row counts and selectivities.

pub(crate) mod correlation;
pub(crate) mod derived;
pub(crate) mod estimate;
pub(crate) mod function_rows;
pub(crate) mod histogram;
pub(crate) mod known_values;
pub(crate) mod late_bounds;
mod matching;
mod range;
mod selectivity;
mod sets;
pub(crate) mod value_classes;
mod variable;
