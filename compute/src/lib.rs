//! One compute: page cache, transactions, locks, the sequencer that orders commits, and the shipper that
//! makes them durable.
//!
//! ```text
//!   SQL ──► transaction ──reads──► cache ◄──misses── page servers
//!               │   └─locks            ▲
//!             commit                 applies
//!               └────► sequencer ──────┘──groups──► shipper ──► log
//! ```
//!
//! Invariants: a commit is acknowledged only when the log has it on a majority's disks; nothing that is
//! not committed enters the log; the order of commits in the sequencer, in the log and in what snapshots see
//! is one and the same. Absent: any durable state on local disk, undo, recovery.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod backpressure;
pub mod blocking;
mod cache;
mod changed_keys;
mod compute;
mod config;
mod contact;
mod earlier_changes;
mod engine;
mod group_commit;
mod load_window;
mod lock;
mod log_check;
mod metrics;
mod page_gc;
mod page_owners;
mod positions;
mod reclamation;
mod sequencer;
mod serializable;
mod shipper;
mod snapshot;
mod standby;
pub mod testing;
pub mod threads;
mod tiers;
mod transaction;

pub use backpressure::BackpressureConfig;
pub use compute::{Compute, StartError};
pub use config::{ComputeConfig, SpillBound};
pub use contact::Doubt;
pub use log_check::check_log;
pub use page_owners::Ownership;
pub use tiers::{MemoryScale, TierConfig};
