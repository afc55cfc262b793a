//! The stored form of cached bytes: frames of 4 KiB, each of which is verified without its neighbours.
//!
//! ```text
//!  plain       content (4060) · digest of the object's key (16) · frame number u64 · zero (8) · crc32 of all before
//!  encrypted   ciphertext (4060) · key number u32 · salt (16) · tag (16)
//! ```
//!
//! Each write derives its key from a new salt and the digest, and the nonce is the frame's number within the object. In both forms a
//! frame is therefore valid only as one part of one object, wherever it lies on disk. The last frame is padded with zeros.

use std::ops::Range;

use alluvium_storage::encryption::{Cipher, DataKeys, Purpose, SALT_BYTES, TAG_BYTES};

/// The size of a frame on disk. It is a page of the kernel's cache, so a write never has to read first.
pub(super) const STORED_FRAME_BYTES: usize = 4096;
const TRAILER_BYTES: usize = 4 + SALT_BYTES + TAG_BYTES;
/// The bytes of an object in one frame.
pub(super) const FRAME_BYTES: usize = STORED_FRAME_BYTES - TRAILER_BYTES;

/// The identity of a cached object: the first half of the SHA-256 of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Digest([u8; 16]);

/// The short identity by which the cache finds an object. A collision causes only misses, because frames have the whole digest.
pub(super) type ObjectId = u64;

impl Digest {
    pub fn of(key: &str) -> Digest {
        let hash = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
        Digest(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    pub fn id(self) -> ObjectId {
        u64::from_le_bytes(*self.0.first_chunk().expect("a digest has 16 bytes"))
    }
}

/// Returns the numbers of the frames that hold a range of an object.
pub(super) fn frames_of(range: &Range<u64>) -> Range<u64> {
    range.start / FRAME_BYTES as u64..range.end.div_ceil(FRAME_BYTES as u64)
}

/// Returns the bytes that some frames hold of an object of `object_bytes`.
pub(super) fn bytes_of(frames: &Range<u64>, object_bytes: u64) -> Range<u64> {
    frames.start * FRAME_BYTES as u64..(frames.end * FRAME_BYTES as u64).min(object_bytes)
}

fn plain_trailer(object: Digest, number: u64, content: &[u8]) -> [u8; TRAILER_BYTES] {
    let mut trailer = [0; TRAILER_BYTES];
    trailer[..16].copy_from_slice(&object.0);
    trailer[16..24].copy_from_slice(&number.to_le_bytes());
    let mut crc = crc32fast::Hasher::new();
    crc.update(content);
    crc.update(&trailer[..32]);
    trailer[32..].copy_from_slice(&crc.finalize().to_le_bytes());
    trailer
}

/// Replaces `stored` by the frames of `content`, which begins at the frame `first` of an object. At least one of the `keys` must be
/// loaded.
pub(super) fn seal(keys: Option<&DataKeys>, object: Digest, first: u64, content: &[u8], stored: &mut Vec<u8>) {
    let write = keys.map(|keys| keys.begin(Purpose::LayerCache, &object.0));
    stored.clear();
    stored.reserve(content.len().div_ceil(FRAME_BYTES) * STORED_FRAME_BYTES);
    for (number, part) in (first..).zip(content.chunks(FRAME_BYTES)) {
        let start = stored.len();
        stored.extend_from_slice(part);
        stored.resize(start + FRAME_BYTES, 0);
        if let Some((key_number, salt, cipher)) = &write {
            let tag = cipher.seal(number, &[], &mut stored[start..]);
            stored.extend_from_slice(&key_number.to_le_bytes());
            stored.extend_from_slice(salt);
            stored.extend_from_slice(&tag);
        } else {
            let trailer = plain_trailer(object, number, &stored[start..]);
            stored.extend_from_slice(&trailer);
        }
    }
}

/// Verifies and decrypts frames in place, and moves their content to the front of `stored`. The error is the number of the first
/// frame that is not the expected one.
pub(super) fn open(keys: Option<&DataKeys>, object: Digest, first: u64, stored: &mut [u8]) -> Result<(), u64> {
    // Neighbouring frames mostly come from one write, and then share the derivation of its key.
    let mut last_write: Option<([u8; 4 + SALT_BYTES], Cipher)> = None;
    for (position, number) in (0..stored.len() / STORED_FRAME_BYTES).zip(first..) {
        let start = position * STORED_FRAME_BYTES;
        let (content, trailer) = stored[start..start + STORED_FRAME_BYTES].split_at_mut(FRAME_BYTES);
        let is_valid = if let Some(keys) = keys {
            let write = *trailer.first_chunk().expect("a trailer begins with the key number and the salt");
            if last_write.as_ref().is_none_or(|(last, _)| *last != write) {
                let key_number = u32::from_le_bytes(*write.first_chunk().expect("four bytes"));
                let salt = write.last_chunk().expect("a salt");
                last_write = keys.cipher(key_number, Purpose::LayerCache, salt, &object.0).map(|found| (write, found));
            }
            let tag = trailer.last_chunk().expect("a trailer ends with the tag");
            last_write.as_ref().is_some_and(|(_, cipher)| cipher.open(number, &[], content, tag))
        } else {
            *trailer == plain_trailer(object, number, content)
        };
        if !is_valid {
            return Err(number);
        }
        stored.copy_within(start..start + FRAME_BYTES, position * FRAME_BYTES);
    }
    Ok(())
}
