//! Clients that stall. The server runs in the test's own process, where its timeout can be short.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::testing::empty_store;
use alluvium_http::HttpConfig;
use alluvium_services::testing::open_server;
use alluvium_wire::{WireConfig, serve_with_entrance};
use tokio::net::TcpListener;
use tokio::runtime::Builder;

use super::Client;
use super::client::{handshake, head, request, single};
use crate::harness::wait_for;

#[test]
fn a_client_that_stalls_is_closed() {
    let temporary = tempfile::tempdir().unwrap();
    let server = Arc::new(open_server(empty_store(), temporary.path().to_owned(), Arc::new(|| 0)).unwrap());
    assert!(server.set_first_password("right").unwrap());
    let url = "postgresql://postgres:right@host/postgres";
    let runtime =
        Builder::new_multi_thread().thread_stack_size(alluvium_base::stack::STACK_BYTES).enable_all().build().unwrap();
    let bind = || runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (_stop, stopped) = tokio::sync::watch::channel(None);
    let (serving, entrance) = serve_with_entrance(bind(), server, WireConfig::default(), stopped.clone());
    runtime.spawn(serving);
    let listener = bind();
    let address = listener.local_addr().unwrap();
    let config = HttpConfig { timeout: Duration::from_secs(1), ..HttpConfig::new(Vec::new(), 10) };
    runtime.spawn(alluvium_http::serve(listener, entrance, config, stopped));

    let mut deaf = TcpStream::connect(address).unwrap();
    deaf.write_all(request(url, "", &single("SELECT repeat(repeat('x', 4096), 4096)")).as_bytes()).unwrap();
    let cases = [
        (String::new(), &b""[..]),
        ("POST /sql HTTP/1.1\r\n".to_owned(), b""),
        (head(url, "Content-Length: 9\r\n"), b"did not arrive in time\"}"),
        // The timeout does not apply to the statement, but to the idle connection after it.
        (request(url, "", &single("SELECT pg_sleep(1.5)")), b"\"rowCount\":1}"),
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
