//! The system views of logical replication.

pub(super) mod definitions;
pub(super) mod slots;
pub(super) mod stores;
pub(super) mod subscriptions;
