//! Lookup of the branch that a role names.

use std::sync::Arc;

use alluvium_cluster::write_stop::WriteStop;
use alluvium_compute::IsClosed;
use alluvium_directory::branches::log_of;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_directory::terms::{BranchKind, ResourceLimits};
use alluvium_directory::{Directory, DirectoryError};
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_storage::BranchId;

use crate::{Clients, NodeError};

/// A database branch, as found in the cluster directory.
#[derive(Clone)]
pub struct Branch {
    /// The branch's number.
    pub id: BranchId,
    /// The branch's name at the time of the lookup.
    pub name: String,
    /// The branch's kind.
    pub kind: BranchKind,
    /// The branch's limits at the time of the lookup.
    pub limits: ResourceLimits,
    directory: Directory,
    metadata: Arc<dyn MetadataClient>,
    /// A log client that uses the branch's LSNs.
    pub log: Arc<dyn LogClient>,
}

impl Branch {
    /// Finds a branch by its name or number.
    pub async fn find(name: &str, clients: &Clients) -> Result<Branch, NodeError> {
        let directory = Directory::new(clients.metadata.clone());
        let found = directory.load().await.map_err(unknown)?;
        let log = clients.log.clone();
        let metadata = clients.metadata.clone();
        match found.branch(name) {
            Some(record) => {
                let log = log_of(&found, record.branch, log).map_err(|error| NodeError::Branch(error.to_string()))?;
                Ok(Branch {
                    id: record.branch,
                    name: record.name.clone(),
                    kind: record.kind,
                    limits: record.limits,
                    directory,
                    metadata,
                    log,
                })
            }
            // No page server has registered the first branch yet.
            None if name == MAIN_NAME && found.branches.is_empty() => Ok(Branch {
                id: MAIN_BRANCH,
                name: MAIN_NAME.to_owned(),
                kind: BranchKind::Ordinary,
                limits: ResourceLimits::default(),
                directory,
                metadata,
                log,
            }),
            None => {
                Err(NodeError::Branch(format!("there is no branch {name:?}; `alluvium ctl branch list` shows them")))
            }
        }
    }

    /// Returns whether a restore in place has renamed the branch. A primary checks this after acquiring its epoch and
    /// before serving clients.
    pub async fn is_renamed(&self) -> Result<bool, NodeError> {
        self.directory.is_renamed(self.id, &self.name).await.map_err(unknown)
    }

    /// Returns whether a primary must not serve the branch, because it has been renamed or deleted, or a switchover has
    /// stopped writes.
    pub async fn is_closed(&self) -> Result<bool, NodeError> {
        let (is_renamed, is_deleted, stop) =
            futures::join!(self.is_renamed(), self.directory.is_deleted(self.id), WriteStop::read(&*self.metadata));
        Ok(is_renamed? || is_deleted.map_err(unknown)? || stop.map_err(|error| unknown(error.into()))?.is_some())
    }

    /// Returns [`Branch::is_closed`] as a check that a replica keeps for its current reads.
    pub(crate) fn closure_check(&self) -> IsClosed {
        let branch = Arc::new(self.clone());
        Box::new(move || {
            let branch = branch.clone();
            Box::pin(async move { branch.is_closed().await.map_err(|error| error.to_string()) })
        })
    }

    /// Resolves when a restore in place has renamed the branch.
    pub async fn renamed(&self) {
        self.directory.renamed(self.id, &self.name).await;
    }
}

fn unknown(error: DirectoryError) -> NodeError {
    NodeError::Branch(format!("cannot look up branches: {error}"))
}
