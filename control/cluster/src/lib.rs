//! Directory of the cluster's computes: the wanted instances, the nodes that hold their slots, and operations on both. Queries
//! about branches and page servers are beside them ([`Storage`]).
//!
//! ```text
//! compute/instances/<id>    a primary with standbys, or a pool of read replicas   Instance
//! compute/places/<id>       the nodes that hold the instance's slots, in order    Vec<String>
//! compute/nodes/<name>      the addresses and the state of a node                 Node
//! compute/operations/<id>   a requested change                                    Operation
//! branches/expiry/<number>  the time at which a branch is deleted                 WallTime
//! branches/former-name/<number>  the name that a saved branch had                 String
//! branches/origin           the identity that a switchover has kept               Origin
//! branches/points/<name>    a named point in a branch's history                   RestorePoint
//! branches/deleted/<id>     a restore point that can be brought back              DeletedPoint
//! branches/slots/<number>   the replication slots of a branch                     defined by computes
//! stores/<name>             a bucket that COPY can name, with its credentials     NamedStore
//! ```
//!
//! These are values of the log service's metadata map, as JSON. There is no scheduler: each node runs an [`instances::agent`] that
//! decides by [`instances::plan`] and claims a free slot by compare-and-swap, as page servers do with shards. The slot gives the node its
//! [`Role`]. So scaling and failover need no process that could be missing. `alluvium ctl` and the admin API change the
//! instances through [`Computes`].
//!
//! Except for [`write_stop`], none of this is needed for correctness: of two primaries of a branch, the log accepts one, by its epoch.
//!
//! # Invariants
//!
//! - An operation is stored with the new state of its instance before it takes effect. Any process that reads an
//!   unfinished operation completes it.
//! - The log's leader keeps heartbeats in memory. A node considers another one dead only after watching it for two
//!   seconds.
//! - Expiry marks a branch, then checks for restore points. Their creators write the point, then check for the mark.
//!   One of them always sees the other.
//! - A branch or restore point expires, and a deleted one is purged, only when both this process's clock and the log's have reached
//!   its time.

pub mod branches;
pub mod health;
pub mod instances;
pub mod key_hosts;
pub mod log_keys;
pub mod log_service;
pub mod log_zones;
pub mod memory;
mod metadata;
pub mod origin;
mod shards;
mod storage;
mod stores;
mod tier_client;
pub mod write_stop;

pub use branches::expiry::{Expiry, cancel_expiries};
pub use branches::in_doubt::keep_data_in_doubt;
pub use branches::leases::Lease;
pub use branches::restore_points::RestorePoint;
pub use branches::restored::hold_restored_history;
pub use health::PageServerStatus;
pub use instances::computes::Computes;
pub use instances::operation::{Operation, Progress, Refusal, RefusalKind, Request, Verb};
pub use instances::record::{AutoScaling, Instance, InstanceType, Node, NodeState, Order, OrderKind};
pub use instances::role::{Role, RoleKind};
pub use instances::view::{InstanceStatus, NodeStatus};
pub use shards::ShardPlacement;
pub use storage::{BranchStatus, Source, Storage};
pub use stores::{NamedStore, detach_stores};
pub use tier_client::{TierClient, check_address};

#[cfg(test)]
mod tests;
