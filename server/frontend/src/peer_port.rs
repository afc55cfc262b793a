//! The port for the other computes of the branch. It runs the queries that the primary forwards.
//! On a primary, it also tells replicas about transactions.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use alluvium_admin::Observatory;
use alluvium_admin::status::Served;
use alluvium_logstore_api::archive::Lineage;
use alluvium_process::{CommandError, command_error, shell};
use alluvium_proto::analytics::analytics_service_server::{AnalyticsService, AnalyticsServiceServer};
use alluvium_proto::analytics::{ReportTransactionsRequest, ReportTransactionsResponse, RunStatementRequest};
use alluvium_session::MAX_FORWARDED_REQUEST_BYTES;
use alluvium_storage::BranchId;
use alluvium_transport::listener::{incoming_calls, serve_calls};
use alluvium_transport::secret::Secret;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::forwarding::serve::{ForwardedQueries, Parts, has_same_history};
use crate::primary_link;

/// The maximum size of a request, with room for the fields around a forwarded query.
const MAX_MESSAGE_BYTES: usize = MAX_FORWARDED_REQUEST_BYTES + 4096;

/// Listens for other computes at `address`, and returns the bound address. The default is any free port of `ip`, or of
/// loopback if the cluster has no secret. `lineage` gets the node's timeline when it has joined one.
pub fn listen(
    address: Option<SocketAddr>,
    ip: IpAddr,
    secret: &Secret,
    lineage: Arc<OnceLock<Lineage>>,
    served: watch::Receiver<Served>,
    observatory: Arc<Observatory>,
) -> BoxFuture<'_, Result<SocketAddr, CommandError>> {
    Box::pin(async move {
        let ip = if secret.is_empty() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { ip };
        let (listener, address) = shell::bind(address.unwrap_or(SocketAddr::new(ip, 0)), "--peer-listen").await?;
        if secret.is_empty() && !address.ip().is_loopback() {
            return Err(command_error!(
                "--peer-listen {address} is not a loopback address: it needs --cluster-token-file"
            ));
        }
        let forwarded = ForwardedQueries::new(lineage.clone());
        let service = AnalyticsServiceServer::new(PeerService { served, forwarded, lineage, observatory });
        let service = secret.asked_by(service.max_decoding_message_size(MAX_MESSAGE_BYTES));
        let serving = serve_calls(Server::builder(), Routes::new(service), incoming_calls(listener, secret));
        // UNSUPERVISED: the task is the listener.
        tokio::spawn(async move {
            if let Err(error) = serving.await {
                tracing::error!(%error, "the service for other computes has stopped");
            }
        });
        Ok(address)
    })
}

/// The service that answers other computes.
struct PeerService {
    served: watch::Receiver<Served>,
    forwarded: ForwardedQueries,
    lineage: Arc<OnceLock<Lineage>>,
    /// The computes of the process, among them the primaries of other branches than the node's own.
    observatory: Arc<Observatory>,
}

impl PeerService {
    fn server_of(&self, branch: u64) -> Result<Arc<alluvium_session::Server>, Status> {
        let served = self.served.borrow();
        let server = served.server.clone().filter(|_| served.branch.0 == branch);
        server.ok_or_else(|| Status::unavailable("this compute node does not serve the requested branch"))
    }
}

#[tonic::async_trait]
impl AnalyticsService for PeerService {
    type RunStatementStream = Parts;

    async fn run_statement(&self, request: Request<RunStatementRequest>) -> Result<Response<Parts>, Status> {
        let call = request.into_inner();
        let server = self.server_of(call.branch)?;
        self.forwarded.start(server, call).await.map(Response::new)
    }

    async fn report_transactions(
        &self,
        request: Request<ReportTransactionsRequest>,
    ) -> Result<Response<ReportTransactionsResponse>, Status> {
        let call = request.into_inner();
        if !self.lineage.get().is_some_and(|own| has_same_history(own, call.log, call.timeline)) {
            return Err(Status::failed_precondition("this compute node has another history than the caller"));
        }
        let server = self.observatory.primary_of(BranchId(call.branch), &call.branch_name).await;
        let server = server.map_err(|error| Status::unavailable(error.message()))?;
        let server = server.ok_or_else(|| Status::unavailable("the branch's primary is not running"))?;
        primary_link::answer(server, call).await.map(Response::new)
    }
}
