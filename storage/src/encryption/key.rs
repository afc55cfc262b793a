//! [`Key`]: a secret from which the ciphers of single writes are derived.

use std::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use ring::hmac;

pub(super) const KEY_BYTES: usize = 32;
/// The length of the random salt from which the key of one write is derived.
pub const SALT_BYTES: usize = 16;
/// The length of an authentication tag.
pub const TAG_BYTES: usize = 16;

/// Fills a buffer from a cryptographically secure generator.
pub type Random = fn(&mut [u8]);

/// The use of a derived key. What was sealed for one purpose opens for no other. The numbers are part of the stored formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The public name of a master key.
    Fingerprint = 1,
    /// The data keys in a key ring.
    KeyRing = 2,
    /// The frames of an object.
    Object = 3,
    /// The payload of a record in a log segment.
    LogRecord = 4,
    /// The frames and the records in a page server's cache.
    LayerCache = 5,
    /// A block of a temporary file, which does not outlive its process.
    LocalFile = 6,
    /// A page on a cache node.
    CacheNode = 7,
    /// The saved index of a compute's disk cache.
    CacheIndex = 8,
}

/// 256 secret bits. `Debug` does not show them.
#[derive(Clone)]
pub struct Key {
    bytes: [u8; KEY_BYTES],
    derivation: hmac::Key,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

impl Key {
    /// Creates a key with these bytes.
    pub fn new(bytes: [u8; KEY_BYTES]) -> Key {
        Key { bytes, derivation: hmac::Key::new(hmac::HMAC_SHA256, &bytes) }
    }

    /// Creates a random key.
    pub fn generate(random: Random) -> Key {
        let mut bytes = [0; KEY_BYTES];
        random(&mut bytes);
        Key::new(bytes)
    }

    pub(super) fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }

    /// HMAC-SHA-256 of the three arguments. Only the last has a variable length, so no two triples have the same input.
    pub fn derive(&self, purpose: Purpose, salt: &[u8; SALT_BYTES], name: &[u8]) -> [u8; KEY_BYTES] {
        let mut context = hmac::Context::with_key(&self.derivation);
        context.update(&[purpose as u8]);
        context.update(salt);
        context.update(name);
        context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    /// The cipher of one write. No other write may have the same three arguments.
    pub fn cipher(&self, purpose: Purpose, salt: &[u8; SALT_BYTES], name: &[u8]) -> Cipher {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive(purpose, salt, name)).expect("the key has 256 bits");
        Cipher(LessSafeKey::new(key))
    }
}

/// AES-256-GCM for the numbered pieces of one write.
#[derive(Debug)]
pub struct Cipher(LessSafeKey);

fn nonce(piece: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(&piece.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

impl Cipher {
    /// Encrypts less than 64 GiB in place, and returns the tag, which also covers `header`. Each `piece` may be used once.
    pub fn seal(&self, piece: u64, header: &[u8], bytes: &mut [u8]) -> [u8; TAG_BYTES] {
        let tag = self.0.seal_in_place_separate_tag(nonce(piece), Aad::from(header), bytes);
        tag.expect("the length is within GCM's limit").as_ref().try_into().expect("a tag has 16 bytes")
    }

    /// Decrypts in place. False if anything differs from what was sealed; `bytes` are then unspecified.
    #[must_use]
    pub fn open(&self, piece: u64, header: &[u8], bytes: &mut [u8], tag: &[u8; TAG_BYTES]) -> bool {
        self.0.open_in_place_separate_tag(nonce(piece), Aad::from(header), Tag::from(*tag), bytes, 0..).is_ok()
    }
}
