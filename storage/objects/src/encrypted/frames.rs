//! The stored form of an encrypted object: frames of equal size, so that a range of the content is one range of the object.
//!
//! ```text
//!  key number u32 · salt (16) · extent u64 · 4096 bytes of ciphertext · tag (16)
//! ```
//!
//! The key of all frames is derived from the salt and the object's name, and the nonce is the frame's position. So a frame is of no
//! use at another position, in another object or in another version of the same one. The *extent* is the length of the content: in
//! every frame of a whole put, and in the last of an upload. It shows truncation. The last frame is padded with zeros.
//!
//! Content that consists of two equal halves ([`crate::duplicated`]) must survive the loss of any frame. The frame in which
//! they meet is therefore repeated at the end, and the second half is read from that *spare*.

use std::ops::Range;

use alluvium_storage::encryption::{Cipher, DataKeys, FILLER, Purpose, SALT_BYTES, TAG_BYTES};
use bytes::Bytes;

/// The number of plaintext bytes in a frame.
pub(crate) const FRAME_BYTES: usize = 4096;
/// The size of the key number and the salt, which all frames of an object share.
const WRITE_BYTES: usize = 4 + SALT_BYTES;
const HEAD_BYTES: usize = WRITE_BYTES + 8;
pub(crate) const STORED_FRAME_BYTES: usize = HEAD_BYTES + FRAME_BYTES + TAG_BYTES;
/// The value of the extent field (the content length) in every frame of an upload except the last.
const CONTINUES: u64 = u64::MAX;
/// The flag in the extent field that indicates that the object ends with a spare copy of one frame.
const HAS_SPARE: u64 = 1 << 62;

/// The frames that hold a range of the content, in bytes of the stored object.
pub(crate) fn stored_range(range: &Range<u64>) -> Range<u64> {
    let stored = |frames: u64| frames.saturating_mul(STORED_FRAME_BYTES as u64);
    stored(range.start / FRAME_BYTES as u64)..stored(range.end.div_ceil(FRAME_BYTES as u64))
}

/// Returns the highest data key number in the complete encrypted frames of `stored`. The number is not authenticated.
pub(super) fn newest_key(stored: &[u8]) -> u32 {
    let number =
        |frame: &[u8; STORED_FRAME_BYTES]| u32::from_le_bytes(*frame.first_chunk().expect("a frame has a head"));
    stored.as_chunks().0.iter().map(number).max().unwrap_or(0)
}

/// The encryption state of one write of an object.
#[derive(Debug)]
pub(crate) struct Sealer {
    write: Vec<u8>,
    cipher: Cipher,
    frames: u64,
}

impl Sealer {
    pub fn new(keys: &DataKeys, name: &str) -> Sealer {
        let (number, salt, cipher) = keys.begin(Purpose::Object, name.as_bytes());
        Sealer { write: [&number.to_le_bytes()[..], &salt].concat(), cipher, frames: 0 }
    }

    fn frames<'a>(&mut self, contents: impl Iterator<Item = &'a [u8]>, extent: u64) -> Bytes {
        let mut stored = Vec::with_capacity(contents.size_hint().0 * STORED_FRAME_BYTES);
        for content in contents {
            let start = stored.len();
            stored.extend_from_slice(&self.write);
            stored.extend_from_slice(&extent.to_le_bytes());
            stored.extend_from_slice(content);
            stored.resize(start + HEAD_BYTES + FRAME_BYTES, 0);
            let (head, body) = stored[start..].split_at_mut(HEAD_BYTES);
            let tag = self.cipher.seal(self.frames, head, body);
            stored.extend_from_slice(&tag);
            self.frames += 1;
        }
        stored.into()
    }

    /// The stored form of a whole object.
    pub fn whole(mut self, content: &[u8]) -> Bytes {
        let (first, second) = content.split_at(content.len() / 2);
        let has_spare = !first.len().is_multiple_of(FRAME_BYTES) && first == second;
        let spare = content.chunks(FRAME_BYTES).nth(first.len() / FRAME_BYTES).filter(|_| has_spare);
        let contents = content.chunks(FRAME_BYTES).chain(content.is_empty().then_some(content)).chain(spare);
        self.frames(contents, content.len() as u64 | if has_spare { HAS_SPARE } else { 0 })
    }

    /// Encrypts a part of an upload other than the last, and returns its frames.
    pub fn part(&mut self, content: &[u8]) -> Bytes {
        assert!(content.len().is_multiple_of(FRAME_BYTES), "a part of {} bytes is not whole frames", content.len());
        self.frames(content.chunks(FRAME_BYTES), CONTINUES)
    }

    /// The last frames of an upload. `content` is not empty.
    pub fn last_part(mut self, content: &[u8]) -> Bytes {
        let extent = self.frames * FRAME_BYTES as u64 + content.len() as u64;
        self.frames(content.chunks(FRAME_BYTES), extent)
    }
}

