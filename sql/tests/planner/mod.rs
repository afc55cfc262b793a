//! Plans of statements, as EXPLAIN shows them, and errors of those that cannot be planned.

// Tests may unwrap.
#![allow(clippy::unwrap_used)]

mod engine;
mod estimates;
mod golden;
mod plans;
mod proofs;
mod rewrites;
mod routines;
mod schema;
mod tpch;
mod tree_check;
