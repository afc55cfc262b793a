//! Slot assignment. It is pure: nodes with the same snapshot reach the same decision, and each carries out only its own part.

use std::collections::{BTreeMap, BTreeSet};

use crate::instances::record::{Instance, InstanceType, Node, NodeState};

/// Instances, slots and nodes at a moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    /// The instances by ID, each with the version of its metadata value.
    pub instances: BTreeMap<String, (Instance, u64)>,
    /// The nodes of each instance, in the order in which they came.
    pub slots: BTreeMap<String, Vec<String>>,
    /// The nodes by name.
    pub nodes: BTreeMap<String, Node>,
    /// The versions of the nodes' values: the higher, the later it was written.
    pub node_versions: BTreeMap<String, u64>,
    /// The nodes that are known to be alive. A node that merely does not count as gone yet may have been dead for a
    /// long time.
    pub heard: BTreeSet<String>,
}

/// The next action of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Take a slot of an instance.
    Take(String),
    /// Release the node's slot in an instance.
    Leave(String),
}

impl Snapshot {
    /// Returns the nodes that still report being the primary, although another node of the same instance has reported
    /// that later and so has taken over.
    pub fn replaced_primaries(&self) -> impl Iterator<Item = &String> {
        self.slots.values().flat_map(|slots| {
            let writes = |name: &&String| self.nodes.get(*name).is_some_and(|node| node.state == NodeState::Primary);
            let version = |name: &&String| self.node_versions.get(*name).copied();
            let newest = slots.iter().filter(writes).max_by_key(version);
            slots.iter().filter(writes).filter(move |name| Some(*name) != newest)
        })
    }

    /// Returns the nodes of an instance that hold a slot and are not gone, up to the desired number. The primary comes
    /// first, so that scaling down never changes the primary.
    pub fn members(&self, id: &str, gone: &BTreeSet<String>) -> Vec<&str> {
        let (Some((instance, _)), Some(slots)) = (self.instances.get(id), self.slots.get(id)) else {
            return Vec::new();
        };
        let holds_port = |state| matches!(state, NodeState::Primary | NodeState::Suspended);
        let writes = |name: &&str| self.nodes.get(*name).is_some_and(|node| holds_port(node.state));
        let mut members: Vec<&str> = slots.iter().map(String::as_str).filter(|name| !gone.contains(*name)).collect();
        members.sort_by_key(|name| !writes(name));
        members.truncate(instance.wanted_nodes());
        members
    }

    /// The instance whose slot a node serves.
    pub fn slot_of(&self, node: &str) -> Option<&str> {
        self.slots_of(node).next()
    }

    /// The instances in which a node holds a slot. There can be several: it may claim one before it has seen its last claim succeed.
    fn slots_of(&self, node: &str) -> impl Iterator<Item = &str> {
        self.slots.iter().filter(move |(_, slots)| slots.iter().any(|name| name == node)).map(|(id, _)| id.as_str())
    }

    /// Returns whether a node should leave a slot of a primary instance to an idle node. It should if its own zone
    /// already contains one of `others`, and the idle node's zone contains none.
    fn yields_to_other_zone(&self, node: &str, id: &str, others: &[&str]) -> bool {
        let zone_of = |name: &str| self.nodes.get(name).map_or("", |node| node.zone.as_str());
        let is_taken = |zone: &str| others.iter().any(|other| zone_of(other) == zone);
        let is_apart = |(name, other): (&String, &Node)| {
            let is_idle = other.state == NodeState::Idle && self.heard.contains(name) && self.slot_of(name).is_none();
            is_idle && !other.zone.is_empty() && !is_taken(&other.zone)
        };
        self.instances.get(id).is_some_and(|(instance, _)| instance.instance_type == InstanceType::Primary)
            && is_taken(zone_of(node))
            && self.nodes.iter().any(is_apart)
    }

    /// Returns the next action of `node`, if any. `gone` holds the nodes whose heartbeats have timed out.
    pub fn step(&self, node: &str, takes: &[InstanceType], gone: &BTreeSet<String>) -> Option<Step> {
        if let Some(surplus) = self.slots_of(node).nth(1) {
            return Some(Step::Leave(surplus.to_owned()));
        }
        if let Some(id) = self.slot_of(node) {
            let members = self.members(id, gone);
            let state = |name: &str| self.nodes.get(name).map(|node| node.state);
            let leaves = members.iter().position(|member| *member == node).is_none_or(|position| {
                // Only a standby of a working primary, and only while the idle node has no free slot to take.
                let is_settled = self.instances.get(id).is_some_and(|(found, _)| members.len() == found.wanted_nodes())
                    && state(members[0]) == Some(NodeState::Primary);
                is_settled
                    && state(node) == Some(NodeState::Standby)
                    && self.yields_to_other_zone(node, id, &members[..position])
            });
            return leaves.then(|| Step::Leave(id.to_owned()));
        }
        let has_room = |(id, (instance, _)): &(&String, &(Instance, u64))| {
            let members = self.members(id, gone);
            takes.contains(&instance.instance_type)
                && members.len() < instance.wanted_nodes()
                && !self.yields_to_other_zone(node, id, &members)
        };
        // Primaries go before read pools, and instances without nodes before the others.
        let urgency = |(id, (instance, _)): &(&String, &(Instance, u64))| {
            (instance.instance_type, !self.members(id, gone).is_empty())
        };
        let wanted = self.instances.iter().filter(has_room).min_by_key(urgency);
        wanted.map(|(id, _)| Step::Take(id.clone()))
    }
}
