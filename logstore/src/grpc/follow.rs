//! Subscription failover: any node serves committed chunks, so a broken stream resumes at another node.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::filter::{FilteredChunk, Pieces, StreamFilter, StreamPiece};
use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_proto::logstore as wire;
use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};
use futures::stream::{StreamExt, unfold};
use tokio::time::Instant;
use tonic::Streaming;

use super::attempts::Attempts;
use super::convert::{from_failure, from_position, to_position, unavailable};
use super::endpoints::Endpoints;

pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(20);
pub(super) const LAST_PAUSE: Duration = Duration::from_millis(500);
/// The time after which an open stream counts as a success, even if nothing was written meanwhile.
const STOOD: Duration = Duration::from_secs(5);

struct Follower {
    endpoints: Arc<Endpoints>,
    branch: BranchId,
    filter: Option<StreamFilter>,
    /// Whether statements wait for the stream.
    is_prompt: bool,
    position: Lsn,
    attempts: Attempts,
    stream: Option<Streaming<wire::SubscribeResponse>>,
    /// The node that the stream comes from.
    address: String,
    /// The last seen log position that was sent with the request for the stream.
    named: Option<LogPosition>,
    connected: Instant,
    ended: bool,
}

/// Streams the log of `branch` from `from_lsn` on, optionally reduced by `filter`. Gives up once no node has answered
/// for `patience`.
pub(super) async fn follow(
    endpoints: Arc<Endpoints>,
    branch: BranchId,
    from_lsn: Lsn,
    filter: Option<StreamFilter>,
    is_prompt: bool,
    patience: Duration,
) -> Result<Pieces, LogError> {
    let mut follower = Follower {
        endpoints,
        branch,
        filter,
        is_prompt,
        position: from_lsn,
        attempts: Attempts::new(patience, FIRST_PAUSE, LAST_PAUSE),
        stream: None,
        address: String::new(),
        named: None,
        connected: Instant::now(),
        ended: false,
    };
    follower.connect().await?;
    let stream = unfold(follower, |mut follower| async move {
        if follower.ended {
            return None;
        }
        let next = follower.next().await;
        follower.ended = next.is_err();
        Some((next, follower))
    });
    Ok(stream.boxed())
}

impl Follower {
    /// Finds a node that accepts the subscription. A node that lacks the position may just be newer than the others, so
    /// they are tried too.
    async fn connect(&mut self) -> Result<(), LogError> {
        let deadline = self.attempts.deadline();
        loop {
            let mut refused = None;
            let mut unreachable = None;
            let (filter, filter_base_lsn) = match &self.filter {
                Some(filter) => (filter.bytes.clone(), filter.base_lsn.0),
                None => Default::default(),
            };
            for (address, mut client) in self.endpoints.readers(self.is_prompt) {
                let branch = self.branch.0;
                let from_lsn = self.position.0;
                let filter = filter.clone();
                self.named = self.endpoints.seen.get();
                let seen = self.named.map(to_position);
                let is_prompt = self.is_prompt;
                let request = wire::SubscribeRequest { branch, from_lsn, filter, filter_base_lsn, seen, is_prompt };
                let subscribed = tokio::time::timeout_at(deadline, async {
                    let mut stream =
                        client.subscribe(request).await.map_err(|status| unavailable(&status))?.into_inner();
                    // The first message says whether the position can be read.
                    let first = stream.message().await.map_err(|status| unavailable(&status))?.unwrap_or_default();
                    first.failure.map_or(Ok(stream), |failure| Err(from_failure(failure)))
                });
                match subscribed.await {
                    Ok(Ok(stream)) => {
                        self.stream = Some(stream);
                        self.address = address;
                        self.connected = Instant::now();
                        return Ok(());
                    }
                    Ok(Err(error @ (LogError::Unavailable { .. } | LogError::Corrupt { .. }))) => {
                        self.endpoints.avoid(&address);
                        unreachable = Some(error);
                    }
                    Ok(Err(error @ LogError::RolledBack { .. })) => return Err(error),
                    Ok(Err(error)) => refused = Some(error),
                    Err(_) => {}
                }
            }
            match (refused, unreachable) {
                (Some(refused), None) => return Err(refused),
                (refused, unreachable) => {
                    let silent = || LogError::Unavailable { reason: "no log node answers".to_owned() };
                    self.attempts.pause(refused.or(unreachable).unwrap_or_else(silent)).await?;
                }
            }
        }
    }

    async fn next(&mut self) -> Result<StreamPiece, LogError> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.connect().await?;
                continue;
            };
            let mut has_failed = true;
            let ended = match stream.message().await {
                Ok(Some(wire::SubscribeResponse { failure: None, position, .. }))
                    if let Err(error) = self.endpoints.seen.accept(self.named, position.map(from_position)) =>
                {
                    // A healthy node, in a new term.
                    has_failed = false;
                    error
                }
                Ok(Some(wire::SubscribeResponse {
                    start_lsn, epoch, bytes, filtered_end_lsn, failure: None, ..
                })) => {
                    let start_lsn = Lsn(start_lsn);
                    let end_lsn = Lsn(filtered_end_lsn);
                    let epoch = Epoch(epoch);
                    let piece = match filtered_end_lsn {
                        0 => StreamPiece::Whole(LogChunk { start_lsn, epoch, bytes }),
                        _ => StreamPiece::Filtered(FilteredChunk { start_lsn, end_lsn, epoch, bytes }),
                    };
                    self.position = piece.end_lsn();
                    self.attempts.succeeded();
                    return Ok(piece);
                }
                Ok(Some(wire::SubscribeResponse { failure: Some(failure), .. })) => match from_failure(failure) {
                    // Trimmed under a slow reader: another node may still have it.
                    error @ (LogError::Unavailable { .. } | LogError::Corrupt { .. } | LogError::Trimmed { .. }) => {
                        error
                    }
                    error => return Err(error),
                },
                Ok(None) => LogError::Unavailable { reason: "lost the connection to the log node".to_owned() },
                Err(status) => unavailable(&status),
            };
            self.stream = None;
            if has_failed {
                self.endpoints.avoid(&self.address);
            }
            if self.connected.elapsed() >= STOOD {
                self.attempts.succeeded();
            }
            self.attempts.pause(ended).await?;
        }
    }
}
