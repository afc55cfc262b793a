//! The verification of signatures in handshakes, certificates and revocation lists.
//!
//! rustls would have webpki parse the signer's certificate, which fails for X.509 version 1. So the key is taken out here.

use alluvium_base::scram::element;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest;
use ring::signature::{self as algorithms, VerificationAlgorithm};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_cert::der::Decode;
use x509_cert::spki::ObjectIdentifier;
use x509_cert::{AlgorithmIdentifier, SubjectPublicKeyInfo};

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
pub(super) const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const ELLIPTIC_CURVE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");
const P521: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.35");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");

/// The tags of the fields `version` in a certificate, and `hashAlgorithm` and `saltLength` in the parameters of RSA-PSS.
const VERSION_TAG: u8 = 0xA0;
const HASH_TAG: u8 = 0xA0;
const SALT_TAG: u8 = 0xA2;
/// The size of an RSA public key in DER below which its modulus has fewer than 2,048 bits.
const MIN_RSA_KEY_BYTES: usize = 268;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha384 => &digest::SHA384,
            Hash::Sha512 => &digest::SHA512,
        }
    }

    /// The scheme of RSA-PSS with an ordinary RSA key.
    pub(super) const fn pss_scheme(self) -> SignatureScheme {
        match self {
            Hash::Sha256 => SignatureScheme::RSA_PSS_SHA256,
            Hash::Sha384 => SignatureScheme::RSA_PSS_SHA384,
            Hash::Sha512 => SignatureScheme::RSA_PSS_SHA512,
        }
    }

    /// The scheme of RSA-PSS with a key of that type (RFC 8446, section 4.2.3), for which rustls has no name.
    pub(super) const fn pss_key_scheme(self) -> SignatureScheme {
        SignatureScheme::Unknown(match self {
            Hash::Sha256 => 0x0809,
            Hash::Sha384 => 0x080A,
            Hash::Sha512 => 0x080B,
        })
    }

    /// Reads the contents of the parameters of RSA-PSS. Returns `None` unless the salt is as long as the hash, as ring requires.
    pub(super) fn of_pss(mut parameters: &[u8]) -> Option<Hash> {
        let mut hash = None;
        let mut salt = None;
        while let Some(&tag) = parameters.first() {
            let field;
            (field, parameters) = element(parameters)?;
            match tag {
                HASH_TAG => hash = AlgorithmIdentifier::from_der(field).ok(),
                SALT_TAG => salt = u8::from_der(field).ok(),
                _ => {}
            }
        }
        let hash = match hash?.oid.to_string().as_str() {
            "2.16.840.1.101.3.4.2.1" => Hash::Sha256,
            "2.16.840.1.101.3.4.2.2" => Hash::Sha384,
            "2.16.840.1.101.3.4.2.3" => Hash::Sha512,
            _ => return None,
        };
        (usize::from(salt?) == hash.algorithm().output_len()).then_some(hash)
    }
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Pkcs1(Hash),
    Pss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

/// The schemes of a handshake, best first.
const SCHEMES: [(SignatureScheme, Method); 13] = [
    (SignatureScheme::ECDSA_NISTP384_SHA384, Method::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Method::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Method::Ecdsa(Hash::Sha512)),
    (SignatureScheme::ED25519, Method::Ed25519),
    (Hash::Sha512.pss_scheme(), Method::Pss(Hash::Sha512)),
    (Hash::Sha384.pss_scheme(), Method::Pss(Hash::Sha384)),
    (Hash::Sha256.pss_scheme(), Method::Pss(Hash::Sha256)),
    (Hash::Sha512.pss_key_scheme(), Method::Pss(Hash::Sha512)),
    (Hash::Sha384.pss_key_scheme(), Method::Pss(Hash::Sha384)),
    (Hash::Sha256.pss_key_scheme(), Method::Pss(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA512, Method::Pkcs1(Hash::Sha512)),
    (SignatureScheme::RSA_PKCS1_SHA384, Method::Pkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA256, Method::Pkcs1(Hash::Sha256)),
];

/// The schemes that a peer may use in a handshake.
pub(crate) fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.map(|(scheme, _)| scheme).to_vec()
}

/// The error for something that OpenSSL may accept. Unlike [`Error::InvalidCertificate`], it never lets a client go on without TLS.
pub(super) fn unsupported(what: impl std::fmt::Display) -> Error {
    Error::General(format!("{what} is not supported"))
}

/// The first element of `der` with its tag and its length.
fn first_element(der: &[u8]) -> Option<&[u8]> {
    Some(&der[..der.len() - element(der)?.1.len()])
}

/// The public key of a certificate, of which nothing else needs to be well-formed.
pub(super) fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfo, Error> {
    let find = || {
        let (mut fields, _) = element(element(certificate)?.0)?;
        // The serial number, the algorithm, the issuer, the validity and the subject precede the key.
        for _ in 0..5 + usize::from(fields.first() == Some(&VERSION_TAG)) {
            fields = element(fields)?.1;
        }
        SubjectPublicKeyInfo::from_der(first_element(fields)?).ok()
    };
    find().ok_or_else(|| unsupported("the encoding of the certificate"))
}

/// Verifies that the holder of a certificate has signed a handshake of TLS 1.2.
pub(crate) fn verify_tls12(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_scheme(&public_key(certificate)?, signed.scheme, message, signed.signature())?;
    Ok(HandshakeSignatureValid::assertion())
}

