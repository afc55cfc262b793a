//! The admin API over HTTP: the status of every tier, health, metrics, operations on the cluster, and the console.
//! It is on no query's path; when it is gone, everything else goes on.
//!
//! It knows the tiers only by [`StatusSource`] and [`console::Backend`], which the process that runs them implements.

pub mod admin;
pub mod api;
mod balancer;
pub mod console;
pub mod metrics;
pub mod status;

pub use api::router;
pub use status::{ClusterStatus, StatusSource};
