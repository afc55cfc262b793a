//! The servers that `alluvium ctl` runs within its own process: the admin API, and a database that verifies a backup.
//!
//! # Invariants
//!
//! - Neither server listens on a port.
//! - The verification writes only to its scratch directory, and never to the backup (`server/embedded/src/inspect.rs`).

mod api;
mod inspect;

use std::path::Path;

use alluvium_backup::BackupStore;
use alluvium_ctl::servers::{ApiSettings, Extent, Inspection, Servers};
use alluvium_process::CommandError;
use alluvium_process::cluster::Cluster;
use axum::Router;
use futures::future::LocalBoxFuture;

/// The [`Servers`] of the program.
pub struct Embedded;

impl Servers for Embedded {
    fn admin_api(&self, cluster: Cluster, settings: ApiSettings) -> Result<Router, CommandError> {
        api::router(cluster, settings)
    }

    fn inspect_backup<'a>(
        &self,
        backups: &'a BackupStore,
        id: u64,
        temporary: &'a Path,
        extent: Extent,
    ) -> LocalBoxFuture<'a, Result<Inspection, CommandError>> {
        Box::pin(inspect::inspect(backups, id, temporary, extent))
    }
}
