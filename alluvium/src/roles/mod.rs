//! The subcommands that run a process. Each wires the libraries together.

pub mod bench;
pub mod cache;
pub mod compactor;
pub mod compute;
pub mod control;
pub mod dev;
pub mod gateway;
pub mod logstore;
pub mod pageserver;
pub mod standby;
mod trusted_time;
