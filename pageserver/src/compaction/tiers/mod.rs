//! Planning of merges: tiers with a fixed fan-in, merged one range of pages at a time. Pure.
//!
//! A *tier* is the live runs of one level. Once it has `fan_in` runs, these become one run of the next level. A record is
//! therefore merged once for each power of `fan_in` in the number of flushes that pass before an image covers it.
//!
//! A merge proceeds from the lowest page to the highest in *pieces*. Each piece is a job, and is committed to the manifest:
//!
//! ```text
//!            pages ─►              the next piece
//! sources                    │   [ a ][ b ]│[   ][   ]
//!                            │     [ c  ][ d ][    ][  ]
//! target     [    ][    ][   ][ e ]        │
//! ```
//!
//! A piece replaces whole layers, so that no record is ever in two layers of a manifest. The layers of the sources end at
//! different pages. The end of the target (`e`) may therefore overlap layers that are left, and the next piece rewrites it too.
//!
//! The manifest has no record of a merge in progress. Every piece gets the LSN range of the whole merge, so the sources
//! are the runs of a lower level within the LSN range of the target. Any owner of the shard continues from there.
//!
//! Reads do not depend on this order. They sort a page's records by LSN, whichever layers hold them.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use alluvium_layers::layer::{COLLAPSED_LEVEL, LayerDescriptor, LayerId};
use alluvium_pageserver_api::client::MergeLag;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::Lsn;

use super::plan::{ALL_PAGES, Job, floors};
use super::{CompactionSettings, LsnRange, Tiling, runs_to_merge};
use crate::layer_map::{LayerMap, Run};

/// The number of waiting runs at which the lag of a shard's merges reaches its limit. Writers are slowed from a quarter of it.
const MAX_WAITING_RUNS: u64 = 32;

/// The inputs and the place of one merge job.
struct Piece {
    /// The layers that the piece replaces, by run.
    runs: Vec<Vec<LayerDescriptor>>,
    /// The LSN range of the whole merge.
    lsns: LsnRange,
    /// The level of the output.
    level: u8,
}

/// Plans the next piece of a merge. The layers in `busy` belong to running merges. `branch_point` is zero for a branch without
/// a parent.
pub fn plan_merge(
    map: &LayerMap,
    branch_point: Lsn,
    settings: &CompactionSettings,
    busy: &HashSet<LayerId>,
) -> Option<Job> {
    let Piece { runs, lsns, level } = next_piece(&runs_to_merge(map, branch_point), settings, busy)?;
    // Only runs that begin below the horizon can have records that no read needs.
    let floors = match lsns.start_lsn < map.horizon() {
        true => floors(Tiling::new(map.all(), map.horizon()).tiles()),
        false => Vec::new(),
    };
    Some(Job {
        kind: JobKind::Merge,
        pages: ALL_PAGES,
        start_lsn: lsns.start_lsn,
        end_lsn: lsns.end_lsn,
        runs,
        base: Vec::new(),
        holds: map.holds(),
        floors,
        level,
    })
}

/// Returns whether some pieces of a merge have been committed, and others have not.
pub fn has_unfinished_merge(map: &LayerMap) -> bool {
    let runs = map.mergeable_runs();
    runs.iter().any(|target| runs.iter().any(|run| is_source(run, target)))
}

/// Returns the runs that have arrived in tiers that were already full. There are none while merges keep up with flushes.
pub(crate) fn waiting_runs<'a>(runs: &'a [Arc<Run>], settings: &CompactionSettings) -> Vec<&'a Run> {
    let tiers = tiers(runs.iter().map(|run| &**run));
    tiers.into_values().flat_map(|tier| tier.into_iter().skip(settings.fan_in)).collect()
}

/// Returns the lag of the merges. The cost of a read depends on the number of runs and not on their size, so the limit is the
/// size of [`MAX_WAITING_RUNS`] runs like those that wait.
pub(crate) fn merge_lag(runs: &[Arc<Run>], settings: &CompactionSettings) -> MergeLag {
    let waiting = waiting_runs(runs, settings);
    let bytes: u64 = waiting.iter().map(|run| run.bytes).sum();
    MergeLag { bytes, limit_bytes: bytes * MAX_WAITING_RUNS / waiting.len().max(1) as u64 }
}

/// Groups runs by level, and keeps their order.
fn tiers<'a>(runs: impl Iterator<Item = &'a Run>) -> BTreeMap<u8, Vec<&'a Run>> {
    let mut tiers: BTreeMap<u8, Vec<&Run>> = BTreeMap::new();
    for run in runs {
        tiers.entry(run.level).or_default().push(run);
    }
    tiers
}

