//! Nodes and callers with certificates, without, and with those of another authority.

use alluvium_logstore_api::client::LogClient;
use alluvium_storage::BranchId;
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::Tls;
use alluvium_transport::tls::trial::{TrialCertificates, make};
use bytes::Bytes;
use tokio::net::TcpListener;

use crate::grpc::{RemoteConfig, RemoteLog};
use crate::stream::{Credentials, incoming};
use crate::{LogStore, LogStoreConfig};

fn secret(certificates: &TrialCertificates) -> Secret {
    let TrialCertificates { authority, certificate, key } = certificates;
    let tls = Tls::new(authority.as_bytes(), certificate.as_bytes(), key.as_bytes()).expect("they fit together");
    Secret::new("t").with_tls(tls)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_clusters_certificates_are_taken() {
    let directory = tempfile::tempdir().expect("tempdir");
    let made = || make(vec!["127.0.0.1".to_owned()]).expect("certificates");
    let ours = made();
    let others = made();
    let store = LogStore::open(LogStoreConfig::new(directory.path())).expect("open");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("bound").to_string();
    let credentials = Credentials { cluster: "c".to_owned(), token: secret(&ours), node_id: 1, keys: None };
    let service = crate::grpc::LogServer::service(&store, None, None);
    let calls = incoming(listener, &store, Some(credentials));
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(calls));
    let open = |secret: Secret| {
        let patience = std::time::Duration::from_secs(1);
        let config = RemoteConfig { secret, patience, ..RemoteConfig::new(vec![address.clone()]) };
        RemoteLog::open(config).expect("an address")
    };

    let log = open(secret(&ours));
    let grant = log.acquire_epoch(BranchId(1)).await.expect("gRPC passes");
    let mut end = grant.end_lsn;
    // Large ones do not fit into the socket at once.
    for length in [5 << 20, 100, 1 << 20, 1] {
        log.append(BranchId(1), grant.epoch, end, Bytes::from(vec![7; length])).await.expect("frames pass");
        end = end.advance(length as u64);
    }
    assert_eq!(log.status(BranchId(1)).await.expect("status").durable_lsn, end);

    for refused in [Secret::new("t"), secret(&others)] {
        let log = open(refused);
        assert!(log.status(BranchId(1)).await.is_err(), "a call");
        assert!(log.append(BranchId(1), grant.epoch, end, Bytes::from_static(b"x")).await.is_err(), "an append");
    }
    assert_eq!(store.client().status(BranchId(1)).await.expect("status").durable_lsn, end);
    let mixed = Tls::new(ours.authority.as_bytes(), ours.certificate.as_bytes(), others.key.as_bytes());
    assert!(mixed.expect_err("another's key").to_string().contains("cannot be used"));
    tokio::task::block_in_place(|| store.shutdown());
}
