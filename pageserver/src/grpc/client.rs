//! A [`PageClient`] over two gRPC streams, each of which is opened anew when it breaks.
//!
//! The answers of one stream arrive one after another. Long scans have tens of MiB in flight, so they use a stream of their own.
//! A single page that a statement waits for can be a [direct read](crate::direct) instead.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_pageserver_api::client::{
    CommitAt, GetPage, MergeLag, PageClient, PageError, PageImage, PageServerStatus, is_long_scan, own_thread,
};
use alluvium_pageserver_api::damage::{Damage, ShardCheck};
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_proto::pageserver::page_service_client::PageServiceClient;
use alluvium_proto::pageserver::{
    CommitAtRequest, CommitAtResponse, CommitTime, GetPagesRequest, GetPagesResponse, PageAnswer, ProbeRequest,
    ReadLocalCopyRequest, RepairRequest, ScrubRequest, ScrubResponse, StatusRequest, UsageRequest, UsageResponse,
    commit_at_request,
};
use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::{BranchId, Lsn, ShardId};
use alluvium_transport::secret::{Secret, SecretSender};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use super::MAX_PAGES_PER_REQUEST;
use crate::direct::DirectReads;

/// Requests handed to the stream and not yet sent. More wait at the caller.
const UNSENT_REQUESTS: usize = 64;

/// Pending requests by number; `None` once the stream has ended.
type Waiting = Arc<Mutex<Option<HashMap<u64, oneshot::Sender<Vec<PageAnswer>>>>>>;

/// The current stream for one kind of requests; `None` before its first use.
type LinkSlot = tokio::sync::Mutex<Option<Arc<Link>>>;

/// A stream and its pending requests.
struct Link {
    requests: mpsc::Sender<GetPagesRequest>,
    waiting: Waiting,
}

/// A guard that removes its requests from the pending set, even if the caller has given up.
struct Registration<'a> {
    waiting: &'a Waiting,
    request_id: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        if let Some(waiting) = self.waiting.lock().as_mut() {
            waiting.remove(&self.request_id);
        }
    }
}

/// Page servers reached over a gRPC channel.
pub struct GrpcPageClient {
    client: PageServiceClient<InterceptedService<Channel, SecretSender>>,
    link: LinkSlot,
    /// The stream for the read-ahead of long scans, behind which no other read must wait.
    scan_link: LinkSlot,
    direct: Option<Arc<DirectReads>>,
    next_request_id: AtomicU64,
    timeout: Duration,
}

fn unavailable(reason: impl std::fmt::Display) -> PageError {
    PageError::Unavailable { reason: reason.to_string() }
}

impl GrpcPageClient {
    /// Creates a client on a channel, which may be lazy, with the cluster's secret. A batch without a response within
    /// `timeout` fails as unavailable. `timeout` should exceed the page server's own wait for the log.
    pub fn new(channel: Channel, secret: &Secret, timeout: Duration) -> GrpcPageClient {
        GrpcPageClient {
            client: PageServiceClient::new(secret.shown_by(channel)),
            link: LinkSlot::default(),
            scan_link: LinkSlot::default(),
            direct: None,
            next_request_id: AtomicU64::new(0),
            timeout,
        }
    }

    /// Makes the client use direct reads, at the same `address` as its channel. A cache node offers none, because its reads are
    /// hedged sooner than a blocked thread would notice.
    #[must_use]
    pub fn with_direct_reads(self, address: &str, secret: &Secret) -> GrpcPageClient {
        GrpcPageClient { direct: Some(Arc::new(DirectReads::new(address, secret))), ..self }
    }

    async fn in_time<T>(&self, call: impl Future<Output = Result<T, PageError>>) -> Result<T, PageError> {
        let late = |_| unavailable(format!("no answer within {} ms", self.timeout.as_millis()));
        tokio::time::timeout(self.timeout, call).await.map_err(late)?
    }

    async fn call<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, PageError> {
        self.in_time(async { call.await.map(Response::into_inner).map_err(|status| unavailable(status.message())) })
            .await
    }

    async fn link(&self, slot: &LinkSlot) -> Result<Arc<Link>, PageError> {
        let mut link = slot.lock().await;
        if let Some(link) = link.as_ref().filter(|link| link.waiting.lock().is_some()) {
            return Ok(link.clone());
        }
        let (requests, outgoing) = mpsc::channel(UNSENT_REQUESTS);
        let incoming = self.client.clone().get_pages(ReceiverStream::new(outgoing)).await.map_err(unavailable)?;
        let waiting = Arc::new(Mutex::new(Some(HashMap::new())));
        // Ends with the stream, which ends when the last sender of requests is dropped.
        tokio::spawn(distribute(incoming.into_inner(), waiting.clone()));
        let opened = Arc::new(Link { requests, waiting });
        *link = Some(opened.clone());
        Ok(opened)
    }

    async fn ask(&self, slot: &LinkSlot, branch: BranchId, requests: &[GetPage]) -> Result<Vec<PageAnswer>, PageError> {
        let link = self.link(slot).await?;
        let request_id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        match link.waiting.lock().as_mut() {
            Some(waiting) => waiting.insert(request_id, answer),
            None => return Err(unavailable("the stream to the page server ended")),
        };
        let _registration = Registration { waiting: &link.waiting, request_id };
        let pages = requests.iter().map(super::asked).collect();
        let request = GetPagesRequest { request_id, branch: branch.0, pages };
        link.requests.send(request).await.map_err(|_| unavailable("the stream to the page server ended"))?;
        let answers = answered.await.map_err(|_| unavailable("the stream to the page server failed"))?;
        if answers.len() == requests.len() {
            return Ok(answers);
        }
        Err(unavailable(format!("requested {} pages, received {}", requests.len(), answers.len())))
    }
}

