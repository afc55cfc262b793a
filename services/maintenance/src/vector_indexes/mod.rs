//! The upkeep of vector indexes on a primary: the steps that move pending rows into their cells (`sql/ddl/src/indexes/vector_steps.rs`).
//!
//! | steps run | in |
//! |---|---|
//! | in the background, soon after any write | [`background`] |
//! | by a writer after its commit, while too many rows are pending | [`writers`] |
//! | by VACUUM | the DDL of that statement |
//!
//! The first two use a [session of their own](step_session), so no role or setting of a client reaches the functions of an index.

pub(crate) mod background;
pub(crate) mod recall;
pub(crate) mod step_session;
#[cfg(test)]
mod tests;
pub(crate) mod writers;
