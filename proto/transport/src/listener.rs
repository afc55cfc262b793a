//! Dispatch of incoming connections: framed ones to the tier that serves them, all others to gRPC.

use std::io::{Error, ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use crate::admission::{Admission, Waiting};
use crate::secret::Secret;
use crate::tls::{HANDSHAKE, Protocol, TierStream};

/// First byte of an unencrypted connection that carries frames. Neither HTTP/2 nor TLS begins with it.
pub const FRAMES_MARKER: u8 = 0xA1;
/// Limit for a connection's first byte and its TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a failed accept, because file descriptors may have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connections for [`serve_calls`].
pub type Incoming = ReceiverStream<Result<Caller>>;

/// A gRPC connection. The server adds its [`Admission`] to each request, where [`Secret::asked_by`] grants it.
pub struct Caller {
    stream: TierStream,
    admission: Admission,
}

/// Incoming connections of a process that speaks only gRPC. To be called within a tokio runtime.
pub fn incoming_calls(listener: TcpListener, secret: &Secret) -> Incoming {
    sorted(listener, secret.clone(), |_, _| {
        tracing::debug!("received a connection meant for a log node or a page server, but this process is neither")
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

/// The gRPC connections of a listener. Those that carry frames go to `framed`, which must grant their admission.
pub fn sorted(
    listener: TcpListener,
    secret: Secret,
    framed: impl Fn(TierStream, Admission) + Clone + Send + 'static,
) -> Incoming {
    let (others, sorted) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut waiting = Waiting::default();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = others.closed() => return,
            };
            let accepted = accepted.and_then(|(stream, from)| Ok((waiting.add(&stream)?, stream, from)));
            let (admission, stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let others = others.clone();
            let secret = secret.clone();
            let framed = framed.clone();
            tokio::spawn(async move {
                // A silent connection is closed.
                match timeout(HANDSHAKE_TIMEOUT, look_at(stream, &secret)).await {
                    Ok(Ok((stream, Protocol::Frames))) => framed(stream, admission),
                    Ok(Ok((stream, Protocol::Grpc))) => drop(others.send(Ok(Caller { stream, admission })).await),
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

/// Determines a connection's protocol from its first byte. If TLS is configured, only encrypted connections are
/// accepted.
async fn look_at(stream: TcpStream, secret: &Secret) -> Result<(TierStream, Protocol)> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    if let Some(check) = secret.caller_check()
        && !check(stream.peer_addr()?, stream.local_addr()?).await
    {
        return Err(Error::other("without --cluster-token-file, only this process's user and root are admitted"));
    }
    let _ = stream.set_nodelay(true);
    let is_encrypted = first[0] == HANDSHAKE;
    match secret.tls() {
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

impl Connected for Caller {
    type ConnectInfo = Admission;

    fn connect_info(&self) -> Admission {
        self.admission.clone()
    }
}

impl AsyncRead for Caller {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, out)
    }
}

impl AsyncWrite for Caller {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
