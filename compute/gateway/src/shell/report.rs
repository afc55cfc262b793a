//! [`Report`]: the description of itself that a compute sends to gateways.

use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The interval at which a compute repeats a report that has not changed.
pub const HEARTBEAT: Duration = Duration::from_millis(100);

/// The route to one compute. A gateway ignores unknown fields, so that computes can be upgraded without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The address at which the compute listens for clients.
    pub address: SocketAddr,
    /// The fingerprint of the certificate at that address, if the compute offers TLS.
    pub certificate: Option<String>,
    /// The name of the branch.
    pub branch: String,
    /// The number of the branch. A restore in place gives the name to another number, which may be lower.
    pub branch_id: u64,
    /// The name of the instance. It is empty for a compute with a fixed role.
    pub instance: String,
    /// The sessions that the compute accepts.
    pub duty: Duty,
    /// The writer epoch of a primary. Only epochs of the same branch number can be compared.
    pub epoch: Option<u64>,
    /// Whether the compute accepts the links of gateways. Version 0.4.0 does not.
    #[serde(default)]
    pub takes_links: bool,
}

/// The role of a compute, as far as it decides routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Duty {
    /// The compute serves writes.
    Primary,
    /// The compute is a primary without contact with the log. It may have been replaced.
    InDoubt,
    /// The compute becomes the primary when a client connects.
    Suspended,
    /// The compute serves reads, and may be promoted.
    Standby,
    /// The compute serves reads.
    Replica,
    /// The compute keeps its sessions, but is too far behind the log for new ones.
    Lagging,
    /// The compute finishes the work of its sessions, and accepts no new ones.
    Draining,
    /// The compute has no sessions, or its duty is unknown to this release.
    #[serde(other)]
    Idle,
}

impl Duty {
    /// Whether the compute claims the writes of its branch.
    pub(super) fn takes_writers(self) -> bool {
        matches!(self, Duty::Primary | Duty::InDoubt | Duty::Suspended)
    }
}
