//! [`PageFilters`]: summaries of the pages in blocks of delta layers, which let a read skip the layers that lack its page.
//!
//! The index has only the first and the last page of each block. In a small run of a large shard, most pages between the two
//! have no record. A read that has decoded a block in vain leaves a filter of about one byte for each page of that block.
//! Filters exist only in memory, so they also serve the layers of other servers and of earlier releases.

use std::sync::Arc;

use alluvium_storage::PageNo;
use moka::sync::Cache;

use super::block::Block;
use super::format::BlockHandle;
use super::{LayerDescriptor, LayerId, LayerKind};

/// The size of a filter for each page that its block has. About one absent page in twelve passes it.
const BITS_PER_PAGE: u64 = 12;
/// Bytes of bookkeeping that a filter is charged with.
const OVERHEAD_BYTES: usize = 160;

/// A bitmap of a block's range of pages. A range with more pages than the bitmap has bits wraps around.
#[derive(Clone, Debug)]
struct Filter(Arc<[u8]>);

impl Filter {
    /// Returns the filter of a block, or `None` if an entry is malformed.
    fn of(handle: &BlockHandle, block: &Block) -> Option<Filter> {
        let mut pages = Vec::new();
        let mut entries = block.entries();
        while let Some(entry) = entries.next_span() {
            pages.push(entry.ok()?.0);
        }
        pages.dedup();
        let bits = (handle.last_page.0 - handle.first_page.0).min(pages.len() as u64 * BITS_PER_PAGE);
        // An odd length spreads pages whose distances are powers of two.
        let mut bitmap = vec![0; (bits as usize / 8 + 1) | 1];
        for page in pages {
            let (byte, mask) = place(page, bitmap.len());
            bitmap[byte] |= mask;
        }
        Some(Filter(bitmap.into()))
    }

    fn may_have(&self, page: PageNo) -> bool {
        let (byte, mask) = place(page, self.0.len());
        self.0[byte] & mask != 0
    }
}

/// Returns the byte and the mask of a page's bit in a bitmap of `bytes`.
fn place(page: PageNo, bytes: usize) -> (usize, u8) {
    ((page.0 / 8 % bytes as u64) as usize, 1 << (page.0 % 8))
}

/// Returns whether the index leaves open if a block has a page. No other block can have that page then.
fn is_in_doubt(layer: &LayerDescriptor, handle: &BlockHandle, page: PageNo) -> bool {
    layer.kind == LayerKind::Delta && handle.first_page < page && page < handle.last_page
}

/// A bounded cache of filters, by layer and offset of the block. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct PageFilters(Cache<(LayerId, u64), Filter>);

impl PageFilters {
    pub fn new(bytes: u64) -> PageFilters {
        let weigh = |_: &_, filter: &Filter| u32::try_from(filter.0.len() + OVERHEAD_BYTES).unwrap_or(u32::MAX);
        PageFilters(Cache::builder().max_capacity(bytes).weigher(weigh).build())
    }

    /// Returns whether a block is known to have no entry of a page.
    pub fn excludes(&self, layer: &LayerDescriptor, handle: &BlockHandle, page: PageNo) -> bool {
        is_in_doubt(layer, handle, page)
            && self.0.get(&(layer.id(), handle.offset)).is_some_and(|filter| !filter.may_have(page))
    }

    /// Keeps the filter of a block in which a read has found nothing for `page`.
    pub fn learn(&self, layer: &LayerDescriptor, handle: &BlockHandle, block: &Block, page: PageNo) {
        let key = (layer.id(), handle.offset);
        if is_in_doubt(layer, handle, page)
            && !self.0.contains_key(&key)
            && let Some(filter) = Filter::of(handle, block)
        {
            self.0.insert(key, filter);
        }
    }
}
