//! The page service: any [`PageClient`] offered over gRPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_pageserver_api::client::{CommitAt, GetPage, PageClient, PageError, Priority};
use alluvium_pageserver_api::damage::ShardCheck;
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_proto::pageserver::page_service_server::{self, PageServiceServer};
use alluvium_proto::pageserver::{
    CommitAtRequest, CommitAtResponse, CommitTime, GetPagesRequest, GetPagesResponse, ProbeRequest, ProbeResponse,
    ReadLocalCopyRequest, ReadLocalCopyResponse, RepairRequest, RepairResponse, ScrubRequest, ScrubResponse,
    StatusRequest, StatusResponse, UsageRequest, UsageResponse, commit_at_request,
};
use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::{BranchId, ShardId};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status, Streaming};

use super::MAX_PAGES_PER_REQUEST;

/// The maximum number of admitted but unanswered pages of one stream, by the highest priority in each message. This
/// bounds the memory of responses to a client that does not read. Further messages are rejected as overloaded, so that
/// low-priority messages never block urgent ones behind them. The long scans of a compute together prefetch 4,096 pages.
const PAGES_IN_FLIGHT: [usize; Priority::ALL.len()] = [4096, 5120, 512];
/// The number of messages of one stream that are processed concurrently. It is never below the total of
/// `PAGES_IN_FLIGHT`.
const MESSAGES_IN_FLIGHT: usize = PAGES_IN_FLIGHT[0] + PAGES_IN_FLIGHT[1] + PAGES_IN_FLIGHT[2];

/// A message with more pages gets a task of its own: it then neither delays single pages nor is limited to one core.
const INLINE_PAGES: usize = 8;

/// Longest range of a layer in one answer: below gRPC's limit of 4 MiB, and above a reader's requests.
const MAX_COPY_BYTES: u64 = 3 << 20;

/// Pages of a stream in flight, by priority.
#[derive(Default)]
struct InFlight {
    pages: [AtomicUsize; Priority::ALL.len()],
}

/// A message's share of its stream's in-flight pages. It is released when the message is answered or the stream ends.
struct Share {
    stream: Arc<InFlight>,
    class: usize,
    pages: usize,
}

impl InFlight {
    fn take(self: &Arc<Self>, requests: &[GetPage]) -> Option<Share> {
        let class = requests.iter().map(|request| request.priority.index()).min().unwrap_or(0);
        let pages = requests.len();
        // Only the stream's own task adds, so the count cannot grow between the load and the addition.
        let before = self.pages[class].load(Ordering::Relaxed);
        if before + pages > PAGES_IN_FLIGHT[class] {
            return None;
        }
        self.pages[class].fetch_add(pages, Ordering::Relaxed);
        Some(Share { stream: self.clone(), class, pages })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.stream.pages[self.class].fetch_sub(self.pages, Ordering::Relaxed);
    }
}

/// A gRPC service that serves pages from an in-process client.
pub struct PageService {
    pages: Arc<dyn PageClient>,
}

impl PageService {
    /// Returns the gRPC service, which the caller adds to its server.
    pub fn new(pages: Arc<dyn PageClient>) -> PageServiceServer<PageService> {
        PageServiceServer::new(PageService { pages })
    }
}

/// Admits a message immediately, in order of arrival, and returns a future for its response.
fn take_on(
    pages: Arc<dyn PageClient>,
    stream: &Arc<InFlight>,
    asked: Result<GetPagesRequest, Status>,
) -> impl Future<Output = Result<GetPagesResponse, Status>> + Send + use<> {
    let taken = asked.map(|asked| {
        let requests: Vec<_> = asked.pages.iter().map(super::request).collect();
        (stream.take(&requests), asked, requests)
    });
    async move {
        let (share, asked, requests) = taken?;
        if requests.len() <= INLINE_PAGES {
            return answer_request(pages, share, &asked, &requests).await;
        }
        // Dropping the set aborts the task when the stream ends.
        let mut task = JoinSet::new();
        task.spawn(async move { answer_request(pages, share, &asked, &requests).await });
        task.join_next().await.expect("one task").map_err(|error| Status::internal(error.to_string()))?
    }
}

async fn answer_request(
    pages: Arc<dyn PageClient>,
    share: Option<Share>,
    asked: &GetPagesRequest,
    requests: &[GetPage],
) -> Result<GetPagesResponse, Status> {
    if asked.pages.len() > MAX_PAGES_PER_REQUEST {
        let message = format!("{} pages in a request, {MAX_PAGES_PER_REQUEST} allowed", asked.pages.len());
        return Err(Status::invalid_argument(message));
    }
    let outcomes = match share {
        Some(_) => pages.get_pages(BranchId(asked.branch), requests).await,
        None => {
            let reason = "too many pages of this stream wait for their answers".to_owned();
            vec![Err(PageError::Overloaded { reason }); requests.len()]
        }
    };
    let answers = outcomes.into_iter().map(super::answer).collect();
    Ok(GetPagesResponse { request_id: asked.request_id, answers })
}

