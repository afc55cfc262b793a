//! Election of the next primary among the standbys of a branch.
//!
//! The log's leader knows for how long the holder of the branch's epoch has been silent. Standbys poll it, and claim the next epoch
//! in the metadata map before they take it, so that only one of them goes ahead. A wrong guess is harmless: the log accepts the
//! newest epoch only, and a primary that is replaced ends.
//!
//! A standby waits only for the primary's read lease, instead of the full timeout, if its process has ended. That needs two
//! witnesses: a majority of the log has lost its connections, and its port takes none. A reset connection, or the restart of a log
//! node or a proxy, leaves the port open.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient, StatusCaller, SwapOutcome};
use alluvium_logstore_api::liveness::{HAS_LEFT, Losses, Primary};
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::Host;

/// Pause between two requests to the log.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The pause between two requests to the log while the primary sends heartbeats and keeps its connections. The log
/// forgets a primary's silence if it gets no request for twice this time.
const CALM_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A claim that has not led to a new epoch within this time may be replaced: its standby has probably failed.
pub(crate) const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which a port that accepts no connection counts as closed. The address of a terminated container does
/// not respond at all.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// The reason why a standby took over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The primary told the log that it shuts down.
    Shutdown,
    /// A majority of the log lost the primary's connections, and its port was closed.
    Disconnected,
    /// The primary sent no heartbeat for the full timeout.
    Silent,
}

impl Cause {
    /// Returns the cause's label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Shutdown => "shutdown",
            Cause::Disconnected => "disconnected",
            Cause::Silent => "silent",
        }
    }

    /// Returns a phrase for messages that says what happened to the former primary.
    pub fn describe(self) -> &'static str {
        match self {
            Cause::Shutdown => "had shut down",
            Cause::Disconnected => "had lost its connections to the log, and its port was closed",
            Cause::Silent => "was unresponsive",
        }
    }
}

/// The state of the primary's process, as far as its connections show it.
#[derive(Clone)]
enum Sighting {
    /// No majority of the log nodes has reported the loss of the primary's connections.
    Connected,
    /// A majority of the log nodes has lost the primary's connections. The primary may be shutting down.
    Disconnected,
    /// The primary's connections are lost, and its port is closed.
    Ended(Primary),
}

/// The candidacy of one node.
pub(crate) struct Election<'a> {
    metadata: &'a dyn MetadataClient,
    branch: BranchId,
    name: &'a str,
    /// The claim of another standby, and when this node first saw it.
    rival: Option<(Bytes, Instant)>,
}

impl<'a> Election<'a> {
    /// The candidacy of the node called `name`.
    pub(crate) fn new(metadata: &'a dyn MetadataClient, branch: BranchId, name: &'a str) -> Self {
        Election { metadata, branch, name, rival: None }
    }

    /// Resolves when the branch has no primary and this node holds the claim to the next epoch. A primary that may
    /// still be alive must be silent for `takeover_after` first.
    pub(crate) async fn win(mut self, log: &dyn LogClient, host: &impl Host, takeover_after: Duration) -> Cause {
        let (report, mut ended) = watch::channel(Sighting::Connected);
        let losses = log.losses(self.branch);
        let poll = async {
            loop {
                let mut pause = POLL_INTERVAL;
                let asked = Instant::now();
                if let Ok(status) = log.status(self.branch).await
                    && let Some(silence) = status.writer_silence
                {
                    let sighting = ended.borrow_and_update().clone();
                    if matches!(sighting, Sighting::Connected) && silence < CALM_POLL_INTERVAL.min(takeover_after) {
                        // A slow answer counts as part of the pause. Otherwise the log could forget the silence each time.
                        pause = CALM_POLL_INTERVAL.saturating_sub(asked.elapsed()).max(POLL_INTERVAL);
                    }
                    let (cause, limit) = match &sighting {
                        // The primary has announced its shutdown, and starts no further statement.
                        _ if silence >= HAS_LEFT => (Cause::Shutdown, Duration::ZERO),
                        // The process of the present primary has ended, so only its read lease must pass.
                        Sighting::Ended(Primary { epoch, lease, .. }) if *epoch == status.epoch => {
                            (Cause::Disconnected, takeover_after.min(*lease))
                        }
                        // The primary is healthy, paused or cut off. Only the length of its silence tells which.
                        _ => (Cause::Silent, takeover_after),
                    };
                    if silence < limit {
                        pause = pause.min(limit - silence);
                    } else {
                        match self.claim(status.epoch).await {
                            Ok(true) => return cause,
                            // Another standby has the claim, and is about to take the epoch.
                            Ok(false) => {}
                            Err(error) => {
                                tracing::warn!(%error, "cannot register as the new primary with the log service");
                            }
                        }
                    }
                }
                let _ = timeout(pause, ended.changed()).await;
            }
        };
        tokio::select! {
            biased;
            never = find_ended(losses, host, &report) => match never {},
            cause = poll => cause,
        }
    }

