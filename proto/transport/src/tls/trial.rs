//! Certificates for trials and tests: an authority that forgets its key, and one certificate for all processes.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// All as PEM.
pub struct TrialCertificates {
    /// The authority's certificate, which clients need too.
    pub authority: String,
    /// That of the processes.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

/// Makes certificates for processes that are reached by these names or addresses. They do not expire.
pub fn make(hosts: Vec<String>) -> Result<TrialCertificates, String> {
    let text = |error: rcgen::Error| error.to_string();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    authority.distinguished_name.push(DnType::CommonName, "Alluvium trial authority");
    let authority_key = KeyPair::generate().map_err(text)?;
    let authority_certificate = authority.self_signed(&authority_key).map_err(text)?;
    let mut own = CertificateParams::new(hosts).map_err(text)?;
    own.distinguished_name.push(DnType::CommonName, "Alluvium");
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let key = KeyPair::generate().map_err(text)?;
    let certificate = own.signed_by(&key, &Issuer::new(authority, authority_key)).map_err(text)?;
    Ok(TrialCertificates {
        authority: authority_certificate.pem(),
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}
