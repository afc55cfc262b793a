//! TLS for the PostgreSQL port: a replaceable certificate, and its channel binding data (RFC 5929, section 4).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use alluvium_types::functions::system::access::Encryption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, DigitallySignedStruct, ProtocolVersion, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::client_gone::Link;
use super::socket::ClientStream;
use super::web::WebStream;

/// The name of PostgreSQL's protocol in ALPN (RFC 7301).
const ALPN_PROTOCOL: &[u8] = b"postgresql";

/// A certificate with its key.
pub struct Tls {
    acceptor: TlsAcceptor,
    /// The acceptor of the PostgreSQL port. It refuses a client that offers only other protocols.
    postgres_acceptor: TlsAcceptor,
    /// SHA-256 of the certificate, in hexadecimal.
    fingerprint: String,
    /// The hash of the certificate for channel binding, if the standard defines the hash function to use.
    binding: Option<Vec<u8>>,
    verifies_clients: bool,
}

/// The authorities whose client certificates are valid, as PEM.
#[derive(Clone, Copy)]
pub struct ClientAuthority<'a> {
    /// The certificates of the authorities.
    pub certificates: &'a [u8],
    /// The revocation lists of the authorities. If they are given, every issuer in a client's chain needs a list.
    pub revocations: Option<&'a [u8]>,
}

impl ClientAuthority<'_> {
    /// Builds the verifier for client certificates. A certificate is optional, but must be valid if it is presented.
    fn verifier(self) -> Result<Arc<dyn ClientCertVerifier>, Box<dyn std::error::Error + Send + Sync>> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(self.certificates) {
            roots.add(certificate?)?;
        }
        let lists = CertificateRevocationListDer::pem_slice_iter(self.revocations.unwrap_or_default());
        let lists = lists.collect::<Result<Vec<_>, _>>()?;
        if self.revocations.is_some() && lists.is_empty() {
            return Err("there is no revocation list in the CRL file".into());
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        Ok(builder.with_crls(lists).allow_unauthenticated().build()?)
    }
}

impl Tls {
    /// Loads a certificate chain, the server's certificate first, and its private key, both as PEM. An error describes
    /// what is wrong with them. Clients are asked for a certificate only if `clients` gives an authority.
    pub fn new(
        certificates: &[u8],
        key: &[u8],
        clients: Option<ClientAuthority<'_>>,
    ) -> Result<Tls, UnusableCertificate> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificates).collect();
        let chain = chain.map_err(|_| UnusableCertificate::NotPem)?;
        let first = chain.first().ok_or(UnusableCertificate::Empty)?;
        let binding = alluvium_base::scram::end_point(first);
        let key = PrivateKeyDer::from_pem_slice(key).map_err(UnusableCertificate::Key)?;
        let verifier = clients.map_or_else(|| Ok(WebPkiClientVerifier::no_client_auth()), ClientAuthority::verifier);
        let verifier = verifier.map_err(UnusableCertificate::ClientAuthority)?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let fingerprint = fingerprint(first);

        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_client_cert_verifier(verifier).with_single_cert(chain, key))?;
        let mut postgres = config.clone();
        postgres.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
        Ok(Tls {
            acceptor: Arc::new(config).into(),
            postgres_acceptor: Arc::new(postgres).into(),
            fingerprint,
            binding,
            verifies_clients: clients.is_some(),
        })
    }

    /// Returns the certificate's fingerprint, for [`pinned_connector`].
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    pub(crate) fn verifies_clients(&self) -> bool {
        self.verifies_clients
    }

    /// Returns the acceptor for a port other than the PostgreSQL port.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }
}

fn fingerprint(certificate: &[u8]) -> String {
    Sha256::digest(certificate).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Connects only to a server whose certificate has this [`Tls::fingerprint`], whatever its names and its authority are.
pub fn pinned_connector(fingerprint: &str) -> TlsConnector {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let pinned = Arc::new(Pinned(fingerprint.to_owned(), provider.signature_verification_algorithms));
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client =
        client.expect("ring supports the default versions").dangerous().with_custom_certificate_verifier(pinned);
    Arc::new(client.with_no_client_auth()).into()
}

/// Accepts one certificate, by its fingerprint.
#[derive(Debug)]
struct Pinned(String, WebPkiSupportedAlgorithms);

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match fingerprint(shown) == self.0 {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(rustls::Error::General("it has another --tls-certificate than expected".to_owned())),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.1)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}

/// A client's connection, encrypted or not.
pub(super) enum Stream {
    Plain(ClientStream),
    Encrypted(Box<TlsStream<ClientStream>>, Option<Vec<u8>>),
    /// A connection of a [`crate::MemoryListener`].
    Memory(tokio::io::DuplexStream),
    /// A connection of a [`crate::WebEntrance`]. It counts as encrypted if its client uses HTTPS.
    Web(WebStream),
    /// A connection of a gateway. It reports the encryption between the gateway and its client, and not its own.
    Gateway(Box<Stream>, Arc<crate::gateway::Client>),
    /// The connection was lost during the TLS handshake.
    Lost,
}

