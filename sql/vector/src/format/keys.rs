//! The keys of an index. The first byte is the [`Kind`].

use alluvium_base::store::KeyRange;
use sha2::{Digest, Sha256};

use super::Loose;
use super::reader::Reader;

/// The maximum length of a prefix (the encoded leading columns) that is stored without hashing.
const MAX_PREFIX_BYTES: usize = 64;
/// The maximum length of a row key that is embedded in an index key without hashing.
const MAX_ROW_KEY_BYTES: usize = 256;
/// The first byte of a prefix or row key that is stored as its SHA-256.
const HASHED: u8 = 0xFF;
const HASH_BYTES: usize = 32;

/// The reserved cell number under which a prefix stores its [`Totals`](super::Totals). It denotes no real cell.
pub(crate) const TOTALS: u32 = 0;
/// The cell number of the root in each tree of cells (clusters of vectors).
pub(crate) const ROOT: u32 = 1;

/// The part number of a cell's centre. It is followed by the cell's [`State`](super::State) and its blocks of postings.
pub(crate) const CENTRE: u32 = 0;
pub(crate) const STATE: u32 = 1;
pub(crate) const FIRST_BLOCK: u32 = 2;

/// The key of the [`Header`](super::Header). It is also the name of the lock that maintenance steps take.
pub(crate) const HEADER: &[u8] = &[Kind::Header as u8];

/// The kinds of entry in a vector index, in the order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Header = 0,
    /// A reference centre against which the vectors of pending entries are quantized. The key is `number`.
    Anchor = 1,
    /// `prefix · cell`: a cell (a cluster of vectors) that may have to split or dissolve.
    Due = 2,
    /// A part of a cell (a cluster of vectors). The key is `prefix · cell · part`.
    Cell = 3,
    /// A row whose vector cannot be quantized. The key is `prefix · loose · row`.
    Loose = 4,
    /// The [`Place`](super::Place) of a row, keyed by `row`.
    Place = 5,
    /// A [`Pending`](super::Pending) entry, which records a changed row. The key is a seven-byte number.
    Pending = 0xFF,
}

impl Kind {
    /// Returns the range of all keys of this kind.
    pub(crate) fn range(self) -> KeyRange {
        KeyRange::prefix(vec![self as u8].into())
    }
}

/// The stored form of a row's leading index columns: their length and bytes, or a hash. No stored prefix is the
/// beginning of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Prefix(Vec<u8>);

impl Prefix {
    pub(crate) fn of(columns: &[u8]) -> Self {
        Self(match columns.len() {
            length @ ..=MAX_PREFIX_BYTES => [&[length as u8], columns].concat(),
            _ => [&[HASHED], &Sha256::digest(columns)[..]].concat(),
        })
    }

    pub(crate) fn from_stored(stored: &[u8]) -> Self {
        Self(stored.to_vec())
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the length of a stored prefix that begins with this byte.
    pub(super) fn stored_bytes(first: u8) -> Option<usize> {
        match usize::from(first) {
            length @ ..=MAX_PREFIX_BYTES => Some(1 + length),
            _ => (first == HASHED).then_some(1 + HASH_BYTES),
        }
    }
}

pub(crate) fn anchor(number: u32) -> Vec<u8> {
    [&[Kind::Anchor as u8], &number.to_be_bytes()[..]].concat()
}

pub(crate) fn split_anchor(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(key.get(1..)?.try_into().ok()?))
}

pub(crate) fn due(prefix: &Prefix, cell: u32) -> Vec<u8> {
    [&[Kind::Due as u8], prefix.as_bytes(), &cell.to_be_bytes()].concat()
}

pub(crate) fn split_due(key: &[u8]) -> Option<(Prefix, u32)> {
    let mut reader = Reader(key.get(1..)?);
    let fields = (Prefix::from_stored(reader.prefix()?), reader.ordered()?);
    reader.end(fields)
}

pub(crate) fn part(prefix: &Prefix, cell: u32, part: u32) -> Vec<u8> {
    [&[Kind::Cell as u8], prefix.as_bytes(), &cell.to_be_bytes(), &part.to_be_bytes()].concat()
}

/// Splits the key of a cell part into its prefix, cell number and part number.
pub(crate) fn split_part(key: &[u8]) -> Option<(Prefix, u32, u32)> {
    let mut reader = Reader(key.get(1..)?);
    let fields = (Prefix::from_stored(reader.prefix()?), reader.ordered()?, reader.ordered()?);
    reader.end(fields)
}

/// Extracts the cell number and the part number from an index key, which must be the key of a cell's part.
pub(crate) fn name_of_part(key: &[u8]) -> Option<(u32, u32)> {
    let mut reader = Reader(key.last_chunk::<8>()?);
    reader.ordered().zip(reader.ordered())
}

/// Returns the common start of the keys of loose rows, which are rows without a vector code.
pub(crate) fn loose_rows(prefix: &Prefix, loose: Loose) -> Vec<u8> {
    [&[Kind::Loose as u8], prefix.as_bytes(), &[loose as u8]].concat()
}

/// Returns the index key for a row whose vector cannot be quantized. The value of that entry is the row's key.
pub(crate) fn loose(prefix: &Prefix, loose: Loose, row: &[u8]) -> Vec<u8> {
    with_row(loose_rows(prefix, loose), row)
}

pub(crate) fn place(row: &[u8]) -> Vec<u8> {
    with_row(vec![Kind::Place as u8], row)
}

/// Extracts the row key from the key of the entry that records the row's location. Returns `None` if the row key is
/// hashed.
pub(crate) fn split_place(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[Kind::Place as u8, 0])
}

/// Whether a row's key is too long to be part of another key.
pub(crate) fn is_hashed(row: &[u8]) -> bool {
    row.len() > MAX_ROW_KEY_BYTES
}

fn with_row(start: Vec<u8>, row: &[u8]) -> Vec<u8> {
    if is_hashed(row) {
        [&start, &[HASHED][..], &Sha256::digest(row)].concat()
    } else {
        [&start, &[0][..], row].concat()
    }
}

/// Returns the key of a pending entry. The highest byte of the number is ignored, so a counter may continue from an
/// earlier key.
pub(crate) fn pending(number: u64) -> [u8; 8] {
    let mut key = number.to_be_bytes();
    key[0] = Kind::Pending as u8;
    key
}

pub(crate) fn split_pending(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.try_into().ok()?) & (u64::MAX >> 8))
}
