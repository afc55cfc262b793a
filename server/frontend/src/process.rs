//! [`ComputeProcess`]: the state that all computes of one process share.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_admin::Observatory;
use alluvium_budgets::Scheduler;
use alluvium_cluster::Computes;
use alluvium_cluster::branches::effects::OuterEffect;
use alluvium_compute::Compute;
use alluvium_failover::{Branch, Clients, HostError};
use alluvium_node::{JoinedTimeline, Node};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::disk::free_bytes;
use alluvium_session::{AccessFile, Server};
use alluvium_transport::secret::Secret;
use tokio::runtime::Handle;

use crate::environment::System;
use crate::forwarding::pool::Pool;
use crate::peers::Peers;
use crate::primary_link::Link;
use crate::{ColumnarLimits, FrontSettings};

/// A process that serves PostgreSQL clients. It cannot be made before the process has joined the log's timeline.
pub struct ComputeProcess {
    /// The node that opens the SQL servers. [`FrontSettings::node`] makes it.
    pub node: Node,
    /// The settings of the ports.
    pub settings: FrontSettings,
    /// The store for columnar copies of tables.
    pub objects: Option<ObjectStore>,
    /// The credential that the cluster's processes present to each other.
    pub secret: Secret,
    /// The running computes, as the console sees them.
    pub observatory: Arc<Observatory>,
    /// The scheduler that divides the process's cores among its branches and their roles.
    pub budgets: Arc<Scheduler>,
}

impl FrontSettings {
    /// Makes a node with these settings that uses the system's clock and network. The call must be made within a tokio runtime.
    pub fn node(&self, clients: Clients, timeline: JoinedTimeline) -> Node {
        let environment = Arc::new(System { runtime: Handle::current() });
        Node { environment, clients, timeline, settings: self.sql.clone() }
    }
}

/// The settings in which the SQL servers of one process differ.
#[cfg_attr(not(feature = "columnar"), expect(dead_code, reason = "one field is only for the columnar engine"))]
pub(crate) struct ServerSettings<'a> {
    pub(crate) branch: &'a Branch,
    /// Whether the process hosts the branch beside its own.
    pub(crate) is_hosted: bool,
    /// The directory that sorts spill to.
    pub(crate) temporary: PathBuf,
    /// The memory of the hash tables of all statements together.
    pub(crate) operator_memory_bytes: u64,
    pub(crate) columnar: ColumnarLimits,
    /// The address at which this compute listens for other computes. It is empty if there is none.
    pub(crate) peer_address: &'a str,
}

impl ComputeProcess {
    /// Opens the SQL server of a compute. The call blocks.
    pub(crate) fn open_server(
        &self,
        compute: &Arc<Compute>,
        settings: &ServerSettings<'_>,
    ) -> Result<Arc<Server>, HostError> {
        let access = &self.settings.access;
        let standing = self.node.standing(settings.branch);
        let rules = access.rules.clone().filter(|_| standing.keeps(OuterEffect::AccessRules));
        let audit = access.audit.as_ref().filter(|_| standing.keeps(OuterEffect::Audit));
        let server = self
            .node
            .open(compute.clone(), settings.branch, settings.temporary.clone())?
            .with_access_file(rules.map(|rules| rules as Arc<dyn AccessFile>))
            .with_audit_log(audit.map(|files| files.of_branch(&settings.branch.name)))
            .with_free_bytes(free_bytes)
            .with_operator_memory(usize::try_from(settings.operator_memory_bytes).unwrap_or(usize::MAX));
        let paths = access.files.iter().cloned().chain([("data_directory", settings.temporary.clone())]);
        let server = paths.fold(server, |server, (setting, path)| {
            server.with_default(setting, std::path::absolute(&path).unwrap_or(path).display().to_string())
        });
        let server = if self.settings.is_log_synced { server } else { server.with_default("fsync", "off".to_owned()) };
        let clients = &self.node.clients;
        let peers = Arc::new(Peers {
            computes: Computes::new(clients.log.clone(), clients.metadata.clone(), WallClock::default()),
            branch: settings.branch.id,
            own_address: settings.peer_address.to_owned(),
            secret: self.secret.clone(),
            known: Default::default(),
        });
        #[cfg(feature = "columnar")]
        let server = crate::columnar::add_engine(server, self, settings, &peers.computes)?;
        let lineage = *self.node.timeline.lineage();
        let link = Link::new(peers.clone(), settings.branch.name.clone(), self.observatory.clone(), lineage);
        let server = server.with_primary(Arc::new(link));
        let server = server.with_read_pool(Arc::new(Pool::new(peers, lineage)));
        if self.settings.gateways.is_some() {
            server.serve_gateways();
        }
        self.budgets
            .govern(server, &settings.branch.name, settings.is_hosted)
            .map_err(HostError::context("cannot start the scheduler of budgets"))
    }
}
