//! Records of instances and nodes in the metadata map.

use serde::{Deserialize, Serialize};

/// The maximum number of nodes in an instance.
pub const MAX_NODES: u32 = 20;
/// Longest name of an instance, as in AlloyDB.
const MAX_ID_BYTES: usize = 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum InstanceType {
    /// One node writes, and the others are ready to take over.
    Primary,
    /// All nodes are read replicas.
    ReadPool,
}

/// The desired state of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub instance_type: InstanceType,
    /// The name of the branch that the instance serves. A request may give the branch's number instead.
    pub branch: String,
    /// The desired number of nodes.
    pub node_count: u32,
    /// The autoscaling limits, or `None` for a fixed size.
    pub auto_scaling: Option<AutoScaling>,
    /// Time without client sessions after which a primary is suspended; none: never.
    pub suspend_after_seconds: Option<u32>,
    /// Whether the instance's compute is stopped. One node keeps the port open, and restarts the compute at the first
    /// connection.
    pub is_suspended: bool,
    /// The latest one-time command to the instance's nodes.
    pub order: Option<Order>,
    /// The operation that last changed the instance.
    pub changed_by: String,
    /// The creation time, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// The time of the last change, in microseconds since 1970 UTC.
    pub updated_us: u64,
}

/// The limits within which a read pool scales with its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoScaling {
    /// The minimum number of nodes.
    pub min_nodes: u32,
    /// The maximum number of nodes.
    pub max_nodes: u32,
}

impl Instance {
    /// Creates the record of a requested instance. The operation fills in `changed_by` and the times.
    pub fn new(instance_type: InstanceType, branch: &str, node_count: u32) -> Instance {
        Instance {
            instance_type,
            branch: branch.to_owned(),
            node_count,
            auto_scaling: None,
            suspend_after_seconds: None,
            is_suspended: false,
            order: None,
            changed_by: String::new(),
            created_us: 0,
            updated_us: 0,
        }
    }

    /// Returns the number of nodes that the instance should have now.
    pub fn wanted_nodes(&self) -> usize {
        if self.is_suspended { 1 } else { self.node_count as usize }
    }
}

/// A command that nodes carry out once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The operation to which the order belongs.
    pub operation: String,
    pub kind: OrderKind,
    /// The nodes that must carry out the order.
    pub nodes: Vec<String>,
}

/// The action that an operation instructs a node to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum OrderKind {
    /// Let transactions end, then leave writing to a standby.
    Drain,
    /// Leave writing to a standby at once.
    Yield,
    /// Restart immediately.
    Restart,
    /// End the process without any cleanup, as if its machine had died.
    Crash,
}

/// The record that a node publishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The `host:port` at which the node serves Postgres clients.
    pub address: String,
    /// The `host:port` at which the node reports its status.
    pub admin_address: String,
    /// The `host:port` at which the node accepts the requests of other computes, or empty if it accepts none.
    pub peer_address: String,
    pub state: NodeState,
    /// The approximate fraction of its processors that the node uses.
    pub load: f64,
    /// The operation of the last order that the node has carried out.
    pub obeyed: Option<String>,
    /// The node's zone, or empty if it has none.
    pub zone: String,
    /// The node's memory size, or 0 if it was not reported.
    pub memory_bytes: u64,
    /// The maximum memory to which the node can be resized, or 0 if it cannot be resized.
    pub max_memory_bytes: u64,
    /// The SHA-256 of the certificate that the node presents to Postgres clients, in hexadecimal. `None` if the node
    /// offers no TLS.
    pub certificate: Option<String>,
    /// Whether an autoscaler may remove the node at any time, so that its absence is not a problem.
    #[serde(default)]
    pub is_transient: bool,
}

impl Node {
    /// The record of a node that has only a port for Postgres clients.
    pub fn new(address: String, state: NodeState) -> Node {
        Node {
            address,
            admin_address: String::new(),
            peer_address: String::new(),
            state,
            load: 0.0,
            obeyed: None,
            zone: String::new(),
            memory_bytes: 0,
            max_memory_bytes: 0,
            certificate: None,
            is_transient: false,
        }
    }
}

/// The state that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum NodeState {
    /// The node has no role.
    Idle,
    /// The node keeps the port of a suspended instance open.
    Suspended,
    /// The node is preparing for its role.
    Starting,
    /// The node serves reads and writes.
    Primary,
    /// The node serves reads, and takes over when the primary is gone.
    Standby,
    /// The node serves reads.
    Replica,
    /// The node is letting its open transactions finish.
    Draining,
}

impl NodeState {
    /// Returns whether a node in this state serves clients.
    pub fn serves(self) -> bool {
        matches!(self, NodeState::Primary | NodeState::Standby | NodeState::Replica)
    }
}

/// Returns the reason why a text is not a valid instance name, or `None` if it is valid. A name consists of lower-case
/// letters, digits and hyphens, and begins with a letter.
pub fn invalid_id(id: &str) -> Option<String> {
    let fits = id.len() <= MAX_ID_BYTES
        && id.starts_with(|first: char| first.is_ascii_lowercase())
        && !id.ends_with('-')
        && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    let rule = "use up to 63 lower-case letters, digits and hyphens; start with a letter and do not end with a hyphen";
    (!fits).then(|| format!("invalid instance name {id:?}: {rule}"))
}
