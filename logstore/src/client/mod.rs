//! The clients of a log node in the same process.

pub(crate) mod local;
mod local_node;
pub(crate) mod subscription;
