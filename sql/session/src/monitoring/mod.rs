//! Activity, statistics and logging of sessions, and signals between them.

pub(crate) mod activity;
pub(crate) mod advisor;
mod fair_share;
pub(crate) mod inspection;
pub(crate) mod plan_history;
pub(crate) mod signals;
pub(crate) mod statement_log;
pub(crate) mod statement_statistics;
pub(crate) mod timing;
pub(crate) mod usage;
