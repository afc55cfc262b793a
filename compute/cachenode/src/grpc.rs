//! Cache nodes over gRPC. Reads use the page servers' stream, with the keyspace in place of the branch.

use std::sync::Arc;
use std::time::Duration;

use alluvium_pagecache::client::{CacheClient, CacheUnavailable, Renewal};
use alluvium_pagecache::node::CacheNode;
use alluvium_pagecache::{CachedPage, Keyspace, Validity};
use alluvium_pageserver::grpc::{GrpcPageClient, PageService};
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_proto::pagecache::cache_service_client::CacheServiceClient;
use alluvium_proto::pagecache::cache_service_server::{CacheService, CacheServiceServer};
use alluvium_proto::pagecache::{
    OfferedPage, PutRequest, PutResponse, RenewRequest, RenewResponse, RenewedThroughRequest, RenewedThroughResponse,
};
use alluvium_storage::encryption::SEAL_BYTES;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{BranchId, Lsn, PageNo};
use alluvium_transport::secret::{Secret, SecretSender};
use async_trait::async_trait;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The timeout of a read. Callers fall back to the page servers long before it expires.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The services of a node. They refuse callers without the cluster's secret.
pub fn routes(node: Arc<CacheNode>, secret: &Secret) -> Routes {
    Routes::new(secret.asked_by(PageService::new(Arc::new(Service(node.clone())))))
        .add_service(secret.asked_by(CacheServiceServer::new(Service(node))))
}

struct Service(Arc<CacheNode>);

#[async_trait]
impl PageClient for Service {
    async fn get_pages(&self, space: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let read = |request: &GetPage| {
            self.0.read(Keyspace(space.0), request).ok_or(PageError::NotFound { page: request.page, at: request.at })
        };
        requests.iter().map(read).collect()
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        Err(PageError::Unavailable { reason: "this is a cache node, not a page server".to_owned() })
    }
}

#[async_trait]
impl CacheService for Service {
    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let PutRequest { keyspace, pages } = request.into_inner();
        for OfferedPage { page, page_lsn, valid_through, bytes } in pages {
            if ![PAGE_SIZE_BYTES, PAGE_SIZE_BYTES + SEAL_BYTES].contains(&bytes.len()) || page_lsn > valid_through {
                return Err(Status::invalid_argument(format!(
                    "invalid cache request: page {page} has an invalid size or LSN range"
                )));
            }
            let validity = Validity { page_lsn: Lsn(page_lsn), valid_through: Lsn(valid_through) };
            self.0.store(Keyspace(keyspace), CachedPage { page: PageNo(page), validity, bytes });
        }
        Ok(Response::new(PutResponse {}))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewResponse>, Status> {
        let RenewRequest { keyspace, since, through, first_page, end_page, changed_pages, changed_lsns } =
            request.into_inner();
        if changed_pages.len() != changed_lsns.len() {
            return Err(Status::invalid_argument("invalid cache request: each changed page needs an LSN"));
        }
        let changed = changed_pages.into_iter().map(PageNo).zip(changed_lsns.into_iter().map(Lsn)).collect();
        let renewal = Renewal { since: Lsn(since), through: Lsn(through), pages: first_page..end_page, changed };
        let node = self.0.clone();
        let done = alluvium_blocking::blocking(move || node.extend(Keyspace(keyspace), &renewal)).await;
        done.map(|()| Response::new(RenewResponse {})).ok_or_else(|| {
            Status::unavailable(
                "the cache node is shutting \
            down",
            )
        })
    }

    async fn renewed_through(
        &self,
        request: Request<RenewedThroughRequest>,
    ) -> Result<Response<RenewedThroughResponse>, Status> {
        let lsn = self.0.last_renewal(Keyspace(request.into_inner().keyspace));
        Ok(Response::new(RenewedThroughResponse { lsn: lsn.map(|lsn| lsn.0) }))
    }
}

/// A cache node reached over gRPC.
pub struct GrpcCacheClient {
    reads: GrpcPageClient,
    writes: CacheServiceClient<InterceptedService<Channel, SecretSender>>,
}

fn unavailable(status: Status) -> CacheUnavailable {
    CacheUnavailable(status.message().to_owned())
}

impl GrpcCacheClient {
    /// A client with two connections from `connect`, so that reads do not queue behind offered pages.
    pub fn new(connect: impl Fn() -> Channel, secret: &Secret) -> GrpcCacheClient {
        GrpcCacheClient {
            reads: GrpcPageClient::new(connect(), secret, READ_TIMEOUT),
            writes: CacheServiceClient::new(secret.shown_by(connect())),
        }
    }
}

#[async_trait]
impl CacheClient for GrpcCacheClient {
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable> {
        let found = |answer| match answer {
            Ok(image) => Ok(Some(image)),
            Err(PageError::NotFound { .. } | PageError::Overloaded { .. }) => Ok(None),
            Err(PageError::Unavailable { reason }) => Err(CacheUnavailable(reason)),
            Err(error) => Err(CacheUnavailable(error.to_string())),
        };
        self.reads.get_pages(BranchId(space.0), requests).await.into_iter().map(found).collect()
    }

    async fn put(&self, space: Keyspace, pages: Vec<CachedPage>) -> Result<(), CacheUnavailable> {
        let offered = |CachedPage { page, validity, bytes }| OfferedPage {
            page: page.0,
            page_lsn: validity.page_lsn.0,
            valid_through: validity.valid_through.0,
            bytes,
        };
        let request = PutRequest { keyspace: space.0, pages: pages.into_iter().map(offered).collect() };
        self.writes.clone().put(request).await.map(drop).map_err(unavailable)
    }

    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable> {
        let (changed_pages, changed_lsns) = renewal.changed.iter().map(|(page, lsn)| (page.0, lsn.0)).unzip();
        let request = RenewRequest {
            keyspace: space.0,
            since: renewal.since.0,
            through: renewal.through.0,
            first_page: renewal.pages.start,
            end_page: renewal.pages.end,
            changed_pages,
            changed_lsns,
        };
        self.writes.clone().renew(request).await.map(drop).map_err(unavailable)
    }

    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable> {
        let answer = self.writes.clone().renewed_through(RenewedThroughRequest { keyspace: space.0 }).await;
        Ok(answer.map_err(unavailable)?.into_inner().lsn.map(Lsn))
    }
}
