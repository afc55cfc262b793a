//! Clients that stall. The server runs in the test's own process, where its timeout can be short.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::testing::empty_store;
use alluvium_http::HttpConfig;
use alluvium_node::testing::open_server;
use alluvium_wire::{WireConfig, serve_with_entrance};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::Client;
use super::client::{handshake, head, request, single};
use super::websocket::log_in_and_run;
use crate::harness::wait_for;

const URL: &str = "postgresql://postgres:right@host/postgres";

/// A server with both ports.
struct Ports {
    address: SocketAddr,
    stop: watch::Sender<Option<Duration>>,
    /// The task that ends when a stop is complete.
    serving: JoinHandle<()>,
    _runtime: Runtime,
    _temporary: TempDir,
}

impl Ports {
    fn open(config: HttpConfig) -> Ports {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let server = open_server(empty_store(), temporary.path().to_owned(), Arc::new(|| 0));
        let server = Arc::new(server.expect("an empty store opens"));
        assert!(server.set_first_password("right").expect("the password is valid"));
        let runtime =
            Builder::new_multi_thread().thread_stack_size(alluvium_base::stack::STACK_BYTES).enable_all().build();
        let runtime = runtime.expect("threads can be started");
        let bind = || runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let (stop, stopped) = watch::channel(None);
        let (sessions, entrance) = serve_with_entrance(bind(), server, WireConfig::default(), stopped.clone());
        let listener = bind();
        let address = listener.local_addr().expect("it is bound");
        let serving = runtime.spawn(async move {
            let ((), draining) = tokio::join!(sessions, alluvium_http::serve(listener, entrance, config, stopped));
            draining.finish().await;
        });
        Ports { address, stop, serving, _runtime: runtime, _temporary: temporary }
    }
}

#[test]
fn a_stop_waits_for_answers_but_not_for_idle_clients() {
    let hour = Duration::from_secs(3600);
    let ports = Ports::open(HttpConfig { timeout: hour, stop_timeout: hour, ..HttpConfig::new(Vec::new(), 10) });
    let _silent = Client::connect(ports.address);
    let mut unfinished = Client::connect(ports.address);
    unfinished.send("POST /sql HTTP/1.1\r\n");
    let mut kept = Client::connect(ports.address);
    assert_eq!(kept.run(URL, "SELECT 1"), "1");
    // Like a frozen edge function, this client does not answer the Close frame.
    let mut frozen = Client::connect(ports.address).upgrade("/v2");
    assert_eq!(log_in_and_run(&mut frozen, URL, "SELECT 1"), "1");
    let mut slow = TcpStream::connect(ports.address).unwrap();
    slow.write_all(request(URL, "", &single("SELECT repeat(repeat('x', 4096), 4096)")).as_bytes()).unwrap();
    assert_eq!(slow.peek(&mut [0]).unwrap(), 1);

    ports.stop.send_replace(Some(Duration::ZERO));
    assert!(kept.rest().is_empty());
    while !frozen.read().unwrap().is_close() {}
    assert!(!ports.serving.is_finished());
    assert!(std::io::copy(&mut slow, &mut std::io::sink()).unwrap() > 4096 * 4096);
    wait_for("the end of the stop", || ports.serving.is_finished());
}

#[test]
fn a_client_that_stalls_is_closed() {
    let ports = Ports::open(HttpConfig { timeout: Duration::from_secs(1), ..HttpConfig::new(Vec::new(), 10) });
    let address = ports.address;
    let mut deaf = TcpStream::connect(address).unwrap();
    deaf.write_all(request(URL, "", &single("SELECT repeat(repeat('x', 4096), 4096)")).as_bytes()).unwrap();
    let cases = [
        (String::new(), &b""[..]),
        ("POST /sql HTTP/1.1\r\n".to_owned(), b""),
        (head(URL, "Content-Length: 9\r\n"), b"did not arrive in time\"}"),
        // The timeout does not apply to the statement, but to the idle connection after it.
        (request(URL, "", &single("SELECT pg_sleep(1.5)")), b"\"rowCount\":1}"),
        // The last output is a ping that got no answer.
        (handshake("/v2", ""), b"\x89\0"),
    ];
    let clients = cases.each_ref().map(|(sent, _)| {
        let mut client = Client::connect(address);
        client.send(sent);
        client
    });
    for (mut client, (sent, end)) in clients.into_iter().zip(cases) {
        let received = client.rest();
        assert!(received.ends_with(end), "{sent}: {}", received.escape_ascii());
    }
    wait_for("the end of a connection whose answer is not read", || deaf.write_all(b"P").is_err());
}
