//! [`Certificate`]: a parsed certificate of any version of X.509, with the extensions that verification reads.

use rustls::Error;
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{self, Decode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
    SubjectKeyIdentifier,
};
use x509_cert::name::Name;
use x509_cert::spki::ObjectIdentifier;

use super::signatures::{self, unsupported};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
/// The extensions that may be critical. OpenSSL also admits those on policies, which it checks only on request.
const UNDERSTOOD: [ObjectIdentifier; 10] = [
    BasicConstraints::OID,
    ExtendedKeyUsage::OID,
    KeyUsage::OID,
    NameConstraints::OID,
    SubjectAltName::OID,
    ObjectIdentifier::new_unwrap("2.5.29.31"),
    ObjectIdentifier::new_unwrap("2.5.29.32"),
    ObjectIdentifier::new_unwrap("2.5.29.33"),
    ObjectIdentifier::new_unwrap("2.5.29.36"),
    ObjectIdentifier::new_unwrap("2.5.29.54"),
];

/// A certificate that has been parsed, but not verified.
#[derive(Debug)]
pub(crate) struct Certificate {
    pub(super) der: Vec<u8>,
    parsed: CertificateInner<Raw>,
    pub(super) basic_constraints: Option<BasicConstraints>,
    pub(super) key_usage: Option<KeyUsage>,
    pub(super) purposes: Option<ExtendedKeyUsage>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) alternative_names: Vec<GeneralName>,
    key_id: Option<SubjectKeyIdentifier>,
    issuer_key_id: Option<AuthorityKeyIdentifier>,
}

/// Reads an extension. It fails if the extension is malformed or occurs twice.
pub(super) fn extension<T>(fields: &TbsCertificateInner<Raw>) -> der::Result<Option<T>>
where
    T: AssociatedOid + for<'a> Decode<'a, Error = der::Error>,
{
    Ok(fields.get_extension::<T>()?.map(|(_, value)| value))
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Result<Certificate, Error> {
        let parse = || -> der::Result<Certificate> {
            let parsed = CertificateInner::<Raw>::from_der(der)?;
            let fields = parsed.tbs_certificate();
            Ok(Certificate {
                der: der.to_vec(),
                basic_constraints: extension(fields)?,
                key_usage: extension(fields)?,
                purposes: extension(fields)?,
                name_constraints: extension(fields)?,
                alternative_names: extension::<SubjectAltName>(fields)?.unwrap_or_default().0,
                key_id: extension(fields)?,
                issuer_key_id: extension(fields)?,
                parsed,
            })
        };
        parse().map_err(|error| unsupported(format_args!("the encoding of the certificate ({error})")))
    }

    pub(super) fn fields(&self) -> &TbsCertificateInner<Raw> {
        self.parsed.tbs_certificate()
    }

    /// The values of the subject's attributes CN.
    pub(super) fn common_names(&self) -> impl Iterator<Item = &[u8]> {
        let attributes = self.fields().subject().iter();
        attributes.filter(|attribute| attribute.oid == COMMON_NAME).map(|attribute| attribute.value.value())
    }

    /// Whether the names and the identifiers of the keys fit. The signature is not looked at.
    pub(super) fn names_as_issuer(&self, issuer: &Certificate) -> bool {
        let wanted = self.issuer_key_id.as_ref().and_then(|id| id.key_identifier.as_ref());
        is_same_name(self.fields().issuer(), issuer.fields().subject())
            && wanted.zip(issuer.key_id.as_ref()).is_none_or(|(wanted, id)| *wanted == id.0)
    }

    pub(super) fn is_self_signed(&self) -> bool {
        self.names_as_issuer(self)
    }

    pub(super) fn verify_signature(&self, issuer: &Certificate) -> Result<(), Error> {
        let key = issuer.fields().subject_public_key_info();
        signatures::verify_document(key, &self.der, self.fields().signature(), self.parsed.signature().raw_bytes())
    }

    pub(super) fn has_unknown_critical_extension(&self) -> bool {
        let mut extensions = self.fields().extensions().into_iter().flatten();
        extensions.any(|extension| extension.critical && !UNDERSTOOD.contains(&extension.extn_id))
    }
}

/// Whether a distinguished name begins with another. The case of letters and the types of strings do not count.
pub(super) fn begins_with(name: &Name, prefix: &Name) -> bool {
    let mut attributes = name.iter();
    prefix.iter().all(|wanted| {
        attributes.next().is_some_and(|found| {
            found.oid == wanted.oid && found.value.value().eq_ignore_ascii_case(wanted.value.value())
        })
    })
}

pub(super) fn is_same_name(one: &Name, other: &Name) -> bool {
    begins_with(one, other) && begins_with(other, one)
}
