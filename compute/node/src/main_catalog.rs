//! [`MainCatalog`]: the current roles and privileges of `main`, for the server of another branch.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, CatalogManager, POSTGRES_DATABASE_OID};
use alluvium_compute::blocking::blocking;
use alluvium_compute::{Compute, ComputeConfig, IsClosed};
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Branch, Clients};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Node;

/// The memory of the replica that reads `main`.
const REPLICA_BYTES: usize = 32 << 20;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Reads the catalog of `main` through a short-lived replica. That works while `main` is suspended or has no primary.
pub struct MainCatalog {
    clients: Clients,
    replica_name: String,
    /// Admits one reader at a time, which bounds the memory.
    turn: Semaphore,
}

fn unknown(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("cannot read the roles of main: {reason}"))
}

impl MainCatalog {
    /// Creates a reader whose replica has this name.
    pub fn new(node: &Node, replica_name: String) -> Self {
        Self { clients: node.clients.clone(), replica_name, turn: Semaphore::new(1) }
    }

    /// Returns the catalog with all commits so far. Fails with 57P03 if it cannot be read.
    pub async fn read(&self) -> Result<Arc<Catalog>> {
        timeout(ANSWER_WITHIN, self.read_in_turn()).await.map_err(unknown)?
    }

    async fn read_in_turn(&self) -> Result<Arc<Catalog>> {
        let _turn = self.turn.acquire().await.map_err(unknown)?;
        let main = Branch::find(MAIN_NAME, &self.clients).await.map_err(unknown)?;
        let name = self.replica_name.clone();
        let config = ComputeConfig { name, publishes_metrics: false, ..ComputeConfig::new(main.id, REPLICA_BYTES) };
        // Only current reads ask this, and the replica serves none.
        let is_closed: IsClosed = Box::new(|| Box::pin(async { Ok(true) }));
        let replica =
            Compute::follow(config, main.log, self.clients.pages.clone(), is_closed).await.map_err(unknown)?;
        let catalog = blocking(|| CatalogManager::open(replica.clone())?.committed(POSTGRES_DATABASE_OID));
        let stopped = replica.shutdown().await;
        // Dropping a compute may join threads.
        blocking(|| drop(replica));
        stopped.and(catalog).map_err(unknown)
    }
}
