//! The transport of forwarded queries. `sql/session/src/runner/forwarding/mod.rs` decides which queries are forwarded.

pub(crate) mod pool;
pub(crate) mod serve;
