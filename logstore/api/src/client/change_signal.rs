//! [`ChangeSignal`]: the wait of a loop that has work only when some keys of the metadata map change.

use std::time::Duration;

use futures::stream::{BoxStream, StreamExt};
use tokio::time::{sleep, timeout};

use super::{LogError, MetadataClient, MetadataSnapshot};

/// The longest wait. Any node serves a watch, so a watch can be silent because its node is cut off from the others.
pub const LONGEST_WAIT: Duration = Duration::from_secs(10);
/// The pause after a watch has failed.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Tells when the keys with a prefix may have changed. The caller reads them itself, because a watch may show an old state.
pub struct ChangeSignal {
    prefix: &'static str,
    states: Option<BoxStream<'static, Result<MetadataSnapshot, LogError>>>,
}

impl ChangeSignal {
    /// The signal for the keys with `prefix`. It makes no request yet.
    pub fn new(prefix: &'static str) -> ChangeSignal {
        ChangeSignal { prefix, states: None }
    }

    /// Resolves when a key may have changed since the last call has resolved, and after [`LONGEST_WAIT`] at the latest. The first call
    /// resolves at once, and so does the first one after a failure of the log. A call that is cancelled loses no change.
    pub async fn changed(&mut self, metadata: &dyn MetadataClient) {
        let next = async {
            if self.states.is_none() {
                self.states = metadata.watch(self.prefix).await.ok();
            }
            self.states.as_mut()?.next().await?.ok()
        };
        if let Ok(None) = timeout(LONGEST_WAIT, next).await {
            // The caller's own read reports the failure.
            self.states = None;
            sleep(RETRY_AFTER).await;
        }
    }
}
