//! The secret with which a table hides the keys of its rows.
//!
//! The key of a row may hold values that a reader must not see: those of a dropped column, those from before an UPDATE, and those
//! of a column on which the reader has no privilege. A plain hash of such a key would let the reader test guesses.
//!
//! Keys are encrypted deterministically, by the SIV construction of Rogaway and Shrimpton, "A Provable-Security Treatment of the
//! Key-Wrap Problem" (2006). An HMAC of the key serves both as its tag and as the initialisation vector of AES in CFB mode.

use aes::Aes128Enc;
use aes::cipher::KeyIvInit;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The size of a tag, and of each half of a secret. The first half is the key of the HMAC, and the second that of the cipher.
const BLOCK_BYTES: usize = 16;
/// A row's key is padded to a multiple of this size, so that `pg_column_size(ctid)` does not tell its exact length.
const PADDED_BYTES: usize = 32;
/// The byte between a row's key and the zeros that pad it, as in ISO/IEC 7816-4.
const END_MARKER: u8 = 0x80;

/// Random bytes in a table's descriptor, which SQL cannot read.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySecret(pub [u8; KeySecret::BYTES]);

impl std::fmt::Debug for KeySecret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("KeySecret")
    }
}

impl KeySecret {
    /// The size of a secret.
    pub const BYTES: usize = 2 * BLOCK_BYTES;

    /// The placeholder in a descriptor that is not in the catalog. DDL refuses to store it.
    pub const NONE: Self = Self([0; Self::BYTES]);

    /// Returns an independent secret for another purpose.
    pub fn derive(&self, purpose: &str) -> Self {
        Self(Sha256::new().chain_update(self.0).chain_update(purpose).finalize().into())
    }

    /// Returns a hash of the concatenated `parts` that cannot be predicted without the secret.
    pub fn hash(&self, parts: &[&[u8]]) -> u64 {
        let hasher = parts.iter().fold(Sha256::new().chain_update(self.0), |hasher, part| hasher.chain_update(part));
        u64::from_be_bytes(*hasher.finalize().first_chunk().expect("a digest has 32 bytes"))
    }

    /// Encrypts a row's key. The same key always gives the same result.
    pub(super) fn encrypt(&self, key: &[u8]) -> Vec<u8> {
        let tag = self.tag(key);
        let mut encrypted = [&tag[..], key, &[END_MARKER]].concat();
        encrypted.resize(BLOCK_BYTES + (key.len() + 1).next_multiple_of(PADDED_BYTES), 0);
        let cipher = cfb_mode::BufEncryptor::<Aes128Enc>::new_from_slices(&self.0[BLOCK_BYTES..], &tag);
        cipher.expect("the key and the tag are one block each").encrypt(&mut encrypted[BLOCK_BYTES..]);
        encrypted
    }

    /// Reverses [`Self::encrypt`]. Returns `None` for bytes that this secret has not encrypted.
    pub(super) fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (tag, body) = encrypted.split_first_chunk::<BLOCK_BYTES>()?;
        let mut key = body.to_vec();
        let cipher = cfb_mode::BufDecryptor::<Aes128Enc>::new_from_slices(&self.0[BLOCK_BYTES..], tag);
        cipher.expect("the key and the tag are one block each").decrypt(&mut key);
        key.truncate(key.iter().rposition(|byte| *byte == END_MARKER)?);
        (self.encrypt(&key) == encrypted).then_some(key)
    }

    fn tag(&self, key: &[u8]) -> [u8; BLOCK_BYTES] {
        let keyed = Hmac::<Sha256>::new_from_slice(&self.0[..BLOCK_BYTES]).expect("HMAC takes a key of any length");
        *keyed.chain_update(key).finalize().into_bytes().first_chunk().expect("a digest has 32 bytes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_decrypts_an_unchanged_key() {
        let secret = KeySecret([7; KeySecret::BYTES]);
        for key in (0..70).flat_map(|length| [vec![0; length], vec![END_MARKER; length]]) {
            let encrypted = secret.encrypt(&key);
            assert_eq!(secret.decrypt(&encrypted), Some(key));
            assert_eq!(secret.derive("other").decrypt(&encrypted), None);
            for at in 0..encrypted.len() {
                let mut changed = encrypted.clone();
                changed[at] ^= 1;
                assert_eq!(secret.decrypt(&changed), None);
                assert_eq!(secret.decrypt(&encrypted[..at]), None);
            }
        }
    }
}
