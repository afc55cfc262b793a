//! The resources of the admin API, in the shape of AlloyDB's.

use alluvium_cluster::{BranchStatus, Instance, InstanceStatus, InstanceType, NodeStatus, Operation, Progress, Verb};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::ErrorBody;
use super::limits::BranchLimits;

/// A cluster: one log service, its page servers, and the computes that use them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// `clusters/{cluster}`
    pub name: String,
    /// `READY` if all instances are ready, otherwise `MAINTENANCE`.
    pub state: String,
    /// The version of the process that serves the API.
    pub version: String,
    /// Whether the caller may make changes.
    pub can_operate: bool,
    /// The computes without a role, which instances can use to grow.
    pub idle_nodes: Vec<Node>,
    /// The page servers.
    pub page_servers: Vec<PageServer>,
}

/// A page server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PageServer {
    /// The page server ID.
    pub id: String,
    /// The address for computes: host:port.
    pub address: String,
    /// The number of shards that are assigned to it, over all branches.
    pub shards: usize,
    /// The zone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// The number of shards of other zones of which it has a read-only copy.
    pub secondary_shards: usize,
    /// `READY`, or `GONE` after several seconds without a heartbeat.
    pub state: String,
}

impl PageServer {
    /// Converts the status of a page server to its API resource.
    pub fn of(server: alluvium_cluster::PageServerStatus) -> PageServer {
        let alluvium_cluster::PageServerStatus { id, address, shards, zone, secondary_shards, is_present } = server;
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

/// The history that a branch keeps. History is removed only when it exceeds both limits. A request has both fields, or neither
/// for the retention of the database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Retention {
    /// The amount of log.
    pub bytes: Option<u64>,
    /// Time in seconds, such as `604800s`.
    pub time: Option<String>,
}

impl Retention {
    fn of(found: alluvium_pageserver_api::retention::Retention) -> Retention {
        Retention { bytes: Some(found.bytes), time: Some(format!("{}s", found.time_us / 1_000_000)) }
    }
}

/// A branch: a writable copy-on-write fork of the database at some point in its history. Output fields are ignored in requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Branch {
    /// Output. `clusters/{cluster}/branches/{branch}`
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Output. The branch number.
    pub number: u64,
    /// The name or number of the parent branch; `main` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The branch point, such as `0/16B3748`. Without this and `time`, the end of the parent's durable log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lsn: Option<String>,
    /// Input only. The branch point as a time in RFC 3339 format, instead of `lsn`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Output. The time of the last inherited commit. Absent if the branch was created from its parent's current state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit_time: Option<String>,
    /// Input only. The restore point to branch from, instead of `parent`, `lsn` and `time`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<String>,
    /// The time at which the branch is deleted, in RFC 3339 format. Deletion waits while it has descendants or an instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expire_time: Option<String>,
    /// Input only. The time until expiry, such as `3600s`, instead of `expireTime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// Output. The earliest time to which the branch can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_restore_time: Option<String>,
    /// Output. The branch's own retention; absent if that of the database applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// Output. The name that the branch had until a restore in place saved it. Restoring the branch of that name to the current state of
    /// this one undoes the restore, and lets replication slots, subscriptions and jobs go on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_name: Option<String>,
    /// Output. Whether the branch is protected against deletion, expiry and restore in place.
    pub protected: bool,
    /// Output. Whether the branch or an ancestor was made by `branches:createMasked`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub masked: bool,
    /// The limits; absent if all have their defaults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<BranchLimits>,
    /// The admitted roles and the writable stores; absent if there are none. They are not inherited from the parent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed: Option<super::Allowed>,
    /// Output. A URI for libpq and other drivers, without the password. Absent while no address is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connection_string: Option<String>,
    /// Output. The creation time.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub create_time: String,
    /// Output. `READY` or `DELETING`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
}