#[tonic::async_trait]
impl page_service_server::PageService for PageService {
    type GetPagesStream = BoxStream<'static, Result<GetPagesResponse, Status>>;

    async fn get_pages(
        &self,
        requests: Request<Streaming<GetPagesRequest>>,
    ) -> Result<Response<Self::GetPagesStream>, Status> {
        let pages = self.pages.clone();
        let stream = Arc::<InFlight>::default();
        let answers = requests
            .into_inner()
            .map(move |asked| take_on(pages.clone(), &stream, asked))
            .buffer_unordered(MESSAGES_IN_FLIGHT);
        Ok(Response::new(answers.boxed()))
    }

    async fn scrub(&self, request: Request<ScrubRequest>) -> Result<Response<ScrubResponse>, Status> {
        let ScrubRequest { branch, shard, bytes_per_second } = request.into_inner();
        let report = self.pages.scrub(BranchId(branch), ShardId(shard), bytes_per_second).await;
        let report = report.map_err(|error| Status::unavailable(error.to_string()))?;
        let ScrubReport { layers, bytes, pages, damages, damaged, .. } = report;
        Ok(Response::new(ScrubResponse { layers, bytes, pages, damages, damaged }))
    }

    async fn usage(&self, request: Request<UsageRequest>) -> Result<Response<UsageResponse>, Status> {
        let UsageRequest { branch, shard } = request.into_inner();
        let found = self.pages.usage(BranchId(branch), ShardId(shard)).await;
        let found = found.map_err(|error| Status::unavailable(error.to_string()))?;
        let ShardUsage { present_bytes, history_bytes, own_bytes, layers, garbage_objects, .. } = found;
        let durable_lsn = found.durable_lsn.0;
        let horizon_lsn = found.horizon_lsn.0;
        Ok(Response::new(UsageResponse {
            present_bytes,
            history_bytes,
            own_bytes,
            layers,
            garbage_objects,
            durable_lsn,
            horizon_lsn,
        }))
    }

    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeResponse>, Status> {
        let ProbeRequest { branch, shard } = request.into_inner();
        match self.pages.probe(BranchId(branch), ShardId(shard)).await {
            Ok(received) => Ok(Response::new(ProbeResponse { received_lsn: received.0 })),
            Err(PageError::Unavailable { reason }) => Err(Status::unavailable(reason)),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn repair(&self, request: Request<RepairRequest>) -> Result<Response<RepairResponse>, Status> {
        let RepairRequest { branch, shard } = request.into_inner();
        let damage = self.pages.repair(BranchId(branch), ShardId(shard)).await;
        let damage = damage.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(RepairResponse { damage: ShardCheck { scrub: None, damage }.encode() }))
    }

    async fn read_local_copy(
        &self,
        request: Request<ReadLocalCopyRequest>,
    ) -> Result<Response<ReadLocalCopyResponse>, Status> {
        let ReadLocalCopyRequest { key, object_bytes, begin, end } = request.into_inner();
        if end.saturating_sub(begin) > MAX_COPY_BYTES {
            return Err(Status::invalid_argument(format!(
                "a read request for a data file exceeds {MAX_COPY_BYTES} bytes"
            )));
        }
        Ok(Response::new(ReadLocalCopyResponse {
            bytes: self.pages.read_local_copy(&key, object_bytes, begin..end).await,
        }))
    }

    async fn commit_at(&self, request: Request<CommitAtRequest>) -> Result<Response<CommitAtResponse>, Status> {
        let CommitAtRequest { branch, moment } = request.into_inner();
        let moment = match moment.ok_or_else(|| Status::invalid_argument("commit lookup needs a time or an LSN"))? {
            commit_at_request::Moment::TimeUs(time_us) => Moment::Time(time_us),
            commit_at_request::Moment::Lsn(lsn) => Moment::Lsn(alluvium_storage::Lsn(lsn)),
        };
        let found = self.pages.commit_at(BranchId(branch), moment).await;
        let found = found.map_err(|error| Status::unavailable(error.to_string()))?;
        let commit = |Commit { lsn, time_us }| CommitTime { lsn: lsn.0, time_us };
        let CommitAt { at, next, is_doubtful, latest_us, read_lsn } = found;
        let at = at.map(commit);
        let next = next.map(commit);
        Ok(Response::new(CommitAtResponse { at, next, is_doubtful, latest_us, read_lsn: read_lsn.0 }))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let status = self.pages.status(BranchId(request.into_inner().branch)).await;
        let status = status.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(StatusResponse {
            ingested_lsn: status.ingested_lsn.0,
            durable_lsn: status.durable_lsn.0,
            horizon_lsn: status.horizon_lsn.0,
            layers: status.layers,
            store_fails: status.store_fails,
            merge_lag_bytes: status.merge_lag.bytes,
            merge_limit_bytes: status.merge_lag.limit_bytes,
            cache_shortage_bytes: status.cache_shortage_bytes,
        }))
    }
}
