//! The part of the backup service in a process that knows no object store. That service only reports the state of the log's archive.

use alluvium_backup::{BackupError, Inspector, Renewal};
use alluvium_objects::rotation::Rotation;
use alluvium_process::shell;
use async_trait::async_trait;

/// The inspector of a service that has no backups to inspect.
pub(crate) struct NoInspector;

#[async_trait]
impl Inspector for NoInspector {
    async fn confirm_no_leader(&self) -> Result<(), BackupError> {
        unreachable!("only a service that knows the stores restores them")
    }

    async fn inspect(&self, _: u64, _: Rotation) -> Result<(), BackupError> {
        unreachable!("only a service with a store of backups verifies")
    }

    async fn check_key(&self, _: bool) -> Result<(), BackupError> {
        unreachable!("only a service with a store of backups checks its key")
    }

    async fn fetch_metrics(&self, _: &str) -> Result<String, BackupError> {
        unreachable!("only a service with a store of backups watches standbys")
    }

    fn renewal(&self) -> Renewal {
        shell::renewal()
    }
}
