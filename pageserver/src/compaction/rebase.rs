//! Planning of a *rebase*: a branch exchanges its [base](super::base) for the layers that its parent has now. Pure.
//!
//! The parent merges its records and makes new images, while a branch still names the layers of the day on which it was made. The
//! store would keep one copy of the database for each such day. After a rebase, the branch keeps nothing that its parent does not.
//!
//! That works until the parent drops the history at the branch point. The last base then stays, and is shared by the branches that
//! were made at about the same time.

use std::collections::{HashMap, HashSet};

use alluvium_layers::layer::{LayerDescriptor, LayerId, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::Lsn;

use super::CompactionSettings;
use super::base::base_end;
use super::plan::{ALL_PAGES, Job, floors, plan_garbage, runs_of};
use super::tiling::Tiling;

/// A change of a manifest that leaves all its readable states as they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebase {
    /// The layers that leave the manifest. A layer whose visible part changes is also among the added ones.
    pub removed: HashSet<LayerId>,
    /// The parent's layers that enter the manifest.
    pub added: Vec<LayerDescriptor>,
}

/// Returns the change that gives a branch the present layers of its parent, or `None` if there is none. `parent` must have the
/// branch's layout. The branch's horizon must have reached the parent's before the change is made.
pub fn plan_rebase(manifest: &Manifest, parent: &Manifest, branch_point: Lsn) -> Option<Rebase> {
    let end = base_end(manifest, branch_point.min(manifest.durable_lsn).min(parent.durable_lsn));
    let offered = parent.branched(manifest.branch, end)?.layers;
    let is_replaced = |layer: &LayerDescriptor| layer.kind == LayerKind::Delta && layer.visible_lsn <= end;
    let mut next = manifest.clone();
    next.layers.retain(|layer| !is_replaced(layer));
    // Old images stay until newer ones cover them, because merges of the branch may have left out the records below them.
    let kept: HashSet<LayerId> = next.layers.iter().map(LayerDescriptor::id).collect();
    let is_wanted = |layer: &LayerDescriptor| {
        layer.kind != LayerKind::Times && !kept.contains(&layer.id()) && !has_own_copy(manifest, layer)
    };
    next.layers.extend(offered.into_iter().filter(is_wanted));
    // The branch may keep less history than its parent.
    if let Some(mut garbage) = plan_garbage(&next, manifest.horizon.max(parent.horizon), Lsn::ZERO) {
        garbage.layers.retain(|(branch, ..)| *branch != manifest.branch);
        next.layers.remove(&garbage.layers);
    }
    let removed: HashSet<LayerId> = layers_not_in(manifest, &next).map(LayerDescriptor::id).collect();
    let added: Vec<LayerDescriptor> = layers_not_in(&next, manifest).cloned().collect();
    (!removed.is_empty() || !added.is_empty()).then_some(Rebase { removed, added })
}

/// Returns whether the branch's own images hold the same pages at the same LSN as a layer of the parent. The branch has then rebuilt
/// that layer because it is damaged, and the parent may not have noticed the damage.
fn has_own_copy(manifest: &Manifest, offered: &LayerDescriptor) -> bool {
    let is_own = |layer: &LayerDescriptor| {
        layer.kind == LayerKind::Image && layer.branch == manifest.branch && layer.end_lsn == offered.end_lsn
    };
    if offered.kind != LayerKind::Image || !manifest.layers.iter().any(is_own) {
        return false;
    }
    let tiling = Tiling::new(&manifest.layers, offered.end_lsn);
    tiling.overlapping(offered.first_page, offered.last_page).iter().all(|tile| tile.image.as_ref().is_some_and(is_own))
}

fn layers_not_in<'a>(manifest: &'a Manifest, other: &'a Manifest) -> impl Iterator<Item = &'a LayerDescriptor> {
    let others: HashMap<LayerId, &LayerDescriptor> = other.layers.iter().map(|layer| (layer.id(), layer)).collect();
    manifest.layers.iter().filter(move |layer| others.get(&layer.id()) != Some(layer))
}

/// Returns the next job that copies the visible records out of inherited layers which also hold later records of an ancestor. Those
/// later records must not outlast the ancestor's retention. Layers for which `is_busy` holds are left out.
pub fn plan_cut(
    manifest: &Manifest,
    settings: &CompactionSettings,
    is_busy: impl Fn(&LayerDescriptor) -> bool,
) -> Option<Job> {
    let is_due = |layer: &&LayerDescriptor| {
        let is_inherited = layer.kind == LayerKind::Delta && layer.branch != manifest.branch;
        is_inherited && layer.visible_lsn < layer.end_lsn && !is_busy(layer)
    };
    let mut run = runs_of(manifest.layers.iter().filter(is_due)).into_iter().next()?;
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
        start_lsn: run[0].start_lsn,
        end_lsn: run[0].visible_lsn,
        level: run[0].level,
        runs: vec![run],
    })
}
