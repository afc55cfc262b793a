//! [`ComputeProcess`]: the state that all computes of one process share.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_admin::Observatory;
use alluvium_compute::Compute;
use alluvium_failover::{Clients, HostError};
use alluvium_node::{JoinedTimeline, Node};
use alluvium_process::disk::free_bytes;
use alluvium_session::{AccessFile, Server};
use alluvium_storage::BranchId;
use alluvium_storage::object::ObjectStore;
use alluvium_transport::secret::Secret;
use tokio::runtime::Handle;

use crate::environment::System;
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
}

impl FrontSettings {
    /// Makes a node with these settings that uses the system's clock and network. The call must be made within a tokio runtime.
    pub fn node(&self, clients: Clients, timeline: JoinedTimeline) -> Node {
        let environment = Arc::new(System { runtime: Handle::current() });
        Node { environment, clients, timeline, settings: self.sql.clone() }
    }
}

/// The settings in which the SQL servers of one process differ.
#[cfg_attr(not(feature = "columnar"), expect(dead_code, reason = "the last two fields are for the columnar engine"))]
pub(crate) struct ServerSettings<'a> {
    pub(crate) branch: BranchId,
    pub(crate) branch_name: &'a str,
    /// The directory that sorts spill to.
    pub(crate) temporary: PathBuf,
    /// The memory of the hash tables of all statements together.
    pub(crate) operator_memory_bytes: u64,
    pub(crate) columnar: ColumnarLimits,
    /// The address at which this compute runs fragments of other computes' queries. It is empty if there is none.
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
        let server = self
            .node
            .open(compute.clone(), settings.branch, settings.temporary.clone())?
            .with_access_file(access.rules.clone().map(|rules| rules as Arc<dyn AccessFile>))
            .with_audit_log(access.audit.as_ref().map(|files| files.of_branch(settings.branch_name)))
            .with_free_bytes(free_bytes)
            .with_operator_memory(usize::try_from(settings.operator_memory_bytes).unwrap_or(usize::MAX));
        let paths = access.files.iter().cloned().chain([("data_directory", settings.temporary.clone())]);
        let server = paths.fold(server, |server, (setting, path)| {
            server.with_default(setting, std::path::absolute(&path).unwrap_or(path).display().to_string())
        });
        let server = if self.settings.is_log_synced { server } else { server.with_default("fsync", "off".to_owned()) };
        #[cfg(feature = "columnar")]
        let server = crate::columnar::add_engine(server, self, settings)?;
        Ok(Arc::new(server))
    }
}
