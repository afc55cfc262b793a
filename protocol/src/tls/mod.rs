//! TLS for the PostgreSQL port: a replaceable certificate, and its channel binding data (RFC 5929, section 4).
//!
//! rustls runs the handshakes. The submodules check keys and certificates, so that those which work with PostgreSQL work here too.

pub(crate) mod chain;
mod clients;
pub(crate) mod keys;
mod names;
mod revocations;
pub(crate) mod servers;
mod signatures;
pub(crate) mod x509;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use sha2::{Digest, Sha256};
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub use self::clients::ClientAuthority;
use self::servers::Expected;

/// The name of PostgreSQL's protocol in ALPN (RFC 7301).
pub(crate) const ALPN_PROTOCOL: &[u8] = b"postgresql";

/// Returns the cryptographic algorithms of both sides of a connection.
#[expect(deprecated, reason = "the provider with post-quantum key exchange would add a second cryptographic library")]
fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A certificate with its key.
pub struct Tls {
    acceptor: TlsAcceptor,
    /// The acceptor of the PostgreSQL port. It refuses a client that offers only other protocols.
    pub(crate) postgres_acceptor: TlsAcceptor,
    /// SHA-256 of the certificate, in hexadecimal.
    fingerprint: String,
    /// The hash of the certificate for channel binding, if the standard defines the hash function to use.
    pub(crate) binding: Option<Vec<u8>>,
    verifies_clients: bool,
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
        let provider = crypto_provider();
        let fingerprint = fingerprint(first);

        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = builder.with_client_cert_verifier(verifier).with_cert_resolver(keys::identity(chain, &key)?);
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

    /// Whether clients are asked for a certificate.
    pub fn verifies_clients(&self) -> bool {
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
    Arc::new(Expected::Fingerprint(fingerprint.to_owned()).client().with_no_client_auth()).into()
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
