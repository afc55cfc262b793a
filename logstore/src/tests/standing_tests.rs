//! Heartbeats of a primary while the threads that write the log stand still, in a cluster on loopback sockets.

use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError, StatusCaller};
use alluvium_storage::{BranchId, Epoch};
use alluvium_transport::listener::serve_calls;
use alluvium_transport::secret::Secret;
use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::LogStoreConfig;
use crate::cluster::{LogMember, MemberConfig};
use crate::stream::Credentials;

const BRANCH: BranchId = BranchId(3);
const PATIENCE: Duration = Duration::from_secs(60);

async fn start_cluster(directory: &std::path::Path) -> (Vec<LogMember>, Vec<String>) {
    let mut listeners = Vec::new();
    for _ in 0..3 {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.expect("bind"));
    }
    let addresses: Vec<_> = listeners.iter().map(|socket| socket.local_addr().expect("bound").to_string()).collect();
    let peers: BTreeMap<u64, String> = (1..).zip(addresses.clone()).collect();
    let start = |(node_id, listener): (u64, TcpListener)| {
        let store = LogStoreConfig {
            node_id,
            peers: Vec::new(),
            incarnation: node_id,
            election_seed: node_id,
            ..LogStoreConfig::new(directory.join(node_id.to_string()))
        };
        let credentials = Credentials { cluster: "one".to_owned(), token: Secret::default(), node_id, keys: None };
        let config =
            MemberConfig { store, credentials, peers: peers.clone(), filtering: None, clock: None, archive: None };
        let member = block_in_place(|| LogMember::start(config)).expect("it starts");
        tokio::spawn(serve_calls(tonic::transport::Server::builder(), member.services(), member.incoming(listener)));
        member
    };
    ((1..).zip(listeners).map(start).collect(), addresses)
}

/// Stops the log's thread of a member until the result is dropped.
fn stall(member: &LogMember) -> SyncSender<()> {
    let node = member.store().local_client().node.upgrade().expect("the node runs");
    let (sender, receiver) = sync_channel(0);
    tokio::task::spawn_blocking(move || {
        let _held = node.0.lock();
        receiver.iter().for_each(drop);
    });
    block_in_place(|| sender.send(())).expect("the lock is held");
    sender
}

/// Stops the threads of all members, and returns the position of the one that confirms `epoch`.
/// An election on a busy machine only causes another attempt.
async fn stall_all(members: &[LogMember], epoch: Epoch) -> (usize, Vec<SyncSender<()>>) {
    loop {
        let stalls: Vec<_> = members.iter().map(stall).collect();
        for (position, member) in members.iter().enumerate() {
            let client = member.store().client();
            let asker = StatusCaller::Writer(epoch);
            if let Ok(Ok(_)) = timeout(Duration::from_millis(500), client.status_for(BRANCH, &asker)).await {
                return (position, stalls);
            }
        }
        drop(stalls);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_leader_confirms_an_epoch_only_until_it_is_replaced() {
    let directory = tempfile::tempdir().expect("tempdir");
    let (members, addresses) = start_cluster(directory.path()).await;
    let log = super::connect(addresses, PATIENCE);
    let old = log.acquire_epoch(BRANCH).await.expect("an epoch").epoch;
    let grant = log.acquire_epoch(BRANCH).await.expect("an epoch");
    let end_lsn = log.append(BRANCH, grant.epoch, grant.end_lsn, Bytes::from_static(b"log")).await.expect("appended");

    let (leader, mut stalls) = timeout(PATIENCE, stall_all(&members, grant.epoch)).await.expect("a confirmation");
    let stalled = members[leader].store().client();
    let heartbeat =
        async |epoch, patience| timeout(patience, stalled.status_for(BRANCH, &StatusCaller::Writer(epoch))).await;
    let status = heartbeat(grant.epoch, PATIENCE).await.expect("in time").expect("confirmed");
    assert_eq!((status.epoch, status.durable_lsn), (grant.epoch, end_lsn));
    assert!(heartbeat(old, Duration::from_millis(200)).await.is_err(), "a replaced epoch waits for the read");

    // The others elect a leader, which grants the next epoch.
    let leaders_stall = stalls.swap_remove(leader);
    drop(stalls);
    let others: Vec<_> = members.iter().enumerate().filter(|(position, _)| *position != leader).collect();
    let acquire = async {
        for (_, member) in others.iter().cycle() {
            if member.store().client().acquire_epoch(BRANCH).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, acquire).await.expect("another node leads");
    let answer = heartbeat(grant.epoch, PATIENCE).await.expect("in time");
    assert_eq!(answer, Err(LogError::NotLeader { leader: None }));

    drop(leaders_stall);
    block_in_place(|| members.iter().for_each(LogMember::shutdown));
}
