//! Failover: a compute node changes its role while its process stays the same.
//!
//! ```text
//!   metadata map ◄──► cluster agent ──role──► role state machine ──► Compute: start, follow, promote, shut down
//!                           ▲                     │        └───────► Host: the front end for clients
//!                           └────────state────────┘
//! ```
//!
//! [`ComputeNode`] runs the agent and the state machine of one node. The crate knows no SQL and opens no socket: clients are served
//! through [`Host`], and the other tiers are reached through [`Clients`]. It draws no random numbers. Timers are the runtime's, and
//! the wall clock is that of the compute's configuration. So the simulator runs the same code as the program.
//!
//! [`BranchComputes`] runs the computes of branches that have no node, under the same rules.
//!
//! No safety property rests on the detection of failures. Of two primaries of a branch the log accepts one, by its epoch; a wrong decision here
//! costs a pause of writes.
//!
//! # Invariants
//!
//! - A front end has stopped before its compute is promoted or shut down. Only a promotion keeps the cache across
//!   roles.
//! - A primary that drains lets a standby take over only when it can no longer write, lock or take a snapshot.
//! - A new primary opens its front end only when the read leases of all earlier ones are over.
//! - A primary takes its epoch, then checks that no switchover has stopped writes. While one has, no node stands for election.
//! - A node with a fixed role exits when the role fails. A node of a pool restarts its role.

mod branch;
mod branch_computes;
mod election;
mod error;
mod follower;
pub mod health;
mod history_lease;
mod host;
mod local_pool;
mod machine;
mod misdated_commits;
mod node;
mod page_lists;
mod served;
pub mod takeovers;
pub mod timeline;
mod warm_up;

pub use branch::Branch;
pub use branch_computes::{BranchComputes, BranchHost, BranchLimits, OpenError};
pub use election::Cause;
pub use error::{HostError, NodeError};
pub use host::{FrontEnd, Host, Sessions};
pub use local_pool::{LocalPool, register_local_primary, start_local_primary};
pub use node::{Clients, ComputeNode, NodeConfig, RoleSource};
pub use served::{Served, follow_main};

#[cfg(test)]
mod tests;
