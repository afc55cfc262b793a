//! Branches: restores, retention, expiry and the space that they take.

pub(crate) mod expiry;
pub mod replication_slots;
pub(crate) mod restore;
pub(crate) mod restore_points;
pub(crate) mod retention;
pub(crate) mod undo;
pub mod usage;
