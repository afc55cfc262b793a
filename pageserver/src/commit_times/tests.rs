//! The index by itself: searches against a list of all commits, clocks that are wrong, and the cost of a lookup.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_layers::layer::LayerCache;
use alluvium_layers::manifest::Manifest;
use alluvium_objects::faults::{Fate, FaultyStore};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::testing::Random;
use alluvium_storage::{BranchId, Generation, LayerName, ShardId};
use object_store::path::Path;

use super::search::{resolve, retained_from};
use super::*;
use crate::compaction::JobContext;

const SECOND_US: u64 = 1_000_000;

/// Commits at these seconds, at the LSNs 10, 20, and so on.
fn commits(seconds: &[u64]) -> Vec<Commit> {
    (1..).zip(seconds).map(|(number, second)| Commit { lsn: Lsn(10 * number), time_us: second * SECOND_US }).collect()
}

fn probes(seconds: &[u64], second: u64) -> Vec<Probe> {
    probe_commits(&commits(seconds), Moment::Time(second * SECOND_US)).collect()
}

#[test]
fn times_that_a_wrong_clock_makes_doubtful() {
    // `Err` is doubt.
    let check = |seconds: &[u64], second: u64, expected: Result<Option<u64>, ()>| {
        let found = resolve(&probes(seconds, second), 0);
        let found = if found.is_doubtful { Err(()) } else { Ok(found.at.map(|commit| commit.lsn.0)) };
        assert_eq!(found, expected, "{second} in {seconds:?}");
    };
    for (second, expected) in [(9, None), (10, Some(10)), (19, Some(10)), (20, Some(30)), (99, Some(40))] {
        check(&[10, 20, 20, 30], second, Ok(expected));
    }
    // The third commit was dated ahead: it was made at some time between 20 and 40.
    let ahead = [10, 20, 900, 40, 50, 910];
    for (second, expected) in [(15, Ok(Some(10))), (25, Err(())), (45, Err(())), (905, Err(())), (910, Ok(Some(60)))] {
        check(&ahead, second, expected);
    }
    // The third was dated behind: it was made at some time between 110 and 130.
    let behind = [100, 110, 5, 130, 140];
    for (second, expected) in [(7, Err(())), (120, Err(())), (135, Ok(Some(40)))] {
        check(&behind, second, expected);
    }
    assert!(resolve(&probes(&behind[2..], 120), 110 * SECOND_US).is_doubtful, "the doubt outlasts the earlier commits");
}

#[test]
fn retention_keeps_the_state_at_the_beginning_of_the_window() {
    let check = |seconds: &[u64], (limit, now): (u64, u64), expected: u64| {
        let found = retained_from(&probes(seconds, limit), now * SECOND_US);
        assert_eq!(found, Lsn(expected), "{limit} to {now} in {seconds:?}");
    };
    check(&[], (5, 100), 0);
    check(&[10, 20, 30], (5, 100), 0);
    check(&[10, 20, 30], (25, 100), 20);
    check(&[10, 20, 30], (30, 100), u64::MAX);
    // A commit that is dated behind does not take the window with it.
    check(&[100, 110, 5, 130], (105, 200), 10);
    // One that is dated ahead is kept until a later one has left the window.
    check(&[10, 9000], (50, 100), 10);
    check(&[10, 9000, 60, 70], (50, 100), 10);
    check(&[10, 9000, 60, 70], (65, 115), 30);
}

#[test]
fn the_commit_of_the_oldest_state_stays() {
    let mut manifest = Manifest::empty(BranchId(1), ShardId(0), ShardLayout::SINGLE);
    manifest.recent_commits = commits(&[10, 9000, 30, 40]);
    manifest.horizon = Lsn(35);
    assert!(expire(&mut manifest, Lsn::MAX, 50 * SECOND_US).is_empty());
    assert_eq!(manifest.recent_commits, commits(&[10, 9000, 30, 40])[2..]);
    assert_eq!(manifest.dropped_time_us, 50 * SECOND_US);
}

/// Ten seconds at 10,000 commits a second, in eight flushes and one merge.
#[tokio::test]
async fn a_lookup_is_exact_and_reads_few_blocks() {
    let requests = Arc::new(AtomicU64::new(0));
    let names = AtomicU64::new(0);
    let counted = requests.clone();
    let store = FaultyStore::new(Arc::new(object_store::memory::InMemory::new()), move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Fate::Answered
    });
    let store = ObjectStore::new(Arc::new(store), Path::default(), RetryPolicy::none());
    let reader = LayerReader::new(store.clone(), LayerCache::new(0, 0));
    let next_name = || LayerName { generation: Generation(1), sequence: names.fetch_add(1, Ordering::Relaxed) };
    let context = JobContext {
        disk: None,
        store: &store,
        reader: &reader,
        branch: BranchId(1),
        shard: ShardId(0),
        layer_target_bytes: 1,
        next_name: &next_name,
        stopped: &|| false,
        throttle: None,
    };
    let mut random = Random(7);
    let mut last = Commit { lsn: Lsn::ZERO, time_us: 1_800_000_000 * SECOND_US };
    let mut next = || {
        last = Commit { lsn: last.lsn.advance(50 + random.below(900)), time_us: last.time_us + random.below(200) };
        last
    };
    let all: Vec<Commit> = (0..100_000).map(|_| next()).collect();
    let mut layers = Vec::new();
    for flush in all.chunks(all.len() / 8) {
        layers.extend(StoredTimes::write(&context, flush.to_vec(), 1024).await.expect("written").layers);
    }
    let planned = plan_merge(&layers, |_| true, &Default::default()).expect("eight of one level");
    let merged = merge(&context, planned).await.expect("merged").remove(0);
    assert!(merged.size_bytes < 8 * merged.entries, "{} bytes", merged.size_bytes);
    for visible in [all.len(), 61_234] {
        let seen = &all[..visible];
        let visible_lsn = all[visible - 1].lsn;
        let times = StoredTimes { layers: vec![LayerDescriptor { visible_lsn, ..merged.clone() }], recent: Vec::new() };
        // Both sides of the ends of blocks are among them.
        let index = reader.index(&merged).await.expect("sound");
        let edges = index.blocks.iter().step_by(4).flat_map(|block| [block.first_page.0 - 1, block.first_page.0]);
        let lsns = [0, 1, 61_233, 99_999].map(|number| Moment::Lsn(all[number].lsn.advance(3)));
        for moment in edges.map(Moment::Time).chain(lsns) {
            let before = requests.load(Ordering::Relaxed);
            let mut probes = Vec::new();
            times.probe(&reader, moment, &mut probes).await.expect("sound");
            assert_eq!(probes[0].found, Neighbours::among(seen, moment), "{moment:?}");
            let most = if visible == all.len() && matches!(moment, Moment::Time(_)) { 3 } else { 14 };
            assert!(requests.load(Ordering::Relaxed) - before <= most, "{moment:?}");
        }
    }
}
