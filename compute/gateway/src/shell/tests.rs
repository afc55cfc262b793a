//! The choice of routes, and the limits of the ports.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::acceptor::AcceptorConfig;
use alluvium_protocol::gateway::trunk::{BEGIN, MAX_CHANNELS};
use alluvium_protocol::proxy::proxy_header;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::listener::MAX_CANCELS;
use super::routes::{LOST_TICKS, Lease, SUSPECT_TICKS, Wanted};
use super::{Duty, Gateway, Report, Routes, Trunks};
use crate::{Limits, Sessions};

const STARTUP: &[u8] = b"\0\0\0\x10\0\x03\0\0user\0a\0\0";
const CANCEL: &[u8] = b"\0\0\0\x10\x04\xd2\x16\x2e\0\0\0\x01keys";

fn report(port: u16, duty: Duty, epoch: Option<u64>) -> Report {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let branch = "main".to_owned();
    Report {
        address,
        certificate: None,
        branch,
        branch_id: 5,
        instance: String::new(),
        duty,
        epoch,
        takes_links: false,
    }
}

fn hear(routes: &Routes, report: Report) {
    routes.hear(report.address, report);
}

fn lease(routes: &Arc<Routes>, branch: &str, is_reader: bool, instance: Option<&str>) -> Lease {
    let wanted = Wanted::new(branch, is_reader, instance.map(str::to_owned));
    routes.lease(&wanted).now_or_never().expect("there is a route")
}

#[test]
fn a_primary_is_cut_only_if_it_is_replaced_and_cannot_end_its_sessions() {
    let successor = report(2, Duty::Primary, Some(8));
    let restored = Report { branch_id: 4, ..report(2, Duty::Primary, Some(1)) };
    for (duty, ticks, other, is_cut) in [
        (Duty::Primary, LOST_TICKS, &report(2, Duty::Standby, None), false),
        (Duty::Primary, SUSPECT_TICKS, &report(2, Duty::Primary, Some(6)), false),
        (Duty::Primary, 0, &successor, false),
        (Duty::Primary, SUSPECT_TICKS, &successor, true),
        (Duty::InDoubt, 0, &successor, true),
        (Duty::InDoubt, 0, &restored, true),
        (Duty::Draining, LOST_TICKS - 1, &successor, false),
        (Duty::Draining, LOST_TICKS, &successor, true),
    ] {
        let routes = Arc::new(Routes::default());
        hear(&routes, report(1, Duty::Primary, Some(7)));
        let mut old = lease(&routes, "main", false, None);
        hear(&routes, report(1, duty, Some(7)));
        (0..ticks).for_each(|_| routes.tick());
        hear(&routes, other.clone());
        assert_eq!(old.cut().now_or_never().is_some(), is_cut, "{duty:?} after {ticks} ticks beside {other:?}");
        if is_cut || *other == successor {
            assert_eq!(*lease(&routes, "main", false, None).report, *other);
        }
    }
}

#[test]
fn a_branch_without_a_primary_goes_to_main() {
    let routes = Arc::new(Routes::default());
    hear(&routes, report(1, Duty::Suspended, None));
    assert_eq!(lease(&routes, "trial", false, None).report.branch, "main");
    hear(&routes, Report { branch: "trial".to_owned(), ..report(2, Duty::Primary, Some(1)) });
    assert_eq!(lease(&routes, "trial", false, None).report.branch, "trial");
}

#[test]
fn readers_share_the_pool_and_else_use_the_standby() {
    let routes = Arc::new(Routes::default());
    let of_pool = |port, name: &str| Report { instance: name.to_owned(), ..report(port, Duty::Replica, None) };
    let port = |instance| lease(&routes, "main", true, instance).report.address.port();
    hear(&routes, report(1, Duty::Standby, None));
    hear(&routes, of_pool(2, "reports"));
    assert_eq!([port(None), port(Some("reports"))], [1, 2]);
    hear(&routes, of_pool(3, "reads"));
    hear(&routes, of_pool(4, "reads"));
    let mut first = lease(&routes, "main", true, None);
    assert_eq!([first.report.address.port(), port(None), port(None)], [3, 4, 4]);
    assert!(!routes.forget_if_lost(first.report.address));
    (0..LOST_TICKS).for_each(|_| routes.tick());
    assert!(first.cut().now_or_never().is_some());
    assert!(routes.forget_if_lost(first.report.address));
}

