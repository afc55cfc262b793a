//! [`DataKeys`]: the numbered keys of a ring, and the sealed form of a short message.
//!
//! ```text
//!  key number u32 · salt (16) · ciphertext · tag (16)
//! ```

use std::sync::Arc;

use parking_lot::RwLock;

use super::{Cipher, Key, Purpose, Random, SALT_BYTES, TAG_BYTES};

const HEAD_BYTES: usize = 4 + SALT_BYTES;
/// Bytes that [`DataKeys::seal`] adds to a message.
pub const SEAL_BYTES: usize = HEAD_BYTES + TAG_BYTES;

/// The reason why a message could not be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    /// The ring has no key of this number.
    #[error("data key {0} is not in the key ring")]
    UnknownKey(u32),
    /// The message was changed, or sealed under another key or name.
    #[error("the data fails authentication")]
    Authentication,
}

/// Keys with the numbers 1, 2, …, of which the last encrypts. Clones share them, and see those that a rotation adds.
#[derive(Clone, Debug)]
pub struct DataKeys {
    keys: Arc<RwLock<Vec<Key>>>,
    random: Random,
}

impl DataKeys {
    /// Creates a set of data keys, which are numbered from one.
    pub fn new(keys: Vec<Key>, random: Random) -> DataKeys {
        DataKeys { keys: Arc::new(RwLock::new(keys)), random }
    }

    /// Generates a single key that is never stored. Data encrypted with it becomes unreadable when the process exits.
    pub fn ephemeral(random: Random) -> DataKeys {
        DataKeys::new(vec![Key::generate(random)], random)
    }

    /// The number of keys, which is also the number of the one that encrypts. Zero until a ring has been read.
    pub fn count(&self) -> u32 {
        self.keys.read().len() as u32
    }

    /// Adopts the keys read from a key ring, unless they are an older state of the ring. Returns false if they belong
    /// to a different ring.
    pub fn extend(&self, found: Vec<Key>) -> bool {
        let mut keys = self.keys.write();
        let is_same_ring = keys.iter().zip(&found).all(|(known, found)| known.bytes() == found.bytes());
        if is_same_ring && found.len() > keys.len() {
            *keys = found;
        }
        is_same_ring
    }

    pub(super) fn salt<const BYTES: usize>(&self) -> [u8; BYTES] {
        let mut salt = [0; BYTES];
        (self.random)(&mut salt);
        salt
    }

    /// Returns the key number, salt and cipher for encrypting a new write. At least one data key must be loaded.
    pub fn begin(&self, purpose: Purpose, name: &[u8]) -> (u32, [u8; SALT_BYTES], Cipher) {
        let number = self.count();
        let salt = self.salt();
        (number, salt, self.cipher(number, purpose, &salt, name).expect("the key ring has been read"))
    }

    /// The cipher of an earlier write; `None` if there is no such key.
    pub fn cipher(&self, number: u32, purpose: Purpose, salt: &[u8; SALT_BYTES], name: &[u8]) -> Option<Cipher> {
        Some(self.keys.read().get(number.checked_sub(1)? as usize)?.cipher(purpose, salt, name))
    }

    /// Encrypts and authenticates the concatenation of `parts`. Decryption requires the same `purpose` and `name`. At
    /// least one data key must be loaded.
    pub fn seal(&self, purpose: Purpose, name: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let (number, salt, cipher) = self.begin(purpose, name);
        let mut sealed = Vec::with_capacity(SEAL_BYTES + parts.iter().map(|part| part.len()).sum::<usize>());
        sealed.extend_from_slice(&number.to_le_bytes());
        sealed.extend_from_slice(&salt);
        parts.iter().for_each(|part| sealed.extend_from_slice(part));
        let tag = cipher.seal(0, &[], &mut sealed[HEAD_BYTES..]);
        sealed.extend_from_slice(&tag);
        sealed
    }

    /// Authenticates and decrypts a message that [`DataKeys::seal`] produced.
    pub fn unseal(&self, purpose: Purpose, name: &[u8], sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let fields = || {
            let (number, rest) = sealed.split_first_chunk()?;
            let (salt, rest) = rest.split_first_chunk()?;
            Some((u32::from_le_bytes(*number), salt, rest.split_last_chunk()?))
        };
        let (number, salt, (ciphertext, tag)) = fields().ok_or(UnsealError::Authentication)?;
        let cipher = self.cipher(number, purpose, salt, name).ok_or(UnsealError::UnknownKey(number))?;
        let mut message = ciphertext.to_vec();
        if cipher.open(0, &[], &mut message, tag) { Ok(message) } else { Err(UnsealError::Authentication) }
    }
}
