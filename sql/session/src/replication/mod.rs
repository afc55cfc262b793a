//! Logical replication in sessions.

pub(crate) mod apply;
pub(crate) mod send;
pub(crate) mod subscriptions;
