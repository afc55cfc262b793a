//! [`Expected`]: a client's verification of the server's certificate.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, SignatureScheme};

use super::chain::Trust;
use super::{crypto_provider, fingerprint, signatures};

/// The certificate that a server must have. In each case, the server must prove that it has the certificate's key.
#[derive(Debug)]
pub(crate) enum Expected {
    Any,
    /// The certificate with this fingerprint, whatever its names and its authority are.
    Fingerprint(String),
    /// A certificate with a valid chain, which is for `host` if that is given.
    Trusted {
        trust: Trust,
        host: Option<String>,
    },
}

impl Expected {
    /// Begins the configuration of a client that accepts only such a certificate.
    pub(crate) fn client(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        let builder = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
        builder
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }
}

impl ServerCertVerifier for Expected {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self {
            Expected::Any => {}
            Expected::Fingerprint(wanted) if fingerprint(shown) == *wanted => {}
            Expected::Fingerprint(_) => {
                return Err(Error::General("it has another --tls-certificate than expected".to_owned()));
            }
            Expected::Trusted { trust, host } => {
                let certificate = trust.verify(shown, intermediates, now)?;
                if host.as_ref().is_some_and(|host| !certificate.is_for_host(host)) {
                    return Err(CertificateError::NotValidForName.into());
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}
