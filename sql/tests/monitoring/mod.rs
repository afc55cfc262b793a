//! The statistics of the crate `monitoring`, without sessions.

mod plan_history;
mod relation_totals;
mod statement_statistics;
