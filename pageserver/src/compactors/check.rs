//! Validation of a compactor's result against its job. Pure.
//!
//! Checked for every job, here: the layers take the place of those that they replace and no other's; a merge has no more records
//! than came in, and no fewer than must be kept: all of every layer whose records lie above the floors, which is most layers in
//! most merges. Checked by the owner besides, before it changes the manifest: that the objects are there, with the footers and indexes
//! that their descriptors tell, and that a few pages, read anew from the job's layers and from the new ones, are the same to the byte
//! ([`crate::compaction::compare_samples`]). So a rewrite that stopped early, lost a layer, or went wrong in general is found.
//!
//! Still trusted: pages that were not sampled, and how many records below floors, or of pages that a split has given to another
//! shard, a merge leaves out. A worker runs this program; one that means to deceive, page by page, is not kept from it. The
//! scrubber later replays every page and finds records that do not fit each other.

use alluvium_layers::layer::{LayerDescriptor, LayerError, LayerKind};
use alluvium_pageserver_api::compaction::{JobKind, LeaseId};
use alluvium_storage::{LayerName, Lsn, PageNo};

use super::Assignment;
use crate::compaction::{Floor, SampleError};

/// The reason why a page server refuses a compactor's output.
#[derive(Debug, thiserror::Error)]
pub enum OutputError {
    #[error("invalid compaction output: file {name} is a duplicate, or is not from job {lease}")]
    InvalidName { name: LayerName, lease: LeaseId },
    #[error("invalid compaction output: file {} does not match its job: {layer:?}", .layer.name)]
    WrongJob { layer: LayerDescriptor },
    #[error("invalid compaction output: file {} does not match LSN range {lsns:?}: {layer:?}", .layer.name)]
    WrongLsns { layer: LayerDescriptor, lsns: (Lsn, Lsn) },
    #[error("invalid compaction output: file {} overlaps another file: {layer:?}", .layer.name)]
    Overlap { layer: LayerDescriptor },
    #[error("incomplete compaction output: pages are missing before file {}: {layer:?}", .layer.name)]
    Gap { layer: LayerDescriptor },
    #[error("invalid compaction output: last page is {last:?}, expected at most {expected}")]
    EndsLate { last: Option<PageNo>, expected: PageNo },
    #[error("incomplete compaction output: last page is {last:?}, expected {expected}")]
    EndsEarly { last: Option<PageNo>, expected: PageNo },
    #[error("invalid compaction output: {made} WAL records were written, but {read} were read")]
    TooManyRecords { made: u64, read: u64 },
    #[error("incomplete compaction output: {made} of {read} WAL records were kept, expected at least {least}")]
    TooFewRecords { made: u64, read: u64, least: u64 },
    #[error(transparent)]
    Unreadable(#[from] LayerError),
    #[error(transparent)]
    Sample(#[from] SampleError),
}

/// Validates the descriptors of a compactor's output against its job. The objects themselves are checked separately, by
/// their footers.
pub fn check(assignment: &Assignment, layers: &[LayerDescriptor]) -> Result<(), OutputError> {
    let job = &assignment.job;
    let lease = assignment.lease;
    let (kind, lsns) = match job.kind {
        JobKind::Merge => (LayerKind::Delta, (job.start_lsn, job.end_lsn)),
        JobKind::Image => (LayerKind::Image, (job.end_lsn, job.end_lsn)),
    };
    let mut names = std::collections::HashSet::new();
    // First page that no layer has spoken for; none after the last page.
    let mut next = Some(*job.pages.start());
    for layer in layers {
        let name = layer.name;
        if !assignment.owns(name) || !names.insert(name) {
            return Err(OutputError::InvalidName { name, lease });
        }
        if (layer.branch, layer.shard, layer.kind, layer.level) != (lease.branch, lease.shard, kind, job.level) {
            return Err(OutputError::WrongJob { layer: layer.clone() });
        }
        if (layer.start_lsn, layer.end_lsn) != lsns || layer.visible_lsn != layer.end_lsn {
            return Err(OutputError::WrongLsns { layer: layer.clone(), lsns });
        }
        if layer.first_page > layer.last_page || next.is_none_or(|next| layer.first_page < next) {
            return Err(OutputError::Overlap { layer: layer.clone() });
        }
        if kind == LayerKind::Image && next != Some(layer.first_page) {
            return Err(OutputError::Gap { layer: layer.clone() });
        }
        next = layer.last_page.0.checked_add(1).map(PageNo);
    }
    let last = layers.last().map(|layer| layer.last_page);
    if last.is_some_and(|last| last > *job.pages.end()) {
        return Err(OutputError::EndsLate { last, expected: *job.pages.end() });
    }
    if kind == LayerKind::Image && last != Some(*job.pages.end()) {
        return Err(OutputError::EndsEarly { last, expected: *job.pages.end() });
    }
    let entries = |layers: &mut dyn Iterator<Item = &LayerDescriptor>| layers.map(|layer| layer.entries).sum::<u64>();
    let read = entries(&mut job.runs.iter().flatten());
    let made = entries(&mut layers.iter());
    if kind == LayerKind::Delta && made > read {
        return Err(OutputError::TooManyRecords { made, read });
    }
    // Nothing may be left out of a layer that lies above the floors, is seen as a whole and holds no other shard's pages: with several
    // shards, layers from before a split may.
    let above_floors = |layer: &LayerDescriptor| {
        let below = |floor: &Floor| floor.lsn <= layer.start_lsn || !layer.overlaps(floor.first_page, floor.last_page);
        layer.visible_lsn == layer.end_lsn && job.holds.1.shards() == 1 && job.floors.iter().all(below)
    };
    let least = entries(&mut job.runs.iter().flatten().filter(|layer| above_floors(layer)));
    if kind == LayerKind::Delta && made < least {
        return Err(OutputError::TooFewRecords { made, read, least });
    }
    Ok(())
}
