//! [`Coverage`]: the layers and pages that one check of a shard reads.
//!
//! A layer that a branch shares with its parent is checked with the parent. A layer that only branches still use is checked once in
//! each process, by the first of them. A branch checks only the pages that it has changed.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::{LayerDescriptor, LayerId};
use alluvium_layers::manifest::Manifest;
use alluvium_objects::rotation::Rotation;
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::{LayerName, PageNo};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::compaction::{ALL_PAGES, Tiling, expired_changes, page_groups};
use crate::shard::Shard;
use crate::tasks;

/// The number of inherited layers whose checks a process remembers. Beyond it, a layer may be checked for several branches.
const MAX_REMEMBERED: usize = 65_536;

/// The inherited layers that the shards of a process have checked, with the times. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckedLayers {
    times: Arc<Mutex<HashMap<LayerId, Instant>>>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl CheckedLayers {
    fn is_recent(&self, layer: LayerId, within: Duration) -> bool {
        self.times.lock().get(&layer).is_some_and(|at| at.elapsed() < within)
    }

    /// Waits until no other shard is checking an inherited layer. An expiry pass wakes all branches at once, and each of them would
    /// otherwise read the same layer before the first has noted it.
    pub(super) async fn take_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Records that a layer was found intact.
    pub(super) fn note(&self, layer: LayerId) {
        let mut checked = self.times.lock();
        if checked.len() >= MAX_REMEMBERED {
            checked.clear();
        }
        checked.insert(layer, Instant::now());
    }
}

/// The layers and pages that one check of a shard reads.
#[derive(Debug)]
pub(crate) struct Coverage {
    /// The layers of the parent, which its own checks read.
    of_parent: HashSet<LayerId>,
    /// The time for which another branch's check of an inherited layer counts.
    trusts_for: Duration,
    /// The page ranges that are checked, in ascending order.
    pub(super) pages: Vec<RangeInclusive<PageNo>>,
    /// The part of the unchanged data that is due.
    pub(super) rotation: Rotation,
    /// The name from which the shard's own layers are new, and due in any case.
    new_from: Option<LayerName>,
}

impl Coverage {
    /// Covers all layers and pages.
    pub fn everything() -> Coverage {
        let pages = vec![ALL_PAGES];
        Coverage {
            of_parent: HashSet::new(),
            trusts_for: Duration::ZERO,
            pages,
            rotation: Rotation::ALL,
            new_from: None,
        }
    }

    /// Covers what the shard does not share with its parent, or with a branch that was checked within `trusts_for`.
    pub async fn unshared(shard: &Shard, trusts_for: Duration) -> Result<Coverage, PageError> {
        let unavailable = |reason: String| PageError::Unavailable { reason };
        let Some(parent) = tasks::kept(shard).await.and_then(|kept| kept.parent) else {
            return Ok(Coverage { trusts_for, ..Coverage::everything() });
        };
        let theirs = tasks::read_parent(shard, &parent).await.map_err(|error| unavailable(error.to_string()))?;
        let of_parent = theirs.iter().flat_map(|theirs| &theirs.layers).map(LayerDescriptor::id).collect();
        let manifest = shard.manifest().await;
        let _in_use = shard.use_layers(manifest.layers.iter().map(LayerDescriptor::id), false);
        let present = Manifest { horizon: manifest.durable_lsn, ..manifest };
        let settings = &shard.config.compaction;
        let changes =
            expired_changes(&shard.reader, &present, parent.branch_point, present.horizon, settings, true).await;
        // The check of the layers reports the damage that makes this fail.
        let Ok(changes) = changes else { return Ok(Coverage { of_parent, trusts_for, ..Coverage::everything() }) };
        let tiling = Tiling::new(&present.layers, present.horizon);
        let is_own = |image: &LayerDescriptor| image.branch == present.branch;
        let own = tiling.tiles().iter().filter(|tile| tile.image.as_ref().is_some_and(is_own));
        let mut pages: Vec<_> = own.map(|tile| tile.first_page..=tile.last_page).chain(changes.stale).collect();
        pages.extend(page_groups(&tiling, &changes.sparse).map(|group| group[0]..=group[group.len() - 1]));
        pages.sort_by_key(|range| *range.start());
        pages.dedup();
        Ok(Coverage { of_parent, trusts_for, pages, rotation: Rotation::ALL, new_from: None })
    }

    /// Limits the check to a part of the unchanged data, and to the shard's own layers from the name `new_from` on.
    pub fn in_rotation(self, rotation: Rotation, new_from: LayerName) -> Coverage {
        Coverage { rotation, new_from: Some(new_from), ..self }
    }

    /// Returns the size of the layers that the shard is responsible for.
    pub fn layer_bytes(&self, manifest: &Manifest) -> u64 {
        let layers = manifest.layers.iter().filter(|layer| !self.of_parent.contains(&layer.id()));
        layers.map(|layer| layer.size_bytes).sum()
    }

    /// Returns whether the check reads a layer.
    pub(super) fn has_layer(&self, shard: &Shard, layer: &LayerDescriptor) -> bool {
        let is_own = (layer.branch, layer.shard) == (shard.config.branch, shard.config.shard);
        if is_own && self.new_from.is_some_and(|name| layer.name >= name) {
            return true;
        }
        let is_checked =
            self.of_parent.contains(&layer.id()) || shard.checked_layers.is_recent(layer.id(), self.trusts_for);
        !is_checked && self.rotation.includes(layer.key())
    }
}
