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
//! # Modules
//!
//! A module imports only the modules before it in this table. Tests may import any.
//!
//! | modules | purpose |
//! |---|---|
//! | `threads`, `blocking`, `sync` | waits and atomics, which the simulator and loom can replace |
//! | `positions`, `snapshot`, `writes` | positions in the log, the snapshots in use, and sorted writes to a tree |
//! | `backpressure` | the delay of writers while a follower of the log lags |
//! | `cache` | versions of pages in memory, and the tiers below it |
//! | `config` | the settings of a compute |
//! | `dependency` | the rule for commits that are applied and not yet durable |
//! | `log` | group commit, the shipper and the read lease |
//! | `lock`, `serializable` | conflicts between transactions |
//! | `private` | uncommitted writes, temporary trees and moved rows |
//! | `feed` | the stored form of the change feed |
//! | `sequencer` | the application of commits to pages, one at a time |
//! | `standby` | the state that only a replica has |
//! | `engine` | one struct that holds all of these parts |
//! | `transaction`, `feed_access` | the transactions and the change feed that SQL uses |
//! | `background` | the threads and tasks that work on the whole engine |
//! | `compute` | start, promotion and shutdown, and the `Store` that SQL uses |
//! | `testing` | a log and page servers in memory |
//!
//! Two calls go the other way, each through a trait of one method: `GroupSource` in `log`, and `Visibility` in `dependency`.
//!
//! # Further invariants
//!
//! - Applying a commit cannot be undone. A failure during it stops this compute, and the batch is never shipped.
//! - A reader depends on every undurable commit that it learns of (`compute/engine/src/dependency/mod.rs`).
//! - Nothing waits inside the sequencer. A missing page ends the attempt and is fetched outside, and the commit
//!   retries.
//! - A page version newer than the durable LSN is never evicted, because no page server has it. A large commit may not create
//!   such a version at all. Its readers then wait until the commit is durable (`compute/engine/src/cache/unapplied.rs`).
//! - A large transaction spills its writes to sorted runs. Its commit prepares records or new pages for each leaf outside the
//!   sequencer, and only attaches them inside (`compute/engine/src/transaction/large/mod.rs`). Bulk loads and index builds are
//!   attached in the same way.
//! - Write conflicts are detected by key and row version. Changes of primary keys are tracked in memory and on local disk
//!   (`compute/engine/src/private/moved_rows/`); beyond the bounds, writers get 40001.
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

mod background;
mod backpressure;
pub mod blocking;
mod cache;
mod compute;
mod config;
mod dependency;
mod engine;
mod feed;
mod feed_access;
mod lock;
mod log;
mod positions;
mod private;
mod sequencer;
mod serializable;
mod snapshot;
mod standby;
mod sync;
pub mod testing;
pub mod threads;
mod transaction;
mod writes;

pub use background::log_end::IsClosed;
pub use backpressure::BackpressureConfig;
pub use cache::tiers::{MemoryScale, TierConfig};
pub use compute::log_check::check_log;
pub use compute::page_owners::Ownership;
pub use compute::{Compute, StartError};
pub use config::{ComputeConfig, SpillBound, TestAids};
pub use log::contact::Doubt;
