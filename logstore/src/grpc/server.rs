//! The gRPC server.

use std::sync::Arc;

use alluvium_logstore_api::client::filter::{
    FilteredChunk, Filtering, Pieces, StreamFilter, StreamPiece, filtered, unfiltered,
};
use alluvium_logstore_api::client::{LogChunk, LogClient, LogError, MetadataChanges, MetadataClient, SwapOutcome};
use alluvium_proto::logstore as wire;
use alluvium_proto::logstore::log_service_server::{LogService, LogServiceServer};
use alluvium_storage::{BranchId, Lsn};
use futures::stream::{BoxStream, Stream, StreamExt};
use tonic::{Request, Response, Status};

use super::MAX_MESSAGE_BYTES;
use super::convert::{
    from_position, from_primary, from_status_request, to_failure, to_position, to_primary, to_replica, to_value,
};
use super::gather::gather;
use super::versions::{Versioned, checking};
use crate::LogStore;
use crate::client::local::LocalClient;
use crate::liveness::attachments::{Attachments, MAX_ADDRESS_BYTES};

/// Serves a log and its metadata map.
pub struct LogServer {
    log: Arc<LocalClient>,
    /// The interpreter of subscription filters.
    filtering: Option<Arc<dyn Filtering>>,
    clock: Option<fn() -> u64>,
    attachments: Attachments,
    is_encrypted: bool,
}

impl LogServer {
    /// Returns a tonic service to add to a server. It does not serve appends, which use [`crate::stream::incoming`].
    /// `filtering` enables filtered subscriptions. `clock` is only used to answer [`MetadataClient::remote_time_us`].
    pub fn service(
        store: &LogStore,
        filtering: Option<Arc<dyn Filtering>>,
        clock: Option<fn() -> u64>,
    ) -> Versioned<LogServiceServer<LogServer>> {
        let log = store.local_client();
        let is_encrypted = store.is_encrypted();
        let server = LogServer { log, filtering, clock, attachments: Attachments::default(), is_encrypted };
        checking(LogServiceServer::new(server).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Runs `work`, unless the log lacks the position that the client has already `seen`, or one that the archive has.
    /// Returns the result with a log position that includes its effects.
    async fn checked<T>(
        &self,
        seen: Option<wire::Position>,
        work: impl Future<Output = Result<T, LogError>>,
    ) -> Result<(T, Option<wire::Position>), LogError> {
        self.log.check_archived_end().await?;
        self.log.check_applied(seen.map(from_position)).await?;
        Ok((work.await?, self.log.applied().map(to_position)))
    }

    /// Pairs each item of a stream with a position that covers it, or fails if the log lacks the position that the
    /// client has seen.
    fn checked_items<T: Send + 'static>(
        &self,
        seen: Option<wire::Position>,
        items: impl Stream<Item = Result<T, LogError>> + Send + 'static,
    ) -> BoxStream<'static, Result<(T, Option<wire::Position>), LogError>> {
        let log = self.log.clone();
        let check = move |item: Result<T, LogError>| {
            let log = log.clone();
            async move { Ok((item?, log.applied_beside(seen.map(from_position)).await?.map(to_position))) }
        };
        items.then(check).boxed()
    }
}

fn to_response(piece: StreamPiece) -> wire::SubscribeResponse {
    let (start_lsn, filtered_end_lsn, epoch, bytes) = match piece {
        StreamPiece::Whole(LogChunk { start_lsn, epoch, bytes }) => (start_lsn, Lsn::ZERO, epoch, bytes),
        StreamPiece::Filtered(FilteredChunk { start_lsn, end_lsn, epoch, bytes }) => (start_lsn, end_lsn, epoch, bytes),
    };
    let start_lsn = start_lsn.0;
    let epoch = epoch.0;
    let filtered_end_lsn = filtered_end_lsn.0;
    wire::SubscribeResponse { start_lsn, epoch, bytes, filtered_end_lsn, failure: None, position: None }
}

impl LogServer {
    async fn pieces(&self, request: wire::SubscribeRequest) -> Result<Pieces, LogError> {
        let wire::SubscribeRequest { branch, from_lsn, filter, filter_base_lsn, is_prompt, .. } = request;
        let branch = BranchId(branch);
        let from_lsn = Lsn(from_lsn);
        let chunks = gather(self.log.subscribe(branch, from_lsn).await?, is_prompt).boxed();
        match &self.filtering {
            Some(filtering) if !filter.is_empty() => {
                let filter = StreamFilter { bytes: filter, base_lsn: Lsn(filter_base_lsn) };
                filtered(chunks, filtering, &filter, branch, from_lsn)
            }
            _ => Ok(unfiltered(chunks)),
        }
    }
}

type Answered<T> = Result<Response<T>, Status>;

fn consumer(entry: (String, Lsn)) -> wire::Consumer {
    let (name, durable_lsn) = entry;
    wire::Consumer { name, durable_lsn: durable_lsn.0 }
}

