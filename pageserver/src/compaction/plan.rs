//! Jobs, and the planning of images and garbage collection. Pure functions of the manifest.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerId, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{Lsn, PageNo, ShardId};

use super::tiling::{Tile, Tiling};
use super::{CompactionSettings, bounded_image_job};

pub const ALL_PAGES: RangeInclusive<PageNo> = PageNo(0)..=PageNo(u64::MAX);

/// An LSN up to which the records of a page range are no longer needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Floor {
    pub first_page: PageNo,
    /// Last of the pages, inclusive.
    pub last_page: PageNo,
    /// Records at or below this are left out.
    pub lsn: Lsn,
}

/// A compaction job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// Whether the job merges delta layers or creates images.
    pub kind: JobKind,
    /// The pages whose records are rewritten.
    pub pages: RangeInclusive<PageNo>,
    /// Runs of records, each sorted by page. The layers of a run have no page in common.
    pub runs: Vec<Vec<LayerDescriptor>>,
    /// For [`JobKind::Image`]: the pages with their images before the records, sorted by page.
    pub base: Vec<Tile>,
    /// The LSNs below which records are omitted, for page ranges in ascending order.
    pub floors: Vec<Floor>,
    /// The shard and its layout. Pages of other shards, which layers from before a split contain, are omitted from the
    /// output.
    pub holds: (ShardId, ShardLayout),
    /// The exclusive lower bound of the records' LSNs.
    pub start_lsn: Lsn,
    /// The inclusive upper bound of the records' LSNs.
    pub end_lsn: Lsn,
    /// The level of the output layers.
    pub level: u8,
}

impl Job {
    /// Layers that the result replaces.
    pub fn replaced(&self) -> HashSet<LayerId> {
        match self.kind {
            JobKind::Merge => self.runs.iter().flatten().map(LayerDescriptor::id).collect(),
            JobKind::Image => HashSet::new(),
        }
    }

    /// Returns whether a page belongs to the job's shard.
    pub fn holds(&self, page: PageNo) -> bool {
        let (shard, layout) = self.holds;
        layout.shard_of(page) == shard
    }

    /// Returns the layers that the job reads.
    pub fn reads(&self) -> impl Iterator<Item = LayerId> {
        let images = self.base.iter().filter_map(|tile| tile.image.as_ref());
        self.runs.iter().flatten().chain(images).map(LayerDescriptor::id)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Garbage {
    /// The new horizon. No lower LSN can be read afterwards.
    pub horizon: Lsn,
    /// The layers that are needed only for LSNs below the new horizon.
    pub layers: HashSet<LayerId>,
}

/// The cost of reading a range of pages that share their newest image layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TileLoad {
    /// The pages and their image.
    pub tile: Tile,
    /// The approximate stored size of the records above the tile's image.
    pub record_bytes: u64,
    /// The number of runs that hold records above the tile's image.
    pub runs: usize,
    /// The approximate stored size of the loaded pages that stand in for an image. They do not count as records or runs.
    pub loaded_bytes: u64,
}

impl TileLoad {
    /// Returns the stored size of the pages to which the records apply.
    fn base_bytes(&self) -> u64 {
        self.tile.image_bytes() + self.loaded_bytes
    }
}

/// Groups delta layers into runs, oldest first, each in page order.
///
/// Layers of one LSN range and level usually come from one flush or merge, and are one run. Where a branch point or the expiry has cut several runs to the
/// same range, they may overlap.
pub fn runs_of<'a>(layers: impl IntoIterator<Item = &'a LayerDescriptor>) -> Vec<Vec<LayerDescriptor>> {
    let key = |layer: &LayerDescriptor| (layer.start_lsn, layer.visible_lsn, layer.level);
    let mut layers: Vec<_> = layers.into_iter().collect();
    layers.sort_by_key(|layer| (key(layer), layer.first_page, layer.name));
    let mut runs: Vec<Vec<LayerDescriptor>> = Vec::new();
    for layer in layers {
        let mut alike = runs.iter_mut().rev().take_while(|run| key(&run[0]) == key(layer));
        match alike.find(|run| run.last().is_some_and(|last| last.last_page < layer.first_page)) {
            Some(run) => run.push(layer.clone()),
            None => runs.push(vec![layer.clone()]),
        }
    }
    runs
}

/// Joins runs that follow each other in the page space, as the layers of a load do. A job holds a buffer for each of its runs.
fn chained(runs: Vec<Vec<LayerDescriptor>>) -> Vec<Vec<LayerDescriptor>> {
    let mut chains: Vec<Vec<LayerDescriptor>> = Vec::new();
    for run in runs {
        match chains.iter_mut().find(|chain| chain.last().is_some_and(|last| last.last_page < run[0].first_page)) {
            Some(chain) => chain.extend(run),
            None => chains.push(run),
        }
    }
    chains
}

/// Layers of records that a read of the newest LSN may touch, besides one image.
pub fn depth(manifest: &Manifest) -> usize {
    Tiling::new(&manifest.layers, Lsn::MAX).depth(&manifest.layers)
}

pub(super) fn floors(tiles: &[Tile]) -> Vec<Floor> {
    let floor = |tile: &Tile| {
        let Tile { first_page, last_page, .. } = *tile;
        tile.lsn().map(|lsn| Floor { first_page, last_page, lsn })
    };
    tiles.iter().filter_map(floor).collect()
}

