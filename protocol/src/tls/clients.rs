//! The server's verification of client certificates.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_cert::der::Encode;

use super::chain::{Peer, Trust};
use super::signatures;
use super::x509::Certificate;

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
    pub(super) fn verifier(self) -> Result<Arc<dyn ClientCertVerifier>, Box<dyn std::error::Error + Send + Sync>> {
        let mut trusted = Vec::new();
        let mut subjects = Vec::new();
        for certificate in CertificateDer::pem_slice_iter(self.certificates) {
            let certificate = Certificate::parse(&certificate?)?;
            let subject = certificate.fields().subject().to_der().map_err(|error| error.to_string())?;
            subjects.push(DistinguishedName::from(subject));
            trusted.push(certificate);
        }
        if trusted.is_empty() {
            return Err("there is no certificate in its file".into());
        }
        Ok(Arc::new(Verifier { trust: Trust::new(Peer::Client, trusted, self.revocations)?, subjects }))
    }
}

#[derive(Debug)]
struct Verifier {
    trust: Trust,
    /// The names of the authorities, by which a client chooses its certificate.
    subjects: Vec<DistinguishedName>,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(certificate, intermediates, now).map(|_| ClientCertVerified::assertion())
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
