//! Roles of compute nodes. A role is given on the command line, or follows from the slot that the node's agent holds.

use std::time::Duration;

use crate::instances::record::{Instance, InstanceType, Order};

/// The way in which a node serves its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    /// Takes the next epoch at once, and so fences any other primary.
    Primary,
    /// Serves reads, and is promoted when the branch has no primary.
    Standby,
    /// Serves reads.
    Replica,
}

/// The role of a node, with the last order that it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The way in which the node serves the branch.
    pub kind: RoleKind,
    /// The branch to serve, by name or number.
    pub branch: String,
    /// The instance to which the node belongs. It is empty for a fixed role.
    pub instance: String,
    /// The instance is suspended: the node only keeps its port open.
    pub is_suspended: bool,
    /// Time without client sessions after which the instance is suspended; none: never.
    pub suspend_after: Option<Duration>,
    /// The last order to this node. An order that arrives with the node's first role after startup is stale.
    pub order: Option<Order>,
}

impl Role {
    /// A role outside any instance. It never changes.
    pub fn fixed(kind: RoleKind, branch: String) -> Role {
        Role { kind, branch, instance: String::new(), is_suspended: false, suspend_after: None, order: None }
    }

    /// The role of a node that holds a slot of an instance. All nodes of a primary instance are standbys, and elect the primary.
    pub(crate) fn of_slot(node: &str, id: &str, instance: &Instance) -> Role {
        Role {
            kind: match instance.instance_type {
                InstanceType::Primary => RoleKind::Standby,
                InstanceType::ReadPool => RoleKind::Replica,
            },
            branch: instance.branch.clone(),
            instance: id.to_owned(),
            is_suspended: instance.is_suspended,
            suspend_after: instance.suspend_after_seconds.map(|seconds| Duration::from_secs(seconds.into())),
            order: instance.order.clone().filter(|order| order.nodes.iter().any(|name| name == node)),
        }
    }

    /// Returns whether both roles have the same kind, instance and branch.
    pub fn is_same_slot(&self, other: &Role) -> bool {
        (self.kind, &self.branch, &self.instance) == (other.kind, &other.branch, &other.instance)
    }

    /// Whether a node that serves `current` must react to this role: it is another slot, a suspension or a new order.
    pub fn supersedes(&self, current: &Role) -> bool {
        let is_new = |order: &Order| current.order.as_ref().is_none_or(|known| known.operation != order.operation);
        !self.is_same_slot(current)
            || (self.is_suspended && !current.is_suspended)
            || self.order.as_ref().is_some_and(is_new)
    }
}