/// Verifies that the holder of a certificate has signed a handshake of TLS 1.3.
pub(crate) fn verify_tls13(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    if matches!(method_of(signed.scheme)?, Method::Pkcs1(_)) {
        return Err(unsupported("a signature of PKCS #1 in TLS 1.3"));
    }
    verify_tls12(message, certificate, signed)
}

fn method_of(scheme: SignatureScheme) -> Result<Method, Error> {
    let found = SCHEMES.into_iter().find(|(known, _)| *known == scheme);
    found.map(|(_, method)| method).ok_or_else(|| unsupported(format_args!("the signature scheme {scheme:?}")))
}

pub(super) fn verify_scheme(
    key: &SubjectPublicKeyInfo,
    scheme: SignatureScheme,
    message: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    verify(key, method_of(scheme)?, message, signature)
}

/// Verifies the signature of a certificate or a revocation list. `document` is the whole of it, in DER.
pub(super) fn verify_document(
    key: &SubjectPublicKeyInfo,
    document: &[u8],
    algorithm: &AlgorithmIdentifier,
    signature: &[u8],
) -> Result<(), Error> {
    let method = match algorithm.oid.to_string().as_str() {
        "1.2.840.113549.1.1.10" => {
            let hash = algorithm.parameters.as_ref().and_then(|parameters| Hash::of_pss(parameters.value()));
            Method::Pss(hash.ok_or_else(|| unsupported("a certificate signed with these parameters of RSA-PSS"))?)
        }
        "1.2.840.113549.1.1.11" => Method::Pkcs1(Hash::Sha256),
        "1.2.840.113549.1.1.12" => Method::Pkcs1(Hash::Sha384),
        "1.2.840.113549.1.1.13" => Method::Pkcs1(Hash::Sha512),
        "1.2.840.10045.4.3.2" => Method::Ecdsa(Hash::Sha256),
        "1.2.840.10045.4.3.3" => Method::Ecdsa(Hash::Sha384),
        "1.2.840.10045.4.3.4" => Method::Ecdsa(Hash::Sha512),
        "1.3.101.112" => Method::Ed25519,
        other => return Err(unsupported(format_args!("a certificate signed with the algorithm {other}"))),
    };
    let signed = element(document).and_then(|(parts, _)| first_element(parts));
    verify(key, method, signed.ok_or(CertificateError::BadEncoding)?, signature)
}

fn verify(key: &SubjectPublicKeyInfo, method: Method, message: &[u8], signature: &[u8]) -> Result<(), Error> {
    let bytes = key.subject_public_key.raw_bytes();
    let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.decode_as::<ObjectIdentifier>().ok());
    let algorithm: &'static dyn VerificationAlgorithm = match (key.algorithm.oid, curve, method) {
        (RSA | RSA_PSS, ..) if bytes.len() < MIN_RSA_KEY_BYTES => {
            return Err(unsupported("a certificate with an RSA key of fewer than 2048 bits"));
        }
        (RSA, _, Method::Pkcs1(Hash::Sha256)) => &algorithms::RSA_PKCS1_2048_8192_SHA256,
        (RSA, _, Method::Pkcs1(Hash::Sha384)) => &algorithms::RSA_PKCS1_2048_8192_SHA384,
        (RSA, _, Method::Pkcs1(Hash::Sha512)) => &algorithms::RSA_PKCS1_2048_8192_SHA512,
        (RSA | RSA_PSS, _, Method::Pss(Hash::Sha256)) => &algorithms::RSA_PSS_2048_8192_SHA256,
        (RSA | RSA_PSS, _, Method::Pss(Hash::Sha384)) => &algorithms::RSA_PSS_2048_8192_SHA384,
        (RSA | RSA_PSS, _, Method::Pss(Hash::Sha512)) => &algorithms::RSA_PSS_2048_8192_SHA512,
        (ELLIPTIC_CURVE, Some(P256), Method::Ecdsa(Hash::Sha256)) => &algorithms::ECDSA_P256_SHA256_ASN1,
        (ELLIPTIC_CURVE, Some(P256), Method::Ecdsa(Hash::Sha384)) => &algorithms::ECDSA_P256_SHA384_ASN1,
        (ELLIPTIC_CURVE, Some(P384), Method::Ecdsa(Hash::Sha256)) => &algorithms::ECDSA_P384_SHA256_ASN1,
        (ELLIPTIC_CURVE, Some(P384), Method::Ecdsa(Hash::Sha384)) => &algorithms::ECDSA_P384_SHA384_ASN1,
        (ELLIPTIC_CURVE, Some(P521), Method::Ecdsa(hash)) => {
            let verified = verify_p521(bytes, digest::digest(hash.algorithm(), message).as_ref(), signature);
            return verified.map_err(|_| CertificateError::BadSignature.into());
        }
        (ED25519, _, Method::Ed25519) => &algorithms::ED25519,
        (ELLIPTIC_CURVE | ED25519, _, Method::Pkcs1(_) | Method::Pss(_))
        | (RSA | RSA_PSS | ED25519, _, Method::Ecdsa(_)) => return Err(CertificateError::BadSignature.into()),
        (kind, ..) => {
            return Err(unsupported(format_args!("{method:?} with a certificate whose key has the type {kind}")));
        }
    };
    let verified = algorithms::UnparsedPublicKey::new(algorithm, bytes).verify(message, signature);
    verified.map_err(|_| CertificateError::BadSignature.into())
}

fn verify_p521(key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), p521::ecdsa::Error> {
    let signature = p521::ecdsa::Signature::from_der(signature)?;
    p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?.verify_prehash(hash, &signature)
}
