//! The client's side of [`crate::liveness::attachments`]: one call to each known node, made again whenever it ends.

use std::time::Duration;

use alluvium_logstore_api::liveness::{Losses, Primary};
use alluvium_proto::logstore as wire;
use alluvium_storage::BranchId;
use futures::future::join_all;
use futures::stream::{StreamExt, unfold};
use tokio::time::{Instant, sleep};
use tonic::Streaming;

use super::convert::{from_primary, to_primary};
use super::endpoints::{Endpoints, NodeClient};
use crate::liveness::attachments::of_majority;

/// The initial delay before reconnecting. It is far shorter than a read lease, so that a primary reconnects before a
/// standby may act on the loss.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// The maximum delay before reconnecting. It is reached for a node that is down, or too old to support these calls.
const LAST_PAUSE: Duration = Duration::from_secs(1);

/// Exponential backoff that resets after a long-lived call.
struct Backoff {
    pause: Duration,
    called: Instant,
}

impl Backoff {
    fn new() -> Backoff {
        Backoff { pause: FIRST_PAUSE, called: Instant::now() }
    }

    async fn wait(&mut self) {
        if self.called.elapsed() >= LAST_PAUSE {
            self.pause = FIRST_PAUSE;
        }
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(LAST_PAUSE);
        self.called = Instant::now();
    }
}

/// Keeps a connection from the primary to every log node until the future is dropped. Implements
/// [`alluvium_logstore_api::client::LogClient::attach`].
pub(super) async fn attach(endpoints: &Endpoints, branch: BranchId, primary: Primary) {
    let request = &wire::AttachRequest { branch: branch.0, primary: Some(to_primary(primary)) };
    let hold = |(_, mut client): (String, NodeClient)| async move {
        let mut backoff = Backoff::new();
        loop {
            // Heartbeats report a node that cannot be reached.
            if let Ok(response) = client.attach(request.clone()).await {
                let _ = response.into_inner().message().await;
            }
            backoff.wait().await;
        }
    };
    join_all(endpoints.all().into_iter().map(hold)).await;
}

/// Returns a stream that reports a primary when a majority of the nodes has lost its connections. Implements
/// [`alluvium_logstore_api::client::LogClient::losses`].
pub(super) fn losses(endpoints: &Endpoints, branch: BranchId) -> Losses {
    let of_node = |(_, client)| {
        let watcher = Watcher { client, branch, stream: None, backoff: Backoff::new() };
        unfold(watcher, |mut watcher| async move { Some((watcher.next().await, watcher)) }).boxed()
    };
    of_majority(endpoints.all().into_iter().map(of_node).collect())
}

/// A watch on one node's reports of lost primaries.
struct Watcher {
    client: NodeClient,
    branch: BranchId,
    stream: Option<Streaming<wire::WatchPrimaryResponse>>,
    backoff: Backoff,
}

impl Watcher {
    /// Returns the node's next report of a lost primary. An unreachable node counts as reporting no loss.
    async fn next(&mut self) -> Option<Primary> {
        if self.stream.is_none() {
            self.backoff.wait().await;
            let response = self.client.watch_primary(wire::WatchPrimaryRequest { branch: self.branch.0 }).await;
            self.stream = response.ok().map(tonic::Response::into_inner);
        }
        let Ok(Some(response)) = self.stream.as_mut()?.message().await else {
            self.stream = None;
            return None;
        };
        response.lost.map(from_primary)
    }
}
