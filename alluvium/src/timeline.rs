//! The timeline that this process belongs to. A restore hands LSNs out again, so everything that a compute has cached is then wrong.

use std::sync::OnceLock;
use std::time::Duration;

use logstore::archive::{Lineage, RecoveryObject};
use logstore::client::{LogError, MetadataClient};
use storage::object::ObjectStore;

/// Between two looks at the log.
const LOOK_EVERY: Duration = Duration::from_millis(500);

static JOINED: OnceLock<Lineage> = OnceLock::new();

/// Binds the process to the log's timeline, for good. Waits until the log answers.
pub async fn join(metadata: &dyn MetadataClient) {
    while JOINED.get().is_none() {
        match Lineage::read(metadata).await {
            Ok(lineage) => drop(JOINED.set(lineage)),
            Err(error) => {
                tracing::warn!(%error, "the log's timeline is not known yet");
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
    }
}

fn joined() -> &'static Lineage {
    JOINED.get().expect("a process joins its timeline before it opens a compute")
}

/// The number of the timeline.
#[cfg(feature = "columnar")]
pub fn number() -> u32 {
    joined().timeline
}

/// Resolves when the log at the same addresses is that of another timeline or was rolled back, with the reason to stop.
pub async fn left(metadata: &dyn MetadataClient) -> String {
    let own = joined();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        match Lineage::read(metadata).await {
            Ok(now) if (now.timeline, now.restored_us) != (own.timeline, own.restored_us) => {
                let timeline = now.timeline;
                return format!(
                    "the database was restored as timeline {timeline}: start this compute again to join it"
                );
            }
            Err(error @ LogError::RolledBack { .. }) => return error.to_string(),
            _ => {}
        }
    }
}

/// The timeline of a restore that has fenced this log; `None` if `store` shows none.
pub async fn successor(metadata: &dyn MetadataClient, store: &ObjectStore) -> Option<u32> {
    let own = Lineage::read(metadata).await.ok()?;
    let (found, _) = RecoveryObject::read(store).await.ok()??;
    (found.point.lineage.log == own.log && found.fence > own.timeline).then_some(found.fence)
}
