//! Commit batches: all records of one transaction, the atomic unit of the log.
//!
//! ```text
//!   0  length   u32   bytes of this part, header included
//!   4  crc      u32   over the part's start LSN (u64) and everything after this field
//!   8  version  u8    1
//!   9  flags    u8    bit 0: an earlier part exists · bit 1: a later part follows · bit 3: the catalog changes ·
//!                     bit 4: only its statistics do · bit 5: the keys of its changed rows precede the records ·
//!                     bit 6: the part has padding in the place of records · bit 7: a receipt precedes the records
//!  10  records  u32   in this part
//!  14  time     u64   commit time, microseconds since 1970 UTC; the same in all parts
//!  22  records, each as in module `record`
//! ```
//!
//! A batch larger than the part limit becomes several parts, cut between records; only the last one lacks
//! bit 1. A page's LSN after a batch is the batch's end: the end of its last part. The checksum covers the
//! start LSN, so bytes that land at another place of the log are noticed.

mod catalog_keys;
mod decode;
mod filter;
#[cfg(test)]
mod filter_tests;
mod filtered;
mod part;
mod receipt;
#[cfg(test)]
mod tests;

use crate::ids::{Lsn, PageNo};
use crate::record::{Record, RedoOp};

pub use catalog_keys::CatalogKeys;
pub use decode::{Batch, BatchDecoder, BatchError, Records};
pub use filter::{BatchFilter, FILTER_VERSION, FilterError, MAX_FILTER_BYTES, PageFilter};
pub use filtered::{FILTERED_VERSION, FilteredLog};
pub use receipt::{MAX_RECEIPT_BYTES, Receipt};

/// The default size limit of a batch part.
pub const DEFAULT_PART_BYTES: usize = 4 << 20;
/// The lowest allowed size limit of a batch part. It has room for several records of the maximum size.
pub const MIN_PART_BYTES: usize = 64 << 10;
/// The maximum size of a batch, over all its parts. A writer checks the size of a transaction before applying it. A
/// reader rejects larger batches, so its memory is bounded by this size plus one chunk.
pub const MAX_BATCH_BYTES: u64 = 1 << 30;

/// The only format version so far.
pub const BATCH_VERSION: u8 = 1;

const HEADER_BYTES: usize = 22;
const CRC: usize = 4;
const CHECKED: usize = 8;
const FLAG_CONTINUES: u8 = 1;
const FLAG_MORE: u8 = 2;
/// The flag of a batch after which readers must refresh their cached catalog. Bit 2 is skipped because filtered log
/// uses it.
const FLAG_CATALOG: u8 = 8;
/// The flag that accompanies [`FLAG_CATALOG`] if no definition changes, so that plans remain valid.
const FLAG_STATISTICS_ONLY: u8 = 16;
/// The flag of a part whose header is followed by [`CatalogKeys`]. Only the first part of a batch can have it.
const FLAG_CATALOG_KEYS: u8 = 32;
/// The flag of a batch part that is only padding. It has no records, and readers discard its bytes.
const FLAG_PADDING: u8 = 64;
/// The flag of a part that has a [`Receipt`] before its records, and after any catalog keys.
const FLAG_RECEIPT: u8 = 128;
/// The flags that only the first part of a batch can have.
const FIRST_PART_FLAGS: u8 = FLAG_CATALOG_KEYS | FLAG_RECEIPT;
const KNOWN_FLAGS: u8 =
    FLAG_CONTINUES | FLAG_MORE | FLAG_CATALOG | FLAG_STATISTICS_ONLY | FLAG_PADDING | FIRST_PART_FLAGS;

/// The extent of a commit's changes to the SQL catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatalogChange {
    /// Only the results of ANALYZE.
    Statistics,
    /// Any catalog rows may have changed.
    Schema,
}

/// Where a finished batch lies in the log and in the encoder's buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchSpan {
    /// The LSN of the batch's first byte.
    pub start_lsn: Lsn,
    /// The LSN after the batch's last byte. It is the new LSN of every page that the batch changed.
    pub end_lsn: Lsn,
    pub parts: usize,
}