impl Stream {
    /// Runs the TLS handshake that the client has requested. `begun` is the part of it that has been read already.
    pub(super) async fn encrypt(&mut self, tls: &Tls, begun: Vec<u8>) -> io::Result<()> {
        let Stream::Plain(mut plain) = std::mem::replace(self, Stream::Lost) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        plain.put_back(begun);
        let encrypted = tls.postgres_acceptor.accept(plain).await?;
        *self = Stream::Encrypted(Box::new(encrypted), tls.binding.clone());
        Ok(())
    }

    /// Whether the client has chosen PostgreSQL's protocol in its TLS handshake.
    pub(super) fn has_negotiated_protocol(&self) -> bool {
        matches!(self, Stream::Encrypted(encrypted, _) if encrypted.get_ref().1.alpn_protocol() == Some(ALPN_PROTOCOL))
    }

    /// The host name that the client has sent in its TLS handshake, in lower case.
    pub(super) fn server_name(&self) -> Option<&str> {
        match self {
            Stream::Encrypted(encrypted, _) => encrypted.get_ref().1.server_name(),
            Stream::Web(web) => web.client.server_name(),
            _ => None,
        }
    }

    /// The channel binding data of the server's certificate.
    pub(super) fn binding(&self) -> Option<&[u8]> {
        match self {
            Stream::Encrypted(_, binding) => binding.as_deref(),
            Stream::Gateway(_, client) => client.binding.as_deref(),
            _ => None,
        }
    }

    pub(super) fn is_encrypted(&self) -> bool {
        match self {
            Stream::Encrypted(..) => true,
            Stream::Gateway(_, client) => client.encryption.is_some(),
            Stream::Web(web) => web.client.encryption().is_some(),
            Stream::Plain(_) | Stream::Memory(_) | Stream::Lost => false,
        }
    }

    /// The TLS session, with the names that OpenSSL has for its version and cipher.
    pub(super) fn encryption(&self) -> Option<Encryption> {
        if let Stream::Web(web) = self {
            return web.client.encryption().cloned();
        }
        if let Stream::Gateway(_, client) = self {
            return client.encryption.clone();
        }
        let Stream::Encrypted(encrypted, _) = self else { return None };
        let session = encrypted.get_ref().1;
        let version = if session.protocol_version()? == ProtocolVersion::TLSv1_3 { "TLSv1.3" } else { "TLSv1.2" };
        let cipher = format!("{:?}", session.negotiated_cipher_suite()?.suite());
        let bits = if cipher.contains("AES_128") { 128 } else { 256 };
        let certificate =
            session.peer_certificates().and_then(|chain| super::access::certificate::names(chain.first()?));
        Some(Encryption { version, cipher: cipher.replace("TLS13_", "TLS_"), bits, certificate })
    }

    /// Returns the means to find out whether the client has left.
    pub(super) fn link(&self) -> Option<Link> {
        match self {
            Stream::Plain(plain) => Some(Link::Own(plain.socket().clone())),
            Stream::Encrypted(encrypted, _) => Some(Link::Own(encrypted.get_ref().0.socket().clone())),
            Stream::Web(web) => Some(Link::Web { socket: web.client.socket().clone(), interest: web.interest.clone() }),
            Stream::Gateway(inner, _) => inner.link(),
            Stream::Memory(_) | Stream::Lost => None,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_read(context, out),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_read(context, out),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_read(context, out),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_read(context, out)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_write(context, bytes),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_write(context, bytes),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_write(context, bytes),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_write(context, bytes)
            }
            Stream::Lost => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_flush(context),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_flush(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_flush(context),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_flush(context)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_shutdown(context),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_shutdown(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_shutdown(context),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_shutdown(context)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

/// A fault in the files of a [`Tls`]. The operator must replace them.
#[derive(Debug, thiserror::Error)]
pub enum UnusableCertificate {
    /// The certificate cannot be parsed.
    #[error("the certificate is damaged or not in PEM format")]
    NotPem,
    /// The file has only other content.
    #[error("there is no certificate in the TLS certificate file")]
    Empty,
    /// The key cannot be parsed.
    #[error("the private key cannot be read (keys with a passphrase are not supported): {0}")]
    Key(#[source] rustls::pki_types::pem::Error),
    /// The authority or its revocation lists cannot verify certificates.
    #[error("the CA of client certificates cannot be used: {0}")]
    ClientAuthority(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The key is not that of the certificate, or its kind is not supported.
    #[error("the certificate and the key cannot be used: {0}")]
    Pair(#[from] rustls::Error),
}
