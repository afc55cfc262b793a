//! [`FormatError`]: the ways in which the bytes of a layer can violate its format.

use alluvium_storage::{Lsn, PageNo};
use lz4_flex::block::DecompressError;

/// Damage that was found while a block or the index of a layer was decoded.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// A block is shorter than its header.
    #[error("data block {number} is truncated: it has {length} bytes")]
    TruncatedBlock { number: u32, length: usize },
    /// A block was altered, or belongs to another place.
    #[error("data block {number} fails its checksum")]
    BlockChecksum { number: u32 },
    /// The header of a block states a size above the limit.
    #[error("data block {number} has invalid uncompressed size {raw_bytes}")]
    OversizedBlock { number: u32, raw_bytes: usize },
    /// A block of short entries is malformed.
    #[error("cannot decode the entries of data block {number}")]
    ShortEntries { number: u32 },
    /// A block is not valid LZ4 data.
    #[error("cannot decompress data block {number}: {cause}")]
    Decompression { number: u32, cause: DecompressError },
    /// A block does not have the size that its header states.
    #[error("data block {number} decompresses to {length} bytes, not {raw_bytes}")]
    BlockLength { number: u32, length: usize, raw_bytes: usize },
    /// An entry extends past the end of its block.
    #[error("the data file entry after page {page} at LSN {lsn} is truncated")]
    TruncatedEntry { page: PageNo, lsn: Lsn },
    /// The index does not match the checksum in the footer.
    #[error("the file's block index fails its checksum")]
    IndexChecksum,
    /// The page ranges in the index do not ascend within the range of the layer.
    #[error("corrupt data file: block {number} (pages {first_page} to {last_page}) is out of order")]
    BlockOrder { number: u32, first_page: PageNo, last_page: PageNo },
    /// The sizes of the blocks do not add up to the offset of the index.
    #[error("corrupt data file: its data ends at offset {offset}, but its block index begins at {index_offset}")]
    IndexOffset { offset: u64, index_offset: u64 },
}
