//! Rewrites of the logical plan, and the proofs that permit them.

pub(crate) mod ctes;
pub(crate) mod decorrelate;
pub(crate) mod equal_values;
pub(crate) mod known_values;
pub(crate) mod lateral;
pub(crate) mod leakproof;
pub(crate) mod pushdown;
pub(crate) mod simplify;
pub(crate) mod single_row;
