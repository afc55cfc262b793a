//! The threads and tasks that work on a whole engine. A compute starts those that its role needs, and stops them at its shutdown.

pub(crate) mod follower;
pub(crate) mod lag_watch;
pub(crate) mod log_end;
pub(crate) mod metrics;
mod packer;
pub(crate) mod publisher;
pub(crate) mod reclaimer;
pub(crate) mod reporting;