/// The fields of a response that has no result.
fn parts(outcome: Result<((), Option<wire::Position>), LogError>) -> (Option<wire::Failure>, Option<wire::Position>) {
    match outcome {
        Ok(((), position)) => (None, position),
        Err(error) => (Some(to_failure(error)), None),
    }
}

#[tonic::async_trait]
impl LogService for LogServer {
    async fn acquire_epoch(&self, request: Request<wire::AcquireEpochRequest>) -> Answered<wire::AcquireEpochResponse> {
        let wire::AcquireEpochRequest { branch, seen } = request.into_inner();
        let answer = match self.checked(seen, self.log.acquire_epoch(BranchId(branch))).await {
            Ok((grant, position)) => {
                wire::AcquireEpochResponse { epoch: grant.epoch.0, end_lsn: grant.end_lsn.0, failure: None, position }
            }
            Err(error) => wire::AcquireEpochResponse { failure: Some(to_failure(error)), ..Default::default() },
        };
        Ok(Response::new(answer))
    }

    type SubscribeStream = BoxStream<'static, Result<wire::SubscribeResponse, Status>>;

    async fn subscribe(&self, request: Request<wire::SubscribeRequest>) -> Answered<Self::SubscribeStream> {
        let failed = |error| {
            Ok(wire::SubscribeResponse { failure: Some(to_failure(error)), ..wire::SubscribeResponse::default() })
        };
        let seen = request.get_ref().seen;
        let stream: Self::SubscribeStream = match self.pieces(request.into_inner()).await {
            Ok(pieces) => {
                // Empty: the position can be read. A refusal comes in its place.
                let first = futures::stream::iter([Ok(wire::SubscribeResponse::default())]);
                let responses = self.checked_items(seen, first.chain(pieces.map(|piece| piece.map(to_response))));
                let placed = |(response, position)| Ok(wire::SubscribeResponse { position, ..response });
                responses.map(move |response| response.map_or_else(failed, placed)).boxed()
            }
            Err(error) => futures::stream::iter([failed(error)]).boxed(),
        };
        Ok(Response::new(stream))
    }

    async fn status(&self, request: Request<wire::StatusRequest>) -> Answered<wire::StatusResponse> {
        let seen = request.get_ref().seen;
        let (branch, asker) = from_status_request(request.into_inner());
        let answer = match self.checked(seen, self.log.status_for(branch, &asker)).await {
            Ok((status, position)) => wire::StatusResponse {
                position,
                writer_silence_ms: status.writer_silence.unwrap_or_default().as_millis() as u64,
                predecessor_silence_ms: status.predecessor_silence.as_millis() as u64,
                archive_within_ms: status.archive_within.map(|within| within.as_millis() as u64),
                replicas: status.replicas.into_iter().map(to_replica).collect(),
                epoch: status.epoch.0,
                first_lsn: status.first_lsn.0,
                durable_lsn: status.durable_lsn.0,
                failure: None,
                consumers: status.consumers.into_iter().map(consumer).collect(),
                silent_nodes: status.silent_nodes,
                full_nodes: status.full_nodes,
                names_version: status.names_version,
            },
            Err(error) => wire::StatusResponse { failure: Some(to_failure(error)), ..Default::default() },
        };
        Ok(Response::new(answer))
    }

    type AttachStream = BoxStream<'static, Result<wire::AttachResponse, Status>>;

    async fn attach(&self, request: Request<wire::AttachRequest>) -> Answered<Self::AttachStream> {
        let wire::AttachRequest { branch, primary } = request.into_inner();
        let primary = primary.filter(|primary| primary.address.len() <= MAX_ADDRESS_BYTES);
        let primary =
            primary.ok_or_else(|| Status::invalid_argument("the primary's address is missing or too long"))?;
        let attachment = self.attachments.attach(BranchId(branch), from_primary(primary));
        // The server drops the response when the call or its connection ends.
        let held = async move {
            let _attachment = attachment;
            std::future::pending().await
        };
        Ok(Response::new(futures::stream::once(held).boxed()))
    }

    type WatchPrimaryStream = BoxStream<'static, Result<wire::WatchPrimaryResponse, Status>>;

    async fn watch_primary(&self, request: Request<wire::WatchPrimaryRequest>) -> Answered<Self::WatchPrimaryStream> {
        let losses = self.attachments.losses(BranchId(request.get_ref().branch));
        Ok(Response::new(losses.map(|lost| Ok(wire::WatchPrimaryResponse { lost: lost.map(to_primary) })).boxed()))
    }

    async fn clock(&self, _: Request<wire::ClockRequest>) -> Answered<wire::ClockResponse> {
        let held_us = *self.log.held_time_us.lock();
        let time_us = held_us.or_else(|| self.clock.map(|now_us| now_us())).unwrap_or(0);
        Ok(Response::new(wire::ClockResponse { time_us, failure: None }))
    }

