//! Taking branches out of an [`Image`], because they are damaged or not wanted.

use std::collections::BTreeSet;

use alluvium_directory::record::BranchRecord;
use alluvium_layers::manifest::Manifest;
use alluvium_storage::{BranchId, Lsn};

use super::{Image, begin_of, protect_shared_layers};
use crate::error::BackupError;
use crate::memory_metadata::MemoryMetadata;

/// Returns the manifest of a shard that has no pages, and needs none of the log up to `end_lsn`.
pub(super) fn without_pages(manifest: Manifest, end_lsn: Lsn) -> Manifest {
    let empty = Manifest::empty(manifest.branch, manifest.shard, manifest.layout);
    Manifest { durable_lsn: end_lsn, horizon: end_lsn, garbage: manifest.garbage, ..empty }
}

impl Image {
    /// Deletes branches from the image, as a purge would. The image then needs no object that only they use.
    ///
    /// A branch with remaining descendants becomes hidden and loses its pages. It still holds the log and the layers that these inherit.
    pub(crate) async fn leave_out(&mut self, branches: &BTreeSet<BranchId>) -> Result<(), BackupError> {
        if branches.is_empty() {
            return Ok(());
        }
        let (metadata, directory) = MemoryMetadata::of(self.point.state.clone());
        let snapshot = directory.load().await?;
        let present: BTreeSet<BranchId> = self.manifests.iter().map(|manifest| manifest.branch).collect();
        let mut ancestors = BTreeSet::new();
        for kept in present.difference(branches) {
            let history = snapshot.branch_history(*kept);
            ancestors.extend(history.iter().flat_map(|history| history.ancestors()).map(|(ancestor, _)| *ancestor));
        }
        for &branch in branches.intersection(&present) {
            let is_ancestor = ancestors.contains(&branch);
            let delete = |found: BranchRecord| {
                let unnamed = BranchRecord { name: branch.to_string(), trashed: None, is_protected: false, ..found };
                match is_ancestor {
                    true => BranchRecord { hidden: true, deleting: false, ..unnamed },
                    false => BranchRecord { deleting: true, swept: true, ..unnamed },
                }
            };
            directory.change_branch(branch, &|found| Ok(found.map(delete))).await?;
        }
        self.manifests.retain(|manifest| !branches.contains(&manifest.branch) || ancestors.contains(&manifest.branch));
        for manifest in self.manifests.iter_mut().filter(|manifest| branches.contains(&manifest.branch)) {
            let end_lsn =
                self.point.state.end(manifest.branch).advance(begin_of(&snapshot.branches[&manifest.branch]).0);
            *manifest = without_pages(manifest.clone(), end_lsn);
        }
        protect_shared_layers(&mut self.manifests);
        self.point.state = metadata.state();
        Ok(())
    }

    /// Returns the branch that needs the earliest part of a stream's log, if any branch needs that stream.
    pub(crate) async fn earliest_reader(&self, stream: BranchId) -> Result<Option<BranchId>, BackupError> {
        let snapshot = self.snapshot().await?;
        let end_lsn =
            self.point.state.end(stream).advance(snapshot.branches.get(&stream).map_or(0, |record| begin_of(record).0));
        let reads_stream = |manifest: &&Manifest| {
            let Some(history) = snapshot.branch_history(manifest.branch) else { return false };
            let untils = history.ancestors().iter().map(|(_, until)| *until).chain([end_lsn]);
            let mut parts = history.begins().into_iter().zip(untils);
            parts.any(|((of, begin), until)| of == stream && begin.max(manifest.durable_lsn) < until)
        };
        // Of two branches at one position, the later one is a child, which may be the only one that is lost.
        let order = |manifest: &&Manifest| (manifest.durable_lsn, std::cmp::Reverse(manifest.branch));
        Ok(self.manifests.iter().filter(reads_stream).min_by_key(order).map(|manifest| manifest.branch))
    }

    /// Returns the branches that use a layer for which `is_chosen` holds.
    pub(crate) fn users_of(&self, is_chosen: impl Fn(&str) -> bool) -> BTreeSet<BranchId> {
        let uses = |manifest: &&Manifest| manifest.layers.iter().any(|layer| is_chosen(&layer.key()));
        self.manifests.iter().filter(uses).map(|manifest| manifest.branch).collect()
    }
}

/// Returns the name by which operators know a branch.
pub(crate) fn label_of(record: &BranchRecord) -> String {
    match &record.trashed {
        Some(trashed) => format!("{} (deleted, id {})", trashed.name, record.branch),
        None => record.name.clone(),
    }
}