/// The content of consecutive frames, with filler for each one that fails authentication.
struct Opened {
    content: Vec<u8>,
    /// The extent field (the content length), taken from any intact frame that records it.
    extent: Option<u64>,
}

fn open_frames(keys: &DataKeys, name: &str, first_frame: u64, stored: &[u8]) -> Opened {
    let frames = stored.chunks(STORED_FRAME_BYTES);
    let mut content = Vec::with_capacity(frames.len() * FRAME_BYTES);
    let mut extent = None;
    let mut damaged = 0;
    // That of the first sound frame: all others must be of the same write.
    let mut pinned: Option<Cipher> = None;
    for (position, frame) in (first_frame..).zip(frames) {
        let start = content.len();
        let mut open = || {
            let (head, rest) = frame.split_first_chunk::<HEAD_BYTES>()?;
            let (body, tag) = rest.split_last_chunk().filter(|(body, _)| body.len() == FRAME_BYTES)?;
            let number = u32::from_le_bytes(*head.first_chunk()?);
            let salt = head[4..].first_chunk()?;
            let derived = match pinned {
                Some(_) => None,
                None => keys.cipher(number, Purpose::Object, salt, name.as_bytes()),
            };
            content.extend_from_slice(body);
            derived.as_ref().or(pinned.as_ref())?.open(position, head, &mut content[start..], tag).then_some(())?;
            if derived.is_some() {
                pinned = derived;
            }
            Some(u64::from_le_bytes(*head.last_chunk()?))
        };
        match open() {
            Some(CONTINUES) => {}
            Some(found) => extent = Some(found),
            None => {
                content.truncate(start);
                content.resize(start + FRAME_BYTES, FILLER);
                damaged += 1;
            }
        }
    }
    if damaged > 0 {
        metrics::counter!("alluvium_store_authentication_failures_total").increment(damaged);
    }
    Opened { content, extent }
}

/// Decrypts a whole object. The result equals the original content only if the object is intact. Filler bytes mark
/// corrupt, missing or added data.
pub(super) fn open_whole(keys: &DataKeys, name: &str, stored: &[u8]) -> Bytes {
    let Opened { mut content, extent } = open_frames(keys, name, 0, stored);
    let Some(extent) = extent else {
        content.resize(content.len() + FRAME_BYTES, FILLER);
        return content.into();
    };
    let length = (extent & !HAS_SPARE) as usize;
    let has_spare = extent & HAS_SPARE != 0;
    let spare = length.div_ceil(FRAME_BYTES).max(1) * FRAME_BYTES;
    let expected_bytes = spare + if has_spare { FRAME_BYTES } else { 0 };
    let has_surplus = content.len() > expected_bytes;
    content.resize(expected_bytes, FILLER);
    if has_spare {
        content.copy_within(spare + length / 2 % FRAME_BYTES.., length / 2);
    }
    content.truncate(length);
    content.extend(has_surplus.then_some(FILLER));
    content.into()
}

/// Decrypts `range` of the content. `stored` must hold the whole [`stored_range`]. Returns `None` if the content ends
/// before the range does.
pub(super) fn open_range(keys: &DataKeys, name: &str, range: &Range<u64>, stored: &[u8]) -> Option<Bytes> {
    let Opened { content, extent } = open_frames(keys, name, range.start / FRAME_BYTES as u64, stored);
    let start = range.start as usize % FRAME_BYTES;
    let is_within = extent.is_none_or(|extent| range.end <= extent & !HAS_SPARE);
    is_within.then(|| Bytes::from(content).slice(start..start + range.end.saturating_sub(range.start) as usize))
}
