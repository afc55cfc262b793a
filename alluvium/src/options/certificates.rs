//! Certificates from files, which are read again when they change.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_wire::{ClientAuthority, Tls};
use clap::Args;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

/// The certificate that clients of a process are shown.
#[derive(Args)]
pub struct TlsArguments {
    /// PEM file with the server certificate and its chain. Reloaded when it changes, and on SIGHUP.
    #[arg(long, env = "ALLUVIUM_TLS_CERTIFICATE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,

    /// PEM file with the private key of --tls-certificate.
    #[arg(long, env = "ALLUVIUM_TLS_KEY", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
}

/// A certificate, and each one that replaces it.
pub type Certificate = watch::Receiver<Arc<Tls>>;

/// The bytes of a file that an option names.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

impl TlsArguments {
    /// The certificate, if there is one. `authority` and `revocations` are the files for client certificates. To be called once,
    /// within a tokio runtime.
    pub fn load(
        &self,
        authority: Option<PathBuf>,
        revocations: Option<PathBuf>,
    ) -> Result<Option<Certificate>, String> {
        let (Some(certificate), Some(key)) = (self.tls_certificate.clone(), self.tls_key.clone()) else {
            return Ok(None);
        };
        let paths = [&certificate, &key].into_iter().chain(&authority).chain(&revocations).cloned().collect();
        let load = move || {
            let (authority, revocations) = (authority.as_deref().map(read), revocations.as_deref().map(read));
            let (authority, revocations) = (authority.transpose()?, revocations.transpose()?);
            let revocations = revocations.as_deref();
            let clients = authority.as_deref().map(|certificates| ClientAuthority { certificates, revocations });
            let loaded = Tls::new(&read(&certificate)?, &read(&key)?, clients);
            let files = || format!("{} and {}", certificate.display(), key.display());
            loaded.map(Arc::new).map_err(|error| format!("{}: {error}", files()))
        };
        let (current, receiver) = watch::channel(load()?);
        super::reload::follow("tls", paths, move || load().map(|next| drop(current.send_replace(next))))?;
        Ok(Some(receiver))
    }
}

/// Handshakes at a time; further callers wait to be accepted.
const MAX_HANDSHAKES: usize = 64;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// After an accept that failed: descriptors may have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An HTTPS port.
pub struct TlsListener {
    address: SocketAddr,
    ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
}

impl TlsListener {
    /// Takes callers at `listener`, each with the certificate of that moment.
    pub fn new(listener: TcpListener, certificate: Certificate) -> std::io::Result<TlsListener> {
        let address = listener.local_addr()?;
        let (sender, ready) = mpsc::channel(1);
        let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
        tokio::spawn(async move {
            while !sender.is_closed() {
                let permit = handshakes.clone().acquire_owned().await.expect("never closed");
                let (socket, from) = match listener.accept().await {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                };
                let (sender, tls) = (sender.clone(), certificate.borrow().clone());
                tokio::spawn(async move {
                    let _permit = permit;
                    match timeout(HANDSHAKE_WITHIN, tls.accept(socket)).await {
                        Ok(Ok(stream)) => drop(sender.send((stream, from)).await),
                        Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake failed"),
                        Err(_) => tracing::debug!(%from, "a TLS handshake timed out"),
                    }
                });
            }
        });
        Ok(TlsListener { address, ready })
    }
}

impl axum::serve::Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.address)
    }
}
