//! The timeline that this process has joined.

use std::sync::OnceLock;
use std::time::Duration;

use alluvium_cluster::origin::Origin;
use alluvium_logstore::archive::Lineage;
use alluvium_logstore::client::MetadataClient;

/// The pause before the log is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

static JOINED: OnceLock<(Lineage, Option<Origin>)> = OnceLock::new();

/// Binds the process to the log's timeline, for good. Waits until the log answers.
pub async fn join(metadata: &dyn MetadataClient) {
    let lineage = alluvium_failover::timeline::current(metadata).await;
    let origin = loop {
        match Origin::inherited(metadata, &lineage).await {
            Ok(origin) => break origin,
            Err(error) => {
                tracing::warn!(%error, "cannot read the origin of the database from the log service; retrying")
            }
        }
        tokio::time::sleep(ASK_AGAIN).await;
    };
    JOINED.get_or_init(|| (lineage, origin));
}

/// The timeline of [`join`].
pub fn joined() -> &'static Lineage {
    &JOINED.get().expect("a process joins its timeline before it opens a compute").0
}

/// The origin that this timeline has taken over by a switchover. Slots, subscriptions and jobs know the database by it.
pub fn inherited_origin() -> Option<&'static Origin> {
    JOINED.get().expect("a process joins its timeline before it opens a compute").1.as_ref()
}

/// The identity by which slots, subscriptions and jobs know a database whose store has the identity `store`.
pub fn origin_of_store(store: String) -> String {
    inherited_origin().map_or(store, |origin| origin.store.clone())
}
