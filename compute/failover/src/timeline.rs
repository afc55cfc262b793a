//! Timelines. A disaster recovery hands LSNs out again, so everything that a compute has cached is then wrong, and it must stop.

use std::time::Duration;

use alluvium_logstore_api::archive::{LINEAGE_KEY, Lineage};
use alluvium_logstore_api::client::change_signal::ChangeSignal;
use alluvium_logstore_api::client::{LogError, MetadataClient};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The log's timeline. Waits until the log answers.
pub async fn current(metadata: &dyn MetadataClient) -> Lineage {
    loop {
        match Lineage::read(metadata).await {
            Ok(lineage) => return lineage,
            Err(error) => tracing::warn!(%error, "cannot read the current timeline from the log service; retrying"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Resolves with a reason to stop when the log service at the same addresses has changed its timeline or was rolled
/// back.
pub async fn left(metadata: &dyn MetadataClient, own: &Lineage) -> String {
    // A restored log has another value, and a log that was rolled back ends the watch.
    let mut changes = ChangeSignal::new(LINEAGE_KEY);
    loop {
        match Lineage::read(metadata).await {
            Ok(now) if (now.timeline, now.restored) != (own.timeline, own.restored) => {
                let timeline = now.timeline;
                return format!(
                    "the database was restored as timeline {timeline}: restart this compute node to join it"
                );
            }
            Err(error @ LogError::RolledBack { .. }) => return error.to_string(),
            Ok(_) => changes.changed(metadata).await,
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
