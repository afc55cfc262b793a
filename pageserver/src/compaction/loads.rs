//! How many bytes of records lie above the image of each part of the page space.
//!
//! A bulk load logs whole pages, and a flush puts them into a delta layer of their own. An image of such a *loaded layer* would hold
//! the same bytes again, and would make no read faster. The layer therefore counts as the image of its pages. It is rewritten only when
//! later records outweigh it, or once when it leaves the retention window. The contents of pages that have been freed by then are never
//! written again.

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerError, LayerReader};
use alluvium_storage::{Lsn, PageNo};

use super::base::is_settled;
use super::plan::TileLoad;
use super::tiling::Tile;
use crate::layer_map::LayerMap;

/// The average number of records for each own page number up to which a layer of new pages counts as loaded. Pages that were filled row by
/// row have more records, and an image saves their replay.
const LOADED_RECORDS_PER_PAGE: u64 = 4;

/// Counts the page numbers in a layer's range that belong to the shard, but no more than the layer has records.
fn own_pages(map: &LayerMap, layer: &LayerDescriptor) -> u64 {
    let (shard, layout) = map.holds();
    let stripe_pages = u64::from(layout.stripe_pages());
    let mut pages = 0;
    for stripe in layer.first_page.0 / stripe_pages..=layer.last_page.0 / stripe_pages {
        let first = stripe * stripe_pages;
        if layout.shard_of(PageNo(first)) == shard {
            pages += first.saturating_add(stripe_pages - 1).min(layer.last_page.0) - first.max(layer.first_page.0) + 1;
        }
        if pages >= layer.entries {
            return layer.entries;
        }
    }
    pages
}

fn is_loaded(map: &LayerMap, layer: &LayerDescriptor) -> bool {
    layer.level == APPENDED_LEVEL && layer.entries <= own_pages(map, layer).saturating_mul(LOADED_RECORDS_PER_PAGE)
}

/// Estimates the stored size of the shard's own pages in loaded layers. Each page counts as one record of its layer, so a layer from
/// before a split is divided among the shards that read it.
pub(crate) fn loaded_bytes(map: &LayerMap) -> u64 {
    let layers = map.live_runs().iter().flat_map(|run| &run.layers).filter(|layer| is_loaded(map, layer));
    layers.map(|layer| layer.size_bytes / layer.entries.max(1) * own_pages(map, layer)).sum()
}

/// Returns the amount of delta records above the image of each tile, in page order. Reads the indexes of the live
/// layers that span several tiles. Each loaded layer begins a tile, so that it is not rewritten for the sake of other pages.
/// The records up to `branch_point` count as loaded pages, so that a branch makes images only for its own changes.
pub async fn tile_loads(reader: &LayerReader, map: &LayerMap, branch_point: Lsn) -> Result<Vec<TileLoad>, LayerError> {
    let loaded = || map.live_runs().iter().flat_map(|run| &run.layers).filter(|layer| is_loaded(map, layer));
    let mut tiling = map.tiling().clone();
    loaded().for_each(|layer| tiling.split_before(layer));
    let empty = |tile: &Tile| TileLoad { tile: tile.clone(), record_bytes: 0, runs: 0, loaded_bytes: 0 };
    let mut loads: Vec<TileLoad> = tiling.tiles().iter().map(empty).collect();
    for run in map.live_runs() {
        // The last tile that counts this run already.
        let mut counted = None;
        for layer in &run.layers {
            let is_loaded = is_loaded(map, layer) || is_settled(run, branch_point);
            let first = tiling.position(layer.first_page);
            let last = tiling.position(layer.last_page);
            let index = if first == last { None } else { Some(reader.with_missing_as_lost().index(layer).await?) };
            for (position, load) in (first..).zip(&mut loads[first..=last]).filter(|(_, load)| load.tile.needs(layer)) {
                let bytes = index.as_ref().map_or(layer.size_bytes, |index| {
                    // A block of several tiles counts for the one of its first page.
                    let from = index.blocks.partition_point(|block| block.first_page < load.tile.first_page);
                    let to = index.blocks.partition_point(|block| block.first_page <= load.tile.last_page);
                    index.blocks[from..to].iter().map(|block| u64::from(block.stored_bytes)).sum()
                });
                if is_loaded {
                    load.loaded_bytes += bytes;
                    continue;
                }
                load.record_bytes += bytes;
                load.runs += usize::from(counted.replace(position) != Some(position));
            }
        }
    }
    Ok(loads)
}
