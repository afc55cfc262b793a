//! Definitions shared by the SQL crates and compute: errors, interrupts, the limits of stack and memory, and the storage interface.
//!
//! SQL reads and writes only through [`store`]. The compute engine is its only implementation.
//! This crate has no SQL types, syntax or catalog, so a change to those does not rebuild compute.
//!
//! # Invariants
//!
//! - A statement never sees its own writes, nor those of later statements (`sql/base/src/store/statement/mod.rs`). A *hold*
//!   keeps its view readable after it has finished, for the cursors and AFTER triggers of STABLE functions.
//! - Recursion is bounded by the thread's stack, with 54001 beyond it (`sql/base/src/stack.rs`). Code that builds a
//!   tree by recursion calls `stack::check`; a loop that builds one calls `stack::room_for`. Threads that run
//!   statements have `stack::STACK_BYTES`. More than half of it lies beyond the guard, so whatever could be built can
//!   be walked and dropped at any depth.
//! - A thread that runs a statement is *supervised*: the allocator charges samples of its allocations to the session,
//!   and raises the interrupt beyond the memory limit (`sql/base/src/memory/`). So one poll serves cancels, timeouts
//!   and memory. Code whose time or memory is not linear in its input calls `supervision::poll` in its loop, and code
//!   that allocates much in one step calls `memory::reserve`. Output functions call `memory::grow`.
//! - A poll may sleep for the session's [`budget`]. Code that polls while other sessions wait for it, other than in the lock table,
//!   must be `supervision::urgent` or `supervision::unsupervised`.
//! - Work reaches another thread only through [`handoff`], which supervises it there.
//! - A statement may begin on a thread that other connections need. Code that is about to take more than a fraction of a millisecond
//!   calls `Interrupt::announce_long_work`. The waits of [`blocking`] and large allocations do so by themselves.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod blocking;
pub mod budget;
mod condition;
pub mod connection;
pub mod error;
pub mod handoff;
pub mod interrupt;
pub mod log_format;
pub mod log_writes;
pub mod meaningful_settings;
pub mod memory;
pub mod name_groups;
pub mod page_reads;
pub mod plan_options;
pub mod postgres_version;
pub mod pruning;
pub mod qualifiers;
pub mod read_mostly;
pub mod scram;
pub mod stack;
pub mod store;
pub mod striped;
pub mod supervision;
pub mod system;
pub mod testing;
pub mod text_file;
pub mod thread;
pub mod tree_counters;
pub mod usage;
mod wait;
