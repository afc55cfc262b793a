//! Page filters: which pages' records a subscriber wants, and log reduced to them.
//!
//! A filter as bytes, which the log service passes on without interpreting it:
//!
//! ```text
//!   0  version       u8   1
//!   1  stripe_pages  u32  as in the branch's layout
//!   5  shards        u32  of the layout
//!   9  wanted        one bit for each shard, the lowest first, in whole bytes; the bits left over are zero
//! ```

use bytes::Bytes;

use super::BatchError;
use super::filtered::{FilteredEncoder, FilteredLog};
use super::part::{Part, PartReader};
use crate::ids::{Epoch, Lsn, PageNo, ShardId};
use crate::layout::{MAX_SHARDS, ShardLayout};
use crate::record::Record;
use crate::varint::Input;

/// The version of the page filter format. It is the only version so far.
pub const FILTER_VERSION: u8 = 1;
/// The maximum size of an encoded filter.
pub const MAX_FILTER_BYTES: usize = FILTER_HEADER_BYTES + MAX_SHARDS as usize / 8;
/// The maximum size of a batch part that a filter accepts. A part lies within one append, and appends are shorter than
/// this.
const MAX_PART_BYTES: usize = 128 << 20;

const FILTER_HEADER_BYTES: usize = 9;
const WORDS: usize = MAX_SHARDS as usize / 64;

/// A filter that selects the pages of some shards of a layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageFilter {
    layout: ShardLayout,
    wanted: [u64; WORDS],
}

/// An error in decoding a page filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The filter was encoded by a newer release.
    #[error("the request to stream WAL has unknown filter version {0}")]
    Version(u8),
    /// The bytes are not a valid page filter.
    #[error("the request to stream WAL has a malformed filter: {0}")]
    Malformed(&'static str),
}

impl PageFilter {
    /// Creates a filter that selects the pages of `shards`, which must belong to `layout`.
    pub fn new(layout: ShardLayout, shards: impl IntoIterator<Item = ShardId>) -> PageFilter {
        let mut wanted = [0; WORDS];
        for shard in shards {
            assert!(shard.0 < u64::from(layout.shards()), "shard {shard} of {} shards", layout.shards());
            wanted[shard.0 as usize / 64] |= 1 << (shard.0 % 64);
        }
        PageFilter { layout, wanted }
    }

    /// Whether records of a page are wanted.
    pub fn wants(&self, page: PageNo) -> bool {
        let shard = self.layout.shard_of(page).0;
        self.wanted[shard as usize / 64] & 1 << (shard % 64) != 0
    }

    /// Serializes the filter.
    pub fn encode(&self) -> Bytes {
        let mut bytes = vec![FILTER_VERSION];
        bytes.extend_from_slice(&self.layout.stripe_pages().to_le_bytes());
        bytes.extend_from_slice(&self.layout.shards().to_le_bytes());
        let words = self.wanted.iter().flat_map(|word| word.to_le_bytes());
        bytes.extend(words.take(self.layout.shards().div_ceil(8) as usize));
        bytes.into()
    }

    /// Deserializes a filter.
    pub fn decode(bytes: &[u8]) -> Result<PageFilter, FilterError> {
        let malformed = FilterError::Malformed;
        let mut input = Input::new(bytes);
        let version = input.byte().map_err(|_| malformed("empty"))?;
        if version != FILTER_VERSION {
            return Err(FilterError::Version(version));
        }
        let mut number = || input.u32().map_err(|_| malformed("ends early"));
        let stripe_pages = number()?;
        let shards = number()?;
        let layout = ShardLayout::new(shards, stripe_pages).ok_or(malformed("invalid shard layout"))?;
        let bits = input.rest();
        if bits.len() != shards.div_ceil(8) as usize {
            return Err(malformed("bitmap length does not match the shard count"));
        }
        let mut words = [0; WORDS * 8];
        words[..bits.len()].copy_from_slice(bits);
        let (words, _) = words.as_chunks();
        let wanted = std::array::from_fn(|number| u64::from_le_bytes(words[number]));
        let filter = PageFilter { layout, wanted };
        let surplus = (shards..MAX_SHARDS).any(|shard| filter.wanted[shard as usize / 64] & 1 << (shard % 64) != 0);
        if surplus { Err(malformed("selects shards outside the layout")) } else { Ok(filter) }
    }
}

/// A filter that reduces a branch's log, chunk by chunk, to the records of selected pages. It buffers less than one
/// batch part between calls. Each part is verified before it is filtered, so that corrupt data never gets a new, valid
/// checksum.
#[derive(Debug)]
pub struct BatchFilter {
    filter: PageFilter,
    parts: PartReader,
}

impl BatchFilter {
    /// Creates a filter that starts at `from_lsn`, which must be the start of a batch part.
    pub fn new(filter: PageFilter, from_lsn: Lsn) -> BatchFilter {
        BatchFilter { filter, parts: PartReader::new(from_lsn) }
    }

    /// Filters the next chunk and returns the batch parts that are complete, or `None` if no new part is complete.
    /// Chunks may overlap, but must not leave a gap. Must not be called again after an error.
    pub fn feed(&mut self, start_lsn: Lsn, epoch: Epoch, bytes: Bytes) -> Result<Option<FilteredLog>, BatchError> {
        if !self.parts.feed(start_lsn, epoch, bytes)? {
            return Ok(None);
        }
        let mut encoder = FilteredEncoder::new(self.parts.lsn(), self.parts.pending_bytes() / 2 + 64);
        let mut kept = Vec::new();
        loop {
            let at = self.parts.lsn();
            let Some(Part { length, flags, commit_time_us, payload, .. }) = self.parts.next(0)? else { break };
            let records = self.keep(at, &payload, &mut kept)?;
            encoder.push(length, flags, commit_time_us, records, &kept);
        }
        if self.parts.pending_bytes() > MAX_PART_BYTES {
            return Err(BatchError::TooLong { at: self.parts.lsn() });
        }
        Ok(encoder.finish(epoch))
    }

    /// Copies the selected records of the batch part at `at` into `kept`, and returns their number.
    fn keep(&self, at: Lsn, payload: &[u8], kept: &mut Vec<u8>) -> Result<u32, BatchError> {
        kept.clear();
        let mut input = Input::new(payload);
        let mut records = 0;
        while !input.is_empty() {
            let before = input.rest();
            let page = Record::pass(&mut input)
                .map_err(|_| BatchError::Damaged { at, reason: "cannot decode a WAL record" })?;
            if self.filter.wants(page) {
                kept.extend_from_slice(&before[..before.len() - input.rest().len()]);
                records += 1;
            }
        }
        Ok(records)
    }
}

const _: () = assert!(MAX_SHARDS.is_multiple_of(64));
