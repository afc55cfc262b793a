//! Tests of slot assignment, agents and expiry.

#![allow(clippy::disallowed_methods, reason = "tests may read the clock")]

mod agents;
mod expiry;
mod plans;
