//! Both ends of the call by which a replica asks its primary about transactions.

use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::Observatory;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::transaction_number::TransactionReport;
use alluvium_compute::blocking::block_on;
use alluvium_logstore_api::archive::Lineage;
use alluvium_process::shell;
use alluvium_proto::analytics::analytics_service_client::AnalyticsServiceClient;
use alluvium_proto::analytics::{ReportTransactionsRequest, ReportTransactionsResponse};
use alluvium_session::{PrimaryLink, Server};
use alluvium_storage::Lsn;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::Status;

use crate::peers::{Client, Peers};

/// The time within which a primary must know that the replica's snapshot is durable. A replica can hear that first.
const DURABLE_WITHIN: Duration = Duration::from_secs(1);
/// The time within which a node must have answered, and within which the nodes must have been listed. A compute may have to start.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Answers a replica on the primary `server`.
pub(crate) async fn answer(
    server: Arc<Server>,
    call: ReportTransactionsRequest,
) -> Result<ReportTransactionsResponse, Status> {
    let at = Lsn(call.snapshot);
    // A primary that has been replaced never learns that its successor's commits are durable.
    if !matches!(timeout(DURABLE_WITHIN, server.store.wait_durable(at)).await, Ok(Ok(()))) {
        return Err(Status::unavailable("this primary has not written the replica's snapshot"));
    }
    // UNSUPERVISED: the report belongs to no statement of this server, and waits at most for one commit.
    let reported = tokio::task::spawn_blocking(move || server.report_transactions(at, call.number)).await;
    Ok(match reported.map_err(|error| Status::internal(error.to_string()))? {
        Ok(TransactionReport { snapshot, next, status }) => {
            ReportTransactionsResponse { snapshot, next, status, ..ReportTransactionsResponse::default() }
        }
        Err(error) => ReportTransactionsResponse {
            error_code: error.code().to_owned(),
            error_message: error.message().to_owned(),
            ..ReportTransactionsResponse::default()
        },
    })
}

/// A replica's way to the primary of its branch.
pub(crate) struct Link {
    peers: Arc<Peers>,
    branch_name: String,
    observatory: Arc<Observatory>,
    lineage: Lineage,
    runtime: Handle,
    /// The node that answered last.
    known: Mutex<Option<Client>>,
}

impl Link {
    /// Creates the link of a node on this timeline. The call must be made within a tokio runtime.
    pub(crate) fn new(peers: Arc<Peers>, branch_name: String, observatory: Arc<Observatory>, lineage: Lineage) -> Self {
        Self { peers, branch_name, observatory, lineage, runtime: Handle::current(), known: Mutex::default() }
    }

    /// Asks a primary in this process, or else the node that answered last, or else each node that runs a primary. The error is the
    /// reason why none has answered.
    async fn ask(&self, call: ReportTransactionsRequest) -> Result<ReportTransactionsResponse, String> {
        let local = self.observatory.primary_of(self.peers.branch, &self.branch_name).await;
        if let Some(server) = local.map_err(|error| error.message().to_owned())? {
            return answer(server, call).await.map_err(|status| status.message().to_owned());
        }
        let known = self.known.lock().clone();
        if let Some(client) = known
            && let Ok(response) = self.ask_node(client, call.clone()).await
        {
            return Ok(response);
        }
        let listed = timeout(ANSWER_WITHIN, self.peers.computes.primary_peers()).await;
        let addresses = listed.map_err(|elapsed| elapsed.to_string())?.map_err(|refusal| refusal.message)?;
        let mut outcome = Err("no primary is running".to_owned());
        for address in addresses {
            let Ok(endpoint) = shell::endpoint(&address, "a compute") else { continue };
            let secret = &self.peers.secret;
            outcome = self
                .ask_node(AnalyticsServiceClient::new(secret.shown_by(secret.channel(&endpoint))), call.clone())
                .await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn ask_node(
        &self,
        mut client: Client,
        call: ReportTransactionsRequest,
    ) -> Result<ReportTransactionsResponse, String> {
        let outcome = match timeout(ANSWER_WITHIN, client.report_transactions(call)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(elapsed) => Err(elapsed.to_string()),
        };
        *self.known.lock() = outcome.is_ok().then_some(client);
        outcome
    }
}

impl PrimaryLink for Link {
    fn report_transactions(&self, at: Lsn, number: Option<u64>) -> Result<TransactionReport> {
        let Lineage { log, timeline, .. } = self.lineage;
        let branch_name = self.branch_name.clone();
        let call = ReportTransactionsRequest {
            branch: self.peers.branch.0,
            log,
            timeline,
            snapshot: at.0,
            number,
            branch_name,
        };
        let response = block_on(&self.runtime, self.ask(call))?.map_err(|reason| {
            let message = "this replica cannot learn the states of transactions from a primary";
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(format!("The attempt has failed: {reason}."))
                .with_hint("Retry when the branch's primary is running.")
        })?;
        let ReportTransactionsResponse { snapshot, next, status, error_code, error_message } = response;
        match error_code.as_str() {
            "" => Ok(TransactionReport { snapshot, next, status }),
            code if SqlState::is_code(code) => Err(SqlError::new(SqlState::new(code), error_message)),
            code => Err(SqlError::internal(format!("the primary has answered with the invalid SQLSTATE {code:?}"))),
        }
    }
}
