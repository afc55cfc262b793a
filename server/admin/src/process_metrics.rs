//! Metrics that every process has: the role of its compute, the memory of its sessions, and the space on the disk of its directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_control::status::{Role, StatusSource};
use alluvium_process::disk::file_system;

const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// Publishes the metrics until it is dropped.
pub async fn publish(source: Arc<dyn StatusSource>, directory: Option<PathBuf>) {
    // The series of a role ends when this handle is replaced by that of another role.
    let mut role_gauge;
    loop {
        let (role, assignment) = source.role();
        let name = match role {
            Role::Primary => Some("primary"),
            Role::InDoubt { is_overdue } => Some(if is_overdue { "in_doubt" } else { "primary" }),
            Role::Replica => Some("replica"),
            Role::Draining => Some("draining"),
            Role::Suspended => Some("suspended"),
            Role::None => None,
        };
        role_gauge =
            name.map(|name| metrics::gauge!("alluvium_compute_role", "branch" => assignment.branch, "role" => name));
        if let Some(gauge) = &role_gauge {
            gauge.set(1.0);
        }
        metrics::gauge!("alluvium_session_memory_bytes").set(alluvium_base::memory::session_bytes() as f64);
        metrics::gauge!("alluvium_catalog_memory_bytes").set(alluvium_catalog::catalog_bytes() as f64);
        metrics::counter!("alluvium_memory_refusals_total").absolute(alluvium_base::memory::refusals());
        if let Some(directory) = directory.clone() {
            // A disk that hangs must not hold a worker of the runtime.
            let _ = tokio::task::spawn_blocking(move || publish_disk(&directory)).await;
        }
        tokio::time::sleep(PUBLISH_EVERY).await;
    }
}

fn publish_disk(directory: &Path) {
    if let Some(found) = file_system(directory) {
        metrics::gauge!("alluvium_disk_size_bytes").set(found.f_blocks as f64 * found.f_frsize as f64);
        metrics::gauge!("alluvium_disk_available_bytes").set(found.f_bavail as f64 * found.f_frsize as f64);
    }
}
