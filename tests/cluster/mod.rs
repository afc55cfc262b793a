//! Clusters of processes, and their operation.

pub(crate) mod admin_ports;
pub(crate) mod advisor;
pub(crate) mod backpressure;
pub(crate) mod branch_effects;
pub(crate) mod branch_limits;
pub(crate) mod branch_urls;
pub(crate) mod branches;
pub(crate) mod chart;
pub(crate) mod compactors;
pub(crate) mod compose;
pub(crate) mod ctl;
pub(crate) mod current_reads;
pub(crate) mod encryption;
pub(crate) mod forwarding;
pub(crate) mod log_archive;
pub(crate) mod log_cluster;
pub(crate) mod masked_branches;
pub(crate) mod pool;
pub(crate) mod processes;
pub(crate) mod replicas;
pub(crate) mod restore;
pub(crate) mod s3;
pub(crate) mod server_log;
pub(crate) mod tiers;
pub(crate) mod upgrade;
pub(crate) mod vectors;
