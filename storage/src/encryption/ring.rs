//! The stored form of a key ring: its data keys, sealed under a master key.
//!
//! ```text
//!  "ALKR" · version u8 · master key's fingerprint u64 · count u32 · the keys, sealed under these 17 bytes as their name · CRC32
//! ```
//!
//! The checksum tells damage from a wrong key. Every change adds a key, so the count orders the states of a ring.

use bytes::Bytes;

use super::key::KEY_BYTES;
use super::{Fingerprint, Key, MasterKeys, Purpose};

const MAGIC: &[u8; 4] = b"ALKR";
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 17;
/// The maximum number of data keys in a key ring. It allows a daily rotation for 44 years.
pub const MAX_DATA_KEYS: usize = 16_384;

/// The reason why a key ring with a valid checksum cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RingError {
    #[error("its key ring has format {version}, of a newer release")]
    NewerFormat { version: u8 },
    #[error("wrong encryption key: it needs the key {needed}, and was given {}", comma_separated(.given))]
    WrongKey { needed: Fingerprint, given: Vec<Fingerprint> },
    #[error("its key ring fails authentication")]
    Authentication,
}

fn comma_separated(fingerprints: &[Fingerprint]) -> String {
    fingerprints.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// An encrypted key ring whose checksum has been verified.
#[derive(Clone, Debug)]
pub struct SealedRing {
    pub bytes: Bytes,
    pub master: Fingerprint,
    pub count: u32,
}

impl SealedRing {
    /// Encrypts `keys` with the first master key.
    pub fn seal(keys: &[Key], masters: &MasterKeys) -> SealedRing {
        let (master, wrapping) = masters.first();
        let count = keys.len() as u32;
        let mut bytes = [&MAGIC[..], &[VERSION], &master.0.to_le_bytes(), &count.to_le_bytes()].concat();
        let keys: Vec<&[u8]> = keys.iter().map(|key| &key.bytes()[..]).collect();
        bytes.extend(wrapping.seal(Purpose::KeyRing, &bytes, &keys));
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        SealedRing { bytes: bytes.into(), master, count }
    }

    /// Decodes a stored key ring. Returns `None` if the bytes are corrupt, and an error if a newer release wrote them.
    pub fn decode(bytes: &Bytes) -> Result<Option<SealedRing>, RingError> {
        let is_sound = |(body, crc): &(&[u8], &[u8; 4])| crc32fast::hash(body) == u32::from_le_bytes(**crc);
        let body = bytes.split_last_chunk().filter(is_sound).and_then(|(body, _)| body.strip_prefix(MAGIC));
        match body.and_then(<[u8]>::split_first) {
            None => Ok(None),
            Some((&VERSION, rest)) => Ok(rest.split_first_chunk().and_then(|(master, rest)| {
                let master = Fingerprint(u64::from_le_bytes(*master));
                let count = u32::from_le_bytes(*rest.first_chunk()?);
                Some(SealedRing { bytes: bytes.clone(), master, count })
            })),
            Some((&version, _)) => Err(RingError::NewerFormat { version }),
        }
    }

    /// Decrypts the ring and returns its data keys.
    pub fn open(&self, masters: &MasterKeys) -> Result<Vec<Key>, RingError> {
        let Some(wrapping) = masters.find(self.master) else {
            return Err(RingError::WrongKey { needed: self.master, given: masters.fingerprints() });
        };
        let (head, sealed) = self.bytes[..self.bytes.len() - 4].split_at(HEAD_BYTES);
        let keys = wrapping.unseal(Purpose::KeyRing, head, sealed).map_err(|_| RingError::Authentication)?;
        Ok(keys.as_chunks::<KEY_BYTES>().0.iter().copied().map(Key::new).collect())
    }
}
