//! The admin API over HTTP: the status of every tier, health, metrics, operations on the cluster, and the console.
//! It is on no query's path; when it is gone, everything else goes on.
//!
//! It knows the tiers only by [`StatusSource`] and [`console::Backend`], which the process that runs them implements.
//!
//! # Invariants
//!
//! - The cluster is changed only through `alluvium_cluster::Computes`. This crate has no durable state of its own.
//! - An address belongs to one instance of one branch: the role routes answer 200 only for the one that is asked for.
//! - An API token cannot read rows. Statements are shown without literals, and the SQL editor logs in with a role's
//!   password.
//! - The console builds elements from text nodes only, and its content security policy forbids markup and script from
//!   text.
//! - Query insights sample sessions from another thread. A statement only stores its wait event, in one byte.

pub mod admin;
pub mod api;
pub mod console;
pub mod metrics;
pub mod status;

pub use api::router;
pub use status::{ClusterStatus, StatusSource};
