//! How many bytes of records lie above the image of each part of the page space.

use alluvium_storage::layer::{LayerError, LayerReader};

use super::plan::TileLoad;
use super::tiling::Tile;
use crate::layer_map::LayerMap;

/// Returns the amount of delta records above the image of each tile, in page order. Reads the indexes of the live
/// layers that span several tiles.
pub async fn tile_loads(reader: &LayerReader, map: &LayerMap) -> Result<Vec<TileLoad>, LayerError> {
    let tiling = map.tiling();
    let empty = |tile: &Tile| TileLoad { tile: tile.clone(), record_bytes: 0, runs: 0 };
    let mut loads: Vec<TileLoad> = tiling.tiles().iter().map(empty).collect();
    for run in map.live_runs() {
        // The last tile that counts this run already.
        let mut counted = None;
        for layer in &run.layers {
            let first = tiling.position(layer.first_page);
            let last = tiling.position(layer.last_page);
            let index = if first == last { None } else { Some(reader.with_missing_as_lost().index(layer).await?) };
            for (position, load) in (first..).zip(&mut loads[first..=last]).filter(|(_, load)| load.tile.needs(layer)) {
                load.record_bytes += index.as_ref().map_or(layer.size_bytes, |index| {
                    // A block of several tiles counts for the one of its first page.
                    let from = index.blocks.partition_point(|block| block.first_page < load.tile.first_page);
                    let to = index.blocks.partition_point(|block| block.first_page <= load.tile.last_page);
                    index.blocks[from..to].iter().map(|block| u64::from(block.stored_bytes)).sum()
                });
                load.runs += usize::from(counted.replace(position) != Some(position));
            }
        }
    }
    Ok(loads)
}
