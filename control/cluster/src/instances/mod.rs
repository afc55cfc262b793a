//! Instances: their records, the assignment of computes to their slots, and operations on them.

pub mod agent;
pub(crate) mod computes;
pub mod operation;
pub mod plan;
pub mod presence;
pub mod record;
pub(crate) mod role;
pub mod scaling;
pub(crate) mod view;
