//! A certificate chain with its private key. This adds keys on P-521 and keys of the type RSA-PSS to those that ring reads.

use std::sync::Arc;

use p521::ecdsa::signature::Signer as _;
use p521::pkcs8::PrivateKeyInfoRef;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{Error, InconsistentKeys, SignatureAlgorithm, SignatureScheme};

use super::signatures::{self, Hash, RSA_PSS, unsupported};

/// Combines a chain with the key of its first certificate.
pub(crate) fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
) -> Result<Arc<SingleCertAndKey>, Error> {
    let key = any_supported_type(key).ok().or_else(|| P521Key::read(key)).or_else(|| PssKey::read(key));
    let key = key.ok_or_else(|| unsupported("the type or the size of the private key"))?;
    let public_key = signatures::public_key(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    let signer = key.choose_scheme(&signatures::schemes()).expect("each type of key has a scheme");
    let message = b"a test of the key";
    signatures::verify_scheme(&public_key, signer.scheme(), message, &signer.sign(message)?)
        .map_err(|_| InconsistentKeys::KeyMismatch)?;
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl P521Key {
    fn read(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        Some(Arc::new(P521Key(p521::SecretKey::from_der(key.secret_der()).ok()?.into())))
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if offered.contains(&self.scheme()) { Some(Box::new(self.clone())) } else { None }
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::Signature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// A key of the type RSA-PSS. It makes the signatures of an ordinary RSA key, under other names.
#[derive(Debug)]
struct PssKey {
    rsa: Arc<dyn SigningKey>,
    hash: Hash,
}

impl PssKey {
    fn read(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        let key = PrivateKeyInfoRef::try_from(key.secret_der()).ok().filter(|key| key.algorithm.oid == RSA_PSS)?;
        // The parameters restrict the key to one hash function.
        let hash =
            key.algorithm.parameters.map_or(Some(Hash::Sha256), |parameters| Hash::of_pss(parameters.value()))?;
        let rsa = any_supported_type(&PrivateKeyDer::Pkcs1(key.private_key.as_bytes().into())).ok()?;
        Some(Arc::new(PssKey { rsa, hash }))
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = *offered.iter().find(|scheme| **scheme == self.hash.pss_key_scheme())?;
        Some(Box::new(PssSigner { rsa: self.rsa.choose_scheme(&[self.hash.pss_scheme()])?, scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
