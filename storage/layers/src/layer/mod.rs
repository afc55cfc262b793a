//! Layers: immutable files of page history on the object store.
//!
//! ```text
//! delta layer   every record with start < LSN ≤ end of the pages first..=last     sorted by (page, LSN), stable
//! image layer   every page that exists at LSN `end` among the pages first..=last  sorted by page
//! time layer    the time of every commit with start < LSN ≤ end                   sorted by time and LSN alike
//! ```
//!
//! All are files of compressed blocks ([`mod@format`]). A *run* is a set of layers of the same kind and LSN range whose
//! page ranges do not overlap; it is what one flush or one compaction writes. An image run covers a range of pages
//! without a gap, so that a page of the range that it does not hold did not exist, unless it lies in a [`Hole`].

pub mod format;

mod block;
mod block_stream;
mod cache;
mod compressor;
mod disk_cache;
mod disk_records;
mod format_error;
mod hole;
mod index_parts;
mod page_entries;
mod page_filters;
mod past_caches;
mod reader;
mod recovery;
mod scan;
mod single_flight;
mod spare_buffers;
mod times;
mod writer;
mod xor;

#[cfg(test)]
mod block_tests;
#[cfg(test)]
mod bulk_tests;
#[cfg(test)]
mod cold_tests;
#[cfg(test)]
mod page_filter_tests;
#[cfg(test)]
mod tests;

use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, LayerName, Lsn, PageNo, ShardId};
pub use cache::LayerCache;
pub use disk_cache::{Claim, DiskCache};
pub use disk_records::DiskRecords;
pub use format_error::FormatError;
pub use hole::Hole;
pub use page_entries::{PIECE_BYTES, PageEntries, PageEntriesBuffer};
pub use reader::{LayerReader, Wanted};
pub use recovery::{Inspection, Recovery};
pub use scan::LayerScan;
pub use writer::{RunSettings, RunWriter};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LayerKind {
    /// Records of pages in an LSN range.
    Delta,
    /// Whole pages at one LSN.
    Image,
    /// Commit times in an LSN range. An entry has a time in place of a page number, and no bytes. It holds no pages.
    Times,
}

/// The unique identifier of a layer: its branch, shard and name.
pub type LayerId = (BranchId, ShardId, LayerName);

/// The level of a delta layer of pages that were new when it was flushed. Such layers do not overlap, so they are never merged.
pub const APPENDED_LEVEL: u8 = u8::MAX;
/// The level of a delta layer with one record for each page, which holds the whole page. It replaces the expired records of a branch.
pub const COLLAPSED_LEVEL: u8 = u8::MAX - 1;
/// The level of an image from before a split, which also holds pages of other shards.
pub const UNSPLIT_LEVEL: u8 = 0;

/// A layer as its manifest lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayerDescriptor {
    /// The branch that wrote the layer: the manifest's own branch or an ancestor.
    pub branch: BranchId,
    /// The shard that wrote the layer: the manifest's own shard, or a shard from which it was split.
    pub shard: ShardId,
    /// The layer's name. Together with the branch and the shard, it determines the object key.
    pub name: LayerName,
    /// The kind of the layer's entries. For [`LayerKind::Times`], the page range holds the first and last commit time.
    pub kind: LayerKind,
    /// The compaction level: 0 for a flushed layer, and higher for the output of compaction. [`APPENDED_LEVEL`],
    /// [`COLLAPSED_LEVEL`] and [`UNSPLIT_LEVEL`] have special meanings.
    pub level: u8,
    /// The first page of the layer's range.
    pub first_page: PageNo,
    /// The last page of the layer's range, inclusive.
    pub last_page: PageNo,
    /// The exclusive lower bound of the records' LSNs. For an image layer it equals `end_lsn`.
    pub start_lsn: Lsn,
    /// The inclusive upper bound of the records' LSNs. An image layer holds its pages as of this LSN.
    pub end_lsn: Lsn,
    /// The LSN up to which records are visible. Later records belong to the ancestor's history after the branch point.
    /// It equals `end_lsn` unless the layer is inherited.
    pub visible_lsn: Lsn,
    /// The size of the layer's object.
    pub size_bytes: u64,
    /// The number of records or pages in the layer.
    pub entries: u64,
}

/// Returns whether layers of this kind and level end a block after each page. The records of a page in any other layer are few and
/// short, and compress only together with those of other pages.
fn has_block_for_each_page(kind: LayerKind, level: u8) -> bool {
    kind == LayerKind::Image || level == APPENDED_LEVEL
}

impl LayerDescriptor {
    /// Returns whether the layer's page range overlaps the given range.
    pub fn overlaps(&self, first_page: PageNo, last_page: PageNo) -> bool {
        self.first_page <= last_page && first_page <= self.last_page
    }

    /// Returns whether a page lies in the layer's range.
    pub fn covers(&self, page: PageNo) -> bool {
        self.first_page <= page && page <= self.last_page
    }

    pub fn id(&self) -> LayerId {
        (self.branch, self.shard, self.name)
    }

    /// Returns the layer's object key.
    pub fn key(&self) -> String {
        layer_key(&shard_prefix(self.branch, self.shard), self.name)
    }
}

/// One record (delta) or page (image), with its bytes borrowed from a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayerEntry {
    pub page: PageNo,
    /// The end LSN of the record's batch or, in an image layer, the page LSN.
    pub lsn: Lsn,
    /// The record or page.
    pub bytes: bytes::Bytes,
}

/// A layer cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LayerError {
    /// The object store failed.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// The bytes are not what was written: XX001.
    #[error("data file (layer) {name} is damaged: {reason}")]
    Damaged { name: LayerName, reason: String },
    /// The layer was written by a newer release.
    #[error("data file (layer) {name} has format version {version}; this program reads {known}")]
    Version { name: LayerName, version: u8, known: u8 },
}

impl LayerError {
    /// Whether the object is damaged or missing, so that only another copy can help.
    pub fn is_damage(&self) -> bool {
        matches!(self, LayerError::Damaged { .. } | LayerError::Object(ObjectError::NotFound { .. }))
    }
}

/// Prefix of everything that belongs to a shard.
pub fn shard_prefix(branch: BranchId, shard: ShardId) -> String {
    format!("branches/{branch}/shards/{shard}")
}

/// Object key of a layer.
pub fn layer_key(shard_prefix: &str, name: LayerName) -> String {
    format!("{shard_prefix}/layers/{name}")
}
