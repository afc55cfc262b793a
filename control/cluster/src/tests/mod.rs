//! Tests of slot assignment, agents, expiry and the sizing of memory.

#![allow(clippy::disallowed_methods, reason = "tests may read the clock")]

mod agents;
mod clocks;
mod deleted;
mod expiry;
mod key_hosts;
mod memory;
mod plans;
mod world;
