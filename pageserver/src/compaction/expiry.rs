//! Expiry: the rewrites that remove all history below a *cutoff* from the layers.
//!
//! Garbage collection drops whole layers, and only those that newer images happen to cover. So it keeps a dropped table, or the old
//! versions of a page that is seldom written, for an unbounded time. A pass of the expiry bounds that time:
//!
//! 1. The horizon advances to the cutoff.
//! 2. Each tile with records at or below the cutoff gets an image there. Tiles without such records are not read.
//! 3. Delta layers that begin below the cutoff are dropped, or rewritten without those records.
//!
//! The cutoff follows the retention window in steps, and is a function of the clock alone. So a pass that a restart or a move has
//! interrupted goes on without any stored state.
//!
//! A few changes all over a large table make each pass rewrite the whole table. Steps 2 and 3 of such a pass are postponed until
//! they remove enough, or until the oldest history is a whole window late.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerError, LayerKind, LayerReader, UNSPLIT_LEVEL};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::record::Record;
use alluvium_storage::{Lsn, PageNo};

use super::collapse::has_expired_changes;
use super::plan::{ALL_PAGES, Job, floors, runs_of};
use super::tiling::{Tile, Tiling};
use super::{CompactionSettings, bounded_image_job};

/// The maximum number of tiles (page ranges with one image) in a job. Each tile may add runs of layers, and each run
/// takes memory.
const MAX_JOB_TILES: usize = 64;
/// The fraction (1/n) of the target layer size below which the image layer of a page range counts as small.
const SMALL_TILE: u64 = 8;
/// The most that a large pass may rewrite for each byte that it removes, unless it is overdue.
const MAX_REWRITE_RATIO: u64 = 2;

/// The delta layers that may have records at or below `cutoff`.
pub fn expired_layers(manifest: &Manifest, cutoff: Lsn) -> impl Iterator<Item = &LayerDescriptor> {
    manifest.layers.iter().filter(move |layer| layer.kind == LayerKind::Delta && layer.start_lsn < cutoff)
}

/// Returns whether the image layer of a page range is older than `cutoff` and also holds other pages. These are
/// outdated versions from other ranges, or pages of another shard.
pub(super) fn holds_too_much(tile: &Tile, cutoff: Lsn) -> bool {
    tile.image.as_ref().is_some_and(|image| {
        let is_partly_covered = (image.first_page, image.last_page) != (tile.first_page, tile.last_page);
        image.end_lsn < cutoff && (is_partly_covered || image.level == UNSPLIT_LEVEL)
    })
}

/// Returns whether there is any history up to `cutoff` to remove. A branch that shares its base with its parent gives its branch point.
pub fn has_expired_history(manifest: &Manifest, shared_until: Option<Lsn>, cutoff: Lsn) -> bool {
    if manifest.horizon < cutoff {
        return true;
    }
    if let Some(branch_point) = shared_until {
        return has_expired_changes(manifest, branch_point, cutoff);
    }
    expired_layers(manifest, cutoff).next().is_some()
        || Tiling::new(&manifest.layers, manifest.horizon).tiles().iter().any(|tile| holds_too_much(tile, cutoff))
}

/// Returns, in ascending order, the page ranges that need an image layer at `cutoff`. `cutoff` must not exceed the
/// oldest readable LSN. Expired layers are read unless their ranges are already known to need an image.
pub async fn stale_ranges(
    reader: &LayerReader,
    manifest: &Manifest,
    cutoff: Lsn,
    settings: &CompactionSettings,
) -> Result<Vec<RangeInclusive<PageNo>>, LayerError> {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let tiles = tiling.tiles();
    let mut stale: BTreeSet<usize> = (0..tiles.len()).filter(|at| holds_too_much(&tiles[*at], cutoff)).collect();
    let layers: Vec<_> = expired_layers(manifest, cutoff).collect();
    for layer in layers {
        let up_to = layer.visible_lsn.min(cutoff);
        let is_open = |at: &usize| tiles[*at].lsn() < Some(up_to) && !stale.contains(at);
        let spanned = tiling.position(layer.first_page)..=tiling.position(layer.last_page);
        let open: Vec<_> = spanned.filter(is_open).collect();
        let (Some(first), Some(last)) = (open.first(), open.last()) else { continue };
        let mut scan = reader.scan(layer, tiles[*first].first_page..=tiles[*last].last_page).await?;
        let mut left = open.len();
        while left > 0 {
            scan.advance().await?;
            let Some((page, lsn, _)) = scan.head() else { break };
            let at = tiling.position(page);
            let is_uncovered = lsn <= up_to && tiles[at].lsn() < Some(lsn);
            left -= usize::from(is_uncovered && manifest.layout.shard_of(page) == manifest.shard && stale.insert(at));
        }
        // A hole may hide such records. An image must take it over before the layer is dropped.
        for hole in scan.take_holes().into_iter().filter(|hole| hole.start_lsn < up_to) {
            let spanned = tiling.position(hole.first_page)..=tiling.position(hole.last_page);
            stale.extend(spanned.filter(|at| tiles[*at].lsn() < Some(hole.end_lsn.min(up_to))));
        }
    }
    // Small neighbours are rewritten along, so that the number of images follows their size.
    let is_small = |tile: &Tile| {
        tile.lsn().is_some_and(|lsn| lsn < cutoff) && tile.image_bytes() < settings.layer_target_bytes / SMALL_TILE
    };
    for (at, tile) in tiles.iter().enumerate().skip(1) {
        stale.extend((stale.contains(&(at - 1)) && is_small(tile)).then_some(at));
    }
    for at in (1..tiles.len()).rev() {
        stale.extend((stale.contains(&at) && is_small(&tiles[at - 1])).then_some(at - 1));
    }
    Ok(stale.into_iter().map(|at| tiles[at].first_page..=tiles[at].last_page).collect())
}

