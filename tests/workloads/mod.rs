//! Standard workloads and large loads.

pub(crate) mod copies;
pub(crate) mod large_load;
pub(crate) mod long_reader;
pub(crate) mod pgbench;
pub(crate) mod record;
pub(crate) mod round_trips;
pub(crate) mod scale;
pub(crate) mod tpcc;
pub(crate) mod tpch;
