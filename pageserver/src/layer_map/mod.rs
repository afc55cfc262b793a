//! The layer map: an index of a manifest's layers by page and LSN. Pure.
//!
//! The newest state of a page is in its tile's image and in the *live* runs, which are few. Flushes and merges change only those
//! runs, so the next map shares all else with the one before. Reads of older states use an index that is built when the first one
//! comes. A lookup takes logarithmic time in both cases.

mod interval_index;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use alluvium_storage::layer::{APPENDED_LEVEL, LayerDescriptor, LayerKind};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::manifest::{LayerSet, Manifest};
use alluvium_storage::{Lsn, PageNo, ShardId};

use self::interval_index::IntervalIndex;
use crate::compaction::{Tiling, runs_of};

/// An immutable index of a manifest's layers by page and LSN. A change creates a new map.
#[derive(Clone, Debug)]
pub struct LayerMap {
    layers: LayerSet,
    settled: Arc<Settled>,
    /// The runs of delta layers that reads of the newest state need, oldest first.
    live: Vec<Arc<Run>>,
    /// The time layers, in log order.
    times: Arc<[LayerDescriptor]>,
    holds: (ShardId, ShardLayout),
    durable_lsn: Lsn,
    horizon: Lsn,
}

/// The images, and the delta layers that only reads of older states need.
#[derive(Debug)]
struct Settled {
    /// A layer set that contains these images and old delta layers, among others.
    layers: LayerSet,
    tiling: Tiling,
    /// The newest image layer of each page range in `tiling`.
    images: Vec<Option<Arc<LayerDescriptor>>>,
    history: OnceLock<History>,
}

#[derive(Debug)]
struct History {
    images: IntervalIndex,
    deltas: IntervalIndex,
}

/// Delta layers of one LSN range without a page in common.
#[derive(Debug)]
pub struct Run {
    /// The run's layers in page order. There is at least one.
    pub layers: Vec<Arc<LayerDescriptor>>,
    /// The total size of the run's layers.
    pub bytes: u64,
    /// The highest level of the run's layers.
    pub level: u8,
}

impl Run {
    fn new(layers: Vec<LayerDescriptor>) -> Arc<Run> {
        let bytes = layers.iter().map(|layer| layer.size_bytes).sum();
        let level = layers.iter().map(|layer| layer.level).max().unwrap_or(0);
        Arc::new(Run { layers: layers.into_iter().map(Arc::new).collect(), bytes, level })
    }

    /// Returns the exclusive lower bound and the inclusive upper bound of the run's LSNs.
    pub fn lsns(&self) -> (Lsn, Lsn) {
        (self.layers[0].start_lsn, self.layers[0].visible_lsn)
    }

    fn covering(&self, page: PageNo) -> Option<&Arc<LayerDescriptor>> {
        self.layers.get(self.layers.partition_point(|layer| layer.last_page < page)).filter(|layer| layer.covers(page))
    }
}

/// The layers to read for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadPlan {
    /// The image layer that holds the base version of the page, if there is one.
    pub image: Option<Arc<LayerDescriptor>>,
    /// Whether a known version of the page replaces the image.
    pub from_known: bool,
    /// The delta layers with records after the base version, oldest first.
    pub deltas: Vec<Arc<LayerDescriptor>>,
}

impl Settled {
    fn is_live(&self, layer: &LayerDescriptor) -> bool {
        layer.kind == LayerKind::Delta && self.tiling.needs(layer)
    }

    fn history(&self) -> &History {
        self.history.get_or_init(|| {
            let of_kind = |kind| self.layers.iter().filter(move |layer| layer.kind == kind && !self.is_live(layer));
            History {
                images: IntervalIndex::new(of_kind(LayerKind::Image)),
                deltas: IntervalIndex::new(of_kind(LayerKind::Delta)),
            }
        })
    }
}

impl LayerMap {
    /// Builds the map of a manifest, in O(n log n) time for n layers.
    pub fn new(manifest: &Manifest) -> LayerMap {
        let tiling = Tiling::new(&manifest.layers, Lsn::MAX);
        let images = tiling.tiles().iter().map(|tile| tile.image.clone().map(Arc::new)).collect();
        let settled = Settled { layers: manifest.layers.clone(), tiling, images, history: OnceLock::new() };
        let live = runs_of(manifest.layers.iter().filter(|layer| settled.is_live(layer)));
        LayerMap {
            layers: manifest.layers.clone(),
            settled: Arc::new(settled),
            live: live.into_iter().map(Run::new).collect(),
            times: manifest.time_layers().into(),
            holds: (manifest.shard, manifest.layout),
            durable_lsn: manifest.durable_lsn,
            horizon: manifest.horizon,
        }
    }

