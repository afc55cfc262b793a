//! [`Series`]: short messages that share a derived key. Deriving one costs several times as much as encrypting a commit's record.
//!
//! ```text
//!  key number u32 · salt (12) · position u32 · ciphertext · tag (16)
//! ```
//!
//! The position in the series is the nonce, and the message's name is its associated data. A series lives only in memory, so a
//! position is never used twice, whatever becomes of the messages.

use super::{Cipher, DataKeys, Purpose, SALT_BYTES, SEAL_BYTES, TAG_BYTES, UnsealError};

const OWN_SALT_BYTES: usize = 12;
/// The key number and the salt, which all messages of a series share.
const SHARED_BYTES: usize = 4 + OWN_SALT_BYTES;
const HEAD_BYTES: usize = SHARED_BYTES + 4;
/// The number of encrypted bytes after which a series ends. This also bounds the positions within a series.
pub(super) const MAX_SERIES_BYTES: usize = 16 << 20;

const _: () = assert!(HEAD_BYTES + TAG_BYTES == SEAL_BYTES && MAX_SERIES_BYTES / SEAL_BYTES < u32::MAX as usize);

/// An encryptor for a series of short messages that share a derived key. It starts a new series when the current series
/// is full, and after a key rotation.
#[derive(Debug)]
pub struct Series {
    keys: DataKeys,
    purpose: Purpose,
    number: u32,
    salt: [u8; OWN_SALT_BYTES],
    cipher: Cipher,
    position: u32,
    sealed_bytes: usize,
}

fn cipher(keys: &DataKeys, number: u32, purpose: Purpose, salt: &[u8; OWN_SALT_BYTES]) -> Option<Cipher> {
    let mut padded = [0; SALT_BYTES];
    padded[..OWN_SALT_BYTES].copy_from_slice(salt);
    keys.cipher(number, purpose, &padded, &[])
}

impl Series {
    /// Creates an encryptor for a series of messages. `keys` must not be empty.
    pub fn new(keys: DataKeys, purpose: Purpose) -> Series {
        let number = keys.count();
        let salt = keys.salt();
        let cipher = cipher(&keys, number, purpose, &salt).expect("the key ring has been read");
        Series { keys, purpose, number, salt, cipher, position: 0, sealed_bytes: 0 }
    }

    /// Appends the sealed form of the concatenation of `parts`, which is [`SEAL_BYTES`] longer.
    pub fn seal(&mut self, name: &[u8], parts: &[&[u8]], sealed: &mut Vec<u8>) {
        if self.sealed_bytes >= MAX_SERIES_BYTES || self.number != self.keys.count() {
            *self = Series::new(self.keys.clone(), self.purpose);
        }
        let start = sealed.len();
        sealed.extend_from_slice(&self.number.to_le_bytes());
        sealed.extend_from_slice(&self.salt);
        sealed.extend_from_slice(&self.position.to_le_bytes());
        parts.iter().for_each(|part| sealed.extend_from_slice(part));
        let tag = self.cipher.seal(self.position.into(), name, &mut sealed[start + HEAD_BYTES..]);
        sealed.extend_from_slice(&tag);
        self.position += 1;
        self.sealed_bytes += sealed.len() - start;
    }

    /// Decrypts a message that [`Series::seal`] produced. `purpose` and `name` must be the same as for encryption.
    pub fn unseal(keys: &DataKeys, purpose: Purpose, name: &[u8], sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let fields = || {
            let (number, rest) = sealed.split_first_chunk()?;
            let (salt, rest) = rest.split_first_chunk()?;
            let (position, rest) = rest.split_first_chunk()?;
            Some((u32::from_le_bytes(*number), salt, u32::from_le_bytes(*position), rest.split_last_chunk()?))
        };
        let (number, salt, position, (ciphertext, tag)) = fields().ok_or(UnsealError::Authentication)?;
        let cipher = cipher(keys, number, purpose, salt).ok_or(UnsealError::UnknownKey(number))?;
        let mut message = ciphertext.to_vec();
        cipher.open(position.into(), name, &mut message, tag).then_some(message).ok_or(UnsealError::Authentication)
    }
}