/// Encodes batches one after another into a buffer that stands for a stretch of the log.
///
/// Between [`BatchEncoder::begin`] and [`BatchEncoder::finish`] records are pushed as they are applied.
/// [`BatchEncoder::take`] hands out the finished bytes: a group for the log.
#[derive(Clone, Debug)]
pub struct BatchEncoder {
    buffer: Vec<u8>,
    /// LSN of the buffer's first byte.
    base_lsn: Lsn,
    part_limit_bytes: usize,
    /// The start offset of each batch part finished since the buffer was last taken. A commit group may be split into
    /// several appends at these offsets.
    part_starts: Vec<usize>,
    /// The start offset and record count of each part of the batch being encoded. The last part is still open.
    open: Vec<(usize, u32)>,
    /// The flags for the catalog changes and the receipt of the batch being encoded.
    content_flags: u8,
}

impl BatchEncoder {
    /// Starts at `base_lsn`, the end of the log.
    pub fn new(base_lsn: Lsn, part_limit_bytes: usize) -> Self {
        assert!(part_limit_bytes >= MIN_PART_BYTES, "part limit of {part_limit_bytes} bytes is too small");
        Self {
            buffer: Vec::new(),
            base_lsn,
            part_limit_bytes,
            part_starts: Vec::new(),
            open: Vec::new(),
            content_flags: 0,
        }
    }

    /// Opens a batch.
    pub fn begin(&mut self) {
        assert!(self.open.is_empty(), "a batch is open already");
        self.open_part();
    }

    /// Makes room for records of so many bytes, so that the buffer is not copied as it grows.
    pub fn reserve(&mut self, bytes: usize) {
        self.buffer.reserve(bytes + (bytes / self.part_limit_bytes + 1) * HEADER_BYTES);
    }

    /// Adds a record to the open batch.
    pub fn push(&mut self, page: PageNo, op: &RedoOp<'_>) {
        let before = self.buffer.len();
        let &(start, records) = self.open.last().expect("a batch is open");
        Record { page, op: *op }.encode(&mut self.buffer);
        if self.buffer.len() - start > self.part_limit_bytes && records > 0 {
            let record = self.buffer.split_off(before);
            self.open_part();
            self.buffer.extend_from_slice(&record);
        }
        self.open.last_mut().expect("a batch is open").1 += 1;
    }

    /// Adds `count` encoded records to the open batch. Together they must be shorter than a part.
    pub fn push_encoded(&mut self, records: &[u8], count: u32) {
        assert!(HEADER_BYTES + records.len() <= self.part_limit_bytes, "{} bytes exceed a part", records.len());
        let &(start, earlier) = self.open.last().expect("a batch is open");
        if self.buffer.len() + records.len() - start > self.part_limit_bytes && earlier > 0 && count > 0 {
            self.open_part();
        }
        self.buffer.extend_from_slice(records);
        self.open.last_mut().expect("a batch is open").1 += count;
    }

    /// Marks the open batch as one that changes the SQL catalog.
    pub fn mark_catalog(&mut self, change: CatalogChange) {
        self.content_flags |= match change {
            CatalogChange::Statistics => FLAG_CATALOG | FLAG_STATISTICS_ONLY,
            CatalogChange::Schema => FLAG_CATALOG,
        };
    }

    /// Names the catalog rows that the open batch changes. It follows [`BatchEncoder::mark_catalog`], before any record.
    pub fn list_catalog_keys(&mut self, keys: &CatalogKeys) {
        assert_eq!(self.open_bytes(), HEADER_BYTES, "the keys follow the header");
        keys.encode(&mut self.buffer);
        self.content_flags |= FLAG_CATALOG_KEYS;
    }

    /// Adds a receipt to the open batch. It follows [`BatchEncoder::list_catalog_keys`], before any record.
    pub fn add_receipt(&mut self, receipt: &Receipt) {
        assert!(self.is_empty_batch(), "a batch has one receipt, which precedes its records");
        assert!(receipt.bytes.len() <= MAX_RECEIPT_BYTES, "a receipt of {} bytes", receipt.bytes.len());
        receipt.encode(&mut self.buffer);
        self.content_flags |= FLAG_RECEIPT;
    }

