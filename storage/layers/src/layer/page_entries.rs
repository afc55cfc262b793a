//! A page's entries as they are encoded in blocks, so that writing a layer copies them in one piece.

use alluvium_storage::Lsn;
use alluvium_storage::varint::{Input, put_varint};

use super::format::{ENTRY_HEAD_BYTES, put_next_head, unzigzag};

/// The size limit of a buffer of entries, which only a single long entry may exceed. A block has room for several such
/// buffers.
pub const PIECE_BYTES: usize = 4 << 10;
/// The initial size of a buffer, enough for two short entries.
const LEAST_BYTES: usize = 64;

/// Successive entries of one page, at least one.
#[derive(Clone, Copy, Debug)]
pub struct PageEntries<'a> {
    /// The LSN of the first entry.
    pub first_lsn: Lsn,
    /// The LSN of the last entry.
    pub last_lsn: Lsn,
    /// The number of entries.
    pub count: u32,
    /// The entries in block format, starting at the first entry's length field. That entry's page and LSN are omitted,
    /// because their encoding depends on the preceding entry.
    pub encoded: &'a [u8],
}

impl<'a> PageEntries<'a> {
    /// The entries' LSNs and bytes, in order.
    pub fn iter(self) -> impl Iterator<Item = (Lsn, &'a [u8])> {
        let mut input = Input::new(self.encoded);
        let mut lsn = self.first_lsn;
        let mut left = self.count;
        std::iter::from_fn(move || {
            left = left.checked_sub(1)?;
            let entry = (lsn, input.bytes().expect("encoded here"));
            if left > 0 {
                input.byte().expect("the same page");
                lsn = Lsn(lsn.0.wrapping_add_signed(unzigzag(input.varint().expect("encoded here"))));
            }
            Some(entry)
        })
    }
}

/// Collects the entries of a page.
#[derive(Clone, Debug, Default)]
pub struct PageEntriesBuffer {
    first_lsn: Lsn,
    last_lsn: Lsn,
    count: u32,
    encoded: Vec<u8>,
}

impl PageEntriesBuffer {
    /// Whether one more entry stays within [`PIECE_BYTES`], or is the only one.
    #[inline]
    pub fn has_room(&self, entry_bytes: usize) -> bool {
        self.count == 0 || self.encoded.len() + ENTRY_HEAD_BYTES + entry_bytes <= PIECE_BYTES
    }

    /// Removes the entries, but keeps the allocated memory.
    pub fn clear(&mut self) {
        self.count = 0;
        self.encoded.clear();
    }

    /// Appends an entry that is not older than the last one.
    #[inline]
    pub fn push(&mut self, lsn: Lsn, bytes: &[u8]) {
        assert!(self.last_lsn <= lsn || self.count == 0, "{lsn} after {}", self.last_lsn);
        let needed = self.encoded.len() + ENTRY_HEAD_BYTES + bytes.len();
        if needed > self.encoded.capacity() {
            let larger = (self.encoded.capacity() * 2).clamp(LEAST_BYTES, PIECE_BYTES).max(needed);
            self.encoded.reserve_exact(larger - self.encoded.len());
        }
        if self.count == 0 {
            self.first_lsn = lsn;
            put_varint(&mut self.encoded, bytes.len() as u64);
        } else {
            put_next_head(&mut self.encoded, self.last_lsn, lsn, bytes.len());
        }
        self.encoded.extend_from_slice(bytes);
        self.last_lsn = lsn;
        self.count += 1;
    }

    /// The collected entries, if any.
    pub fn entries(&self) -> Option<PageEntries<'_>> {
        let PageEntriesBuffer { first_lsn, last_lsn, count, ref encoded } = *self;
        (count > 0).then_some(PageEntries { first_lsn, last_lsn, count, encoded })
    }
}
