//! The roles that a branch admits, as the cluster's metadata and the catalog of `main` state them.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_cluster::Storage;
use alluvium_cluster::branches::allowance::command_to_allow;
use alluvium_cluster::branches::effects::{Fate, OuterEffect};
use alluvium_failover::Branch;
use alluvium_node::{MainCatalog, Node};
use alluvium_storage::BranchId;
use alluvium_wire::{AllowedRoles, Naming};
use futures::future::BoxFuture;
use tokio::time::timeout;

/// The time that a login waits for the metadata.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

struct StoredAllowance {
    storage: Storage,
    branch: BranchId,
    name: String,
    main: MainCatalog,
}

/// Returns the source of a branch's allowed roles, or `None` if the branch does not admit roles on request.
pub(crate) fn allowed_roles(node: &Node, branch: &Branch) -> Option<Arc<dyn AllowedRoles>> {
    if node.standing(branch).fate(OuterEffect::Logins) != Fate::OnRequest {
        return None;
    }
    Some(Arc::new(StoredAllowance {
        storage: node.storage(),
        branch: branch.id,
        name: branch.name.clone(),
        main: MainCatalog::new(node, format!("logins-of-{}", branch.id)),
    }))
}

fn unknown(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("cannot learn whether the branch admits the role: {reason}"))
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
        Box::pin(async move {
            let catalog = self.main.read().await?;
            Ok(catalog.role_by_name(user).is_some_and(|role| role.oid == oid && role.superuser && role.login))
        })
    }

    fn refusal(&self, user: &str) -> SqlError {
        let command = command_to_allow(&self.name, "--user", user);
        let message = format!("role \"{user}\" is not allowed in branch {:?}: run `{command}`", self.name);
        SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
            .with_detail("A branch admits only the superusers of main and the roles that were named for it.")
    }
}
