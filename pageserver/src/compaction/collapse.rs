//! The expiry of a branch's own records above a shared [base](super::base).
//!
//! An image of a tile would copy up to 64 MiB of the parent's pages for one changed row. The expired records of such a tile are
//! *collapsed* instead: each changed page becomes one record with its whole content. These records form one run of delta layers, which
//! any version of the program reads. A tile gets an image as usual if the branch has changed half of its pages.
//!
//! A collapsed record has the LSN of the last record that it replaces. A read that found both would apply that record twice. So the
//! collapsed run replaces all expired records in one change of the manifest, and a collapse has a limit on its size.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use alluvium_layers::layer::{APPENDED_LEVEL, COLLAPSED_LEVEL, LayerDescriptor, LayerError, LayerKind, LayerReader};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo};

use super::base::{above_base, base_end};
use super::expiry::{expired_layers, holds_too_much};
use super::plan::{ALL_PAGES, Floor, Job, image_job_at, runs_of};
use super::tiling::{Tile, Tiling};
use super::{CompactionSettings, JobContext, JobError, LsnRange, ReconstructedPages};
use crate::read::replay::image_record;

/// The largest gap between two changed pages that one read passes over.
const MAX_GAP_PAGES: u64 = 64;
/// The number of separate reads in a tile above which one scan of the tile is cheaper.
const MAX_READS_OF_TILE: usize = 256;

/// The pages for which a branch has expired records that no image covers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExpiredChanges {
    /// The page ranges that need an image, in ascending order.
    pub stale: Vec<RangeInclusive<PageNo>>,
    /// The changed pages of all other ranges, in ascending order.
    pub sparse: Vec<PageNo>,
}

/// Returns whether a branch has history of its own up to `cutoff` to remove.
pub(super) fn has_expired_changes(manifest: &Manifest, branch_point: Lsn, cutoff: Lsn) -> bool {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let is_outdated = |collapsed: &LayerDescriptor| {
        let is_newer = |tile: &Tile| tile.lsn().is_some_and(|lsn| collapsed.visible_lsn < lsn && lsn <= cutoff);
        tiling.overlapping(collapsed.first_page, collapsed.last_page).iter().any(is_newer)
    };
    let above = above_base(manifest, Some(branch_point));
    let mut expired = expired_layers(&above, cutoff);
    expired.any(|layer| layer.level != COLLAPSED_LEVEL || is_outdated(layer))
        || tiling.tiles().iter().any(|tile| has_own_image(manifest, tile) && holds_too_much(tile, cutoff))
}

fn has_own_image(manifest: &Manifest, tile: &Tile) -> bool {
    tile.image.as_ref().is_some_and(|image| image.branch == manifest.branch)
}

/// Estimates the number of pages that each tile shares with the parent.
fn shared_pages(manifest: &Manifest, tiling: &Tiling, branch_point: Lsn) -> Vec<u64> {
    let end = base_end(manifest, branch_point);
    let tiles = tiling.tiles();
    let mut pages: Vec<u64> = tiles.iter().map(|tile| tile.image.as_ref().map_or(0, |image| image.entries)).collect();
    // Runs of records mostly change the same pages, so only the largest of them counts.
    for run in
        runs_of(manifest.layers.iter().filter(|layer| layer.kind == LayerKind::Delta && layer.visible_lsn <= end))
    {
        let mut of_run: BTreeMap<usize, u64> = BTreeMap::new();
        for layer in &run {
            let first = tiling.position(layer.first_page);
            for (position, tile) in (first..).zip(tiling.overlapping(layer.first_page, layer.last_page)) {
                let span = layer.last_page.min(tile.last_page).0 - layer.first_page.max(tile.first_page).0;
                let count = if tile.needs(layer) { layer.entries.min(span.saturating_add(1)) } else { 0 };
                *of_run.entry(position).or_default() += count;
            }
        }
        for (position, count) in of_run {
            // The runs of a load have no page in common.
            pages[position] = match run[0].level {
                APPENDED_LEVEL => pages[position] + count,
                _ => pages[position].max(count),
            };
        }
    }
    pages
}

