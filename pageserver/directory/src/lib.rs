//! The directory of branches and page servers: its records in the log's metadata map, and the operations on branches.
//!
//! ```text
//! pages/servers/<id>       one for each server: its address, and a number that it raises every half second
//! pages/branches/<branch>  one for each branch: its layout, its parent, and the owner of each shard
//! pages/names              the names that restores in place have given to branches
//! pages/policy             how long history and deleted branches are kept
//! pages/zones/<id>         one for each server with a zone: the zone, and the shards of which it has a secondary
//! pages/damage/<branch>/<shard>  a shard's damage, and the position of its scrubber
//! pages/dormant/<branch>/<shard> an unused shard that no server has attached
//! pages/sharing/<branch>/<shard> whether a shard is taking layers from its parent, and when it had new ones to offer
//! pages/store              the identity of the object store that all of them use
//! pages/refusal            why a server found that this log and its store do not belong together
//! ```
//!
//! Page servers, computes and the control plane all read and change these records through a [`Directory`].
//!
//! # Invariants
//!
//! - A record changes only by compare-and-swap.
//! - A branch's number is never used again, and its history never changes.
//! - The directory says which server should own a shard. Correctness depends only on the generation of the shard's manifest.
//! - **Absent:** the servers, gRPC and object stores. The log and the page servers are reached through their contracts.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod branch_history;
pub mod branches;
mod directory;
pub mod dormancy;
pub mod handover;
mod mirror;
pub mod names;
pub mod policy;
pub mod record;
mod restored;
pub mod sharing;
pub mod terms;
pub mod times;
mod trash;
mod zones;

#[cfg(test)]
mod tests;

pub use directory::{ACCEPTED_RUN, BRANCHES, Directory, DirectoryError, REFUSAL, STORE, Snapshot};