/// Returns whether a pass that rewrites the `stale` ranges is small, or removes enough records and freed pages for its size. The
/// expired layers of a large pass are read until that is known.
pub async fn is_worth_a_pass(
    reader: &LayerReader,
    manifest: &Manifest,
    cutoff: Lsn,
    stale: &[RangeInclusive<PageNo>],
    settings: &CompactionSettings,
) -> Result<bool, LayerError> {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let tiles = stale.iter().flat_map(|range| tiling.overlapping(*range.start(), *range.end()));
    // Appended pages are copied into images, not removed.
    let (appended, changes): (Vec<_>, Vec<_>) =
        expired_layers(manifest, cutoff).partition(|layer| layer.level == APPENDED_LEVEL);
    let appended_bytes = appended.iter().filter(|layer| tiling.needs(layer)).map(|layer| layer.size_bytes);
    let rewritten_bytes: u64 = tiles.map(Tile::image_bytes).chain(appended_bytes).sum();
    if rewritten_bytes <= settings.prompt_expiry_bytes {
        return Ok(true);
    }
    let mut removed_bytes = 0;
    for layer in changes {
        let mut scan = reader.scan(layer, ALL_PAGES).await?;
        scan.advance().await?;
        while let Some((_, lsn, record)) = scan.head() {
            if lsn <= cutoff {
                removed_bytes += if Record::bytes_free_page(record) { PAGE_SIZE_BYTES } else { record.len() } as u64;
            }
            scan.advance().await?;
        }
        if removed_bytes >= rewritten_bytes / MAX_REWRITE_RATIO {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The next job that makes images at `cutoff` for ranges of [`stale_ranges`]; none if all their pages have images there or later.
pub fn plan_expiry_images(
    manifest: &Manifest,
    cutoff: Lsn,
    stale: &[RangeInclusive<PageNo>],
    settings: &CompactionSettings,
) -> Option<Job> {
    let is_due = |tile: &&Tile| {
        let next = stale.get(stale.partition_point(|range| *range.end() < tile.first_page));
        tile.lsn() < Some(cutoff) && next.is_some_and(|range| *range.start() <= tile.last_page)
    };
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let mut bytes = 0;
    let has_room = |tile: &&Tile| {
        let is_first = bytes == 0;
        bytes += tile.image_bytes();
        is_first || bytes <= settings.image_job_bytes
    };
    let due = tiling.tiles().iter().skip_while(|tile| !is_due(tile)).take_while(is_due);
    let tiles = due.take(MAX_JOB_TILES).take_while(has_room).cloned().collect();
    bounded_image_job(manifest, tiles, cutoff, settings.image_job_bytes)
}

/// The job that rewrites the first layers of one run without their records at or below `cutoff`, all of which images must
/// cover. Layers for which `is_busy` holds are left out.
pub fn plan_trim(
    manifest: &Manifest,
    cutoff: Lsn,
    settings: &CompactionSettings,
    is_busy: impl Fn(&LayerDescriptor) -> bool,
) -> Option<Job> {
    let straddling = expired_layers(manifest, cutoff).filter(|layer| layer.visible_lsn > cutoff && !is_busy(layer));
    let mut run = runs_of(straddling).into_iter().next()?;
    let mut bytes = 0;
    run.retain(|layer| {
        let has_room = bytes <= settings.merge_job_bytes;
        bytes += layer.size_bytes;
        has_room
    });
    Some(Job {
        kind: JobKind::Merge,
        pages: ALL_PAGES,
        base: Vec::new(),
        floors: floors(Tiling::new(&manifest.layers, manifest.horizon).tiles()),
        holds: (manifest.shard, manifest.layout),
        start_lsn: cutoff,
        end_lsn: run[0].visible_lsn,
        level: run.iter().map(|layer| layer.level).max()?,
        runs: vec![run],
    })
}
