//! [`Servers`]: the work for which a command runs a server in its own process.

use std::path::Path;

use alluvium_backup::BackupStore;
use alluvium_objects::rotation::Rotation;
use alluvium_process::CommandError;
use alluvium_process::cluster::Cluster;
use axum::Router;
use futures::future::LocalBoxFuture;

/// The servers that commands can run. The program supplies them, so that this crate depends on no compute.
pub trait Servers {
    /// Builds the admin API and the console of a cluster whose log service is given. They ask for no token.
    fn admin_api(&self, cluster: Cluster, settings: ApiSettings) -> Result<Router, CommandError>;

    /// Starts a database from the backup `id` below the directory `temporary`, and checks its pages, tables and indexes.
    fn inspect_backup<'a>(
        &self,
        backups: &'a BackupStore,
        id: u64,
        temporary: &'a Path,
        extent: Extent,
    ) -> LocalBoxFuture<'a, Result<Inspection, CommandError>>;
}

/// The facts that an admin API cannot learn from the log service.
pub struct ApiSettings {
    /// The ID of the log cluster, which is needed to add and remove log nodes.
    pub log_id: Option<String>,
    /// The client address of the primary of `main`, for connection strings.
    pub write_address: Option<String>,
    /// The client address of the read replicas of `main`, for connection strings.
    pub read_address: Option<String>,
}

/// The part of a backup that an inspection checks.
#[derive(Clone, Copy)]
pub enum Extent {
    /// All branches, for a user's command.
    Complete,
    /// The tables and branches that are due, for a parent process. The inspection ends this process when its input closes.
    ForParent(Rotation),
}

/// The counts from a successful inspection of a backup.
pub struct Inspection {
    /// Branches whose log was replayed, and whose tables and indexes were checked.
    pub branches: usize,
    /// The number of pages that were reconstructed from layers and checked.
    pub pages: u64,
}
