//! TLS between the processes of a cluster. Each shows a certificate that the cluster's authority has signed, and demands one:
//! a peer without one is refused before its first byte is read.
//!
//! gRPC and [frames](crate::frames) travel on the same streams ([`TierStream`]). Which of the two a caller speaks, it
//! says during the handshake (ALPN, RFC 7301).

mod blocking_first;
mod encrypted;
mod session;
mod stream;
pub mod trial;

use std::fmt;
use std::io::{Error, ErrorKind, Result as IoResult};
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub use blocking_first::BlockingFirst;
use session::Session;
pub use stream::{Detached, ReadHalf, TierStream, WriteHalf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/2.
    Grpc,
    /// Frames of the log service or of a page server.
    Frames,
}

impl Protocol {
    fn name(self) -> &'static [u8] {
        match self {
            Protocol::Grpc => b"h2",
            Protocol::Frames => b"alluvium-log",
        }
    }
}

/// First byte of a connection that begins with a TLS handshake.
pub const HANDSHAKE: u8 = 0x16;

/// A process's certificate and the authority that it trusts. Clones share them.
#[derive(Clone)]
pub struct Tls(Arc<RwLock<Configs>>);

#[derive(Clone)]
struct Configs {
    grpc: Arc<ClientConfig>,
    frames: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// The server settings of the admin port: HTTP/1.1, without client certificates.
    admin: Arc<ServerConfig>,
}

/// Omits the private key.
impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Tls")
    }
}

/// Certificates in a PEM file.
fn certificates(pem: &[u8], what: &'static str) -> Result<Vec<CertificateDer<'static>>, UnusableCertificates> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|_| UnusableCertificates::NotPem(what))?;
    if found.is_empty() { Err(UnusableCertificates::Empty(what)) } else { Ok(found) }
}

impl Configs {
    fn new(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Configs, UnusableCertificates> {
        let chain = certificates(certificate, "the certificate")?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(UnusableCertificates::Key)?;
        let mut roots = RootCertStore::empty();
        for trusted in certificates(authority, "the CA certificate")? {
            roots.add(trusted).map_err(|error| UnusableCertificates::Authority(error.into()))?;
        }
        let roots = Arc::new(roots);
        #[expect(
            deprecated,
            reason = "the provider with post-quantum key exchange would add a second cryptographic library"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());

        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| UnusableCertificates::Authority(error.into()))?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())?;
        server.alpn_protocols = vec![Protocol::Grpc.name().to_vec(), Protocol::Frames.name().to_vec()];
        let admin = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain.clone(), key.clone_key()))?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        let speaking = |protocol: Protocol| {
            let mut client = client.clone();
            client.alpn_protocols = vec![protocol.name().to_vec()];
            Arc::new(client)
        };
        let grpc = speaking(Protocol::Grpc);
        let frames = speaking(Protocol::Frames);
        Ok(Configs { grpc, frames, server: Arc::new(server), admin: Arc::new(admin) })
    }
}

impl Tls {
    /// Creates the TLS settings from the CA certificate, this process's certificate chain and its private key, all in
    /// PEM format. An error describes what is wrong with them.
    pub fn new(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Tls, UnusableCertificates> {
        Ok(Tls(Arc::new(RwLock::new(Configs::new(authority, certificate, key)?))))
    }

    /// Replaces the CA certificate, the process's certificate and its key for new connections. After an error nothing
    /// has changed.
    pub fn replace(&self, authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<(), UnusableCertificates> {
        let next = Configs::new(authority, certificate, key)?;
        *self.0.write() = next;
        Ok(())
    }

    /// Performs the client side of the TLS handshake. `address` is `host:port`, and the server's certificate must name
    /// that host.
    pub async fn connect(&self, socket: TcpStream, address: &str, protocol: Protocol) -> IoResult<TierStream> {
        let configs = self.0.read().clone();
        let config = if protocol == Protocol::Grpc { configs.grpc } else { configs.frames };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
        let (socket, session) = TlsConnector::from(config).connect(name, socket).await?.into_inner();
        Ok(TierStream::encrypted(socket, Session::new(session.into())))
    }

    /// The server's side of an admin port. Its callers show tokens, not certificates.
    pub fn admin_acceptor(&self) -> TlsAcceptor {
        self.0.read().admin.clone().into()
    }

    /// The client's side of an admin port.
    pub fn admin_client(&self) -> ClientConfig {
        let mut config = ClientConfig::clone(&self.0.read().grpc);
        config.alpn_protocols.clear();
        config
    }

    /// Performs the server side of the TLS handshake.
    pub(crate) async fn accept(&self, socket: TcpStream) -> IoResult<(TierStream, Protocol)> {
        let config = self.0.read().server.clone();
        let (socket, session) = TlsAcceptor::from(config).accept(socket).await?.into_inner();
        let is_framed = session.alpn_protocol() == Some(Protocol::Frames.name());
        let protocol = if is_framed { Protocol::Frames } else { Protocol::Grpc };
        Ok((TierStream::encrypted(socket, Session::new(session.into())), protocol))
    }
}

/// A fault in the files of a [`Tls`]. The operator must replace them.
#[derive(Debug, thiserror::Error)]
pub enum UnusableCertificates {
    /// The named file cannot be parsed.
    #[error("{0} is damaged or not in PEM format")]
    NotPem(&'static str),
    /// The named file has only other content.
    #[error("there is no certificate in {0}")]
    Empty(&'static str),
    /// The key cannot be parsed.
    #[error("the private key cannot be read: {0}")]
    Key(#[source] rustls::pki_types::pem::Error),
    /// The authority cannot verify certificates.
    #[error("the CA certificate cannot be used: {0}")]
    Authority(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The key is not that of the certificate, or its kind is not supported.
    #[error("the certificate and the key cannot be used: {0}")]
    Pair(#[from] rustls::Error),
}
