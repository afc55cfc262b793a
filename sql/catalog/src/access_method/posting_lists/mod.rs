//! Posting lists: the compressed entries of a GIN index, which its build and [`Compression`] write.
//!
//! The index's tree has four regions. An entry begins with the number of its column, whose two high bits are free to name the region.
//!
//! ```text
//!   region        key                        value
//!   00 single     an entry                   empty
//!   40 summary    this byte alone            the greatest row key that was listed after the build, if any
//!   40 list       the last entry of a list   ascending entries, each without the bytes that it shares with the one before
//!   80 tombstone  a removed entry            empty
//!   C0 summary    this byte alone            the greatest row key that the build listed; absent if it had no entries
//! ```
//!
//! The index has the single entries, and the listed ones that have no tombstone.
//!
//! - Writers write only single entries and tombstones. Both belong to one row, so writers neither wait nor conflict.
//! - A listed entry that is removed is added again only as a single one. So [`purge`] can run beside writers.
//! - A removal reads only the summaries, so a tombstone may have no listed entry. It then hides nothing, and is purged like any other.
//! - [`Compression`] must not commit beside a writer, which may have read the old summary, or removed an entry and added it again.

mod compress;
mod read;
#[cfg(test)]
mod tests;
mod write;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::page::common_prefix_len;
use alluvium_storage::varint::{Input, put_varint};

pub use self::compress::Compression;
pub use self::read::scan;
pub(super) use self::read::{Entries, add_beginnings};
pub use self::write::{ListLoader, purge, remove};

const SINGLES: u8 = 0x00;
const LISTS: u8 = 0x40;
const TOMBSTONES: u8 = 0x80;
const SUMMARY: u8 = 0xC0;
/// The key byte of the summary that [`Compression`] writes. It sorts before the lists, because only keys that are
/// appended at the end of a tree fill their pages.
const LATER_SUMMARY: u8 = LISTS;

/// The size at which a posting list is closed. A search decodes half a list on average.
const LIST_BYTES: usize = 384;

/// Returns a copy of a key with its region bits set to `region`.
fn key_in(region: u8, key: &[u8]) -> Vec<u8> {
    let mut key = key.to_vec();
    key[0] = (key[0] & !SUMMARY) | region;
    key
}

/// A writer for one compressed posting list of a GIN index.
#[derive(Default)]
struct ListWriter {
    bytes: Vec<u8>,
    last: Vec<u8>,
}

impl ListWriter {
    /// Appends an entry. The length of the shared prefix is omitted if the entry is as long as the previous entry.
    fn push(&mut self, entry: &[u8]) {
        let before: &[u8] = if self.bytes.is_empty() { &[] } else { &self.last };
        let shared = common_prefix_len(before, entry);
        let is_resized = before.len() != entry.len();
        put_varint(&mut self.bytes, 2 * (entry.len() - shared) as u64 + u64::from(is_resized));
        if is_resized {
            put_varint(&mut self.bytes, shared as u64);
        }
        self.bytes.extend_from_slice(&entry[shared..]);
        entry.clone_into(&mut self.last);
    }
}

/// A cursor over one compressed posting list of a GIN index.
#[derive(Default)]
struct ListReader {
    bytes: Vec<u8>,
    at: usize,
    /// The current entry; empty before the first.
    entry: Vec<u8>,
}

impl ListReader {
    fn new(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), at: 0, entry: Vec::new() }
    }

    /// Steps to the next entry; false at the end. Fails with XX001 if the list is malformed.
    fn advance(&mut self) -> Result<bool> {
        if self.at == self.bytes.len() {
            return Ok(false);
        }
        let mut input = Input::new(&self.bytes[self.at..]);
        let (shared, suffix) = read_entry(&mut input, self.entry.len()).ok_or_else(malformed)?;
        self.entry.truncate(shared);
        self.entry.extend_from_slice(suffix);
        self.at = self.bytes.len() - input.rest().len();
        self.check_entry().map(|()| true)
    }

    /// Steps to the next entry that is not less than `target`, without assembling the entries before it. Returns false at the
    /// end, where the current entry is unspecified. Fails with XX001 if the list is malformed.
    fn advance_to(&mut self, target: &[u8]) -> Result<bool> {
        // The number of leading bytes that the last entry read has in common with the target.
        let mut matched = common_prefix_len(&self.entry, target);
        if self.entry.get(matched) >= target.get(matched) {
            return self.advance();
        }
        let mut entry_len = self.entry.len();
        let mut input = Input::new(&self.bytes[self.at..]);
        while !input.rest().is_empty() {
            let (shared, suffix) = read_entry(&mut input, entry_len).ok_or_else(malformed)?;
            entry_len = shared + suffix.len();
            if shared > matched {
                // The entry keeps the byte that made its predecessor less than the target.
                continue;
            }
            matched = shared + common_prefix_len(suffix, &target[shared..]);
            if suffix.get(matched - shared) >= target.get(matched) {
                target[..shared].clone_into(&mut self.entry);
                self.entry.extend_from_slice(suffix);
                self.at = self.bytes.len() - input.rest().len();
                return self.check_entry().map(|()| true);
            }
        }
        self.at = self.bytes.len();
        Ok(false)
    }

    /// Begins another list, and keeps the buffers.
    fn restart(&mut self, bytes: &[u8]) {
        bytes.clone_into(&mut self.bytes);
        self.at = 0;
        self.entry.clear();
    }

    #[inline]
    fn check_entry(&self) -> Result<()> {
        if self.entry.first().is_some_and(|first| *first < LISTS) { Ok(()) } else { Err(malformed()) }
    }
}

/// Reads one entry of a list. Returns the number of bytes that it shares with the previous entry, and its other bytes.
#[inline(always)]
fn read_entry<'a>(input: &mut Input<'a>, previous_len: usize) -> Option<(usize, &'a [u8])> {
    let header = usize::from(input.varint_u16().ok()?);
    let shared = match header % 2 {
        0 => previous_len.checked_sub(header / 2)?,
        _ => input.varint_u16().ok().map(usize::from).filter(|shared| *shared <= previous_len)?,
    };
    let suffix = input.take(header / 2).ok()?;
    (shared + suffix.len() > 0).then_some((shared, suffix))
}

#[cold]
fn malformed() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "a posting list is malformed")
}