    /// Pads the open batch to at least `bytes`, in order to advance the LSN. No record may follow.
    pub fn pad(&mut self, bytes: usize) {
        while self.open_bytes() < bytes {
            self.buffer.reserve(bytes - self.open_bytes() + HEADER_BYTES);
            self.open_part();
            let padding = bytes.saturating_sub(self.open_bytes()).min(self.part_limit_bytes - HEADER_BYTES);
            self.buffer.resize(self.buffer.len() + padding, 0);
        }
    }

    /// True when the open batch has neither a record nor a receipt yet.
    pub fn is_empty_batch(&self) -> bool {
        self.content_flags & FLAG_RECEIPT == 0 && self.open.iter().all(|&(_, records)| records == 0)
    }

    /// Bytes of the open batch so far.
    pub fn open_bytes(&self) -> usize {
        self.open.first().map_or(0, |&(start, _)| self.buffer.len() - start)
    }

    /// Closes the open batch.
    pub fn finish(&mut self, commit_time_us: u64) -> BatchSpan {
        let parts = std::mem::take(&mut self.open);
        let content = std::mem::take(&mut self.content_flags);
        let first = parts.first().expect("a batch is open").0;
        for (number, &(start, records)) in parts.iter().enumerate() {
            let next = parts.get(number + 1).map(|&(start, _)| start);
            let end = next.unwrap_or(self.buffer.len());
            let continues = if number > 0 { FLAG_CONTINUES } else { 0 };
            let more = if next.is_some() { FLAG_MORE } else { 0 };
            let padding = if number > 0 && records == 0 { FLAG_PADDING } else { 0 };
            let length = u32::try_from(end - start).expect("a part is far below 4 GiB");
            let lsn = self.base_lsn.advance(start as u64);
            let part = &mut self.buffer[start..end];
            part[..4].copy_from_slice(&length.to_le_bytes());
            part[8] = BATCH_VERSION;
            part[9] = continues | more | padding | if number == 0 { content } else { content & !FIRST_PART_FLAGS };
            part[10..14].copy_from_slice(&records.to_le_bytes());
            part[14..22].copy_from_slice(&commit_time_us.to_le_bytes());
            let crc = checksum(lsn, part);
            part[CRC..CRC + 4].copy_from_slice(&crc.to_le_bytes());
            self.part_starts.push(start);
        }
        BatchSpan {
            start_lsn: self.base_lsn.advance(first as u64),
            end_lsn: self.base_lsn.advance(self.buffer.len() as u64),
            parts: parts.len(),
        }
    }

    /// Drops the open batch. Only for batches whose records have not been applied to any page.
    pub fn abandon(&mut self) {
        if let Some(&(start, _)) = self.open.first() {
            self.buffer.truncate(start);
        }
        self.open.clear();
        self.content_flags = 0;
    }

    /// LSN after the last finished batch (while none is open).
    pub fn end_lsn(&self) -> Lsn {
        self.base_lsn.advance(self.buffer.len() as u64)
    }

    /// Bytes not taken yet.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Removes all finished batches from the buffer. Returns the LSN of their first byte, their bytes, and the offset
    /// of each part. An append may be split at these offsets. `spare` becomes the next buffer (double buffering).
    pub fn take(&mut self, mut spare: Vec<u8>) -> (Lsn, Vec<u8>, Vec<usize>) {
        assert!(self.open.is_empty(), "a batch is open");
        spare.clear();
        let start_lsn = self.base_lsn;
        self.base_lsn = self.end_lsn();
        (start_lsn, std::mem::replace(&mut self.buffer, spare), std::mem::take(&mut self.part_starts))
    }

    fn open_part(&mut self) {
        self.open.push((self.buffer.len(), 0));
        self.buffer.resize(self.buffer.len() + HEADER_BYTES, 0);
    }
}

fn checksum(start_lsn: Lsn, part: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&start_lsn.0.to_le_bytes());
    hasher.update(&part[CHECKED..]);
    hasher.finalize()
}