/// Chooses the piece of the lowest level, because it removes runs at the least cost. `runs` are ordered by LSN.
fn next_piece(runs: &[Arc<Run>], settings: &CompactionSettings, busy: &HashSet<LayerId>) -> Option<Piece> {
    assert!(settings.fan_in >= 2, "merges of {} runs would never end", settings.fan_in);
    if settings.fan_in == usize::MAX {
        // Merges are turned off, including those that an earlier owner has begun.
        return None;
    }
    let is_busy = |run: &Run| !busy.is_empty() && run.layers.iter().any(|layer| busy.contains(&layer.id()));
    let mut pieces = Vec::new();
    // The runs that belong to no merge in progress.
    let mut free: Vec<&Run> = runs.iter().map(|run| &**run).filter(|run| !is_busy(run)).collect();
    for target in runs.iter().map(|run| &**run) {
        let sources = runs.iter().map(|run| &**run).filter(|run| is_source(run, target));
        // The LSN range of a merge can include older runs that it did not begin with.
        let sources: Vec<&Run> = sources.take(settings.fan_in.saturating_mul(2)).collect();
        if sources.is_empty() {
            // The merge that wrote this run is complete.
            continue;
        }
        let Some(piece) = continue_merge(&sources, target, settings) else { continue };
        let members = sources.len() + 1;
        let is_member = |run: &&Run| sources.iter().chain([&target]).any(|member| std::ptr::eq(*member, *run));
        // If a member is not free, a piece of this merge is running, or another merge has the run.
        if free.extract_if(.., |run| is_member(run)).count() == members {
            pieces.push(piece);
        }
    }
    let is_free = |run: &Run| free.iter().any(|other| std::ptr::eq(*other, run));
    let taken: Vec<&Run> = runs.iter().map(|run| &**run).filter(|run| !is_free(run)).collect();
    // Merges may end out of order. The result of one that is still running would arrive within the new merge's LSN range.
    let has_no_gap = |group: &&[&Run]| {
        let lsns = group[0].lsns().0..group[group.len() - 1].lsns().1;
        !taken.iter().any(|run| run.level <= group[0].level && lsns.contains(&run.lsns().0))
    };
    let tiers = tiers(free.iter().copied());
    let full_tier = tiers.values().find_map(|tier| tier.windows(settings.fan_in).find(has_no_gap));
    pieces.extend(full_tier.map(|sources| begin_merge(sources, settings)));
    pieces.into_iter().min_by_key(|piece| piece.level)
}

/// Returns whether `run` is left over from an unfinished merge into `target`.
fn is_source(run: &Run, target: &Run) -> bool {
    run.level < target.level && target.lsns().0 <= run.lsns().0 && run.lsns().1 <= target.lsns().1
}

/// Returns the first piece of a merge of runs that have the same level.
fn begin_merge(sources: &[&Run], settings: &CompactionSettings) -> Piece {
    let start_lsn = sources.iter().map(|run| run.lsns().0).min().expect("a merge has sources");
    let end_lsn = sources.iter().map(|run| run.lsns().1).max().expect("a merge has sources");
    Piece {
        runs: leading_layers(sources, settings.merge_job_bytes),
        lsns: LsnRange { start_lsn, end_lsn },
        level: (sources[0].level + 1).min(COLLAPSED_LEVEL - 1),
    }
}

/// Returns the next piece of a merge into `target`, or `None` if it would rewrite too much of the target. That happens if a
/// branch point has hidden an image, so that a run which no merge took is live again. Such a run stays in its tier.
fn continue_merge(sources: &[&Run], target: &Run, settings: &CompactionSettings) -> Option<Piece> {
    let mut runs = leading_layers(sources, settings.merge_job_bytes);
    let first_page = runs.iter().flatten().map(|layer| layer.first_page).min()?;
    let last_page = runs.iter().flatten().map(|layer| layer.last_page).max()?;
    let overlap = target.overlapping(first_page, last_page);
    let overlap_bytes: u64 = overlap.iter().map(|layer| layer.size_bytes).sum();
    // The previous piece has written ahead at most one layer of each source.
    let ahead_bytes = settings.layer_target_bytes.saturating_mul(settings.fan_in as u64);
    if overlap_bytes > settings.merge_job_bytes.max(ahead_bytes) {
        return None;
    }
    if !overlap.is_empty() {
        runs.push(overlap.iter().map(|layer| (**layer).clone()).collect());
    }
    let (start_lsn, end_lsn) = target.lsns();
    Some(Piece { runs, lsns: LsnRange { start_lsn, end_lsn }, level: target.level })
}

/// Takes layers from the runs in the order of their first pages, until more than `job_bytes` lie wholly below the layers that
/// are left. At most one more layer of each run is taken. Runs of which nothing is taken are omitted.
fn leading_layers(sources: &[&Run], job_bytes: u64) -> Vec<Vec<LayerDescriptor>> {
    let mut taken: Vec<Vec<LayerDescriptor>> = vec![Vec::new(); sources.len()];
    let mut taken_bytes = 0;
    loop {
        let heads = (0..sources.len()).filter_map(|run| Some((run, sources[run].layers.get(taken[run].len())?)));
        let Some((run, next)) = heads.min_by_key(|(_, layer)| layer.first_page) else { break };
        // Only the last layer taken from a run can reach the layers that are left.
        let reaching = taken.iter().filter_map(|layers| layers.last()).filter(|last| last.last_page >= next.first_page);
        if taken_bytes - reaching.map(|layer| layer.size_bytes).sum::<u64>() > job_bytes {
            break;
        }
        taken_bytes += next.size_bytes;
        taken[run].push((**next).clone());
    }
    taken.retain(|layers| !layers.is_empty());
    taken
}
