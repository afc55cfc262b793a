//! Dispatch of incoming connections: framed ones to the log's thread, all others to gRPC.

use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::Server;

use crate::secret::Secret;
use crate::tls::{HANDSHAKE, Protocol, TierStream, Tls};

/// First byte of an unencrypted connection that carries frames. Neither HTTP/2 nor TLS begins with it.
pub const FRAMES_MARKER: u8 = 0xA1;
/// Limit for a connection's first byte and its TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Connections that are looked at; further ones wait to be accepted.
const MAX_UNSORTED: usize = 256;
/// After an accept that failed: descriptors may have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connections for [`serve_calls`].
pub type Incoming = ReceiverStream<Result<TierStream>>;

/// Incoming connections of a process that speaks only gRPC. To be called within a tokio runtime.
pub fn incoming_calls(listener: TcpListener, secret: &Secret) -> Incoming {
    sorted(listener, secret.tls().cloned(), |_| {
        tracing::debug!("received a connection meant for a log node, but this process is not a log node")
    })
}

/// Serves gRPC calls on the connections. Not generic, so that the HTTP/2 server is compiled once, in this crate.
pub fn serve_calls(
    mut server: Server,
    routes: Routes,
    incoming: Incoming,
) -> BoxFuture<'static, std::result::Result<(), tonic::transport::Error>> {
    Box::pin(server.add_routes(routes).serve_with_incoming(incoming))
}

/// The gRPC connections of a listener. Those that carry frames go to `framed`.
pub fn sorted(
    listener: TcpListener,
    tls: Option<Tls>,
    framed: impl Fn(TierStream) + Clone + Send + 'static,
) -> Incoming {
    let (others, sorted) = mpsc::channel(1);
    let unsorted = Arc::new(Semaphore::new(MAX_UNSORTED));
    tokio::spawn(async move {
        loop {
            let permit = unsorted.clone().acquire_owned().await.expect("never closed");
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = others.closed() => return,
            };
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let (others, tls, framed) = (others.clone(), tls.clone(), framed.clone());
            tokio::spawn(async move {
                let _permit = permit;
                // A silent connection is closed.
                match timeout(HANDSHAKE_TIMEOUT, look_at(stream, tls.as_ref())).await {
                    Ok(Ok((stream, Protocol::Frames))) => framed(stream),
                    Ok(Ok((stream, Protocol::Grpc))) => drop(others.send(Ok(stream)).await),
                    Ok(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => {}
                    Ok(Err(error)) => tracing::warn!(
                        %from, %error,
                        "rejected a connection to the cluster's internal port"
                    ),
                    Err(_) => {}
                }
            });
        }
    });
    ReceiverStream::new(sorted)
}

/// Which protocol a connection speaks, by its first byte. With TLS, only encrypted ones are taken.
async fn look_at(stream: TcpStream, tls: Option<&Tls>) -> Result<(TierStream, Protocol)> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let _ = stream.set_nodelay(true);
    let is_encrypted = first[0] == HANDSHAKE;
    match tls {
        None if is_encrypted => {
            Err(Error::other("the caller uses TLS, and this process has no --cluster-tls-certificate"))
        }
        None if first[0] == FRAMES_MARKER => Ok((TierStream::Plain(stream), Protocol::Frames)),
        None => Ok((TierStream::Plain(stream), Protocol::Grpc)),
        Some(tls) if is_encrypted => tls.accept(stream).await,
        Some(_) => Err(Error::other(
            "the caller does not use TLS, which this process requires: it needs --cluster-tls-certificate",
        )),
    }
}
