//! [`Trust`]: the verification of a peer's certificate chain, by the rules that OpenSSL applies for PostgreSQL and libpq.
//!
//! webpki has the rules of the public web. It refuses a peer's certificate of X.509 version 1, and one that is marked as an authority,
//! both of which the steps in PostgreSQL's manual produce. It also ignores the dates of a root.
//!
//! [`Error::InvalidCertificate`] means that OpenSSL refuses the chain too. Every other error leaves that open.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_cert::Version;
use x509_cert::spki::ObjectIdentifier;

use super::revocations::{self, RevocationList};
use super::signatures::unsupported;
use super::x509::Certificate;

const SERVER_AUTHENTICATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTHENTICATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
/// The maximum number of issuers that are tried for one peer. It bounds the work and the length of a chain.
const MAX_ISSUERS: usize = 32;

/// The side whose certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A server. As in libpq, its chain must end in a self-signed certificate, and an expired revocation list does not count.
    Server,
    /// A client. Its chain may end in any trusted certificate.
    Client,
}

/// The certificates that are trusted for one kind of peer.
#[derive(Debug)]
pub(crate) struct Trust {
    peer: Peer,
    trusted: Vec<Certificate>,
    /// The revocation lists. If they are given, each issuer in a chain needs one.
    revocations: Option<Vec<RevocationList>>,
}

impl Trust {
    /// `revocations` has the revocation lists as PEM.
    pub(crate) fn new(peer: Peer, trusted: Vec<Certificate>, revocations: Option<&[u8]>) -> Result<Trust, Error> {
        Ok(Trust { peer, trusted, revocations: revocations.map(RevocationList::read_all).transpose()? })
    }

    /// Verifies a peer's certificate, and returns it. `others` are the further certificates that the peer has sent.
    pub(crate) fn verify(
        &self,
        leaf: &[u8],
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Certificate, Error> {
        let leaf = Certificate::parse(leaf)?;
        let sent = others.iter().map(|other| Certificate::parse(other)).collect::<Result<Vec<_>, _>>()?;
        let mut search = Search { trust: self, sent: &sent, now_s: now.as_secs(), path: vec![&leaf], issuers_tried: 0 };
        search.complete_path()?;
        Ok(leaf)
    }
}

/// A depth-first search for a valid path from a peer's certificate to a trusted one.
struct Search<'a> {
    trust: &'a Trust,
    sent: &'a [Certificate],
    now_s: u64,
    /// The peer's certificate and its issuers. Each has signed the one before it.
    path: Vec<&'a Certificate>,
    issuers_tried: usize,
}

impl Search<'_> {
    fn complete_path(&mut self) -> Result<(), Error> {
        let last = *self.path.last().expect("a path begins with the peer's certificate");
        let trust = self.trust;
        let sent = self.sent;
        self.check_use(last)?;
        let is_trusted = trust.trusted.iter().any(|trusted| trusted.der == last.der);
        if last.is_self_signed() {
            return if is_trusted { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) };
        }
        if is_trusted && trust.peer == Peer::Client && self.path.len() > 1 {
            return Ok(());
        }
        let mut failure = Error::from(CertificateError::UnknownIssuer);
        for issuer in trust.trusted.iter().chain(sent).filter(|issuer| last.names_as_issuer(issuer)) {
            if self.path.iter().any(|known| known.der == issuer.der) {
                continue;
            }
            self.issuers_tried += 1;
            if self.issuers_tried > MAX_ISSUERS {
                return Err(unsupported(format_args!("a chain with more than {MAX_ISSUERS} possible certificates")));
            }
            let outcome = self.check_issuer(last, issuer).and_then(|()| {
                self.path.push(issuer);
                let completed = self.complete_path();
                self.path.pop();
                completed
            });
            let Err(error) = outcome else { return Ok(()) };
            // A path that cannot be judged may be valid, so its error outweighs the others.
            if matches!(failure, Error::InvalidCertificate(_)) {
                failure = error;
            }
        }
        Err(failure)
    }

    /// Checks the dates and the purposes of the path's last certificate.
    fn check_use(&self, certificate: &Certificate) -> Result<(), CertificateError> {
        let validity = certificate.fields().validity();
        if self.now_s < validity.not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet);
        }
        if self.now_s > validity.not_after.to_unix_duration().as_secs() {
            return Err(CertificateError::Expired);
        }
        if certificate.has_unknown_critical_extension() {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let is_server = self.trust.peer == Peer::Server;
        let purpose = if is_server { SERVER_AUTHENTICATION } else { CLIENT_AUTHENTICATION };
        let has_purpose = certificate.purposes.as_ref().is_none_or(|purposes| purposes.0.contains(&purpose));
        let has_usage = certificate.key_usage.as_ref().is_none_or(|usage| match self.path.len() {
            1 => usage.digital_signature() || usage.key_agreement() || (is_server && usage.key_encipherment()),
            _ => usage.key_cert_sign(),
        });
        if has_purpose && has_usage { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
    }

    /// Checks that `issuer` has signed the path's last certificate, and may vouch for the whole path.
    fn check_issuer(&self, last: &Certificate, issuer: &Certificate) -> Result<(), Error> {
        let is_authority = match &issuer.basic_constraints {
            Some(constraints) => {
                let authorities_below = self.path.len() - 1;
                constraints.ca && constraints.path_len_constraint.is_none_or(|most| authorities_below <= most.into())
            }
            // Only a root can do without the extension. The search accepts it only if it is trusted.
            None => issuer.is_self_signed() && (issuer.fields().version() == Version::V1 || issuer.key_usage.is_some()),
        };
        if !is_authority {
            return Err(CertificateError::InvalidPurpose.into());
        }
        last.verify_signature(issuer)?;
        if let Some(constraints) = &issuer.name_constraints {
            self.path.iter().enumerate().try_for_each(|(at, below)| below.check_constraints(constraints, at == 0))?;
        }
        let Some(lists) = &self.trust.revocations else { return Ok(()) };
        let counts = |list: &&RevocationList| self.trust.peer == Peer::Client || !list.has_expired(self.now_s);
        revocations::check(lists.iter().filter(counts), last, issuer)
    }
}
