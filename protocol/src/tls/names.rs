//! The names in a certificate: libpq's comparison with the host, and the name constraints of authorities (RFC 5280, section 4.2.1.10).

use std::mem::discriminant;
use std::net::IpAddr;

use rustls::{CertificateError, Error};
use x509_cert::der::asn1::Ia5String;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

use super::signatures::unsupported;
use super::x509::{Certificate, begins_with};

impl Certificate {
    /// Whether the certificate is for a host name or an address. The first common name counts only if there is no alternative name
    /// of the host's kind.
    pub(crate) fn is_for_host(&self, host: &str) -> bool {
        let address = host.parse::<IpAddr>().ok().map(GeneralName::from);
        let fits = |name: &GeneralName| match name {
            GeneralName::DnsName(pattern) => matches_host(pattern.as_bytes(), host),
            other => address.as_ref() == Some(other),
        };
        let is_of_same_kind = |name: &GeneralName| match address {
            Some(_) => matches!(name, GeneralName::IpAddress(_)),
            None => matches!(name, GeneralName::DnsName(_)),
        };
        let common_name = self.common_names().next().filter(|_| !self.alternative_names.iter().any(is_of_same_kind));
        self.alternative_names.iter().any(fits) || common_name.is_some_and(|pattern| matches_host(pattern, host))
    }

    /// Fails unless an authority with these constraints may vouch for all names of the certificate.
    pub(super) fn check_constraints(&self, constraints: &NameConstraints, is_leaf: bool) -> Result<(), Error> {
        let mut names = self.alternative_names.clone();
        // A common name that looks like a host name can take the place of one.
        if is_leaf && !names.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
            let hosts = self.common_names().filter(|name| name.contains(&b'.') && !name.contains(&b' '));
            names.extend(hosts.filter_map(|name| Ia5String::new(name).ok()).map(GeneralName::DnsName));
        }
        if !self.fields().subject().is_empty() {
            names.push(GeneralName::DirectoryName(self.fields().subject().clone()));
        }
        for name in &names {
            let permitted = containing(constraints.permitted_subtrees.as_deref(), name)?;
            let excluded = containing(constraints.excluded_subtrees.as_deref(), name)?;
            if excluded.contains(&true) || !(permitted.is_empty() || permitted.contains(&true)) {
                return Err(CertificateError::NotValidForName.into());
            }
        }
        Ok(())
    }
}

/// Compares a host with a name, in which a leading `*` stands for exactly one label.
fn matches_host(pattern: &[u8], host: &str) -> bool {
    let domain = host.split_once('.').filter(|(label, domain)| !label.is_empty() && !domain.is_empty());
    let wildcard = pattern.strip_prefix(b"*.").zip(domain);
    pattern.eq_ignore_ascii_case(host.as_bytes())
        || wildcard.is_some_and(|(wanted, (_, domain))| wanted.eq_ignore_ascii_case(domain.as_bytes()))
}

/// Returns for each subtree of the name's kind whether it contains the name.
fn containing(subtrees: Option<&[GeneralSubtree]>, name: &GeneralName) -> Result<Vec<bool>, Error> {
    let bases = subtrees.unwrap_or_default().iter().map(|subtree| &subtree.base);
    bases.filter(|base| discriminant(*base) == discriminant(name)).map(|base| contains(base, name)).collect()
}

fn contains(base: &GeneralName, name: &GeneralName) -> Result<bool, Error> {
    match (base, name) {
        (GeneralName::DnsName(base), GeneralName::DnsName(name)) => {
            let base = base.as_bytes().to_ascii_lowercase();
            let name = name.as_bytes().to_ascii_lowercase();
            let is_below = |labels: &[u8]| labels.is_empty() || labels.ends_with(b".") || base.starts_with(b".");
            Ok(base.is_empty() || name.strip_suffix(&base[..]).is_some_and(is_below))
        }
        (GeneralName::IpAddress(range), GeneralName::IpAddress(address)) => {
            let (network, mask) = range.as_bytes().split_at(range.as_bytes().len() / 2);
            let address = address.as_bytes();
            Ok(address.len() == network.len()
                && (0..address.len()).all(|at| (address[at] ^ network[at]) & mask[at] == 0))
        }
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => Ok(begins_with(name, base)),
        _ => Err(unsupported("a certificate under a constraint on this kind of name")),
    }
}

#[cfg(test)]
mod tests {
    use super::matches_host;

    #[test]
    fn a_wildcard_stands_for_one_whole_label() {
        for (pattern, host, expected) in [
            ("DB.example", "db.EXAMPLE", true),
            ("*.example", "db.example", true),
            ("*.example", "a.db.example", false),
            ("*.example", "example", false),
            ("*.example", ".example", false),
            ("d*.example", "db.example", false),
            ("*", "db", false),
            ("db.example\0.other", "db.example", false),
        ] {
            assert_eq!(matches_host(pattern.as_bytes(), host), expected, "{pattern} {host}");
        }
    }
}
