//! [`ComputeNode`]: the cluster agent and the role state machine of one node, from its start to its stop.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::instances::agent::Agent;
use alluvium_cluster::{InstanceType, Node, Role};
use alluvium_compute::ComputeConfig;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_pageserver_api::client::PageClient;
use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::machine::RoleMachine;
use crate::{FrontEnd, Host, NodeError, Served};

/// How long a node that stops tries to release its slot. Otherwise the slot is free once the node counts as gone.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// Clients of the other tiers.
#[derive(Clone)]
pub struct Clients {
    /// The log service.
    pub log: Arc<dyn LogClient>,
    /// The log service's metadata map.
    pub metadata: Arc<dyn MetadataClient>,
    /// The page servers.
    pub pages: Arc<dyn PageClient>,
}

/// The origin of a node's roles.
#[derive(Clone, Debug)]
pub enum RoleSource {
    /// A single role for the node's lifetime. The node exits if it cannot continue in that role.
    Fixed(Role),
    /// Roles follow from the instance slots that the node's cluster agent claims. The node keeps running if a role
    /// fails.
    Pool {
        /// The types of the instances whose slots the node may claim.
        takes: Vec<InstanceType>,
        /// Size of the primary instance, if this node is the one that creates it.
        primary_nodes: u32,
    },
}

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The settings of the node's computes. Their name is the node's name in the cluster, and their branch is replaced
    /// by the role's branch.
    pub compute: ComputeConfig,
    /// The source of the node's roles.
    pub roles: RoleSource,
    /// Silence of the primary after which a standby stands for election.
    pub takeover_after: Duration,
    /// The time that running transactions get to finish when the node leaves a role gracefully.
    pub drain_timeout: Duration,
    /// The process runs nothing but this node. Only such a node checks that its name is unique, holds history leases, obeys an
    /// order to crash, and releases its slot when it stops.
    pub owns_process: bool,
}

pub struct ComputeNode<H: Host> {
    /// The process that the node runs in.
    pub host: H,
    /// The node's clients of the other tiers.
    pub clients: Clients,
    /// The node's settings.
    pub config: NodeConfig,
    /// The node's record in the cluster's directory. The node sets the state and the obeyed order, and the host sets
    /// the rest.
    pub record: watch::Sender<Node>,
    /// The state that the node publishes to the rest of the process.
    pub served: watch::Sender<Served<<H::FrontEnd as FrontEnd>::Server>>,
}

impl<H: Host> ComputeNode<H> {
    /// Serves one role after another until `stop` resolves, or until a fixed role fails.
    pub async fn run(self, stop: impl Future<Output = ()> + Send + 'static) -> Result<(), NodeError> {
        let Clients { log, metadata, .. } = &self.clients;
        let name = &self.config.compute.name;
        if self.config.owns_process {
            let address = self.record.borrow().address.clone();
            Agent::claim_name(&**log, &**metadata, name, &address).await?;
        }
        let (agent, roles) = self.agent();
        // A task of its own: heartbeats must go on while the host blocks the state machine.
        let mut agent_task = JoinSet::new();
        agent_task.spawn(agent.run(self.record.subscribe()));
        let ended = RoleMachine::new(&self, roles, stop.boxed().shared()).run().await;
        agent_task.shutdown().await;
        if self.config.owns_process {
            let _ = timeout(LEAVE_TIMEOUT, Agent::leave(&**log, &**metadata, name)).await;
        }
        ended
    }

    /// The node's agent, and the roles to serve. With a fixed role the agent only publishes the node's record.
    fn agent(&self) -> (Agent, watch::Receiver<Option<Role>>) {
        let role = watch::Sender::new(None);
        let (takes, primary_nodes, roles) = match &self.config.roles {
            RoleSource::Fixed(fixed) => (Vec::new(), 0, watch::Sender::new(Some(fixed.clone())).subscribe()),
            RoleSource::Pool { takes, primary_nodes } => (takes.clone(), *primary_nodes, role.subscribe()),
        };
        let agent = Agent {
            log: self.clients.log.clone(),
            metadata: self.clients.metadata.clone(),
            name: self.config.compute.name.clone(),
            takes,
            primary_nodes,
            clock: self.config.compute.clock.clone(),
            role,
        };
        (agent, roles)
    }
}
