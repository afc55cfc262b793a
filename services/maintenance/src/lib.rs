//! The work that a primary does by itself: automatic ANALYZE ([`AutoAnalyzer`]) and the upkeep of vector indexes ([`VectorStepper`]).
//!
//! This crate has no thread and no timer. The program calls the rounds, which work in sessions that are not in the activity table.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod auto_analyze;
mod service;
#[cfg(test)]
mod tests;
mod vector_indexes;

pub use auto_analyze::settings::AutoAnalyzeSettings;
pub use auto_analyze::{AnalyzeRound, AutoAnalyzer};
pub use service::MaintenanceService;
pub use vector_indexes::background::{Lane, StepRound, VectorStepper};
