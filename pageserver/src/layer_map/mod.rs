//! The layer map: an index of a manifest's layers by page and LSN. Pure.
//!
//! The newest state of a page is in its tile's image and in the *live* runs. Flushes and merges change only those
//! runs, so the next map shares all else with the one before. Reads of older states use an index that is built when the first one
//! comes. A lookup takes logarithmic time in both cases.

mod interval_index;
mod run;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerKind};
use alluvium_layers::manifest::{LayerSet, Manifest};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{Lsn, PageNo, ShardId};

use self::interval_index::IntervalIndex;
pub use self::run::Run;
pub(crate) use self::run::replace_layers;
use crate::compaction::{Tiling, runs_of};

/// An immutable index of a manifest's layers by page and LSN. A change creates a new map.
#[derive(Clone, Debug)]
pub struct LayerMap {
    layers: LayerSet,
    settled: Arc<Settled>,
    /// The runs of delta layers that reads of the newest state need, oldest first.
    live: Vec<Arc<Run>>,
    /// The live runs that are not of appended pages. They are few, so a read looks at each.
    mergeable: Vec<Arc<Run>>,
    /// The live layers of appended pages, whose number grows with the size of the loads.
    appended: Arc<IntervalIndex>,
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

fn mergeable(live: &[Arc<Run>]) -> Vec<Arc<Run>> {
    live.iter().filter(|run| run.level != APPENDED_LEVEL).cloned().collect()
}

fn index_of_appended(live: &[Arc<Run>]) -> Arc<IntervalIndex> {
    let layers = live.iter().filter(|run| run.level == APPENDED_LEVEL).flat_map(|run| &run.layers);
    Arc::new(IntervalIndex::new(layers.map(|layer| &**layer)))
}

impl LayerMap {
    /// Builds the map of a manifest, in O(n log n) time for n layers.
    pub fn new(manifest: &Manifest) -> LayerMap {
        let tiling = Tiling::new(&manifest.layers, Lsn::MAX);
        let images = tiling.tiles().iter().map(|tile| tile.image.clone().map(Arc::new)).collect();
        let settled = Settled { layers: manifest.layers.clone(), tiling, images, history: OnceLock::new() };
        let live = runs_of(manifest.layers.iter().filter(|layer| settled.is_live(layer)));
        let live: Vec<_> = live.into_iter().map(Run::new).collect();
        LayerMap {
            layers: manifest.layers.clone(),
            settled: Arc::new(settled),
            mergeable: mergeable(&live),
            appended: index_of_appended(&live),
            live,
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
        if !added.iter().chain(&removed).all(|layer| self.settled.is_live(layer)) {
            // The images or the history have changed.
            return LayerMap::new(manifest);
        }
        let mut live = self.live.clone();
        replace_layers(&mut live, &removed, &added);
        let keeps_appended = added.iter().chain(&removed).all(|layer| layer.level != APPENDED_LEVEL);
        let mut times = self.times.clone();
        if !added_times.is_empty() || !removed_times.is_empty() {
            let gone: HashSet<_> = removed_times.iter().map(|layer| layer.id()).collect();
            let kept = self.times.iter().filter(|layer| !gone.contains(&layer.id()));
            let mut layers: Vec<_> = kept.chain(added_times).cloned().collect();
            layers.sort_by_key(|layer| layer.start_lsn);
            times = layers.into();
        }
        LayerMap {
            layers: manifest.layers.clone(),
            settled: self.settled.clone(),
            mergeable: mergeable(&live),
            appended: if keeps_appended { self.appended.clone() } else { index_of_appended(&live) },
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
    pub fn mergeable_runs(&self) -> &[Arc<Run>] {
        &self.mergeable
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
            self.mergeable.iter().filter(concerns).filter_map(|run| run.covering(page).cloned()).collect();
        self.appended.between(page, above, at, &mut deltas);
        if let Some(history) = history {
            history.deltas.between(page, above, at, &mut deltas);
        }
        deltas.sort_by_key(|layer| (layer.visible_lsn, layer.start_lsn));
        ReadPlan { image, from_known, deltas }
    }
}
