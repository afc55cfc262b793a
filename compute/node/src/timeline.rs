//! The timeline that a node has joined.

use std::time::Duration;

use alluvium_cluster::origin::Origin;
use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::MetadataClient;

/// The pause before the log is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// The timeline to which a node is bound for its whole life. The node must stop when the log has another one.
#[derive(Clone)]
pub struct JoinedTimeline {
    lineage: Lineage,
    inherited_origin: Option<Origin>,
}

impl JoinedTimeline {
    /// Reads the log's timeline. Waits until the log answers.
    pub async fn join(metadata: &dyn MetadataClient) -> JoinedTimeline {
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
        JoinedTimeline { lineage, inherited_origin: origin }
    }

    /// Returns the identity that the log had when the node joined.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Returns the database identity that this timeline inherited in a switchover, if any. Replication slots,
    /// subscriptions and jobs identify the database by it.
    pub(crate) fn inherited_origin(&self) -> Option<&Origin> {
        self.inherited_origin.as_ref()
    }

    /// The identity by which slots, subscriptions and jobs know a database whose store has the identity `store`.
    pub(crate) fn origin_of_store(&self, store: String) -> String {
        self.inherited_origin().map_or(store, |origin| origin.store.clone())
    }
}
