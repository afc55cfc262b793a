//! An admin port with TLS. It answers health checks without TLS too: a load balancer sends many each second, and they carry no secret.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_control::admin::ErrorBody;
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::HANDSHAKE;
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use axum::serve::{Listener, ListenerExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::options::certificates::Certificate;

const HEALTH_CHECKS: [&str; 5] = ["/healthz", "/readyz", "/primary", "/replica", "/read-only"];
/// Connections that wait for their first byte or their handshake; further callers wait to be accepted.
const MAX_HANDSHAKES: usize = 256;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// After an accept that failed: descriptors may have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A socket, and the certificate that it shows.
pub enum Port {
    /// No TLS.
    Plain(TcpListener),
    /// The certificate for clients.
    Public(TcpListener, Certificate),
    /// The cluster's certificate. Callers on loopback may do without TLS.
    Internal(TcpListener, alluvium_transport::tls::Tls),
}

impl Port {
    /// The admin port of a tier, which has TLS if the cluster has.
    pub fn of_tier(listener: TcpListener, secret: &Secret) -> Port {
        match secret.tls() {
            Some(tls) => Port::Internal(listener, tls.clone()),
            None => Port::Plain(listener),
        }
    }

    /// Serves `router` until the process ends.
    pub(super) fn serve(self, router: Router) {
        match self {
            Port::Plain(listener) => spawn(listener, router),
            Port::Public(listener, certificate) => {
                sort(listener, router, false, move || certificate.borrow().acceptor())
            }
            Port::Internal(listener, tls) => sort(listener, router, true, move || tls.admin_acceptor()),
        }
    }
}

fn spawn(listener: impl Listener<Addr = SocketAddr>, router: Router) {
    // Axum gives handlers the peer's address only for a plain or a tapped listener.
    let (listener, router) = (listener.tap_io(|_| ()), router.into_make_service_with_connect_info::<SocketAddr>());
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, router).await {
            tracing::error!(%error, "the admin HTTP server has stopped");
        }
    });
}

/// Passes each connection to `router` or to its health checks alone, by its first byte.
fn sort(
    listener: TcpListener,
    router: Router,
    trusts_loopback: bool,
    acceptor: impl Fn() -> TlsAcceptor + Send + 'static,
) {
    let only_health_checks = async |request: Request, next: Next| match HEALTH_CHECKS.contains(&request.uri().path()) {
        true => next.run(request).await,
        false => ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", "this port requires https".to_owned())
            .into_response(),
    };
    let [limited, full] = [router.clone().layer(from_fn(only_health_checks)), router].map(|router| {
        let (sender, receiver) = mpsc::channel(1);
        spawn(Sorted(receiver), router);
        sender
    });
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    tokio::spawn(async move {
        loop {
            let permit = handshakes.clone().acquire_owned().await.expect("never closed");
            let (socket, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let (limited, full, acceptor) = (limited.clone(), full.clone(), acceptor());
            tokio::spawn(async move {
                let _permit = permit;
                match timeout(HANDSHAKE_WITHIN, open(socket, acceptor)).await {
                    Ok(Ok((stream, is_encrypted))) => {
                        let is_private = is_encrypted || (trusts_loopback && from.ip().to_canonical().is_loopback());
                        drop((if is_private { full } else { limited }).send((stream, from)).await);
                    }
                    Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake failed"),
                    Err(_) => tracing::debug!(%from, "a TLS handshake timed out"),
                }
            });
        }
    });
}

/// The connection, and whether it is encrypted.
async fn open(socket: TcpStream, acceptor: TlsAcceptor) -> std::io::Result<(Box<dyn Stream>, bool)> {
    let mut first = [0];
    socket.peek(&mut first).await?;
    if first[0] != HANDSHAKE {
        return Ok((Box::new(socket), false));
    }
    socket.set_nodelay(true)?;
    Ok((Box::new(acceptor.accept(socket).await?), true))
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The connections of one kind.
struct Sorted(mpsc::Receiver<(Box<dyn Stream>, SocketAddr)>);

impl Listener for Sorted {
    type Io = Box<dyn Stream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.0.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}
