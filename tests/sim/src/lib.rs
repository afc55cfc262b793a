//! Whole clusters in one thread: log nodes and page servers as they are, on a simulated network, simulated disks, a simulated
//! object store and a simulated clock.
//!
//! Everything is drawn from one seed: which faults there are, when, how long messages take, what a crash leaves on a
//! disk. The same seed gives the same run, event by event; [`Report::trace`] is a hash of it, and a test compares two.
//! A process runs one seed: see [`entropy`].
//!
//! ```text
//!   events (time, kind) ──► machine: inbox ──► real Node ──► simulated disk
//!        ▲                                        │ messages, answers
//!        └──────────── network: loss, delay, duplicates, partitions ◄┘
//!                          ▲
//!   page servers' tasks ───┴──► object store: refusals, lost answers, late requests, stale LIST, outages
//! ```
//!
//! Checked all the time: one leader a term; nodes that applied the same index hold the same state; every byte that was
//! acknowledged stays, at its place (A); a fenced writer writes nothing (fencing); metadata reads and swaps are those of
//! one register (L); every page that any page server gives equals replay of the log (P); no object that a manifest names is
//! missing or deleted. At the end, after the faults: a healed majority makes progress, or the whole cluster is in sync, and
//! every page of every branch can be read.

pub mod encryption;
pub mod entropy;
mod scenarios;

mod archive;
mod checks;
mod clients;
mod faults;
mod machine;
mod options;
mod pages;
mod random;
mod register;
mod simulation;
mod threads;
mod trimming;
mod world;

pub use options::Mixture;
pub use pages::branch_computes::host_branches;
pub use scenarios::ageing::{Ageing, age};
pub use scenarios::histories::vectors::{Vectors, check_vectors};
pub use scenarios::histories::{Histories, check_histories};
pub use scenarios::latency::{Slow, with_a_slow_disk};
pub use scenarios::log_minority::{LogMinority, lose_a_log_node};
pub use scenarios::outage::{Outage, away_for_an_hour};
pub use scenarios::outage_reads::read_without_the_store;
pub use scenarios::restore::{Restores, lose_and_restore};
pub use scenarios::sql::{
    CurrentReadEvents, GatewayEvents, SchemaChangeEvents, SqlEvents, run_current_reads, run_gateway,
    run_schema_changes, run_sql,
};
pub use scenarios::takeovers::{Takeovers, break_connections};
pub use scenarios::zones::{ZonePauses, lose_a_zone};
pub use simulation::run;
pub use world::Report;
