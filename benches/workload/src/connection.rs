//! Connections to the server, with TLS as libpq would use it.

use std::error::Error as _;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use alluvium_protocol::client::{ClientTls, ConnectionString};
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{Client, Config, Error, Socket};

/// The keywords that `tokio_postgres` does not know, or not with all their values.
const TLS_KEYWORDS: [&str; 5] = ["sslmode", "sslrootcert", "sslcrl", "sslcert", "sslkey"];

/// Connects to a server.
pub async fn connect(url: &str) -> Result<Client, Error> {
    let string = ConnectionString::parse(url).and_then(ConnectionString::with_local_files);
    let Ok(mut rest) = string.clone() else {
        // Only the connector can make an error of this type, so it reports the reason.
        let config = url.parse::<Config>().or_else(|_| without_parameters(url).parse())?;
        return attempt(config, SslMode::Require, Connector(string.map_err(|error| error.to_string()))).await;
    };
    let mut tls = ConnectionString::default();
    for keyword in TLS_KEYWORDS {
        tls.set(keyword, rest.get(keyword).unwrap_or_default());
        rest.set(keyword, "");
    }
    let config: Config = rest.reveal().parse()?;
    let default = if tls.get("sslrootcert") == Some("system") { "verify-full" } else { "prefer" };
    let (first, second) = match tls.get("sslmode").unwrap_or(default) {
        _ if rest.get("host").is_some_and(|host| host.starts_with('/')) => (SslMode::Disable, None),
        "disable" => (SslMode::Disable, None),
        "allow" => (SslMode::Disable, Some(SslMode::Prefer)),
        "prefer" => (SslMode::Prefer, Some(SslMode::Disable)),
        _ => (SslMode::Require, None),
    };
    let connector = Connector(Ok(tls));
    match (attempt(config.clone(), first, connector.clone()).await, second) {
        (Err(error), Some(second)) if allows_other_kind(&error) => {
            attempt(config, second, connector).await.or(Err(error))
        }
        (outcome, _) => outcome,
    }
}

fn without_parameters(url: &str) -> &str {
    url.split_once('?').map_or(url, |(address, _)| address)
}

/// Whether libpq would try the other kind of connection after this error.
fn allows_other_kind(error: &Error) -> bool {
    let refusals = [SqlState::INVALID_AUTHORIZATION_SPECIFICATION, SqlState::INVALID_PASSWORD];
    error.code().is_some_and(|code| refusals.contains(code))
        || error.source().and_then(|cause| cause.downcast_ref::<io::Error>()).is_some_and(ClientTls::is_rejection)
}

async fn attempt(mut config: Config, mode: SslMode, connector: Connector) -> Result<Client, Error> {
    let (client, connection) = config.ssl_mode(mode).connect(connector).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// The TLS settings, or the reason why they cannot be read.
#[derive(Clone)]
struct Connector(Result<ConnectionString, String>);

impl MakeTlsConnect<Socket> for Connector {
    type Stream = Encrypted;
    type TlsConnect = Handshake;
    type Error = String;

    fn make_tls_connect(&mut self, host: &str) -> Result<Handshake, String> {
        let mut string = self.0.clone()?;
        string.set("host", host);
        ClientTls::new(&string).map(Handshake).map_err(|error| error.to_string())
    }
}

struct Handshake(ClientTls);

impl TlsConnect<Socket> for Handshake {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move { self.0.connect(socket).await.map(|(stream, binding)| Encrypted { stream, binding }) })
    }
}

struct Encrypted {
    stream: tokio_rustls::client::TlsStream<Socket>,
    binding: Option<Vec<u8>>,
}

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        self.binding.clone().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(task, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(task)
    }
}
