//! Certificate revocation lists (RFC 5280, section 5).

use std::collections::HashSet;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use rustls::{CertificateError, Error};
use x509_cert::certificate::Raw;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::name::DistributionPointName;
use x509_cert::ext::pkix::{CrlDistributionPoints, IssuingDistributionPoint};

use super::signatures::{self, unsupported};
use super::x509::{Certificate, extension, is_same_name};

/// The list of one authority.
#[derive(Debug)]
pub(super) struct RevocationList {
    der: Vec<u8>,
    /// The list without its entries.
    parsed: CertificateList<Raw>,
    serial_numbers: HashSet<Vec<u8>>,
    /// The part of the authority's certificates that the list is about.
    scope: Option<IssuingDistributionPoint>,
}

impl RevocationList {
    /// Reads the lists of a PEM text, of which there must be one at least.
    pub(super) fn read_all(pem: &[u8]) -> Result<Vec<RevocationList>, Error> {
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(pem).collect();
        let lists = lists.ok().filter(|lists| !lists.is_empty());
        let lists = lists.ok_or_else(|| Error::General("there is no revocation list in the CRL file".to_owned()))?;
        lists.iter().map(|list| RevocationList::parse(list)).collect()
    }

    fn parse(der: &[u8]) -> Result<RevocationList, Error> {
        let malformed = |_| unsupported("a revocation list that is not of version 2");
        let mut parsed = CertificateList::<Raw>::from_der(der).map_err(malformed)?;
        let mut scope = None;
        for extension in parsed.tbs_cert_list.crl_extensions.iter().flatten() {
            if extension.extn_id == IssuingDistributionPoint::OID {
                scope = Some(IssuingDistributionPoint::from_der(extension.extn_value.as_bytes()).map_err(malformed)?);
            } else if extension.critical {
                return Err(unsupported(format_args!("a revocation list with the extension {}", extension.extn_id)));
            }
        }
        if scope.as_ref().is_some_and(|scope| {
            scope.indirect_crl || scope.only_some_reasons.is_some() || scope.only_contains_attribute_certs
        }) {
            return Err(unsupported("an indirect or partial revocation list"));
        }
        let entries = parsed.tbs_cert_list.revoked_certificates.take().unwrap_or_default();
        let serial_numbers = entries.iter().map(|entry| entry.serial_number.as_bytes().to_vec()).collect();
        Ok(RevocationList { der: der.to_vec(), parsed, serial_numbers, scope })
    }

    /// Whether a later list should have replaced this one at a time, given in seconds since 1970.
    pub(super) fn has_expired(&self, now_s: u64) -> bool {
        self.parsed.tbs_cert_list.next_update.is_some_and(|next| next.to_unix_duration().as_secs() < now_s)
    }

    /// Whether `issuer` has made the list, and would have put the certificate on it.
    fn covers(&self, certificate: &Certificate, issuer: &Certificate) -> bool {
        let key = issuer.fields().subject_public_key_info();
        let signature = self.parsed.signature.raw_bytes();
        is_same_name(&self.parsed.tbs_cert_list.issuer, issuer.fields().subject())
            && self.scope.as_ref().is_none_or(|scope| is_in_scope(certificate, scope))
            && issuer.key_usage.as_ref().is_none_or(|usage| usage.crl_sign())
            && signatures::verify_document(key, &self.der, &self.parsed.tbs_cert_list.signature, signature).is_ok()
    }
}

fn is_in_scope(certificate: &Certificate, scope: &IssuingDistributionPoint) -> bool {
    let is_authority = certificate.basic_constraints.as_ref().is_some_and(|constraints| constraints.ca);
    let is_other_kind = if is_authority { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
    let Some(wanted) = &scope.distribution_point else { return !is_other_kind };
    let Ok(points) = extension::<CrlDistributionPoints>(certificate.fields()) else { return false };
    let is_wanted = |named: &DistributionPointName| match (named, wanted) {
        (DistributionPointName::FullName(named), DistributionPointName::FullName(wanted)) => {
            named.iter().any(|name| wanted.contains(name))
        }
        _ => named == wanted,
    };
    !is_other_kind
        && points
            .is_none_or(|points| points.0.iter().filter_map(|point| point.distribution_point.as_ref()).any(is_wanted))
}

/// Fails unless one of the lists is about the certificate, and none revokes it.
pub(super) fn check<'a>(
    lists: impl Iterator<Item = &'a RevocationList>,
    certificate: &Certificate,
    issuer: &Certificate,
) -> Result<(), Error> {
    let serial_number = certificate.fields().serial_number().as_bytes();
    let covering = lists.filter(|list| list.covers(certificate, issuer));
    match covering.map(|list| list.serial_numbers.contains(serial_number)).max() {
        Some(false) => Ok(()),
        Some(true) => Err(CertificateError::Revoked.into()),
        None => Err(CertificateError::UnknownRevocationStatus.into()),
    }
}
