//! Options that several subcommands share, and the clients and stores that they open.

pub mod access;
pub mod archive;
pub mod autovacuum;
pub mod backpressure;
pub mod backup;
mod backup_key;
pub mod certificates;
pub mod encryption;
pub mod exports;
pub mod headings;
pub mod key_host;
pub mod log;
pub mod reload;
pub mod remote;
pub mod size;
pub mod store;
pub mod tiers;
pub mod tokens;
pub mod zone;
