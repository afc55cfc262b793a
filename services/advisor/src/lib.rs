//! The index advisor, and the hypothetical indexes of `hypopg`.
//!
//! ```text
//! samples ─► workload ─► queries ─► choice ─► alluvium_missing_indexes
//!              │            └─────► verify    (on a branch)
//!              └─► unneeded ──────────────► alluvium_unneeded_indexes
//! ```
//!
//! # Invariants
//!
//! - A sample holds values of its statement. SQL shows it, and advice that follows from it, only to a role that may see the statement.
//!   Only superusers see the values.
//! - A recorded statement is bound, planned and replayed only as its own role, with its own settings.
//! - The advisor runs a statement, or any code of a role, only in [`Advisor::verify`].

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod choice;
mod hypothetical;
mod queries;
mod samples;
mod service;
#[cfg(test)]
mod tests;
mod unneeded;
mod verify;
mod views;
mod workload;

pub use choice::{Advice, HelpedStatement, MissingIndex};
pub use samples::sample_bytes;
pub use service::AdvisorService;
pub use unneeded::UnneededIndex;
pub use verify::{Advisor, Measurement, SkipReason, Verification, VerifiedStatement};
pub use workload::{Workload, workload};