async fn distribute(mut incoming: Streaming<GetPagesResponse>, waiting: Waiting) {
    loop {
        match incoming.message().await {
            Ok(Some(response)) => {
                let waiter = waiting.lock().as_mut().and_then(|waiting| waiting.remove(&response.request_id));
                if let Some(waiter) = waiter {
                    // The caller has stopped waiting: the answer is not needed.
                    let _ = waiter.send(response.answers);
                }
            }
            Ok(None) => break,
            Err(error) => {
                tracing::warn!(%error, "the connection to a page server failed");
                break;
            }
        }
    }
    // Dropping the senders ends the callers' waits.
    *waiting.lock() = None;
}

#[async_trait]
impl PageClient for GrpcPageClient {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        if let ([request], Some(direct)) = (requests, &self.direct)
            && own_thread::take_permission()
            && let Some(loan) = direct.borrow()
        {
            let answer = self.in_time(async { loan.read(branch, request).await.map_err(unavailable) }).await;
            return vec![answer.and_then(super::outcome)];
        }
        let is_scan = requests.first().is_some_and(|first| is_long_scan(first.priority, requests.len()));
        let slot = if is_scan { &self.scan_link } else { &self.link };
        let batches = requests.chunks(MAX_PAGES_PER_REQUEST).map(|batch| async move {
            match self.in_time(self.ask(slot, branch, batch)).await {
                Ok(answers) => answers.into_iter().map(super::outcome).collect::<Vec<_>>(),
                Err(error) => vec![Err(error); batch.len()],
            }
        });
        futures::future::join_all(batches).await.into_iter().flatten().collect()
    }

    /// Checks a whole shard. The call has no timeout.
    async fn scrub(&self, branch: BranchId, shard: ShardId, pace: u64) -> Result<ScrubReport, PageError> {
        let request = ScrubRequest { branch: branch.0, shard: shard.0, bytes_per_second: pace };
        let answer = self.client.clone().scrub(request).await.map_err(|status| unavailable(status.message()))?;
        let ScrubResponse { layers, bytes, pages, damages, damaged } = answer.into_inner();
        Ok(ScrubReport { layers, bytes, pages, damages, damaged, ..ScrubReport::default() })
    }

    /// Tries to repair a shard's known damage. The call has no timeout.
    async fn repair(&self, branch: BranchId, shard: ShardId) -> Result<Vec<Damage>, PageError> {
        let request = RepairRequest { branch: branch.0, shard: shard.0 };
        let answer = self.client.clone().repair(request).await.map_err(|status| unavailable(status.message()))?;
        Ok(ShardCheck::decode(&answer.into_inner().damage).damage)
    }

    async fn usage(&self, branch: BranchId, shard: ShardId) -> Result<ShardUsage, PageError> {
        let found = self.call(self.client.clone().usage(UsageRequest { branch: branch.0, shard: shard.0 })).await?;
        let UsageResponse { present_bytes, history_bytes, own_bytes, layers, garbage_objects, .. } = found;
        let durable_lsn = Lsn(found.durable_lsn);
        let horizon_lsn = Lsn(found.horizon_lsn);
        Ok(ShardUsage { present_bytes, history_bytes, own_bytes, layers, garbage_objects, durable_lsn, horizon_lsn })
    }

    async fn probe(&self, branch: BranchId, shard: ShardId) -> Result<Lsn, PageError> {
        let answer = self.call(self.client.clone().probe(ProbeRequest { branch: branch.0, shard: shard.0 })).await?;
        Ok(Lsn(answer.received_lsn))
    }

    async fn read_local_copy(&self, key: &str, object_bytes: u64, range: Range<u64>) -> Option<Bytes> {
        let request = ReadLocalCopyRequest { key: key.to_owned(), object_bytes, begin: range.start, end: range.end };
        self.client.clone().read_local_copy(request).await.ok()?.into_inner().bytes
    }

    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        let moment = Some(match moment {
            Moment::Time(time_us) => commit_at_request::Moment::TimeUs(time_us),
            Moment::Lsn(lsn) => commit_at_request::Moment::Lsn(lsn.0),
        });
        let answer = self.call(self.client.clone().commit_at(CommitAtRequest { branch: branch.0, moment })).await?;
        let CommitAtResponse { at, next, is_doubtful, latest_us, read_lsn } = answer;
        let commit = |CommitTime { lsn, time_us }| Commit { lsn: Lsn(lsn), time_us };
        Ok(CommitAt { at: at.map(commit), next: next.map(commit), is_doubtful, latest_us, read_lsn: Lsn(read_lsn) })
    }

    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        let status = self.call(self.client.clone().status(StatusRequest { branch: branch.0 })).await?;
        Ok(PageServerStatus {
            ingested_lsn: Lsn(status.ingested_lsn),
            durable_lsn: Lsn(status.durable_lsn),
            horizon_lsn: Lsn(status.horizon_lsn),
            layers: status.layers,
            store_fails: status.store_fails,
            merge_lag: MergeLag { bytes: status.merge_lag_bytes, limit_bytes: status.merge_limit_bytes },
            cache_shortage_bytes: status.cache_shortage_bytes,
        })
    }
}
