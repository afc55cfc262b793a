//! The resources of the admin API, in the shape of AlloyDB's.

use cluster::{BranchStatus, Instance, InstanceStatus, InstanceType, NodeStatus, Operation, Progress, Verb};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::ErrorBody;
use super::retention::Retention;

/// A cluster: one log service, its page servers, and the computes that use them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// `clusters/{cluster}`
    pub name: String,
    /// `READY` when every instance is.
    pub state: String,
    /// Version of the program that answers.
    pub version: String,
    /// Whether the caller may change things here.
    pub can_operate: bool,
    /// Computes that have no role: what instances can grow by.
    pub idle_nodes: Vec<Node>,
    /// The servers that keep pages.
    pub page_servers: Vec<PageServer>,
}

/// A page server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PageServer {
    /// Its id.
    pub id: String,
    /// Where it answers computes: host:port.
    pub address: String,
    /// The number of shards that are assigned to it, over all branches.
    pub shards: usize,
    /// Its zone.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Shards of other zones of which it has a read-only copy.
    pub secondary_shards: usize,
    /// `READY`, or `GONE` when it has not shown itself for some seconds.
    pub state: String,
}

impl PageServer {
    /// As the API shows it.
    pub fn of(server: cluster::PageServerStatus) -> PageServer {
        let cluster::PageServerStatus { id, address, shards, zone, secondary_shards, is_present } = server;
        PageServer {
            id,
            address,
            shards,
            zone,
            secondary_shards,
            state: if is_present { "READY" } else { "GONE" }.to_owned(),
        }
    }
}

/// A branch: the database as it was at some point, going its own way from there. Fields that are marked as output are ignored in
/// requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Branch {
    /// Output. `clusters/{cluster}/branches/{branch}`
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Output. Its number.
    pub number: u64,
    /// The branch that it comes from, by name or number; `main` if nothing is said.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Where it leaves its parent, such as `0/16B3748`. Without this and `time`: at the end of what is durable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lsn: Option<String>,
    /// In a request, in place of `lsn`: the time at which it leaves its parent, as in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Output. The time of the commit at `lsn`, the last one that it inherits. Absent if it was made of its parent's present state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit_time: Option<String>,
    /// In a request, in place of `parent`, `lsn` and `time`: the restore point at which it begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<String>,
    /// The time at which it is deleted, as in RFC 3339. It stays while it has descendants or an instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expire_time: Option<String>,
    /// In a request, in place of `expireTime`: seconds from now, such as `3600s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// Output. The beginning of its window of restore, which reaches from there to now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_restore_time: Option<String>,
    /// Output. Its own retention; absent if it has that of the page servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// Output. A URI for libpq and other drivers, without the password. Absent while no address is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connection_string: Option<String>,
    /// Output. When it was made.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub create_time: String,
    /// Output. `READY` or `DELETING`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
}

impl Branch {
    /// As it is shown.
    pub fn of(cluster: &str, found: &BranchStatus) -> Branch {
        Branch {
            name: format!("clusters/{cluster}/branches/{}", found.name),
            number: found.number,
            parent: found.parent.as_ref().map(|(parent, _)| parent.clone()),
            lsn: found.parent.as_ref().map(|(_, lsn)| lsn.to_string()),
            commit_time: found.commit_us.map(time),
            expire_time: found.expires_us.map(time),
            retention: found.retention.map(Retention::of),
            create_time: if found.created_us == 0 { String::new() } else { time(found.created_us) },
            state: if found.deleting { "DELETING" } else { "READY" }.to_owned(),
            ..Branch::default()
        }
    }
}

/// The nodes of a read pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ReadPoolConfig {
    /// How many there are to be, 0 to 20. Where `autoScaling` is given: how many there are now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0, maximum = 20)]
    pub node_count: Option<u32>,
    /// Let their number follow the load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_scaling: Option<AutoScalingConfig>,
}

/// Between which sizes a pool follows its load: one node more when they use more than 70 % of their processors for 5 s, one fewer when
/// the others would stay below 50 % for a minute. `alluvium control` has to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AutoScalingConfig {
    /// Nodes at least.
    pub min_node_count: u32,
    /// Nodes at most, up to 20.
    pub max_node_count: u32,
}

/// An instance: computes with a common purpose. Fields that are marked as output are ignored in requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[schema(as = Instance)]
pub struct InstanceResource {
    /// Output. `clusters/{cluster}/instances/{instance}`
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// `PRIMARY`: one node writes, the others are ready to take over. `READ_POOL`: all are read replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "READ_POOL")]
    pub instance_type: Option<InstanceType>,
    /// The branch that it serves, by name or number. It cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Of a primary: `ZONAL` (one node) or `REGIONAL` (another one takes over within a second).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "REGIONAL")]
    pub availability_type: Option<Availability>,
    /// Of a read pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_pool_config: Option<ReadPoolConfig>,
    /// Input only. The number of nodes, instead of `availabilityType` or `readPoolConfig.nodeCount`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_count: Option<u32>,
    /// Output. The number of nodes that it should have now.
    pub wanted_nodes: usize,
    /// Output. The number of nodes that are ready.
    pub ready_nodes: usize,
    /// Of a primary: after so many seconds without a connection its compute stops, and the next connection starts it again. 0 or
    /// nothing: it always runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspend_timeout_seconds: Option<u32>,
    /// Output. `READY`, `SUSPENDED`, or `MAINTENANCE` while nodes are missing or get ready.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Output. Who belongs to it now.
    pub nodes: Vec<Node>,
    /// Output. When it was made, as in RFC 3339.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub create_time: String,
    /// Output. When it was last changed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub update_time: String,
    /// Its version. In a request: refuse the change if it has another one by now.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub etag: String,
}

