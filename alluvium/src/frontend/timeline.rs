//! The timeline that this process has joined.

use std::sync::OnceLock;

use alluvium_logstore::archive::Lineage;
use alluvium_logstore::client::MetadataClient;

static JOINED: OnceLock<Lineage> = OnceLock::new();

/// Binds the process to the log's timeline, for good. Waits until the log answers.
pub async fn join(metadata: &dyn MetadataClient) {
    let lineage = alluvium_failover::timeline::current(metadata).await;
    JOINED.get_or_init(|| lineage);
}

/// The timeline of [`join`].
pub fn joined() -> &'static Lineage {
    JOINED.get().expect("a process joins its timeline before it opens a compute")
}
