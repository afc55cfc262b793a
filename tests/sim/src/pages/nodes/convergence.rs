//! Liveness of failover after the faults: one primary, one role for each node, and a promotion when the primary dies.

use alluvium_cluster::instances::agent::PRIMARY;
use alluvium_cluster::{InstanceStatus, InstanceType, NodeState};

use super::operator::resize_primary;
use super::{Running, name};
use crate::options::FailoverOptions;
use crate::pages::Plane;
use crate::simulation::RECOVERY_MS;

const CHECK_INTERVAL_MS: u64 = 250;
/// Limit for the promotion in a healthy cluster. A standby may stay out of the election for 3 s, and wait as long for an old claim.
const PROMOTION_TIMEOUT_MS: u64 = 10_000;

impl Plane {
    /// Waits until the nodes have converged, kills the primary, and waits until a promoted standby commits.
    pub(in crate::pages) async fn finish_nodes(&self, options: FailoverOptions) {
        let operator = self.nodes.operator.lock().take().expect("the nodes have an operator");
        operator.await.expect("the operator ends after the faults");
        self.wait_for(RECOVERY_MS, async || self.converged(options).await).await;

        let promotions = self.nodes.promotions();
        self.nodes.running().iter().filter(|node| node.writes()).for_each(|primary| primary.process.end());
        let is_promoted = async || require(self.nodes.promotions() > promotions, "no standby was promoted");
        self.wait_for(PROMOTION_TIMEOUT_MS, is_promoted).await;
        let commits = self.told().commits;
        self.wait_for(RECOVERY_MS, async || require(self.told().commits > commits, "no commit after the promotion"))
            .await;
    }

    async fn wait_for(&self, timeout_ms: u64, check: impl AsyncFn() -> Result<(), String>) {
        let deadline = self.sim.now() + timeout_ms;
        while let Err(wrong) = check().await {
            let states = || self.nodes.running().iter().map(|node| (node.process.id, node.state())).collect::<Vec<_>>();
            assert!(self.sim.now() < deadline, "after {timeout_ms} ms without faults: {wrong}; nodes: {:?}", states());
            self.sim.sleep(CHECK_INTERVAL_MS).await;
        }
    }

    /// Exactly one node writes, at least one is its standby, and each serves the role that it should.
    async fn converged(&self, options: FailoverOptions) -> Result<(), String> {
        let instances = if options.is_pool { Some(self.instances_with_a_standby().await?) } else { None };
        let nodes = self.nodes.running();
        let is_stopping = |node: &Running| *node.stop.borrow();
        require(nodes.len() as u64 == options.nodes && !nodes.iter().any(is_stopping), "not all nodes run")?;
        let in_state = |state| nodes.iter().filter(|node| node.state() == state).count();
        let writers = nodes.iter().filter(|node| node.writes()).count();
        require((writers, in_state(NodeState::Primary)) == (1, 1), "there is not exactly one primary")?;
        let Some(instances) = instances else {
            return require(in_state(NodeState::Standby) == nodes.len() - 1, "not all others are standbys");
        };
        nodes.iter().try_for_each(|node| check_role(node, &instances))?;
        let lacks_nodes = |status: &&InstanceStatus| {
            (status.nodes.len(), status.ready()) != (status.instance.wanted_nodes(), status.instance.wanted_nodes())
        };
        instances.iter().find(lacks_nodes).map_or(Ok(()), |status| Err(format!("an instance lacks nodes: {status:?}")))
    }

    /// All instances, once the primary instance wants a standby and has no order or suspension to come.
    async fn instances_with_a_standby(&self) -> Result<Vec<InstanceStatus>, String> {
        let (instances, _) = self.instances().instances().await.map_err(|refusal| refusal.message)?;
        let primary = instances.iter().find(|status| status.id == PRIMARY).ok_or("there is no primary instance")?;
        let wanted = &primary.instance;
        if wanted.node_count < 2 || wanted.suspend_after_seconds.is_some() || wanted.order.is_some() {
            return Err(format!("the primary instance is being updated: {:?}", resize_primary(self, 2, None).await));
        }
        Ok(instances)
    }
}

/// A node holds at most one slot, and serves the role of that slot.
fn check_role(node: &Running, instances: &[InstanceStatus]) -> Result<(), String> {
    let name = name(node.process.id);
    let state = node.state();
    let slots: Vec<_> = instances.iter().filter(|status| status.nodes.iter().any(|node| node.name == name)).collect();
    let serves_its_slot = match slots[..] {
        [] => state == NodeState::Idle,
        [slot] => {
            let is_replica = slot.instance.instance_type == InstanceType::ReadPool;
            state.serves() && (state == NodeState::Replica) == is_replica && node.served.borrow().instance == slot.id
        }
        _ => false,
    };
    let ids: Vec<_> = slots.iter().map(|slot| &slot.id).collect();
    require(serves_its_slot, &format!("{name} is {state:?} and holds slots of {ids:?}"))
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}