/// How many nodes a primary has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Availability {
    /// One.
    Zonal,
    /// Two.
    Regional,
}

/// A compute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Node {
    /// Its name.
    pub id: String,
    /// Where it serves Postgres clients: host:port.
    pub address: String,
    /// Where it tells its status and metrics: host:port. Empty within `alluvium dev`.
    pub admin_address: String,
    /// `IDLE`, `SUSPENDED`, `STARTING`, `PRIMARY`, `STANDBY`, `REPLICA`, `DRAINING`, or `GONE` when it has been silent for two seconds.
    pub state: String,
    /// Share of its processors that it uses, 0 to 1.
    pub load: f64,
    /// Of a node that follows the log: how long until what is durable is applied there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// Its zone.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Its memory, if it can be resized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

impl Eq for Node {}

/// A change on its way, or ended.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Operation)]
pub struct OperationResource {
    /// `operations/{operation}`
    pub name: String,
    /// Whether it has ended.
    pub done: bool,
    /// What it is about.
    pub metadata: OperationMetadata,
    /// Why it failed. Only at its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// What has become of the instance. Only at its end, and not of a deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response: Option<InstanceResource>,
}

/// What an operation is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OperationMetadata {
    /// When it began, as in RFC 3339.
    pub create_time: String,
    /// When it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_time: Option<String>,
    /// `clusters/{cluster}/instances/{instance}`
    pub target: String,
    /// `create`, `update`, `delete`, `switchover`, `failover`, `restart` or `injectfault`.
    #[schema(value_type = String)]
    pub verb: Verb,
    /// Nodes that are as they are to be.
    pub ready_nodes: usize,
    /// Nodes that are to be so.
    pub wanted_nodes: usize,
    /// What is still missing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub waits_for: String,
}

pub(super) fn time(us: u64) -> String {
    let time = i64::try_from(us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    time.map_or_else(String::new, |time| time.to_string())
}

impl Node {
    /// As it is shown.
    pub fn of(node: &NodeStatus) -> Node {
        let state = match node.is_present {
            true => serde_json::to_value(node.node.state).ok().and_then(|state| state.as_str().map(str::to_owned)),
            false => Some("GONE".to_owned()),
        };
        Node {
            id: node.name.clone(),
            address: node.node.address.clone(),
            admin_address: node.node.admin_address.clone(),
            state: state.unwrap_or_default(),
            load: node.node.load,
            lag_seconds: node.lag_seconds,
            zone: node.node.zone.clone(),
            memory_bytes: Some(node.node.memory_bytes).filter(|bytes| *bytes > 0),
        }
    }
}

impl InstanceResource {
    /// As it is shown.
    pub fn of(cluster: &str, found: &InstanceStatus) -> InstanceResource {
        let Instance { instance_type, node_count, auto_scaling, .. } = found.instance;
        let auto_scaling = auto_scaling
            .map(|limits| AutoScalingConfig { min_node_count: limits.min_nodes, max_node_count: limits.max_nodes });
        let state = match found.ready() == found.instance.wanted_nodes() {
            true if found.instance.is_suspended => "SUSPENDED",
            true => "READY",
            false => "MAINTENANCE",
        };
        InstanceResource {
            name: format!("clusters/{cluster}/instances/{}", found.id),
            instance_type: Some(instance_type),
            branch: Some(found.branch_name.clone()),
            availability_type: (instance_type == InstanceType::Primary).then_some(if node_count > 1 {
                Availability::Regional
            } else {
                Availability::Zonal
            }),
            read_pool_config: (instance_type == InstanceType::ReadPool)
                .then_some(ReadPoolConfig { node_count: Some(node_count), auto_scaling }),
            node_count: None,
            wanted_nodes: found.instance.wanted_nodes(),
            ready_nodes: found.ready(),
            suspend_timeout_seconds: found.instance.suspend_after_seconds,
            state: state.to_owned(),
            nodes: found.nodes.iter().map(Node::of).collect(),
            create_time: time(found.instance.created_us),
            update_time: time(found.instance.updated_us),
            etag: found.etag.clone(),
        }
    }
}

impl OperationResource {
    /// As it is shown, with what has become of its instance.
    pub fn of(
        cluster: &str,
        operation: &Operation,
        progress: &Progress,
        instance: Option<InstanceResource>,
    ) -> OperationResource {
        let done = operation.ended_us.is_some();
        OperationResource {
            name: format!("operations/{}", operation.id),
            done,
            metadata: OperationMetadata {
                create_time: time(operation.created_us),
                end_time: operation.ended_us.map(time),
                target: format!("clusters/{cluster}/instances/{}", operation.instance),
                verb: operation.verb,
                ready_nodes: progress.ready,
                wanted_nodes: progress.wanted,
                waits_for: if done { String::new() } else { progress.waits_for.clone() },
            },
            error: operation.error.as_ref().map(ErrorBody::of),
            response: instance.filter(|_| done && operation.error.is_none()),
        }
    }
}
