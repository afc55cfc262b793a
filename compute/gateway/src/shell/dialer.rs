//! Connections to computes, for sessions and for cancel requests.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::acceptor::tune;
use alluvium_protocol::proxy::proxy_header;
use alluvium_protocol::tls::pinned_connector;
use futures::future::{BoxFuture, join_all};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::listener::Gateway;
use super::report::{Duty, Report};
use super::routes::{Routes, Wanted};
use crate::{Dialer, Upstream};

/// The limit for a TCP handshake. TLS has none of its own, because a suspended compute starts before it answers.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The limit for passing a cancel request to one compute.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);
const SSL_REQUEST: u32 = 80_877_103;
const CANCEL_REQUEST: u32 = 80_877_102;

/// A connection with or without TLS.
pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Transport for S {}

/// The dialer of one client.
pub(super) struct RouteDialer {
    pub gateway: Arc<Gateway>,
    pub wanted: Wanted,
    pub client: SocketAddr,
    /// Whether `client` is really the client's address.
    pub may_be_trusted: bool,
}

impl Dialer for RouteDialer {
    type Stream = Box<dyn Transport>;

    fn dial(&self) -> BoxFuture<'_, io::Result<Upstream<Self::Stream>>> {
        self.wanted.tried.lock().clear();
        self.redial()
    }

    fn redial(&self) -> BoxFuture<'_, io::Result<Upstream<Self::Stream>>> {
        Box::pin(async move {
            let Gateway { routes, trunks, sessions, .. } = &*self.gateway;
            let mut lease = routes.lease(&self.wanted).await;
            let report = lease.report.clone();
            let place = trunks.place(&report);
            let opening = async {
                match place.open_channel(&(sessions.token)()).await? {
                    Some(channel) => Ok(Box::new(channel) as Self::Stream),
                    None => connect(&report, self.client, self.may_be_trusted).await,
                }
            };
            let stream = tokio::select! {
                stream = opening => stream?,
                () = lease.cut() => return Err(io::Error::other("the compute does not answer")),
            };
            let cut = async move {
                let _place = place;
                lease.cut().await;
            };
            Ok(Upstream { stream, cut: Box::pin(cut) })
        })
    }
}

/// Passes a cancel request to all computes that have sessions, because it names no branch. A suspended compute is not woken.
pub(super) async fn cancel(routes: &Routes, sender: SocketAddr, process: u32, secret: &[u8]) {
    let request = packet(CANCEL_REQUEST, &[&process.to_be_bytes(), secret].concat());
    let mut deliveries = Vec::new();
    for report in routes.reports() {
        if !matches!(report.duty, Duty::Idle | Duty::Suspended) {
            deliveries.push(timeout(CANCEL_TIMEOUT, deliver(report, sender, &request)));
        }
    }
    // A cancel request has no answer, so a failure cannot be reported.
    join_all(deliveries).await;
}

/// Sends a request and waits until the compute has closed the connection. A late cancel could hit the client's next statement.
async fn deliver(report: Arc<Report>, sender: SocketAddr, request: &[u8]) -> io::Result<()> {
    let mut stream = connect(&report, sender, false).await?;
    stream.write_all(request).await?;
    stream.flush().await?;
    stream.read(&mut [0]).await.map(drop)
}

/// Opens a connection. Its header names the branch of the route, so that a compute that has changed its branch refuses it.
pub(super) async fn connect(
    report: &Report,
    client: SocketAddr,
    may_be_trusted: bool,
) -> io::Result<Box<dyn Transport>> {
    let mut socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(report.address)).await??;
    tune(&socket)?;
    let header = proxy_header(client, &report.branch, may_be_trusted);
    let Some(fingerprint) = &report.certificate else {
        socket.write_all(&header).await?;
        return Ok(Box::new(socket));
    };
    socket.write_all(&[header, packet(SSL_REQUEST, &[])].concat()).await?;
    if socket.read_u8().await? != b'S' {
        return Err(io::Error::other("the compute has refused the request for TLS"));
    }
    Ok(Box::new(pinned_connector(fingerprint).connect(report.address.ip().into(), socket).await?))
}

fn packet(code: u32, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 8).to_be_bytes(), &code.to_be_bytes(), body].concat()
}
