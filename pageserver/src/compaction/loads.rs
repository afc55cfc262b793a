//! How many bytes of records lie above the image of each part of the page space.
//!
//! A bulk load logs whole pages, and a flush puts them into a delta layer of their own. An image of such a *loaded layer* would hold
//! the same bytes again, and would make no read faster. The layer therefore counts as the image of its pages. It is rewritten only when
//! later records outweigh it, when it leaves the retention window, or when there are too many such layers. The contents of pages that
//! have been freed by then are never written again.

use alluvium_storage::layer::{APPENDED_LEVEL, LayerDescriptor, LayerError, LayerReader};

use super::CompactionSettings;
use super::plan::TileLoad;
use super::tiling::Tile;
use crate::layer_map::LayerMap;

/// The average number of records for each page number up to which a layer of new pages counts as loaded. Pages that were filled row by
/// row have more records, and an image saves their replay.
const LOADED_RECORDS_PER_PAGE: u64 = 4;

fn is_loaded(layer: &LayerDescriptor) -> bool {
    let pages = (layer.last_page.0 - layer.first_page.0).saturating_add(1);
    layer.level == APPENDED_LEVEL && layer.entries <= pages.saturating_mul(LOADED_RECORDS_PER_PAGE)
}

/// Returns the amount of delta records above the image of each tile, in page order. Reads the indexes of the live
/// layers that span several tiles. Each loaded layer begins a tile, so that it is not rewritten for the sake of other pages.
pub async fn tile_loads(
    reader: &LayerReader,
    map: &LayerMap,
    settings: &CompactionSettings,
) -> Result<Vec<TileLoad>, LayerError> {
    let loaded = || map.live_runs().iter().flat_map(|run| &run.layers).filter(|layer| is_loaded(layer));
    let mut tiling = map.tiling().clone();
    loaded().for_each(|layer| tiling.split_before(layer));
    let mut surplus = loaded().count().saturating_sub(settings.max_loaded_layers);
    let empty =
        |tile: &Tile| TileLoad { tile: tile.clone(), record_bytes: 0, runs: 0, loaded_bytes: 0, is_overdue: false };
    let mut loads: Vec<TileLoad> = tiling.tiles().iter().map(empty).collect();
    for run in map.live_runs() {
        // The last tile that counts this run already.
        let mut counted = None;
        for layer in &run.layers {
            // The oldest runs come first.
            let is_surplus = is_loaded(layer) && surplus > 0;
            surplus -= usize::from(is_surplus);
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
                if is_loaded(layer) && !is_surplus {
                    load.loaded_bytes += bytes;
                    continue;
                }
                load.is_overdue |= is_surplus;
                load.record_bytes += bytes;
                load.runs += usize::from(counted.replace(position) != Some(position));
            }
        }
    }
    Ok(loads)
}
