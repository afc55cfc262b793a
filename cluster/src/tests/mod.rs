//! Plans for themselves, and agents and expiry around a log service.

#![allow(clippy::disallowed_methods, reason = "tests may read the clock")]

mod agents;
mod expiry;
mod plans;
