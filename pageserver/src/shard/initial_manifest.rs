//! The first manifest of a shard, which takes its layers from an ancestor of its branch or from the shard that was split.

use alluvium_directory::branch_history::BranchHistory;
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_objects::ObjectStore;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, ShardId};

use crate::shard::error::{OwnerError, of_timeline};

/// A store, and the lowest generation of the timeline whose manifests count.
pub type Manifests<'a> = (&'a ObjectStore, Generation);

/// The manifest of a shard that was never served and does not come from a split: its nearest ancestor's layers, or
/// none.
pub async fn initial_manifest(
    history: &BranchHistory,
    store: Manifests<'_>,
    shard: ShardId,
    layout: ShardLayout,
) -> Result<Manifest, OwnerError> {
    let oldest = history.ancestors().first().map_or(history.branch(), |(branch, _)| *branch);
    let mut from = 0;
    let mut manifest = Manifest::empty(oldest, shard, layout);
    for (number, (ancestor, _)) in history.ancestors().iter().enumerate().rev() {
        let mut found = inherited(store, *ancestor, shard, layout).await?;
        if found.is_none() {
            found = origin(store, *ancestor, shard, layout).await?.map(|origin| origin.split(shard, layout));
        }
        if found.is_none() {
            // The ancestor may have been split between the two looks. Without this one its history would be left out.
            found = inherited(store, *ancestor, shard, layout).await?;
        }
        if let Some(found) = found {
            from = number;
            manifest = found;
            break;
        }
    }
    for (number, (_, branch_lsn)) in history.ancestors().iter().enumerate().skip(from) {
        let child = history.ancestors().get(number + 1).map_or(history.branch(), |(branch, _)| *branch);
        let horizon = manifest.horizon;
        manifest = manifest
            .branched(child, *branch_lsn)
            .ok_or(OwnerError::BelowHorizon { branch_lsn: *branch_lsn, horizon })?;
    }
    Ok(manifest)
}

async fn read_manifest(store: Manifests<'_>, branch: BranchId, shard: ShardId) -> Result<Option<Manifest>, OwnerError> {
    let (store, first) = store;
    of_timeline(StoredManifest::new(store, branch, shard).read_or_recover().await?, first)
}

/// An ancestor's manifest of a shard, for a branch with `layout`.
async fn inherited(
    store: Manifests<'_>,
    ancestor: BranchId,
    shard: ShardId,
    layout: ShardLayout,
) -> Result<Option<Manifest>, OwnerError> {
    match read_manifest(store, ancestor, shard).await? {
        // The branch has been split, its ancestor has not: the branch's shard uses its own pages.
        Some(found) if layout.is_split_of(found.layout) => Ok(Some(found.with_layout(layout))),
        Some(found) if found.layout != layout => Err(OwnerError::Layout { found: found.layout, expected: layout }),
        found => Ok(found),
    }
}

/// The manifest that a shard without one begins with, if it was split from another one of its branch. `None` if it was not, or if it
/// has a manifest by now.
///
/// Splits may be seen to two at once, and by servers that know of one of them only. What holds is that a shard's manifest never has a
/// layout before all shards that come from it under that layout have theirs (`crate::shard::owner`).
pub(crate) async fn origin(
    store: Manifests<'_>,
    branch: BranchId,
    shard: ShardId,
    layout: ShardLayout,
) -> Result<Option<Manifest>, OwnerError> {
    let origins = layout.origins(shard);
    let mut before = Vec::new();
    loop {
        let mut layouts = Vec::new();
        for (origin, _) in &origins {
            let found = read_manifest(store, branch, *origin).await?;
            layouts.push(found.as_ref().map(|found| found.layout));
            let Some(found) = found else { continue };
            if origins.contains(&(*origin, found.layout)) {
                return Ok(Some(found));
            }
            if found.layout != layout && !layout.is_split_of(found.layout) {
                return Err(OwnerError::Layout { found: found.layout, expected: layout });
            }
        }
        // Layouts only grow: what was the same twice was so all at once. Then this shard is new, or it has its manifest. Taken for new
        // because others were split while they were looked at, it would lose all its pages.
        if layouts.iter().all(Option::is_none) || layouts == before {
            return Ok(None);
        }
        before = layouts;
    }
}
