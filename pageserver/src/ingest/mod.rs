//! Ingest: the way of a shard's records from the log into its buffers.

pub(crate) mod buffer;
pub(crate) mod buffer_budget;
pub(crate) mod decode;
pub(crate) mod spill;
pub mod stream_filter;
pub(crate) mod stream_lengths;
