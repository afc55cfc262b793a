//! Standard workloads for any server that speaks Postgres' protocol: they load their data, run, and check what is left.

pub mod benchmark;
pub mod ch;
pub mod connection;
pub mod driver;
pub mod latency;
pub mod queries;
pub mod report;
pub mod tpcb;
pub mod tpcc;
pub mod tpch;
