//! TLS for the PostgreSQL port: a replaceable certificate, and its channel binding data (RFC 5929, section 4).

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The name of PostgreSQL's protocol in ALPN (RFC 7301).
pub(crate) const ALPN_PROTOCOL: &[u8] = b"postgresql";

/// Returns the cryptographic algorithms of both sides of a connection.
#[expect(deprecated, reason = "the provider with post-quantum key exchange would add a second cryptographic library")]
pub(crate) fn crypto_provider() -> Arc<CryptoProvider> {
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
        let provider = crypto_provider();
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
        let provider = crypto_provider();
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
    let provider = crypto_provider();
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
