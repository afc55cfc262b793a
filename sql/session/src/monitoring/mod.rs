//! The activity and the statistics that the sessions of a server report. These types hold no reference to a session.

pub(crate) mod activity;
pub(crate) mod copies;
pub(crate) mod fair_share;
pub(crate) mod locks;
pub(crate) mod plan_history;
pub(crate) mod statement_statistics;
pub(crate) mod usage;
