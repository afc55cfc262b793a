//! The work that a primary does by itself: automatic ANALYZE ([`AutoAnalyzer`]), the upkeep of vector indexes ([`VectorStepper`]),
//! and the builds of missing order indexes of primary keys ([`OrderIndexBuilder`]).
//!
//! This crate has no thread and no timer. The program calls the rounds, which work in sessions that are not in the activity table.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod auto_analyze;
mod order_indexes;
mod service;
#[cfg(test)]
mod tests;
mod vector_indexes;

pub use auto_analyze::settings::AutoAnalyzeSettings;
pub use auto_analyze::{AnalyzeRound, AutoAnalyzer};
pub use order_indexes::OrderIndexBuilder;
pub use service::MaintenanceService;
pub use vector_indexes::background::{Lane, StepRound, VectorStepper};