/// Reads the expired records of a branch, and decides for each tile between an image and a collapse. Unless `may_collapse`, all
/// changed tiles get images. `cutoff` must not exceed the oldest readable LSN.
pub async fn expired_changes(
    reader: &LayerReader,
    manifest: &Manifest,
    branch_point: Lsn,
    cutoff: Lsn,
    settings: &CompactionSettings,
    may_collapse: bool,
) -> Result<ExpiredChanges, LayerError> {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let tiles = tiling.tiles();
    let shared = shared_pages(manifest, &tiling, branch_point);
    let above = above_base(manifest, Some(branch_point));
    let layers: Vec<_> = expired_layers(&above, cutoff).collect();
    let trimmed_bytes: u64 =
        layers.iter().filter(|layer| layer.visible_lsn > cutoff).map(|layer| layer.size_bytes).sum();
    let mut room_pages = match may_collapse {
        true => settings.collapse_bytes.saturating_sub(trimmed_bytes) / PAGE_SIZE_BYTES as u64,
        false => 0,
    };
    let is_wasteful = |at: &usize| has_own_image(manifest, &tiles[*at]) && holds_too_much(&tiles[*at], cutoff);
    let mut stale: BTreeSet<usize> = (0..tiles.len()).filter(is_wasteful).collect();
    let mut sparse: BTreeMap<usize, BTreeSet<PageNo>> = BTreeMap::new();
    for layer in layers {
        let up_to = layer.visible_lsn.min(cutoff);
        let spanned = tiling.position(layer.first_page)..=tiling.position(layer.last_page);
        if spanned.into_iter().all(|at| tiles[at].lsn() >= Some(up_to) || stale.contains(&at)) {
            continue;
        }
        let mut scan = reader.scan(layer, ALL_PAGES).await?;
        scan.advance().await?;
        while let Some((page, lsn, _)) = scan.head() {
            let at = tiling.position(page);
            let is_uncovered = lsn <= up_to && tiles[at].lsn() < Some(lsn);
            if is_uncovered && manifest.layout.shard_of(page) == manifest.shard && !stale.contains(&at) {
                let pages = sparse.entry(at).or_default();
                let is_new = !pages.contains(&page);
                let is_dense = (pages.len() as u64 + 1) * 2 >= shared[at];
                if is_new && (is_dense || room_pages == 0 || has_own_image(manifest, &tiles[at])) {
                    room_pages += pages.len() as u64;
                    sparse.remove(&at);
                    stale.insert(at);
                } else if is_new {
                    pages.insert(page);
                    room_pages -= 1;
                }
            }
            scan.advance().await?;
        }
        // A hole may hide such records. An image must take it over before the layer is dropped.
        for hole in scan.take_holes().into_iter().filter(|hole| hole.start_lsn < up_to) {
            let spanned = tiling.position(hole.first_page)..=tiling.position(hole.last_page);
            stale.extend(spanned.filter(|at| tiles[*at].lsn() < Some(hole.end_lsn.min(up_to))));
        }
    }
    sparse.retain(|at, _| !stale.contains(at));
    Ok(ExpiredChanges {
        stale: stale.into_iter().map(|at| tiles[at].first_page..=tiles[at].last_page).collect(),
        sparse: sparse.into_values().flatten().collect(),
    })
}

/// Returns the jobs that rewrite the `expired` layers without any of their records at or below `cutoff`.
pub fn plan_remainders(manifest: &Manifest, expired: &[LayerDescriptor], cutoff: Lsn) -> Vec<Job> {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let floor = |tile: &Tile| {
        let lsn = tile.lsn().map_or(cutoff, |lsn| lsn.max(cutoff));
        Floor { first_page: tile.first_page, last_page: tile.last_page, lsn }
    };
    let job = |run: Vec<LayerDescriptor>| Job {
        kind: JobKind::Merge,
        pages: ALL_PAGES,
        base: Vec::new(),
        floors: tiling.tiles().iter().map(floor).collect(),
        holds: (manifest.shard, manifest.layout),
        start_lsn: cutoff,
        end_lsn: run[0].visible_lsn,
        level: run[0].level,
        runs: vec![run],
    };
    runs_of(expired.iter().filter(|layer| layer.visible_lsn > cutoff)).into_iter().map(job).collect()
}

/// Divides ascending pages into the groups that are read with one scan each. A group is not empty, and lies within one tile.
pub(crate) fn page_groups<'a>(tiling: &'a Tiling, pages: &'a [PageNo]) -> impl Iterator<Item = &'a [PageNo]> {
    pages.chunk_by(|a, b| tiling.position(*a) == tiling.position(*b)).flat_map(|of_tile| {
        let groups: Vec<&[PageNo]> = of_tile.chunk_by(|a, b| b.0 - a.0 <= MAX_GAP_PAGES).collect();
        if groups.len() > MAX_READS_OF_TILE { vec![of_tile] } else { groups }
    })
}

/// Writes `pages` as they are at the end of `lsns`, each as one record. Returns the layers, and whether they have all the pages. A page
/// is missing if damage has cost it, or if no record reproduces it.
pub(crate) async fn collapse_pages(
    context: &JobContext<'_>,
    manifest: &Manifest,
    pages: &[PageNo],
    lsns: LsnRange,
) -> Result<(Vec<LayerDescriptor>, bool), JobError> {
    let tiling = Tiling::new(&manifest.layers, manifest.horizon);
    let mut writer = context.writer(LayerKind::Delta, COLLAPSED_LEVEL, lsns, ALL_PAGES, context.layer_target_bytes);
    let mut written = 0;
    for wanted in page_groups(&tiling, pages).collect::<Vec<_>>() {
        let tile = &tiling.tiles()[tiling.position(wanted[0])];
        let part = Tile { first_page: wanted[0], last_page: wanted[wanted.len() - 1], ..tile.clone() };
        let job = image_job_at(manifest, vec![part], lsns.end_lsn).expect("there is a tile");
        let mut made = ReconstructedPages::new(context.reader, context.branch, &job).await?;
        while let Some((page, lsn, bytes)) = made.next().await? {
            context.between_pages().await?;
            let is_wanted = lsn > lsns.start_lsn && wanted.binary_search(&page).is_ok();
            if let Some(record) = is_wanted.then(|| image_record(context.branch, page, &bytes)).flatten() {
                writer.push(page, lsn, &record).await?;
                written += 1;
            }
        }
    }
    Ok((writer.finish().await?, written == pages.len()))
}
