//! [`View`]: status of instances, nodes and operations, derived from one snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_logstore_api::client::ReplicaStatus;
use alluvium_storage::BranchId;

use crate::instances::operation::{Operation, Progress};
use crate::instances::plan::Snapshot;
use crate::instances::record::{Instance, InstanceType, Node, NodeState, Order, OrderKind};

/// The time since a replica's last report that is not counted as lag. Replicas report several times within it.
const USUAL_SILENCE: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, PartialEq)]
pub struct InstanceStatus {
    /// The name of the instance.
    pub id: String,
    /// The desired state.
    pub instance: Instance,
    /// The branch that the instance serves.
    pub branch: BranchId,
    /// The name of the branch.
    pub branch_name: String,
    /// The version of `instance` in the metadata map.
    pub etag: String,
    /// The nodes of the instance.
    pub nodes: Vec<NodeStatus>,
}

impl InstanceStatus {
    /// Returns the number of nodes that are fulfilling their role.
    pub fn ready(&self) -> usize {
        let is_ready = |state: NodeState| match self.instance.is_suspended {
            true => state == NodeState::Suspended,
            false => state.serves(),
        };
        self.nodes.iter().filter(|node| node.is_present && is_ready(node.node.state)).count()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct NodeStatus {
    pub name: String,
    /// The record that the node publishes.
    pub node: Node,
    /// Whether the node has sent a heartbeat recently.
    pub is_present: bool,
    /// The replay lag of a node that follows the log: the seconds until durable log is applied.
    pub lag_seconds: Option<f64>,
}

/// The status of instances, nodes and operations, derived from one snapshot.
pub(crate) struct View {
    pub(crate) found: Snapshot,
    /// The known nodes that have not sent a heartbeat recently.
    pub(crate) gone: BTreeSet<String>,
    pub(crate) operations: Vec<Operation>,
}

impl View {
    /// Returns the status of a node. `following` holds the reports of the replicas that follow its branch's log.
    pub(crate) fn node(&self, name: &str, following: &[ReplicaStatus]) -> Option<NodeStatus> {
        let lag = following.iter().find(|replica| replica.report.name == name);
        Some(NodeStatus {
            name: name.to_owned(),
            node: self.found.nodes.get(name)?.clone(),
            is_present: !self.gone.contains(name),
            // One that has not reported for longer than usual may be further behind by so much.
            lag_seconds: lag.map(|ReplicaStatus { report, silence }| {
                (report.lag + silence.saturating_sub(USUAL_SILENCE)).as_secs_f64()
            }),
        })
    }

    /// Returns the nodes that are present and have no role.
    pub(crate) fn idle(&self) -> impl Iterator<Item = &String> {
        self.found.nodes.keys().filter(|name| self.found.slot_of(name).is_none() && !self.gone.contains(*name))
    }

    /// How far the nodes have followed an operation.
    pub(crate) fn progress(&self, operation: &Operation) -> Progress {
        if let Some((ready, wanted)) = operation.nodes {
            return Progress { ready, wanted, waits_for: String::new() };
        }
        let nodes = |count: usize, what: &str| format!("{count} node{} to {what}", if count == 1 { "" } else { "s" });
        let slots = self.found.slots.get(&operation.instance).map_or(&[][..], Vec::as_slice);
        let there = slots.iter().filter(|name| !self.gone.contains(*name));
        let there: Vec<(&String, &Node)> = there.filter_map(|name| Some((name, self.found.nodes.get(name)?))).collect();
        let Some(wanted) = &operation.wanted else {
            let waits_for = if there.is_empty() { String::new() } else { nodes(there.len(), "leave") };
            return Progress { ready: 0, wanted: 0, waits_for };
        };
        let is_suspended =
            self.found.instances.get(&operation.instance).is_some_and(|(instance, _)| instance.is_suspended);
        let obeys = |name: &String, node: &Node| match &wanted.order {
            Some(order) if order.nodes.contains(name) => node.obeyed.as_deref() == Some(&order.operation),
            _ => true,
        };
        let ready = there
            .iter()
            .filter(|(name, node)| (node.state.serves() || node.state == NodeState::Suspended) && obeys(name, node))
            .count();
        let count = if is_suspended { 1 } else { wanted.node_count as usize };
        let hands_over = |order: &&Order| matches!(order.kind, OrderKind::Drain | OrderKind::Yield);
        let before = wanted.order.as_ref().filter(hands_over).map_or(&[][..], |order| &order.nodes);
        let writes = there.iter().any(|(name, node)| node.state == NodeState::Primary && !before.contains(*name));
        let waits_for = if there.len() > count {
            nodes(there.len() - count, "leave")
        } else if there.len() < count {
            let hint = if self.idle().next().is_none() { "; start more with alluvium compute --pool" } else { "" };
            nodes(count - there.len(), "join") + hint
        } else if ready < count {
            nodes(count - ready, "get ready")
        } else if wanted.instance_type == InstanceType::Primary && !writes && !is_suspended {
            if before.is_empty() { "a node to become the primary" } else { "a standby to take over" }.to_owned()
        } else {
            String::new()
        };
        Progress { ready, wanted: count, waits_for }
    }
}
