//! Lost primaries and silent nodes, over loopback sockets.

use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, StatusCaller};
use alluvium_logstore_api::liveness::Primary;
use alluvium_proto::logstore as wire;
use alluvium_proto::logstore::log_service_client::LogServiceClient;
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use futures::StreamExt;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{connect, serve};
use crate::liveness::attachments::MAX_ADDRESS_BYTES;
use crate::{LogStore, LogStoreConfig};

const BRANCH: BranchId = BranchId(3);
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_primarys_call_is_announced() {
    let directory = tempfile::tempdir().expect("tempdir");
    let store = LogStore::open(LogStoreConfig::new(directory.path())).expect("open");
    let (address, _server) = serve(&store, None).await;
    let log = connect(vec![address], PATIENCE);
    let primary = Primary { epoch: Epoch(4), lease: Duration::from_millis(200), address: "host:1".to_owned() };
    let mut losses = log.losses(BRANCH);
    assert_eq!(timeout(PATIENCE, losses.next()).await, Ok(Some(None)));

    // A call that is dropped before it has arrived leaves no trace.
    let attach_briefly = async {
        loop {
            let _ = timeout(Duration::from_millis(50), log.attach(BRANCH, primary.clone())).await;
            if let Ok(lost) = timeout(Duration::from_millis(200), losses.next()).await {
                return lost;
            }
        }
    };
    assert_eq!(timeout(PATIENCE, attach_briefly).await, Ok(Some(Some(primary.clone()))));
    tokio::select! {
        () = log.attach(BRANCH, primary) => panic!("it has no end"),
        lost = timeout(PATIENCE, losses.next()) => assert_eq!(lost, Ok(Some(None))),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_silence_of_a_replaced_primary_crosses_the_wire() {
    let directory = tempfile::tempdir().expect("tempdir");
    let store = LogStore::open(LogStoreConfig::new(directory.path())).expect("open");
    let (address, _server) = serve(&store, None).await;
    let log = connect(vec![address], PATIENCE);
    let old = log.acquire_epoch(BRANCH).await.expect("epoch").epoch;
    let began = std::time::Instant::now();
    let pause = Duration::from_millis(30);
    log.status_for(BRANCH, &StatusCaller::Writer(old)).await.expect("status");
    tokio::time::sleep(pause).await;
    let new = log.acquire_epoch(BRANCH).await.expect("epoch").epoch;
    let silence = log.status_for(BRANCH, &StatusCaller::Writer(new)).await.expect("status").predecessor_silence;
    assert!((pause..=began.elapsed()).contains(&silence), "{silence:?}");
}

/// The clients' patience is shorter than the timeouts of their connections, so only the search can find the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_and_appends_leave_a_silent_node_for_the_leader() {
    let directory = tempfile::tempdir().expect("tempdir");
    let store = LogStore::open(LogStoreConfig::new(directory.path())).expect("open");
    let (leader, _server) = serve(&store, None).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let addresses = vec![silent.local_addr().expect("bound").to_string(), leader];
    let client = || connect(addresses.clone(), Duration::from_millis(1900));
    let epoch = store.client().acquire_epoch(BRANCH).await.expect("epoch").epoch;

    // A busy machine may need several attempts.
    let found = async {
        while client().status(BRANCH).await.is_err() {}
        let mut end = Lsn::ZERO;
        while client().append(BRANCH, epoch, end, Bytes::from_static(b"x")).await.is_err() {
            end = store.client().status(BRANCH).await.expect("status").durable_lsn;
        }
    };
    timeout(PATIENCE, found).await.expect("the leader is found");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_address_of_a_primary_is_bounded() {
    let directory = tempfile::tempdir().expect("tempdir");
    let store = LogStore::open(LogStoreConfig::new(directory.path())).expect("open");
    let (address, _server) = serve(&store, None).await;
    let mut client = LogServiceClient::connect(format!("http://{address}")).await.expect("it listens");
    for (bytes, refusal) in [(MAX_ADDRESS_BYTES, None), (MAX_ADDRESS_BYTES + 1, Some(tonic::Code::InvalidArgument))] {
        let primary = Some(wire::Primary { address: "a".repeat(bytes), ..Default::default() });
        let answer = client.attach(wire::AttachRequest { branch: BRANCH.0, primary }).await;
        assert_eq!(answer.err().map(|status| status.code()), refusal);
    }
}
