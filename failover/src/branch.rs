//! Lookup of the branch that a role names.

use std::sync::Arc;

use logstore::client::LogClient;
use pageserver::cluster::agent::{MAIN_BRANCH, MAIN_NAME};
use pageserver::cluster::branches::log_of;
use pageserver::cluster::directory::Directory;
use storage::BranchId;

use crate::{Clients, NodeError};

/// A branch of the directory.
pub(crate) struct Branch {
    pub(crate) id: BranchId,
    pub(crate) name: String,
    /// The log, in the branch's LSNs.
    pub(crate) log: Arc<dyn LogClient>,
}

impl Branch {
    /// Finds a branch by its name or number.
    pub(crate) async fn find(name: &str, clients: &Clients) -> Result<Branch, NodeError> {
        let directory = Directory::new(clients.metadata.clone()).load().await;
        let directory =
            directory.map_err(|error| NodeError::Branch(format!("branches cannot be looked up: {error}")))?;
        let log = clients.log.clone();
        match directory.branch(name) {
            Some(record) => {
                let log =
                    log_of(&directory, record.branch, log).map_err(|error| NodeError::Branch(error.to_string()))?;
                Ok(Branch { id: record.branch, name: record.name.clone(), log })
            }
            // No page server has registered the first branch yet.
            None if name == MAIN_NAME && directory.branches.is_empty() => {
                Ok(Branch { id: MAIN_BRANCH, name: MAIN_NAME.to_owned(), log })
            }
            None => {
                Err(NodeError::Branch(format!("there is no branch {name:?}; `alluvium ctl branch list` shows them")))
            }
        }
    }
}
