//! Logical replication in sessions.

pub(crate) mod apply;
pub(crate) mod imports;
pub(crate) mod origins;
pub(crate) mod send;
pub(crate) mod subscriptions;
