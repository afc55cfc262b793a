//! The tests of the whole program: each starts the real binary, in processes of its own. They are one binary, because each
//! more is linked anew with every change.
//!
//! `tests/run program crash::` runs those of one file.

#![allow(clippy::disallowed_methods)]

mod harness;

mod at_rest;
mod clients;
mod cluster;
mod faults;
mod formats;
mod fuzz;
mod gateway;
mod replication;
mod sql;
mod workloads;
