//! The SQL engine under one name, for the crates above it and for the tests in `sql/tests`.
//!
//! Data flows one way: text → [`syntax`] → [`binder`] → [`planner`] → [`plan`](mod@plan) → [`executor`] → [`store`].
//! Each layer is a crate in this directory. None opens a socket or knows of logs and page servers.

pub use base::{error, interrupt, memory, plan_options, priority, scram, stack, store, supervision, testing};
pub use executor::{copy, engine, table};
pub use planner::{binder, plan};
pub use types::functions;
pub use {catalog, ddl, executor, planner, session, syntax, types};
