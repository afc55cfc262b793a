//! SQL: types and functions, catalog, binder, planner and the row engine.
//!
//! Data flows one way: text → [`parser`] → [`binder`] → [`planner`] → [`plan`] → [`executor`] → [`store`].
//! Nothing here opens a socket or knows of logs and page servers.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod binder;
pub mod catalog;
pub mod copy;
pub mod engine;
mod entry_sorter;
pub mod executor;
pub mod functions;
pub mod parser;
pub mod plan;
pub mod planner;
pub mod scram;
pub mod session;
mod shared_map;
pub mod table;
pub mod types;

pub use base::{error, interrupt, priority, stack, store, testing};
