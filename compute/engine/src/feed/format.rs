//! The rows of the change feed. Numbers in keys are u64 BE, and those in values are varints.
//!
//! | tree | key | value |
//! |---|---|---|
//! | pending frees | `04` first position | root of a segment · offset of its first commit |
//! | pending frees | `05` 0 | the floor |
//! | segment, body | `00` number | a description |
//! | segment | `01` root of a body | |
//! | segment | `02` start of the batch · chunk u8 | a chunk of the commit's header and frames |
//! | body | `02` chunk | a chunk of the frames |
//!
//! ```text
//! header   offset · bytes of frames and new descriptions · changes · database · xid · time · flags u8 (1: standalone, 2: origin, 4: gap) ·
//!          with an origin, its name and LSN · with a gap, its length · root of the body, or 0 · count · the segment's number for each description
//! frame    length · count · the commit's index of each description · the change
//! ```

use alluvium_base::store::{FeedCommit, MAX_ORIGIN_BYTES, Origin};
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_storage::{Lsn, PageNo, TreeId};
use smallvec::SmallVec;

pub(crate) const DESCRIPTION: u8 = 0;
pub(crate) const BODY: u8 = 1;
pub(crate) const CHUNK: u8 = 2;
pub(crate) const SEGMENT: u8 = 4;
pub(crate) const FLOOR: u8 = 5;

/// The maximum size of the chunks in which the change feed stores a commit. Four chunks fill a leaf page.
pub(crate) const CHUNK_BYTES: usize = 2000;
/// The maximum size of a commit's frames that are stored inline, instead of in a separate tree (its body).
pub(crate) const INLINE_BYTES: usize = 256 << 10;
/// The maximum number of descriptions of a commit that is stored inline.
pub(crate) const INLINE_DESCRIPTIONS: usize = 256;
/// The overhead charged for a commit in addition to its frames.
const COMMIT_BYTES: u64 = 48;

// A header fits into the first chunk, and the number of a chunk into a byte.
const _: () = assert!(128 + MAX_ORIGIN_BYTES + 5 * INLINE_DESCRIPTIONS <= CHUNK_BYTES);
const _: () = assert!(INLINE_BYTES / CHUNK_BYTES + 2 <= u8::MAX as usize);

const STANDALONE: u8 = 1;
const HAS_ORIGIN: u8 = 2;
const HAS_GAP: u8 = 4;

/// Builds the key of a change feed row other than a commit's chunk. The key sorts before the keys of the commit with
/// the same number.
pub(crate) fn key(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The key of a commit's chunk in a segment.
pub(crate) fn commit_key(start: Lsn, chunk: u8) -> [u8; 10] {
    let mut whole = [chunk; 10];
    whole[..9].copy_from_slice(&key(CHUNK, start.0));
    whole
}

/// The number in a key, if the key has this tag.
pub(crate) fn number_in(key: &[u8], tag: u8) -> Option<u64> {
    let (first, rest) = key.split_first()?;
    rest.first_chunk::<8>().filter(|_| *first == tag).map(|number| u64::from_be_bytes(*number))
}

/// Whether a key in the tree of pending frees belongs to the feed. Such keys follow all others.
pub(crate) fn is_directory_key(key: &[u8]) -> bool {
    matches!(key, [SEGMENT | FLOOR, ..])
}

/// Encodes numbers as the value of a row in the change feed's segment directory.
pub(crate) fn encode_numbers(numbers: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    numbers.iter().for_each(|number| put_varint(&mut out, *number));
    out
}

/// Appends a list of description numbers as varints, preceded by their count.
pub(crate) fn put_list(out: &mut Vec<u8>, numbers: &[u32]) {
    put_varint(out, numbers.len() as u64);
    numbers.iter().for_each(|number| put_varint(out, u64::from(*number)));
}

/// Reads a list of numbers that [`put_list`] wrote.
pub(crate) fn take_list(input: &mut Input<'_>) -> Result<SmallVec<u32, 8>, DecodeError> {
    let count = input.varint()?;
    (0..count).map(|_| take_u32(input)).collect()
}

fn take_u32(input: &mut Input<'_>) -> Result<u32, DecodeError> {
    u32::try_from(input.varint()?).map_err(|_| DecodeError("a number in the change feed is too large"))
}

/// The beginning of a stored commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) commit: FeedCommit,
    /// The total size of the preceding commits, since the feed was last empty.
    pub(crate) offset: u64,
    /// The size of the commit's frames, and of the descriptions that were stored with it.
    pub(crate) bytes: u64,
    pub(crate) body: Option<TreeId>,
    /// The numbers of the commit's descriptions in the segment. In a commit's separate tree, a description's number is
    /// its index.
    pub(crate) descriptions: SmallVec<u32, 8>,
}

impl Header {
    /// The offset of the next commit.
    pub(crate) fn end_offset(&self) -> u64 {
        self.offset + self.bytes + COMMIT_BYTES
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let FeedCommit { changes, gap_bytes, database, xid, time_us, is_transactional, .. } = self.commit;
        for number in [self.offset, self.bytes, changes, database.into(), xid.into(), time_us.cast_unsigned()] {
            put_varint(out, number);
        }
        let standalone = if is_transactional { 0 } else { STANDALONE };
        let has_gap = if gap_bytes > 0 { HAS_GAP } else { 0 };
        out.push(standalone | has_gap | if self.commit.origin.is_some() { HAS_ORIGIN } else { 0 });
        if let Some(origin) = &self.commit.origin {
            put_bytes(out, origin.name.as_bytes());
            put_varint(out, origin.lsn.0);
        }
        if gap_bytes > 0 {
            put_varint(out, gap_bytes.into());
        }
        put_varint(out, self.body.map_or(0, |tree| tree.0.0));
        put_list(out, &self.descriptions);
    }

    pub(crate) fn decode(start_lsn: Lsn, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let offset = input.varint()?;
        let bytes = input.varint()?;
        let changes = u64::from(take_u32(input)?);
        let database = take_u32(input)?;
        let xid = take_u32(input)?;
        let time_us = input.varint()?.cast_signed();
        let flags = input.byte()?;
        if flags & !(STANDALONE | HAS_ORIGIN | HAS_GAP) != 0 {
            return Err(DecodeError("a commit in the change feed has unknown flags"));
        }
        let mut origin = None;
        if flags & HAS_ORIGIN != 0 {
            let name = std::str::from_utf8(input.bytes()?).map_err(|_| DecodeError("an origin is not UTF-8"))?;
            origin = Some(Origin { name: name.to_owned(), lsn: Lsn(input.varint()?) });
        }
        let gap_bytes = if flags & HAS_GAP != 0 { take_u32(input)? } else { 0 };
        let body = Some(TreeId(PageNo(input.varint()?))).filter(|tree| tree.0.0 != 0);
        let is_transactional = flags & STANDALONE == 0;
        let commit = FeedCommit { start_lsn, changes, gap_bytes, database, xid, time_us, origin, is_transactional };
        Ok(Self { commit, offset, bytes, body, descriptions: take_list(input)? })
    }
}
