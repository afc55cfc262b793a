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
        self.decode().ok_or_else(|| SqlError::new(SqlState::DATA_CORRUPTED, "a posting list is malformed"))?;
        Ok(true)
    }

    fn decode(&mut self) -> Option<()> {
        let mut input = Input::new(&self.bytes[self.at..]);
        let header = usize::from(input.varint_u16().ok()?);
        let shared = match header % 2 {
            0 => self.entry.len().checked_sub(header / 2)?,
            _ => input.varint_u16().ok().map(usize::from).filter(|shared| *shared <= self.entry.len())?,
        };
        self.entry.truncate(shared);
        self.entry.extend_from_slice(input.take(header / 2).ok()?);
        self.at = self.bytes.len() - input.rest().len();
        (*self.entry.first()? < LISTS).then_some(())
    }
}
