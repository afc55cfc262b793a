//! Page servers: replay the log into pages, keep them as layers on an object store, answer page@LSN. Their clients need
//! only their contract, which is in `pageserver/api`. The records of branches are in `directory`.
//!
//! ```text
//! log ─► decode ─► open buffer ─► frozen buffers ─► level-0 layers ─► runs ─► images
//!                      └───────────────┴───────── get_page ───┴──────────┴───────┘
//! ```
//!
//! Rules:
//! 1. The manifest's durable LSN advances only in the change that names the layers holding everything below it.
//! 2. A layer is deleted only after a manifest without it has landed under our generation.
//! 3. No durable local state: a server is replaced by starting another one anywhere.
//! 4. Memory is bounded: while frozen buffers wait to be written, the log is not read.
//!
//! # Further invariants
//!
//! - A shard is served only with the store's own log: both have one identity, and no manifest reaches past the log's
//!   end (`pageserver/src/cluster/store_identity.rs`).
//! - The directory says which server should own a shard, and the manifest's generation says which one does. Correctness
//!   depends only on the generation.
//! - A change of the manifest takes effect only when a second object holds it. That version replaces a damaged
//!   manifest.
//! - Neither the ingest nor a flush waits for a merge. A merge is committed in pieces of bounded size, and each record is
//!   in exactly one layer of a manifest (`pageserver/src/compaction/tiers/`).
//! - Rewrites are throttled beside transactions; flushes never are (`pageserver/src/compaction/throttle.rs`).
//! - A batch of pages needs one round of requests to the object store, and concurrent readers share requests.
//! - The cost of a flush or a merge follows the size of the change, not that of the shard
//!   (`pageserver/src/layer_map/`).
//! - Garbage collection publishes its horizon, then checks leases and branches. Their creators write the record, then
//!   check the horizon. One of them always sees the other.
//! - History leaves the store at most an eighth of the retention window late, or a whole window if that would rewrite
//!   more than 1 GiB of a shard to remove little (`pageserver/src/compaction/expiry.rs`).
//! - A freed page has a record that erases it, so page servers know nothing of trees or free lists.
//! - Every shard has the time of every commit since its horizon. A time resolves exactly or not at all
//!   (`pageserver/src/commit_times/`).
//! - An idle shard does not poll. Its process fetches the stream lengths and the directory once for all shards.
//! - The shards of an unused branch are *dormant*: no server has them attached, and a request wakes them
//!   (`pageserver/directory/src/dormancy.rs`).
//! - A branch starts with the layers of its parent's manifest, up to the branch point. A layer is deleted only when no
//!   descendant's manifest names it, and nothing is deleted while a descendant has no manifest yet.
//! - A deleted branch with descendants is hidden, then reduced to the layers that they name, then removed from their
//!   ancestry (`pageserver/src/cluster/agent/retire.rs`).
//! - A branch's number and history never change. A restore in place creates a branch and swaps two names
//!   (`pageserver/directory/src/names.rs`), then takes the old branch's epoch. A primary takes its epoch, then checks its
//!   name.
//! - A split copies nothing: the new shards start with the old one's layers. A branch has at least its parent's shards.
//! - A compactor writes layers under names that belong to one job. Only the owner changes the manifest, after it has
//!   checked the result.
//! - Damage stops no work. A block without an intact copy becomes a *hole*, a range of pages and LSNs that rewrites
//!   preserve (`storage/layers/src/layer/hole.rs`). A page in a hole is not served until a later record initializes it.
//! - A secondary writes nothing to the object store and does not hold back trimming. Either copy may answer any read.
//! - A server claims a shard only when it serves it already (`pageserver/src/cluster/agent/takeover.rs`). While the object store is away,
//!   a *stand-in* serves a shard from local disk and the log. It writes to neither the store nor the log (`pageserver/src/shard/stand_in.rs`).
//! - A regional standby's shards are secondaries whose manifests come from backups (`pageserver/src/shard/backup_pages.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod admission;
pub mod cluster;
pub mod compaction;
pub mod compactors;
pub mod config;
pub mod damage;
pub mod deletion;
pub mod direct;
pub mod grpc;
pub mod host;
pub mod ingest;
pub mod layer_map;
pub mod metrics;
pub mod server;

mod commit_times;
mod demand;
pub mod read;
pub mod shard;
mod tasks;

#[cfg(test)]
mod tests;

pub use config::PageServerConfig;
pub use host::PageHost;
pub use server::{PageServer, StartError};
pub use tasks::consumer_name;
