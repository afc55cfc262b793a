//! Records of instances and nodes in the metadata map.

use serde::{Deserialize, Serialize};

/// Most nodes of an instance.
pub const MAX_NODES: u32 = 20;
/// Longest name of an instance, as in AlloyDB.
const MAX_ID_BYTES: usize = 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum InstanceType {
    /// One of them writes, the others are ready to take over.
    Primary,
    /// All are read replicas.
    ReadPool,
}

/// A wanted instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub instance_type: InstanceType,
    /// The name of the branch that they serve. A request may give its number instead.
    pub branch: String,
    /// How many there are to be.
    pub node_count: u32,
    /// Between which sizes it follows its load; none: it stays as it is.
    pub auto_scaling: Option<AutoScaling>,
    /// Time without client sessions after which a primary is suspended; none: never.
    pub suspend_after_seconds: Option<u32>,
    /// Its compute is stopped. One node keeps its port open, and starts it again at the first connection.
    pub is_suspended: bool,
    /// The latest one-time order to its nodes.
    pub order: Option<Order>,
    /// The operation that made this of it.
    pub changed_by: String,
    /// Wall clock when it was made, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// The same of its last change.
    pub updated_us: u64,
}

/// Sizes between which a read pool follows its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoScaling {
    /// Nodes at least.
    pub min_nodes: u32,
    /// Nodes at most.
    pub max_nodes: u32,
}

impl Instance {
    /// One that is asked for; who made it and when is noted by the operation.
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

    /// How many nodes it has now.
    pub fn wanted_nodes(&self) -> usize {
        if self.is_suspended { 1 } else { self.node_count as usize }
    }
}

/// Something that nodes do once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The operation it belongs to.
    pub operation: String,
    pub kind: OrderKind,
    /// The nodes that are to do it.
    pub nodes: Vec<String>,
}

/// The action that an order asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum OrderKind {
    /// Let transactions end, then leave writing to a standby.
    Drain,
    /// Leave writing to a standby at once.
    Yield,
    /// Begin anew at once.
    Restart,
    /// End the process without any care, as when its machine dies.
    Crash,
}

/// The record that a node publishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Where it serves Postgres clients: host:port.
    pub address: String,
    /// Where it tells its status: host:port.
    pub admin_address: String,
    /// Where it takes shares of other computes' queries: host:port; empty: nowhere.
    pub peer_address: String,
    pub state: NodeState,
    /// Share of its processors that it uses, about.
    pub load: f64,
    /// The operation of the last order that it has obeyed.
    pub obeyed: Option<String>,
    /// Its zone; empty: none.
    pub zone: String,
    /// Its memory; 0: not told.
    pub memory_bytes: u64,
    /// Memory to which it can be resized; 0: it cannot.
    pub max_memory_bytes: u64,
    /// SHA-256 of the certificate that it shows to Postgres clients, in hexadecimal; none: it offers no TLS.
    pub certificate: Option<String>,
    /// An autoscaler may remove it at any time, so its absence is no problem.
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
    /// It has no role.
    Idle,
    /// It keeps the port of a suspended instance open.
    Suspended,
    /// It gets ready for its role.
    Starting,
    /// It reads and writes.
    Primary,
    /// It reads, and takes over when the primary is gone.
    Standby,
    /// It reads.
    Replica,
    /// It lets transactions end.
    Draining,
}

impl NodeState {
    /// Whether it answers clients.
    pub fn serves(self) -> bool {
        matches!(self, NodeState::Primary | NodeState::Standby | NodeState::Replica)
    }
}

/// Why a text cannot be the name of an instance; `None` if it can: lower-case letters, digits and hyphens, a letter first.
pub fn invalid_id(id: &str) -> Option<String> {
    let fits = id.len() <= MAX_ID_BYTES
        && id.starts_with(|first: char| first.is_ascii_lowercase())
        && !id.ends_with('-')
        && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    let rule = "use up to 63 lower-case letters, digits and hyphens; start with a letter and do not end with a hyphen";
    (!fits).then(|| format!("invalid instance name {id:?}: {rule}"))
}
