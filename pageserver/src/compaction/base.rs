//! The *base* of a branch: its records up to the branch point, and the images that it inherits. Pure.
//!
//! The parent has the same data, so a branch that rewrote its base would store a second copy. Merges and new images therefore follow
//! only the branch's own records. The expiry leaves the base alone while the parent exists. The base changes in two ways:
//!
//! - It is replaced with the layers that the parent has now (`rebase.rs`).
//! - Pages that the branch has changed are stored above it (`collapse.rs`).

use std::cmp::Reverse;
use std::sync::Arc;

use alluvium_layers::layer::{COLLAPSED_LEVEL, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_storage::Lsn;

use crate::layer_map::{LayerMap, Run};

/// The number of runs in a base above which they are merged all the same. Each ancestor adds runs, and a read may visit all of them.
const MAX_BASE_RUNS: usize = 32;

/// Returns the highest LSN up to `limit` that lies within no delta layer. Each delta layer then has its records either all at or
/// below that LSN, or all above it.
pub fn base_end(manifest: &Manifest, limit: Lsn) -> Lsn {
    let mut deltas: Vec<_> = manifest.layers.iter().filter(|layer| layer.kind == LayerKind::Delta).collect();
    deltas.sort_by_key(|layer| Reverse(layer.visible_lsn));
    let mut end = limit;
    for layer in deltas {
        if layer.visible_lsn <= end {
            break;
        }
        end = end.min(layer.start_lsn);
    }
    end
}

/// Returns the manifest without the delta layers of its base, for planning. With `None`, the branch shares nothing.
pub fn above_base(manifest: &Manifest, branch_point: Option<Lsn>) -> Manifest {
    let mut above = manifest.clone();
    if let Some(branch_point) = branch_point {
        let end = base_end(manifest, branch_point);
        above.layers.retain(|layer| layer.kind != LayerKind::Delta || layer.visible_lsn > end);
    }
    above
}

/// Returns whether a run stands in for an image, instead of counting towards the next one.
pub(super) fn is_settled(run: &Run, branch_point: Lsn) -> bool {
    run.level == COLLAPSED_LEVEL || run.lsns().1 <= branch_point
}

/// Returns the live runs that merges may take, oldest first. `branch_point` is zero for a branch without a parent.
pub fn runs_to_merge(map: &LayerMap, branch_point: Lsn) -> Vec<Arc<Run>> {
    let runs = map.mergeable_runs().iter().filter(|run| run.level != COLLAPSED_LEVEL);
    let base_runs = runs.clone().filter(|run| is_settled(run, branch_point)).count();
    runs.filter(|run| base_runs > MAX_BASE_RUNS || !is_settled(run, branch_point)).cloned().collect()
}