#[test]
fn a_reader_that_is_turned_away_tries_each_compute_in_turn() {
    let routes = Arc::new(Routes::default());
    for (port, duty) in [(1, Duty::Standby), (2, Duty::Replica), (3, Duty::Replica)] {
        hear(&routes, report(port, duty, None));
    }
    let wanted = Wanted::new("main", true, None);
    let ports = [(); 5].map(|()| routes.lease(&wanted).now_or_never().unwrap().report.address.port());
    assert_eq!(ports, [2, 3, 1, 2, 3]);
}

#[test]
fn a_lost_primary_that_returns_is_cut_unless_it_has_kept_its_epoch() {
    for (epoch, is_cut) in [(7, false), (8, true)] {
        let routes = Arc::new(Routes::default());
        hear(&routes, report(1, Duty::Primary, Some(7)));
        let mut old = lease(&routes, "main", false, None);
        (0..LOST_TICKS).for_each(|_| routes.tick());
        hear(&routes, report(1, Duty::Primary, Some(epoch)));
        assert_eq!(old.cut().now_or_never().is_some(), is_cut);
    }
}

/// Starts a gateway for one session. Returns its address, and the port of its only compute.
async fn start() -> std::io::Result<(SocketAddr, TcpListener)> {
    let limits = Limits { hold_timeout: Duration::from_secs(60), state_bytes: 1 << 20 };
    let (trunks, _) = Trunks::new(1, 0);
    let gateway =
        Gateway::new(Sessions::new(Arc::new(|| "token".into()), limits), trunks, AcceptorConfig::default(), 1, 1);
    let compute = TcpListener::bind("127.0.0.1:0").await?;
    hear(&gateway.routes, report(compute.local_addr()?.port(), Duty::Primary, Some(1)));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let (_, arrivals) = gateway.web_entrance();
    tokio::spawn(gateway.serve(listener, None, arrivals, Box::pin(std::future::pending())));
    Ok((address, compute))
}

async fn send(address: SocketAddr, bytes: &[u8]) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(bytes).await?;
    Ok(stream)
}

#[tokio::test]
async fn connections_beyond_the_limit_and_malformed_ones_are_refused() {
    let (address, compute) = start().await.unwrap();
    let _first = send(address, STARTUP).await.unwrap();
    let _attachment = compute.accept().await.unwrap();
    let astray = [&proxy_header(address, "trial", false), STARTUP].concat();
    for (packet, code) in [(STARTUP, "53300"), (&astray, "08004"), (b"\x7f\xff\xff\xff", "08P01")] {
        let mut answer = Vec::new();
        send(address, packet).await.unwrap().read_to_end(&mut answer).await.unwrap();
        assert!(String::from_utf8_lossy(&answer).contains(code), "{answer:?}");
    }
}

#[tokio::test]
async fn a_cancel_request_beyond_the_limit_waits() {
    let (address, compute) = start().await.unwrap();
    let mut passed = Vec::new();
    for _ in 0..MAX_CANCELS {
        passed.push((send(address, CANCEL).await.unwrap(), compute.accept().await.unwrap()));
    }
    let _waiting = send(address, CANCEL).await.unwrap();
    assert!(timeout(Duration::from_millis(50), compute.accept()).await.is_err());
    passed.pop();
    compute.accept().await.unwrap();
}

#[tokio::test]
async fn sessions_beyond_a_full_trunk_get_another() {
    let compute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let report = Arc::new(report(compute.local_addr().unwrap().port(), Duty::Primary, Some(1)));
    let (trunks, _) = Trunks::new(0, usize::MAX >> 8);
    let mut connections = Vec::new();
    let answer = async {
        loop {
            let (mut connection, _) = compute.accept().await.unwrap();
            connection.write_all(&[BEGIN, 0, 0, 0, 4]).await.unwrap();
            connections.push(connection);
        }
    };
    let open = async {
        let mut channels = Vec::new();
        for _ in 0..=10 * MAX_CHANNELS {
            let place = trunks.place(&report);
            channels.push(place.open_channel("token").await.unwrap().expect("the session is shared"));
        }
    };
    tokio::select! {
        () = answer => {}
        () = open => {}
    }
    assert_eq!(connections.len(), 11);
}
