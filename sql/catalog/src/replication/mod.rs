//! The objects of logical replication.

pub(crate) mod publication;
pub(crate) mod subscription;
