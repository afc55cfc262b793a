//! Definitions shared by the SQL crates and compute: errors, interrupts, the limits of stack and memory, and the storage interface.
//!
//! SQL reads and writes only through [`store`]. Compute implements it, and so does [`testing`], in memory.
//! This crate has no SQL types, syntax or catalog, so a change to those does not rebuild compute.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod catalog_history;
mod condition;
pub mod error;
pub mod interrupt;
pub mod memory;
pub mod page_reads;
pub mod priority;
pub mod pruning;
pub mod scram;
pub mod stack;
pub mod store;
pub mod supervision;
pub mod testing;
mod wait;
