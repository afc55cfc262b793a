//! Point reads of a layer whose index is not in memory.
//!
//! An index takes 32 bytes of memory for each block, so those of a large database do not fit. Its *outline* takes 24 bytes for each
//! [`PART_BLOCKS`] blocks, and stays when the index is evicted. A read then fetches and decodes only the part of the stored index that
//! lists its page. Outlines exist only in memory.

use std::ops::Range;
use std::sync::Arc;

use alluvium_storage::PageNo;
use futures::{StreamExt, TryStreamExt};

use super::format::{self, BlockHandle, INDEX_ENTRY_BYTES, LayerIndex};
use super::{LayerDescriptor, LayerError, LayerReader, Wanted};

/// The number of blocks in a part of an index. Their entries fill about one frame of the disk cache.
pub(super) const PART_BLOCKS: usize = 200;
/// The maximum number of parts that one read fetches concurrently.
const PARTS_AT_ONCE: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Part {
    /// The last page of the part's last block.
    last_page: PageNo,
    /// The offset of the part's first block in the layer.
    offset: u64,
    /// The CRC-32 of the part's stored entries.
    crc: u32,
    /// Whether the entries of `last_page` go on in the next part.
    continues: bool,
}

/// The directory of the parts of an index.
#[derive(Debug)]
pub(super) struct Outline {
    parts: Vec<Part>,
    blocks: usize,
    /// The offset of the stored index in the layer.
    index_offset: u64,
}

impl Outline {
    /// Returns the outline of a whole index. An index with holes has none, because every read must report them.
    pub fn of(index: &LayerIndex) -> Option<Outline> {
        let index_offset = index.blocks.last().filter(|_| index.holes.is_empty())?.range().end;
        let part = |(number, blocks): (usize, &[BlockHandle])| {
            let last_page = blocks[blocks.len() - 1].last_page;
            let next = index.blocks.get((number + 1) * PART_BLOCKS);
            let continues = next.is_some_and(|next| next.first_page == last_page);
            Part {
                last_page,
                offset: blocks[0].offset,
                crc: crc32fast::hash(&format::encode_handles(blocks)),
                continues,
            }
        };
        let parts = index.blocks.chunks(PART_BLOCKS).enumerate().map(part).collect();
        Some(Outline { parts, blocks: index.blocks.len(), index_offset })
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Outline>() + size_of_val(&self.parts[..])
    }

    /// Returns the numbers of the parts that may list blocks of a page.
    fn parts_of(&self, page: PageNo) -> Range<usize> {
        let first = self.parts.partition_point(|part| part.last_page < page);
        let continued = self.parts[first..].iter().take_while(|part| part.last_page == page && part.continues).count();
        first..self.parts.len().min(first + continued + 1)
    }
}

impl LayerReader {
    /// Returns an index that lists at least the blocks of the wanted pages, which must ascend, and all holes.
    pub(super) async fn index_of_pages(
        &self,
        layer: &LayerDescriptor,
        wanted: &[Wanted],
    ) -> Result<Arc<LayerIndex>, LayerError> {
        let outline = if self.cache.has_index(layer.id()) { None } else { self.cache.outline(layer.id()) };
        let Some(outline) = outline else { return self.index(layer).await };
        match Box::pin(self.parts(layer, &outline, wanted)).await {
            // The whole index has a second copy, and its reader knows how to recover.
            Err(error) if error.is_damage() => self.index(layer).await,
            index => index,
        }
    }

    async fn parts(
        &self,
        layer: &LayerDescriptor,
        outline: &Outline,
        wanted: &[Wanted],
    ) -> Result<Arc<LayerIndex>, LayerError> {
        let mut numbers: Vec<usize> = wanted.iter().flat_map(|(page, _)| outline.parts_of(*page)).collect();
        numbers.sort_unstable();
        numbers.dedup();
        if let [number] = numbers[..] {
            return self.part(layer, outline, number).await;
        }
        let reads: Vec<_> = numbers.into_iter().map(|number| self.part(layer, outline, number)).collect();
        let parts: Vec<_> = futures::stream::iter(reads).buffered(PARTS_AT_ONCE).try_collect().await?;
        let blocks = parts.iter().flat_map(|part| &part.blocks).copied().collect();
        Ok(Arc::new(LayerIndex { blocks, holes: Vec::new() }))
    }

    async fn part(
        &self,
        layer: &LayerDescriptor,
        outline: &Outline,
        number: usize,
    ) -> Result<Arc<LayerIndex>, LayerError> {
        if let Some(part) = self.cache.part(layer.id(), number) {
            return Ok(part);
        }
        let first = number * PART_BLOCKS;
        let entry_at = |block: usize| outline.index_offset + (block.min(outline.blocks) * INDEX_ENTRY_BYTES) as u64;
        let Part { offset, crc, .. } = outline.parts[number];
        let decode = |stored: &bytes::Bytes| match crc32fast::hash(stored) == crc {
            true => Ok(format::decode_handles(stored, first as u32, offset)),
            false => Err(self.damaged(layer, "its index fails its checksum")),
        };
        let blocks = self.fetch_decoded(layer, entry_at(first)..entry_at(first + PART_BLOCKS), decode).await?;
        let part = Arc::new(LayerIndex { blocks, holes: Vec::new() });
        self.cache.keep_part(layer.id(), number, part.clone());
        Ok(part)
    }
}
