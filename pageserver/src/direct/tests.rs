//! Direct reads with and without TLS: quick and late answers, abandoned reads, restarts, the bound of the pool, and refusals.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_pageserver_api::client::{
    GetPage, PageClient, PageError, PageImage, PageServerStatus, Priority, own_thread,
};
use alluvium_storage::{BranchId, Lsn, PageNo};
use alluvium_transport::listener::Incoming;
use alluvium_transport::secret::{MISMATCH, Secret};
use alluvium_transport::tls::{Tls, trial};
use async_trait::async_trait;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Endpoint;

use super::client::MAX_CONNECTIONS;
use super::*;
use crate::grpc::GrpcPageClient;

const TOKEN: &str = "token";
const LONG: Duration = Duration::from_secs(60);

/// Answers after as many milliseconds as the request's LSN says, and counts the requests that it is working on.
#[derive(Default)]
struct Delayed(Arc<()>);

fn image(page: u64) -> PageImage {
    PageImage { bytes: vec![page as u8; 8192].into(), page_lsn: Lsn(page), seal: None }
}

#[async_trait]
impl PageClient for Delayed {
    async fn get_pages(&self, _: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let _working = self.0.clone();
        if requests[0].at > Lsn::ZERO {
            sleep(Duration::from_millis(requests[0].at.0)).await;
        }
        vec![Ok(image(requests[0].page.0))]
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        unreachable!("no test asks")
    }
}

/// A server that serves no gRPC, behind a relay that counts its connections and can cut them.
struct Server {
    pages: Arc<Delayed>,
    address: SocketAddr,
    connections: Arc<AtomicUsize>,
    relays: Arc<parking_lot::Mutex<JoinSet<()>>>,
    _calls: Incoming,
}

impl Server {
    async fn start(secret: &Secret) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let inner = listener.local_addr().unwrap();
        let pages = Arc::new(Delayed::default());
        let _calls = incoming(listener, pages.clone(), secret);
        let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = front.local_addr().unwrap();
        let server = Server { pages, address, connections: Arc::default(), relays: Arc::default(), _calls };
        let connections = server.connections.clone();
        let relays = server.relays.clone();
        tokio::spawn(async move {
            while let Ok((mut caller, _)) = front.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                relays.lock().spawn(async move {
                    let mut served = TcpStream::connect(inner).await.unwrap();
                    caller.set_nodelay(true).and(served.set_nodelay(true)).unwrap();
                    let _ = tokio::io::copy_bidirectional(&mut caller, &mut served).await;
                });
            }
        });
        server
    }

    fn client(&self, secret: &Secret) -> Arc<GrpcPageClient> {
        let channel = secret.channel(&Endpoint::from_shared(format!("http://{}", self.address)).unwrap());
        Arc::new(GrpcPageClient::new(channel, secret, LONG).with_direct_reads(&self.address.to_string(), secret))
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    async fn wait_until_working_on(&self, requests: usize) {
        let reached = async {
            while Arc::strong_count(&self.pages.0) != 1 + requests {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(LONG, reached).await.expect("the server has that many requests");
    }
}

fn request(page: u64, delay_ms: u64) -> GetPage {
    GetPage { page: PageNo(page), at: Lsn(delay_ms), not_modified_since: Lsn::ZERO, priority: Priority::Foreground }
}

async fn read(client: &GrpcPageClient, page: u64, delay_ms: u64) -> Result<PageImage, PageError> {
    own_thread::scope(true, client.get_pages(BranchId(1), &[request(page, delay_ms)])).await.remove(0)
}

fn secrets() -> [Secret; 2] {
    let made = trial::make(vec!["127.0.0.1".to_owned()]).unwrap();
    let tls = Tls::new(made.authority.as_bytes(), made.certificate.as_bytes(), made.key.as_bytes()).unwrap();
    [Secret::new(TOKEN), Secret::new(TOKEN).with_tls(tls)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quick_and_late_answers_share_one_connection() {
    for secret in secrets() {
        let server = Server::start(&secret).await;
        let client = server.client(&secret);
        for (page, delay_ms) in (0..).zip([0, 0, 50, 0, 50, 50, 0]) {
            assert_eq!(read(&client, page, delay_ms).await, Ok(image(page)));
        }
        assert_eq!(server.connections(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_read_gets_the_answer_to_an_abandoned_one() {
    for secret in secrets() {
        let server = Server::start(&secret).await;
        let client = server.client(&secret);
        for page in 0..100 {
            let answer = timeout(Duration::from_millis(page % 8), read(&client, 200, 15)).await;
            assert!(answer.is_err() || answer == Ok(Ok(image(200))));
            assert_eq!(read(&client, page, 0).await, Ok(image(page)));
        }
        assert!(server.connections() < 50, "{} connections", server.connections());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_idle_connection_is_replaced_within_the_read() {
    for secret in secrets() {
        let server = Server::start(&secret).await;
        let client = server.client(&secret);
        assert_eq!(read(&client, 1, 0).await, Ok(image(1)));
        let mut relays = std::mem::take(&mut *server.relays.lock());
        relays.shutdown().await;
        assert_eq!((read(&client, 2, 0).await, server.connections()), (Ok(image(2)), 2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pool_is_bounded_and_the_server_drops_the_work_of_callers_that_have_left() {
    let secret = Secret::new(TOKEN);
    let server = Server::start(&secret).await;
    let pool = Arc::new(DirectReads::new(&server.address.to_string(), &secret));
    let mut reads = JoinSet::new();
    for _ in 0..MAX_CONNECTIONS {
        let loan = pool.borrow().expect("there is room");
        reads.spawn(async move { loan.read(BranchId(1), &request(1, 3_600_000)).await });
    }
    server.wait_until_working_on(MAX_CONNECTIONS).await;
    assert!(pool.borrow().is_none());
    reads.shutdown().await;
    server.wait_until_working_on(0).await;
    assert!(pool.borrow().expect("there is room again").read(BranchId(1), &request(1, 0)).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_without_the_token_gets_no_page() {
    let server = Server::start(&Secret::new(TOKEN)).await;
    for token in ["", "other"] {
        let refused = read(&server.client(&Secret::new(token)), 1, 0).await;
        assert_eq!(refused, Err(PageError::Unavailable { reason: MISMATCH.to_owned() }));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_without_direct_reads_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let _calls = alluvium_transport::listener::incoming_calls(listener, &Secret::default());
    let loan = Arc::new(DirectReads::new(&address, &Secret::default())).borrow().unwrap();
    let error = loan.read(BranchId(1), &request(1, 0)).await.unwrap_err().to_string();
    assert!(error.contains(&address) && error.ends_with("upgrade it first"), "{error}");
}
