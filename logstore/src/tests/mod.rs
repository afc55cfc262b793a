//! Tests of the log service as a whole.

mod archive_lag_tests;
mod archive_overlap_tests;
mod archive_tests;
mod branch_offset_tests;
mod drop_tests;
mod fault_tests;
mod filter_tests;
mod grpc_tests;
mod leader_placement_tests;
mod liveness_tests;
mod membership_tests;
mod node_tests;
mod quorum_first_tests;
mod read_tests;
mod rollback_tests;
pub(crate) mod segments;
mod space_tests;
mod standing_tests;
mod store_tests;
mod sync_tests;
mod tail_tests;
mod tls_tests;
mod trim_tests;

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::filter::Filtering;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::LogStore;
use crate::grpc::{LogServer, RemoteConfig, RemoteLog};

/// A client that gives up after `patience`.
fn connect(addresses: Vec<String>, patience: Duration) -> RemoteLog {
    RemoteLog::open(RemoteConfig { patience, ..RemoteConfig::new(addresses) }).expect("addresses")
}

/// Where a store's clients are served from now on, and what serves them.
async fn serve(store: &LogStore, filtering: Option<Arc<dyn Filtering>>) -> (String, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("bound").to_string();
    let service = LogServer::service(store, filtering, None);
    let server = tonic::transport::Server::builder().add_service(service);
    let incoming = crate::stream::incoming(listener, store, None);
    let serving = tokio::spawn(async move { server.serve_with_incoming(incoming).await.expect("serve") });
    (address, serving)
}
