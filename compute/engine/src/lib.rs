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
//! Invariants: a synchronous commit is acknowledged only when the log has it on a majority's disks; nothing that is
//! not committed enters the log; the order of commits in the sequencer, in the log and in what snapshots see
//! is one and the same. Absent: any durable state on local disk, undo, recovery.
//!
//! # Further invariants
//!
//! - Applying a commit cannot be undone. A failure during it stops this compute, and the batch is never shipped.
//! - A reader depends on every undurable commit that it learns of (`compute/engine/src/dependency/mod.rs`).
//! - Nothing waits inside the sequencer. A missing page ends the attempt and is fetched outside, and the commit
//!   retries.
//! - A page version newer than the durable LSN is never evicted, because no page server has it.
//! - A large transaction spills its writes to sorted runs. Its commit rebuilds the leaves on new pages outside the
//!   sequencer, and only attaches them inside (`compute/engine/src/transaction/large.rs`). Bulk loads and index builds are
//!   attached in the same way.
//! - Write conflicts are detected by key and row version. Changes of primary keys are tracked in memory and on local disk
//!   (`compute/engine/src/transaction/moved_rows/`); beyond the bounds, writers get 40001.
//! - SERIALIZABLE is serializable snapshot isolation (`compute/engine/src/serializable/`). The log's order need not be a
//!   serial order, so replicas read at safe snapshots. Code that reads a copy of rows must call
//!   `Statement::note_read_of_copy`.
//! - A row lock is identified by its tree and a 64-bit hash of the key. A collision causes an unnecessary wait, never a
//!   wrong result. A large transaction keeps its row locks on disk (`compute/engine/src/lock/spill.rs`).
//! - The changes that a transaction has captured are appended to the change feed in the batch of its commit
//!   (`compute/engine/src/feed/mod.rs`).
//! - Only a cycle of waits for holders is a deadlock. A cycle through a queue is resolved by granting a request out of
//!   turn.
//! - A replica notes a page's last change before the page can be read, so an older fetched version never counts as
//!   current.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod backpressure;
pub mod blocking;
mod cache;
mod compute;
mod config;
mod dependency;
mod engine;
mod feed;
mod lock;
mod log;
mod metrics;
mod pages;
mod sequencer;
mod serializable;
mod standby;
mod sync;
pub mod testing;
pub mod threads;
mod transaction;

pub use backpressure::BackpressureConfig;
pub use cache::tiers::{MemoryScale, TierConfig};
pub use compute::{Compute, StartError};
pub use config::{ComputeConfig, SpillBound, TestAids};
pub use log::check::check_log;
pub use log::contact::Doubt;
pub use pages::owners::Ownership;
