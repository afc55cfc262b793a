//! System information and administration functions.

pub mod access;
pub(crate) mod administration;
pub(crate) mod advisory;
pub mod check;
pub(crate) mod hierarchy;
pub mod index_advice;
pub mod information;
pub mod ingest;
pub mod inspection;
pub mod key_ranges;
pub mod large_object;
pub(crate) mod locator;
pub(crate) mod object_address;
pub(crate) mod privileges;
pub mod progress;
pub mod replication;
pub mod service;
pub(crate) mod session;
pub mod statistics_views;
pub(crate) mod stored_extensions;
pub mod subscription_status;
pub(crate) mod tags;
pub(crate) mod trigger;
pub(crate) mod usage;
