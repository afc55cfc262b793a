//! Certificates for a cluster that has no authority of its own. They do not expire.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// Generated certificates and a private key for a cluster without its own certificate authority, all in PEM format.
pub struct TrialCertificates {
    /// The authority's certificate, which clients need too.
    pub authority: String,
    /// The certificate of the cluster's processes.
    pub certificate: String,
    /// The private key of `certificate`.
    pub key: String,
}

/// Creates one certificate for the processes with these host names or addresses. It is signed by a new authority whose
/// key is then discarded.
pub fn make(hosts: Vec<String>) -> Result<TrialCertificates, rcgen::Error> {
    issue("Alluvium trial authority", &new_key()?, hosts)
}

/// A new private key, as PEM.
pub fn new_key() -> Result<String, rcgen::Error> {
    KeyPair::generate().map(|key| key.serialize_pem())
}

/// Creates one certificate for `hosts`, signed by the authority with the given name and private key. The authority's
/// earlier certificates also verify the new certificate.
pub fn issue(name: &str, authority_key: &str, hosts: Vec<String>) -> Result<TrialCertificates, rcgen::Error> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    authority.distinguished_name.push(DnType::CommonName, name);
    let authority_key = KeyPair::from_pem(authority_key)?;
    let authority_certificate = authority.self_signed(&authority_key)?;
    let mut own = CertificateParams::new(hosts)?;
    own.distinguished_name.push(DnType::CommonName, "Alluvium");
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Strict verifiers, such as Python's, require it.
    own.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    let certificate = own.signed_by(&key, &Issuer::new(authority, authority_key))?;
    Ok(TrialCertificates {
        authority: authority_certificate.pem(),
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}