/// Plans images for the page ranges whose records have reached `1 / image_ratio` of the size of their image. So at most
/// `image_ratio` bytes of images are rewritten for each byte of records, however large the database is.
pub fn plan_images(manifest: &Manifest, settings: &CompactionSettings, loads: &[TileLoad]) -> Option<Job> {
    let due = |load: &TileLoad| {
        let enough = load.runs >= settings.run_trigger || load.record_bytes >= settings.layer_target_bytes;
        enough && load.record_bytes.saturating_mul(settings.image_ratio) >= load.base_bytes()
    };
    // Neighbours together, but not so many that others wait long for their turn.
    let mut groups: Vec<(&[TileLoad], u64, u64)> = Vec::new();
    let mut first = 0;
    let mut records = 0;
    let mut all = 0;
    for (number, load) in loads.iter().enumerate() {
        let bytes = load.record_bytes + load.base_bytes();
        if !due(load) || (number > first && all + bytes > settings.image_job_bytes) {
            groups.push((&loads[first..number], records, all));
            first = number + usize::from(!due(load));
            records = 0;
            all = 0;
        }
        if due(load) {
            records += load.record_bytes;
            all += bytes;
        }
    }
    groups.push((&loads[first..], records, all));
    let (group, ..) =
        groups.into_iter().filter(|(group, ..)| !group.is_empty()).max_by_key(|(_, records, _)| *records)?;
    let tiles = group.iter().map(|load| load.tile.clone()).collect();
    let mut job = bounded_image_job(manifest, tiles, manifest.durable_lsn, settings.image_job_bytes)?;
    // During a load the images end with the last record. Otherwise the next job would copy the last of them again.
    let last_record = job.runs.iter().flatten().map(|layer| layer.last_page).max();
    if let (Some(last_record), Some(tile)) = (last_record, job.base.last_mut())
        && tile.last_page == *ALL_PAGES.end()
        && tile.first_page <= last_record
        && job.runs.iter().flatten().any(|layer| layer.level == APPENDED_LEVEL)
    {
        tile.last_page = last_record;
        job.pages = *job.pages.start()..=last_record;
    }
    Some(job)
}

/// Returns the job that creates new images for adjacent tiles, or `None` if `tiles` is empty.
pub fn image_job(manifest: &Manifest, tiles: Vec<Tile>) -> Option<Job> {
    image_job_at(manifest, tiles, manifest.durable_lsn)
}

/// Returns the job that creates images of adjacent tiles as of `at`. The tiles' existing images must be at or below
/// `at`.
pub(super) fn image_job_at(manifest: &Manifest, tiles: Vec<Tile>, at: Lsn) -> Option<Job> {
    let first_page = tiles.first()?.first_page;
    let last_page = tiles.last()?.last_page;
    let concerns = |layer: &&LayerDescriptor| {
        layer.kind == LayerKind::Delta && layer.start_lsn < at && layer.overlaps(first_page, last_page)
    };
    let up_to = |layer: &LayerDescriptor| LayerDescriptor { visible_lsn: layer.visible_lsn.min(at), ..layer.clone() };
    let layers = manifest.layers.iter().filter(concerns).map(up_to);
    let layers: Vec<_> = layers.filter(|layer| tiles.iter().any(|tile| tile.needs(layer))).collect();
    Some(Job {
        kind: JobKind::Image,
        pages: first_page..=last_page,
        start_lsn: layers.iter().map(|layer| layer.start_lsn).min().unwrap_or(at),
        runs: chained(runs_of(&layers)),
        floors: floors(&tiles),
        holds: (manifest.shard, manifest.layout),
        base: tiles,
        end_lsn: at,
        level: 1,
    })
}

/// The time for which a lease is still honoured after its expiry, to allow for clock skew.
const LEASE_GRACE: Duration = Duration::from_secs(60);

/// Returns the oldest durable LSN that must stay readable. The retention is given as a log size, and as the LSN that
/// the retention time corresponds to. The wall clock affects only how much is kept, never correctness.
pub fn keep_from(manifest: &Manifest, bytes: u64, by_time: Lsn, leases: &[(Lsn, WallTime)], clocks: TwoClocks) -> Lsn {
    let by_bytes = Lsn(manifest.durable_lsn.0.saturating_sub(bytes));
    let held = leases.iter().filter(|(_, until)| !clocks.have_reached(until.after(LEASE_GRACE)));
    held.map(|(lsn, _)| *lsn).chain([by_bytes, by_time]).min().expect("at least two")
}

/// Returns the history that can be dropped once no LSN below `keep_from` can be requested. The oldest readable LSN
/// advances to the newest image at or below `keep_from`, or to `cutoff` if that is later and does not exceed
/// `keep_from`.
pub fn plan_garbage(manifest: &Manifest, keep_from: Lsn, cutoff: Lsn) -> Option<Garbage> {
    let tiling = Tiling::new(&manifest.layers, keep_from);
    let gone = |layer: &&LayerDescriptor| match layer.kind {
        LayerKind::Image => layer.end_lsn < keep_from && tiling.supersedes(layer),
        LayerKind::Delta => layer.visible_lsn <= keep_from && !tiling.needs(layer),
        // They follow the horizon: `commit_times::expire`.
        LayerKind::Times => false,
    };
    let layers: HashSet<_> = manifest.layers.iter().filter(gone).map(LayerDescriptor::id).collect();
    // Merges leave out what lies below the horizon: so it moves even if no layer can go as a whole.
    let candidates = tiling.tiles().iter().filter_map(Tile::lsn).chain((cutoff <= keep_from).then_some(cutoff));
    let horizon = candidates.fold(manifest.horizon, Lsn::max);
    (!layers.is_empty() || horizon > manifest.horizon).then_some(Garbage { horizon, layers })
}