impl Branch {
    /// Converts the status of a branch to its API resource.
    pub fn of(cluster: &str, found: &BranchStatus) -> Branch {
        Branch {
            name: format!("clusters/{cluster}/branches/{}", found.name),
            number: found.number,
            parent: found.parent.as_ref().map(|(parent, _)| parent.clone()),
            lsn: found.parent.as_ref().map(|(_, lsn)| lsn.to_string()),
            commit_time: found.commit_us.map(time),
            expire_time: found.expires.map(|at| time(at.to_unix_us())),
            protected: found.is_protected,
            masked: found.kind.is_masked(),
            limits: BranchLimits::of(found.limits),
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
    /// The number of nodes, 0 to 20. With `autoScaling`, the current number.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0, maximum = 20)]
    pub node_count: Option<u32>,
    /// The limits for autoscaling.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_scaling: Option<AutoScalingConfig>,
}

/// The limits for autoscaling a read pool. A node is added when CPU use exceeds 70 % for 5 s, and removed when the remaining
/// nodes would stay below 50 % for a minute. Requires a running `alluvium control`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AutoScalingConfig {
    /// The minimum number of nodes.
    pub min_node_count: u32,
    /// The maximum number of nodes, up to 20.
    pub max_node_count: u32,
}

/// An instance: a primary with its standbys, or a pool of read replicas. Output fields are ignored in requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[schema(as = Instance)]
pub struct InstanceResource {
    /// Output. `clusters/{cluster}/instances/{instance}`
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// `PRIMARY` (one writer and its standbys) or `READ_POOL` (read replicas).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "READ_POOL")]
    pub instance_type: Option<InstanceType>,
    /// The branch that it serves, by name or number. It cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Primaries only. `ZONAL` (one node) or `REGIONAL` (a standby takes over within a second).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "REGIONAL")]
    pub availability_type: Option<Availability>,
    /// Read pools only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_pool_config: Option<ReadPoolConfig>,
    /// Input only. The number of nodes, instead of `availabilityType` or `readPoolConfig.nodeCount`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_count: Option<u32>,
    /// Output. The number of nodes that it should have now.
    pub wanted_nodes: usize,
    /// Output. The number of nodes that are ready.
    pub ready_nodes: usize,
    /// Primaries only. The time without connections after which the compute is suspended; the next connection resumes it. 0 or
    /// absent disables suspension.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspend_timeout_seconds: Option<u32>,
    /// Output. `READY`, `SUSPENDED`, or `MAINTENANCE` while nodes are missing or starting.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Output. The current nodes.
    pub nodes: Vec<Node>,
    /// Output. The creation time, in RFC 3339 format.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub create_time: String,
    /// Output. The time of the last update.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub update_time: String,
    /// The instance's version. A request with an outdated version is refused.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub etag: String,
}

/// The availability of a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Availability {
    /// One node.
    Zonal,
    /// A primary and a standby.
    Regional,
}

/// A compute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Node {
    /// The node name.
    pub id: String,
    /// The address for PostgreSQL clients: host:port.
    pub address: String,
    /// The address for status and metrics: host:port. Empty in `alluvium dev`.
    pub admin_address: String,
    /// `IDLE`, `SUSPENDED`, `STARTING`, `PRIMARY`, `STANDBY`, `REPLICA`, `DRAINING`, or `GONE` when it has been silent for two seconds.
    pub state: String,
    /// CPU utilization, 0 to 1.
    pub load: f64,
    /// The replication lag of a standby or read replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The zone.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// The memory, if the node can be resized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

impl Eq for Node {}

/// A long-running operation on an instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Operation)]
pub struct OperationResource {
    /// `operations/{operation}`
    pub name: String,
    /// Whether the operation has finished.
    pub done: bool,
    /// The target and progress.
    pub metadata: OperationMetadata,
    /// The error, if the operation has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// The resulting instance, once the operation has succeeded. Absent for a deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response: Option<InstanceResource>,
}

/// The target and progress of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OperationMetadata {
    /// The start time, in RFC 3339 format.
    pub create_time: String,
    /// The end time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_time: Option<String>,
    /// `clusters/{cluster}/instances/{instance}`
    pub target: String,
    /// `create`, `update`, `delete`, `switchover`, `failover`, `restart` or `injectfault`.
    #[schema(value_type = String)]
    pub verb: Verb,
    /// The number of nodes that have reached the wanted state.
    pub ready_nodes: usize,
    /// The number of nodes that must reach it.
    pub wanted_nodes: usize,
    /// The condition that the operation is waiting for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub waits_for: String,
}

pub(super) fn time(us: u64) -> String {
    let time = i64::try_from(us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    time.map_or_else(String::new, |time| time.to_string())
}

impl Node {
    /// Converts the status of a node to its API resource.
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
    /// Converts the status of an instance to its API resource.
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
    /// Converts an operation to its API resource, which includes the resulting instance.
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