    /// Tries to become the successor of the holder of `epoch`.
    pub(crate) async fn claim(&mut self, epoch: Epoch) -> Result<bool, LogError> {
        let key = format!("compute/next/{}", self.branch);
        let ours = Bytes::from(format!("{epoch} {}", self.name));
        let found = self.metadata.get(&key).await?;
        if let Some(found) = found.as_ref().filter(|found| found.bytes.starts_with(format!("{epoch} ").as_bytes())) {
            if found.bytes == ours {
                // An earlier attempt of this node has succeeded, though its answer may have been lost.
                return Ok(true);
            }
            self.rival.take_if(|(known, _)| *known != found.bytes);
            let (_, since) = self.rival.get_or_insert_with(|| (found.bytes.clone(), Instant::now()));
            if since.elapsed() < CLAIM_TIMEOUT {
                // The rival is probably being promoted. A second promotion would fence it at once.
                return Ok(false);
            }
        }
        let swapped = self.metadata.compare_and_swap(&key, found.map(|found| found.version), Some(ours)).await?;
        Ok(matches!(swapped, SwapOutcome::Swapped { .. }))
    }
}

/// Keeps `ended` up to date, from the log's reports of lost connections and from probes of the primary's port.
async fn find_ended(mut losses: Losses, host: &impl Host, ended: &watch::Sender<Sighting>) -> Infallible {
    let mut lost: Option<Primary> = None;
    loop {
        ended.send_replace(if lost.is_some() { Sighting::Disconnected } else { Sighting::Connected });
        let probe = async {
            if let Some(primary) = &lost {
                while !host.is_closed(&primary.address, PROBE_TIMEOUT).await {
                    sleep(POLL_INTERVAL).await;
                }
                ended.send_replace(Sighting::Ended(primary.clone()));
            }
            pending().await
        };
        lost = tokio::select! {
            biased;
            Some(next) = losses.next() => next,
            never = probe => return never,
        };
    }
}

/// Waits until no primary before the one with `epoch` can start a statement. Their leases are taken to be no longer than `lease`.
///
/// A heartbeat may have renewed one between the election and the new epoch. The request here is the new primary's first heartbeat, so
/// that its own successor waits for it, too.
pub(crate) async fn outlast_predecessors(log: &dyn LogClient, branch: BranchId, epoch: Epoch, lease: Duration) {
    let shortened = async {
        match log.status_for(branch, &StatusCaller::Writer(epoch)).await {
            Ok(status) if status.epoch == epoch => {
                if status.predecessor_silence < lease && !alluvium_logstore_api::archive::is_first_epoch(epoch) {
                    sleep(lease - status.predecessor_silence).await;
                }
            }
            // The log has not said how long the predecessors have been silent, so the whole lease must pass.
            _ => pending().await,
        }
    };
    let _ = timeout(lease, shortened).await;
}

/// Waits until the branch has had a primary, and its log is not empty.
pub(crate) async fn wait_for_first_primary(log: &dyn LogClient, branch: BranchId) {
    while !log.status(branch).await.is_ok_and(|status| status.epoch > Epoch(0) && status.durable_lsn > Lsn::ZERO) {
        sleep(POLL_INTERVAL).await;
    }
}