    /// Builds the map of a later manifest of the same shard. After a flush or a merge, the time is proportional to the
    /// change.
    #[must_use]
    pub fn updated(&self, manifest: &Manifest) -> LayerMap {
        let is_time = |layer: &&LayerDescriptor| layer.kind == LayerKind::Times;
        let (added, removed) = manifest.layers.changes_since(&self.layers);
        let (added_times, added): (Vec<_>, Vec<_>) = added.into_iter().partition(is_time);
        let (removed_times, removed): (Vec<_>, Vec<_>) = removed.into_iter().partition(is_time);
        let gone: HashSet<_> = removed.iter().chain(&removed_times).map(|layer| layer.id()).collect();
        let is_gone = |run: &Arc<Run>| run.layers.iter().all(|layer| gone.contains(&layer.id()));
        let (replaced, mut live): (Vec<_>, Vec<_>) = self.live.iter().cloned().partition(is_gone);
        let replaced: usize = replaced.iter().map(|run| run.layers.len()).sum();
        if replaced != removed.len() || !added.iter().all(|layer| self.settled.is_live(layer)) {
            return LayerMap::new(manifest);
        }
        live.extend(runs_of(added).into_iter().map(Run::new));
        live.sort_by_key(|run| run.lsns());
        let mut times = self.times.clone();
        if !added_times.is_empty() || !removed_times.is_empty() {
            let kept = self.times.iter().filter(|layer| !gone.contains(&layer.id()));
            let mut layers: Vec<_> = kept.chain(added_times).cloned().collect();
            layers.sort_by_key(|layer| layer.start_lsn);
            times = layers.into();
        }
        LayerMap {
            layers: manifest.layers.clone(),
            settled: self.settled.clone(),
            live,
            times,
            holds: (manifest.shard, manifest.layout),
            durable_lsn: manifest.durable_lsn,
            horizon: manifest.horizon,
        }
    }

    /// Returns the LSN up to which all records are stored in layers.
    pub fn durable_lsn(&self) -> Lsn {
        self.durable_lsn
    }

    /// Oldest LSN that can be answered.
    pub fn horizon(&self) -> Lsn {
        self.horizon
    }

    /// The shard, and how pages are distributed.
    pub fn holds(&self) -> (ShardId, ShardLayout) {
        self.holds
    }

    /// All layers.
    pub fn all(&self) -> &LayerSet {
        &self.layers
    }

    /// Returns the layers of commit timestamps, in log order.
    pub fn times(&self) -> &[LayerDescriptor] {
        &self.times
    }

    /// The newest image of each page.
    pub fn tiling(&self) -> &Tiling {
        &self.settled.tiling
    }

    /// Returns the runs of delta layers that are needed to read the newest state of any page, oldest first.
    pub fn live_runs(&self) -> &[Arc<Run>] {
        &self.live
    }

    /// Returns the live runs of delta layers that may be merged. Runs of newly appended pages are excluded.
    pub fn mergeable_runs(&self) -> Vec<&Run> {
        self.live.iter().map(|run| &**run).filter(|run| run.level != APPENDED_LEVEL).collect()
    }

    /// Returns a page number above all pages in live delta layers, and in all image layers except the last.
    pub fn frontier(&self) -> PageNo {
        let ends =
            self.live.iter().filter_map(|run| run.layers.last()).map(|layer| layer.last_page.0.saturating_add(1));
        PageNo(ends.chain(self.tiling().tiles().last().map(|tile| tile.first_page.0)).max().unwrap_or(0))
    }

    /// Returns the layers to read for `page` as of `at`. A version that the caller has as of `known` is the base,
    /// unless there is a newer image. The records between the two may be gone, and would mean more reading anyway.
    pub fn plan(&self, page: PageNo, at: Lsn, known: Option<Lsn>) -> ReadPlan {
        let newest = self.settled.images[self.tiling().position(page)].as_ref();
        let history = newest.is_some_and(|image| image.end_lsn > at).then(|| self.settled.history());
        let image = history.map_or(newest, |history| history.images.newest(page, at));
        let from_known = known.is_some() && known >= image.map(|layer| layer.end_lsn);
        let image = image.filter(|_| !from_known).cloned();
        let above = if from_known { known } else { image.as_ref().map(|layer| layer.end_lsn) };
        let concerns = |run: &&Arc<Run>| run.lsns().0 < at && Some(run.lsns().1) > above;
        let mut deltas: Vec<_> =
            self.live.iter().filter(concerns).filter_map(|run| run.covering(page).cloned()).collect();
        if let Some(history) = history {
            history.deltas.between(page, above, at, &mut deltas);
        }
        deltas.sort_by_key(|layer| (layer.visible_lsn, layer.start_lsn));
        ReadPlan { image, from_known, deltas }
    }
}
