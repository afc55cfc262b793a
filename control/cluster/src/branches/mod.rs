//! Branches: restores, retention, expiry, deletions that can be undone, and the space that they take.

pub mod allowance;
pub mod deleted;
pub mod effects;
pub(crate) mod expiry;
pub(crate) mod in_doubt;
pub(crate) mod leases;
mod limits;
pub mod policy;
pub mod replication_slots;
pub(crate) mod restore;
pub(crate) mod restore_points;
pub(crate) mod restored;
pub(crate) mod undo;
pub mod usage;