    async fn encryption(&self, _: Request<wire::EncryptionRequest>) -> Answered<wire::EncryptionResponse> {
        Ok(Response::new(wire::EncryptionResponse { is_encrypted: self.is_encrypted }))
    }

    async fn stream_lengths(
        &self,
        request: Request<wire::StreamLengthsRequest>,
    ) -> Answered<wire::StreamLengthsResponse> {
        let answer = match self.checked(request.get_ref().seen, self.log.stream_lengths()).await {
            Ok((lengths, position)) => {
                let lengths = lengths.into_iter().map(|(branch, bytes)| (branch.0, bytes)).collect();
                wire::StreamLengthsResponse { lengths, failure: None, position }
            }
            Err(error) => wire::StreamLengthsResponse { failure: Some(to_failure(error)), ..Default::default() },
        };
        Ok(Response::new(answer))
    }

    async fn check_position(
        &self,
        request: Request<wire::CheckPositionRequest>,
    ) -> Answered<wire::CheckPositionResponse> {
        let wire::CheckPositionRequest { wanted, seen } = request.into_inner();
        let (failure, position) = parts(self.checked(seen, self.log.check_applied(wanted.map(from_position))).await);
        Ok(Response::new(wire::CheckPositionResponse { failure, position }))
    }

    async fn report_consumer(
        &self,
        request: Request<wire::ReportConsumerRequest>,
    ) -> Answered<wire::ReportConsumerResponse> {
        let wire::ReportConsumerRequest { branch, consumer, durable_lsn, seen } = request.into_inner();
        let report = self.log.report_consumer(BranchId(branch), &consumer, Lsn(durable_lsn));
        let (failure, position) = parts(self.checked(seen, report).await);
        Ok(Response::new(wire::ReportConsumerResponse { failure, position }))
    }

    async fn drop_branch(&self, request: Request<wire::DropBranchRequest>) -> Answered<wire::DropBranchResponse> {
        let wire::DropBranchRequest { branch, seen } = request.into_inner();
        let (failure, position) = parts(self.checked(seen, self.log.drop_branch(BranchId(branch))).await);
        Ok(Response::new(wire::DropBranchResponse { failure, position }))
    }

    async fn list(&self, request: Request<wire::ListRequest>) -> Answered<wire::ListResponse> {
        let wire::ListRequest { prefix, exact, seen, since } = request.into_inner();
        let found = async {
            if !exact {
                return self.log.changes(&prefix, since.map(from_position)).await;
            }
            let values = self.log.get(&prefix).await?.map(|value| (prefix, value)).into_iter().collect();
            Ok(MetadataChanges { values, ..MetadataChanges::default() })
        };
        let answer = match self.checked(seen, found).await {
            Ok((MetadataChanges { cursor, is_incremental, values, removed }, position)) => {
                let values = values.into_iter().map(|(key, value)| to_value(key, value)).collect();
                let cursor = cursor.map(to_position);
                wire::ListResponse { values, failure: None, position, cursor, is_incremental, removed }
            }
            Err(error) => wire::ListResponse { failure: Some(to_failure(error)), ..Default::default() },
        };
        Ok(Response::new(answer))
    }

    type WatchStream = BoxStream<'static, Result<wire::WatchResponse, Status>>;

    async fn watch(&self, request: Request<wire::WatchRequest>) -> Answered<Self::WatchStream> {
        let failed =
            |error| Ok(wire::WatchResponse { failure: Some(to_failure(error)), ..wire::WatchResponse::default() });
        let stream: Self::WatchStream = match self.log.watch(&request.get_ref().prefix).await {
            Ok(states) => self
                .checked_items(request.get_ref().seen, states)
                .map(move |state| match state {
                    Ok((state, position)) => {
                        let values = state.values.into_iter().map(|(key, value)| to_value(key, value)).collect();
                        Ok(wire::WatchResponse { index: state.index, values, failure: None, position })
                    }
                    Err(error) => failed(error),
                })
                .boxed(),
            Err(error) => futures::stream::iter([failed(error)]).boxed(),
        };
        Ok(Response::new(stream))
    }

    async fn compare_and_swap(
        &self,
        request: Request<wire::CompareAndSwapRequest>,
    ) -> Answered<wire::CompareAndSwapResponse> {
        let wire::CompareAndSwapRequest { key, expected, value, seen } = request.into_inner();
        let answer = match self.checked(seen, self.log.compare_and_swap(&key, expected, value)).await {
            Ok((SwapOutcome::Swapped { version }, position)) => {
                wire::CompareAndSwapResponse { swapped: true, version, position, ..Default::default() }
            }
            Ok((SwapOutcome::Conflict { current }, position)) => {
                let current = current.map(|value| to_value(key, value));
                wire::CompareAndSwapResponse { swapped: false, current, position, ..Default::default() }
            }
            Err(error) => wire::CompareAndSwapResponse { failure: Some(to_failure(error)), ..Default::default() },
        };
        Ok(Response::new(answer))
    }
}
