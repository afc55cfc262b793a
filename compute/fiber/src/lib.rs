//! A scheduler of statements on *fibers*: stacks that take turns on a bounded number of threads, the *carriers*.
//!
//! ```text
//! connection's task ──Pool::run──► carrier ──resume──► fiber ── waits, or its time slice ends ──┐
//!         ▲                         │   ▲                                                       │
//!         └───────── result ────────┘   └──────────────── next in the run queue ────────────────┘
//! ```
//!
//! A statement that waits for a lock in a routine or a trigger keeps its stack, and its carrier runs other statements.
//! [`alluvium_base::fiber`] has the waits, and the rules for the code that runs here.
//!
//! # Invariants
//!
//! - A fiber stays on its carrier. Compiled code may keep the address of a thread-local variable across any call, so a stack
//!   cannot move to another thread safely.
//! - A fiber that can continue gets its turn, whatever the others of its carrier do. All waits suspend, and a fiber that computes is
//!   preempted at the next poll of its interrupt (`compute/fiber/src/run_queue.rs`).
//! - Statements that compute or read get a carrier each, up to the limit. Those that wait for locks cause no more carriers than
//!   there are cores (`compute/fiber/src/pool.rs`).
//! - A long step without a poll delays only fibers that have started. New ones move on, and its carrier no longer counts for the limit.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod carrier;
mod pool;
mod run_queue;
mod ticker;

#[cfg(test)]
mod tests;

pub use pool::{Pool, PoolConfig, Priority};
