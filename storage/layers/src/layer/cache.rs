//! Bounded caches of decoded blocks and of layers' indexes, shared by all layers of a page server.

use std::sync::Arc;

use moka::sync::Cache;

use super::block::Block;
use super::format::LayerIndex;
use super::index_parts::{Outline, PART_BLOCKS};
use super::page_filters::PageFilters;
use super::single_flight::SingleFlight;
use super::spare_buffers::SpareBuffers;
use super::{LayerError, LayerId};

/// A cache of layer blocks and layer indexes, with a separate size limit for each. Any entry may be evicted at any
/// time.
#[derive(Clone, Debug)]
pub struct LayerCache {
    /// The summaries of blocks. They take up to a quarter of the limit for blocks, in addition to it.
    pub(super) filters: PageFilters,
    blocks: Cache<(LayerId, u32), Arc<Block>>,
    /// The memory of evicted blocks.
    pub(super) spares: Arc<SpareBuffers>,
    indexes: Cache<LayerId, Arc<LayerIndex>>,
    /// The outlines of the indexes that have more than one part.
    outlines: Cache<LayerId, Arc<Outline>>,
    /// Single parts of indexes, by their numbers.
    parts: Cache<(LayerId, usize), Arc<LayerIndex>>,
    /// The indexes that are being fetched.
    pub(super) index_reads: Arc<SingleFlight<LayerId, Result<Arc<LayerIndex>, LayerError>>>,
}

/// Bytes of bookkeeping that an entry is charged with.
const ENTRY_OVERHEAD_BYTES: usize = 128;

fn weigh(bytes: usize) -> u32 {
    u32::try_from(bytes + ENTRY_OVERHEAD_BYTES).unwrap_or(u32::MAX)
}

fn weigh_index(index: &LayerIndex) -> u32 {
    weigh(size_of_val(&index.blocks[..]) + size_of_val(&index.holes[..]))
}

impl LayerCache {
    /// Creates a cache with the given size limits for blocks and for indexes. Whole indexes get half of the latter, outlines
    /// three eighths, and parts the rest.
    pub fn new(block_bytes: u64, index_bytes: u64) -> LayerCache {
        LayerCache {
            filters: PageFilters::new(block_bytes / 4),
            blocks: Cache::builder()
                .max_capacity(block_bytes)
                .weigher(|_, block: &Arc<Block>| weigh(block.memory_bytes()))
                .build(),
            spares: Arc::new(SpareBuffers::new(block_bytes)),
            indexes: Cache::builder()
                .max_capacity(index_bytes / 2)
                .weigher(|_, index: &Arc<LayerIndex>| weigh_index(index))
                .build(),
            outlines: Cache::builder()
                .max_capacity(index_bytes / 8 * 3)
                .weigher(|_, outline: &Arc<Outline>| weigh(outline.memory_bytes()))
                .build(),
            parts: Cache::builder()
                .max_capacity(index_bytes / 8)
                .weigher(|_, part: &Arc<LayerIndex>| weigh_index(part))
                .build(),
            index_reads: Arc::default(),
        }
    }

    pub(super) fn block(&self, layer: LayerId, number: u32) -> Option<Arc<Block>> {
        self.blocks.get(&(layer, number))
    }

    pub(super) fn keep_block(&self, layer: LayerId, number: u32, block: Arc<Block>) {
        self.blocks.insert((layer, number), block);
    }

    pub(super) fn index(&self, layer: LayerId) -> Option<Arc<LayerIndex>> {
        self.indexes.get(&layer)
    }

    /// Whether a whole index is in memory. The question does not count as a use of it.
    pub(super) fn has_index(&self, layer: LayerId) -> bool {
        self.indexes.contains_key(&layer)
    }

    /// Caches a whole index, and its outline for the time after its eviction.
    pub(super) fn keep_index(&self, layer: LayerId, index: Arc<LayerIndex>) {
        if let Some(outline) = (index.blocks.len() > PART_BLOCKS).then(|| Outline::of(&index)).flatten() {
            self.outlines.insert(layer, Arc::new(outline));
        }
        self.indexes.insert(layer, index);
    }

    pub(super) fn outline(&self, layer: LayerId) -> Option<Arc<Outline>> {
        self.outlines.get(&layer)
    }

    pub(super) fn part(&self, layer: LayerId, number: usize) -> Option<Arc<LayerIndex>> {
        self.parts.get(&(layer, number))
    }

    pub(super) fn keep_part(&self, layer: LayerId, number: usize, part: Arc<LayerIndex>) {
        self.parts.insert((layer, number), part);
    }

    /// Applies the pending evictions, which otherwise happen at some later use.
    #[cfg(test)]
    pub(super) fn settle(&self) {
        self.indexes.run_pending_tasks();
        self.outlines.run_pending_tasks();
        self.parts.run_pending_tasks();
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::page::PAGE_SIZE_BYTES;
    use alluvium_storage::{BranchId, Generation, LayerName, PageNo, ShardId};

    use super::super::format::BlockHandle;
    use super::*;

    #[test]
    fn the_outlines_of_a_terabyte_fit_into_the_smallest_usual_page_server() {
        const LAYER_BYTES: u64 = 64 << 20;
        let stored_bytes = PAGE_SIZE_BYTES as u32;
        let block = |number: u32| {
            let page = PageNo(number.into());
            BlockHandle {
                first_page: page,
                last_page: page,
                offset: u64::from(number * stored_bytes),
                stored_bytes,
                number,
            }
        };
        let index =
            LayerIndex { blocks: (0..LAYER_BYTES as u32 / stored_bytes).map(block).collect(), holes: Vec::new() };
        let outline = Arc::new(Outline::of(&index).unwrap());
        // A page server with 512 MiB gives an eighth of them to indexes.
        let cache = LayerCache::new(0, 64 << 20);
        let name = |sequence| (BranchId(1), ShardId(0), LayerName { generation: Generation(1), sequence });
        let layers = || (0..(1 << 40) / LAYER_BYTES).map(name);
        layers().for_each(|layer| cache.outlines.insert(layer, outline.clone()));
        cache.settle();
        assert!(layers().all(|layer| cache.outline(layer).is_some()));
    }
}
