//! The roles that a branch admits, as the cluster's metadata and the catalog of `main` state them.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{CatalogManager, Oid, POSTGRES_DATABASE_OID};
use alluvium_cluster::Storage;
use alluvium_cluster::branches::allowance::command_to_allow;
use alluvium_cluster::branches::effects::{Fate, OuterEffect};
use alluvium_compute::{Compute, ComputeConfig, IsClosed};
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Branch, Clients};
use alluvium_node::Node;
use alluvium_storage::BranchId;
use alluvium_wire::{AllowedRoles, Naming};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// The memory of the replica that reads the roles of `main`.
const REPLICA_BYTES: usize = 32 << 20;
/// The time that a login waits for the metadata, or for that replica.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

struct StoredAllowance {
    storage: Storage,
    clients: Clients,
    branch: BranchId,
    name: String,
    /// Lets one login at a time read `main`, which bounds the memory.
    reading_main: Semaphore,
}

/// Returns the source of a branch's allowed roles, or `None` if the branch does not admit roles on request.
pub(crate) fn allowed_roles(node: &Node, branch: &Branch) -> Option<Arc<dyn AllowedRoles>> {
    if node.standing(branch).fate(OuterEffect::Logins) != Fate::OnRequest {
        return None;
    }
    Some(Arc::new(StoredAllowance {
        storage: node.storage(),
        clients: node.clients.clone(),
        branch: branch.id,
        name: branch.name.clone(),
        reading_main: Semaphore::new(1),
    }))
}

fn unknown(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("cannot learn whether the branch admits the role: {reason}"))
}

impl StoredAllowance {
    /// Looks a role up through a short-lived replica of `main`. That works while `main` is suspended or has no primary.
    async fn find_superuser(&self, user: &str, oid: Oid) -> Result<bool> {
        let _turn = self.reading_main.acquire().await.map_err(unknown)?;
        let main = Branch::find(MAIN_NAME, &self.clients).await.map_err(unknown)?;
        let name = format!("logins-of-{}", self.branch);
        let config = ComputeConfig { name, publishes_metrics: false, ..ComputeConfig::new(main.id, REPLICA_BYTES) };
        // Only current reads ask this, and the replica serves none.
        let is_closed: IsClosed = Box::new(|| Box::pin(async { Ok(true) }));
        let replica =
            Compute::follow(config, main.log, self.clients.pages.clone(), is_closed).await.map_err(unknown)?;
        let found = block_in_place(|| -> Result<bool> {
            let catalog = CatalogManager::open(replica.clone())?.committed(POSTGRES_DATABASE_OID)?;
            Ok(catalog.role_by_name(user).is_some_and(|role| role.oid == oid && role.superuser && role.login))
        });
        let stopped = replica.shutdown().await;
        // Dropping a compute may join threads.
        block_in_place(|| drop(replica));
        stopped.and(found).map_err(unknown)
    }
}

impl AllowedRoles for StoredAllowance {
    fn naming<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Naming>> {
        Box::pin(async move {
            let answer = timeout(ANSWER_WITHIN, self.storage.allowance(self.branch)).await.map_err(unknown)?;
            let mut allowance = answer.map_err(unknown)?;
            Ok(Naming { includes_all: allowance.all_roles, oids: allowance.roles.remove(user).unwrap_or_default() })
        })
    }

    fn is_superuser_of_main<'a>(&'a self, user: &'a str, oid: Oid) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { timeout(ANSWER_WITHIN, self.find_superuser(user, oid)).await.map_err(unknown)? })
    }

    fn refusal(&self, user: &str) -> SqlError {
        let command = command_to_allow(&self.name, "--user", user);
        let message = format!("role \"{user}\" is not allowed in branch {:?}: run `{command}`", self.name);
        SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
            .with_detail("A branch admits only the superusers of main and the roles that were named for it.")
    }
}
