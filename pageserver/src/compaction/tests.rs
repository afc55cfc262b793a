//! Tests of compaction planning.

use std::collections::HashSet;

use alluvium_layers::layer::{LayerDescriptor, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId};

use super::*;
use crate::layer_map::LayerMap;

const SETTINGS: CompactionSettings = CompactionSettings {
    fan_in: 4,
    merge_job_bytes: 100,
    merged_layer_bytes: 1000,
    run_trigger: 2,
    image_ratio: 1,
    image_job_bytes: 100,
    prompt_expiry_bytes: 1000,
    collapse_bytes: 1 << 20,
    hot_page_records: 512,
    layer_target_bytes: 1000,
    retention: Retention { bytes: 100, time_us: 1000 },
};

/// A layer as `(kind, level, pages, start, end, bytes)`: `d` for records, `i` for images.
type Sketch = (char, u8, (u64, u64), u64, u64, u64);

/// All pages of the page space that the tests use.
const ALL: (u64, u64) = (0, u64::MAX);

fn layer(sequence: u64, sketch: &Sketch) -> LayerDescriptor {
    let &(kind, level, (first_page, last_page), start, end, size_bytes) = sketch;
    LayerDescriptor {
        branch: BranchId(1),
        shard: ShardId(0),
        name: LayerName { generation: Generation(1), sequence },
        kind: if kind == 'i' { LayerKind::Image } else { LayerKind::Delta },
        level,
        first_page: PageNo(first_page),
        last_page: PageNo(last_page),
        start_lsn: Lsn(start),
        end_lsn: Lsn(end),
        visible_lsn: Lsn(end),
        size_bytes,
        entries: 1,
    }
}

fn manifest(layers: &[Sketch]) -> Manifest {
    let mut manifest = Manifest::empty(BranchId(1), ShardId(0), ShardLayout::SINGLE);
    manifest.layers = (0..).zip(layers).map(|(sequence, sketch)| layer(sequence, sketch)).collect();
    manifest.durable_lsn = manifest.layers.iter().map(|layer| layer.end_lsn).max().unwrap_or_default();
    manifest
}

fn describe(job: Option<Job>) -> String {
    let describe = |job: Job| {
        let (first, last) = job.pages.clone().into_inner();
        let pages = if last.0 == u64::MAX { format!("{first}..") } else { format!("{first}..={last}") };
        let sequences: Vec<_> = job.reads().map(|(.., name)| name.sequence.to_string()).collect();
        format!("{:?} of {pages} up to {} from {} at {}", job.kind, job.end_lsn.0, sequences.join(" "), job.level)
    };
    job.map_or_else(|| "nothing".to_owned(), describe)
}

#[test]
fn tiles_follow_the_newest_images() {
    let check = |layers: &[Sketch], up_to: u64, expected: &[(u64, Option<u64>)]| {
        let tiling = Tiling::new(&manifest(layers).layers, Lsn(up_to));
        let found: Vec<_> =
            tiling.tiles().iter().map(|tile| (tile.first_page.0, tile.lsn().map(|lsn| lsn.0))).collect();
        assert_eq!(found, expected, "{layers:?} up to {up_to}");
        let mut next = Some(0);
        for tile in tiling.tiles() {
            assert_eq!(Some(tile.first_page.0), next, "tiles leave no gap");
            next = tile.last_page.0.checked_add(1);
        }
        assert_eq!(next, None, "tiles reach to the last page");
    };
    check(&[], 9, &[(0, None)]);
    check(&[('i', 1, ALL, 5, 5, 1)], 9, &[(0, Some(5))]);
    check(&[('i', 1, ALL, 5, 5, 1)], 4, &[(0, None)]);
    // A part anew, in the middle, at the beginning, at the end; the order of the layers does not matter.
    let parts = [('i', 1, (10, 19), 8, 8, 1), ('i', 1, ALL, 5, 5, 1), ('d', 1, ALL, 0, 9, 1)];
    check(&parts, 9, &[(0, Some(5)), (10, Some(8)), (20, Some(5))]);
    check(&parts, 7, &[(0, Some(5))]);
    let parts = [('i', 1, ALL, 5, 5, 1), ('i', 1, (0, 9), 8, 8, 1), ('i', 1, (30, u64::MAX), 7, 7, 1)];
    check(&parts, 9, &[(0, Some(8)), (10, Some(5)), (30, Some(7))]);
    // Over several older ones, and one page alone.
    let parts = [('i', 1, (0, 9), 5, 5, 1), ('i', 1, (10, u64::MAX), 5, 5, 1), ('i', 1, (9, 10), 6, 6, 1)];
    check(&parts, 9, &[(0, Some(5)), (9, Some(6)), (11, Some(5))]);
    check(&[('i', 1, (0, 9), 5, 5, 1)], 9, &[(0, Some(5)), (10, None)]);
}

#[test]
fn merges() {
    let check = |layers: &[Sketch], busy: &[u64], expected: &str| {
        let manifest = manifest(layers);
        let id =
            |sequence: &u64| (BranchId(1), ShardId(0), LayerName { generation: Generation(1), sequence: *sequence });
        let busy: HashSet<_> = busy.iter().map(id).collect();
        assert_eq!(
            describe(plan_merge(&LayerMap::new(&manifest), Lsn::ZERO, &SETTINGS, &busy)),
            expected,
            "{layers:?} {busy:?}"
        );
    };
    let flush = |end: u64| ('d', 0, ALL, end - 1, end, 9);
    check(&[], &[], "nothing");
    check(&[flush(1), flush(2), flush(3)], &[], "nothing");
    check(&[flush(1), flush(2), flush(3), flush(4)], &[], "Merge of 0.. up to 4 from 0 1 2 3 at 1");
    // Runs are merged only with runs of their level, and the lowest level comes first.
    let run = |level, start, end, bytes| ('d', level, ALL, start, end, bytes);
    check(&[run(1, 0, 4, 36), flush(5), flush(6), flush(7)], &[], "nothing");
    let full = [run(1, 0, 2, 9), run(1, 2, 4, 9), run(1, 4, 6, 9), run(1, 6, 8, 9)];
    check(&[&full[..], &[flush(9)]].concat(), &[], "Merge of 0.. up to 8 from 0 1 2 3 at 2");
    check(&[full, [9, 10, 11, 12].map(flush)].concat(), &[], "Merge of 0.. up to 12 from 4 5 6 7 at 1");
    // The runs of a running merge are left alone.
    let beside: Vec<_> = (1..=9).map(flush).collect();
    check(&beside[..7], &[0, 1, 2, 3], "nothing");
    check(&beside, &[0, 1, 2, 3], "Merge of 0.. up to 8 from 4 5 6 7 at 1");
    // A tier waits for the result of a merge that lies between its runs.
    check(&[full[0], flush(3), flush(4), full[2], full[3], run(1, 8, 9, 9)], &[1, 2], "nothing");
    // A piece takes the first layers of the runs, and has the LSN range of the whole merge.
    let part = |pages, end: u64| ('d', 1, pages, end - 1, end, 60);
    let wide = [part((0, 9), 1), part((5, 19), 2), part((15, 29), 3), part((20, 39), 4), part((30, 49), 1)];
    check(&wide, &[], "Merge of 0.. up to 4 from 0 1 2 at 2");
    // The next piece also takes the end of the first. It waits while another job has a layer of the merge.
    let begun = [('d', 2, (0, 17), 0, 4, 90), ('d', 2, (18, 29), 0, 4, 90), wide[3], wide[4]];
    check(&begun, &[], "Merge of 0.. up to 4 from 3 2 1 at 2");
    check(&begun, &[0], "nothing");
    check(&begun, &[2], "nothing");
    // What an image stands for is not merged.
    let imaged = [flush(1), flush(2), ('i', 1, ALL, 2, 2, 9), flush(3), flush(4), flush(5)];
    check(&imaged, &[], "nothing");
    let partly = [flush(1), flush(2), ('i', 1, (0, 99), 2, 2, 9), flush(3), flush(4)];
    check(&partly, &[], "Merge of 0.. up to 4 from 0 1 3 4 at 1");
    let covered = [('d', 0, (5, 9), 0, 1, 9), flush(2), ('i', 1, (0, 99), 2, 2, 9), flush(3), flush(4)];
    check(&covered, &[], "nothing");
    // Appended pages are not merged, and take no place.
    let appended = ('d', alluvium_layers::layer::APPENDED_LEVEL, (900, 999), 2, 3, 9);
    check(&[flush(1), flush(2), flush(3), appended], &[], "nothing");
    check(&[flush(1), flush(2), flush(3), appended, flush(4)], &[], "Merge of 0.. up to 4 from 0 1 2 4 at 1");
    // A branch point hides an image, so runs from within a merged one count again. A large run is not rewritten for them.
    check(&[run(2, 0, 8, 9), run(1, 1, 3, 9), run(1, 3, 5, 9)], &[], "Merge of 0.. up to 8 from 1 2 0 at 2");
    check(&[run(2, 0, 8, 9000), run(1, 1, 3, 9), run(1, 3, 5, 9)], &[], "nothing");
    let nested = [run(1, 0, 8, 9), run(1, 1, 3, 9), run(1, 3, 5, 9), run(1, 5, 7, 9)];
    check(&nested, &[], "Merge of 0.. up to 8 from 0 1 2 3 at 2");
}

#[test]
fn images() {
    /// Bytes of records above the image of each tile, and runs that they are in.
    fn check(layers: &[Sketch], loads: &[(u64, usize)], expected: &str) {
        let manifest = manifest(layers);
        let tiling = Tiling::new(&manifest.layers, Lsn::MAX);
        assert_eq!(tiling.tiles().len(), loads.len(), "{:?}", tiling.tiles());
        let load = |(tile, &(record_bytes, runs)): (&Tile, &(u64, usize))| TileLoad {
            tile: tile.clone(),
            record_bytes,
            runs,
            loaded_bytes: 0,
        };
        let loads: Vec<_> = tiling.tiles().iter().zip(loads).map(load).collect();
        assert_eq!(describe(plan_images(&manifest, &SETTINGS, &loads)), expected, "{layers:?}");
    }
    check(&[], &[(0, 0)], "nothing");
    check(&[('d', 0, ALL, 0, 1, 9)], &[(9, 1)], "nothing");
    check(&[('d', 0, ALL, 0, 1, 9), ('d', 0, ALL, 1, 2, 9)], &[(18, 2)], "Image of 0.. up to 2 from 0 1 at 1");
    // Enough in one run.
    check(&[('d', 0, ALL, 0, 1, 9000)], &[(9000, 1)], "Image of 0.. up to 1 from 0 at 1");
    let tiles = [
        ('i', 1, (0, 9), 5, 5, 40),
        ('i', 1, (10, 19), 7, 7, 40),
        ('i', 1, (20, u64::MAX), 7, 7, 40),
        ('d', 0, ALL, 5, 7, 9),
        ('d', 0, ALL, 7, 8, 9),
        ('d', 0, (10, 30), 8, 9, 9),
    ];
    check(&tiles, &[(39, 2), (39, 2), (39, 2)], "nothing");
    check(&tiles, &[(40, 1), (39, 2), (39, 2)], "nothing");
    check(&tiles, &[(40, 2), (39, 2), (39, 2)], "Image of 0..=9 up to 9 from 3 4 0 at 1");
    // Neighbours together as far as they are not too much; first where there is most to gain.
    check(&tiles, &[(40, 2), (10, 2), (41, 2)], "Image of 20.. up to 9 from 4 5 2 at 1");
    check(&tiles, &[(10, 2), (44, 2), (41, 2)], "Image of 10..=19 up to 9 from 4 5 1 at 1");
    let small = tiles.map(|(kind, level, pages, start, end, bytes)| (kind, level, pages, start, end, bytes / 4));
    check(&small, &[(10, 2), (11, 2), (41, 2)], "Image of 0.. up to 9 from 3 4 5 0 1 2 at 1");
}

/// All loaded layers lie in one tile without an image.
#[test]
fn the_expiry_of_a_large_load_is_done_in_small_jobs() {
    let level = alluvium_layers::layer::APPENDED_LEVEL;
    let loads: Vec<_> =
        (0..100).map(|number| ('d', level, (number * 10, number * 10 + 9), number, number + 1, 30)).collect();
    let mut manifest = Manifest { horizon: Lsn(100), ..manifest(&loads) };
    let mut jobs = 0;
    while let Some(job) = plan_expiry_images(&manifest, Lsn(100), &[ALL_PAGES], &SETTINGS) {
        assert!(job.runs.len() == 1 && job.reads().count() == 4, "{job:?}");
        jobs += 1;
        let pages = (job.pages.start().0, job.pages.end().0);
        manifest.layers.extend([layer(1000 + jobs, &('i', 1, pages, 100, 100, 120))]);
    }
    assert_eq!((jobs, depth(&manifest)), (25, 0));
}

#[test]
fn a_large_run_is_trimmed_in_small_jobs() {
    let run: Vec<_> = (0..10).map(|number| ('d', 2, (number * 10, number * 10 + 9), 0, 9, 40)).collect();
    let job = plan_trim(&manifest(&run), Lsn(5), &SETTINGS, |_| false);
    assert_eq!(describe(job), "Merge of 0.. up to 9 from 0 1 2 at 2");
}

#[test]
fn depth_is_the_deepest_tile() {
    let check = |layers: &[Sketch], expected: usize| assert_eq!(depth(&manifest(layers)), expected, "{layers:?}");
    check(&[], 0);
    let layers = [
        ('d', 1, (0, 50), 0, 5, 9),
        ('d', 1, (51, 99), 0, 5, 9),
        ('i', 1, (0, 9), 5, 5, 40),
        ('d', 0, ALL, 5, 7, 9),
        ('d', 0, ALL, 7, 8, 9),
    ];
    check(&layers, 3);
    check(&layers[..2], 1);
    let appended = alluvium_layers::layer::APPENDED_LEVEL;
    check(&[('d', appended, (0, 9), 0, 2, 9), ('d', appended, (10, 19), 2, 5, 9), layers[3]], 2);
    check(&[layers[0], layers[3], ('i', 1, ALL, 7, 7, 1)], 0);
}

#[test]
fn what_is_kept() {
    let manifest = manifest(&[('d', 1, ALL, 0, 1000, 1)]);
    let check = |bytes: u64, by_time: u64, leases: &[(u64, u64)], now_us: u64, expected: u64| {
        let leases: Vec<_> =
            leases.iter().map(|(lsn, until_us)| (Lsn(*lsn), WallTime::from_unix_us(*until_us))).collect();
        // The other clock is far ahead, which ends no lease.
        let clocks = TwoClocks::new(WallTime::from_unix_us(now_us), WallTime::from_unix_us(1 << 60));
        let found = keep_from(&manifest, bytes, Lsn(by_time), &leases, clocks);
        assert_eq!(found, Lsn(expected), "{bytes} bytes, from {by_time} by time, {leases:?} at {now_us}");
    };
    // By distance, by time, and whichever is more.
    check(50, u64::MAX, &[], 0, 950);
    check(5000, u64::MAX, &[], 0, 0);
    check(50, 900, &[], 0, 900);
    check(950, 900, &[], 0, 50);
    // Leases, while they last and a minute longer.
    let minute = 60_000_000;
    check(0, u64::MAX, &[(400, 90_000), (700, 90_000)], 90_000, 400);
    check(0, u64::MAX, &[(400, 90_000)], 90_000 + minute - 1, 400);
    check(0, u64::MAX, &[(400, 90_000)], 90_000 + minute, 1000);
    check(800, u64::MAX, &[(400, 90_000)], 90_000, 200);
}

#[test]
fn garbage() {
    let check = |layers: &[Sketch], keep_from: u64, horizon: Option<u64>, gone: &[u64]| {
        let planned = plan_garbage(&manifest(layers), Lsn(keep_from), Lsn::ZERO);
        assert_eq!(planned.as_ref().map(|garbage| garbage.horizon.0), horizon, "{layers:?}");
        let mut found: Vec<_> = planned.into_iter().flat_map(|g| g.layers).map(|(.., name)| name.sequence).collect();
        found.sort_unstable();
        assert_eq!(found, gone, "{layers:?}");
    };
    // No image: everything is needed.
    check(&[('d', 1, ALL, 0, 50, 1), ('d', 1, ALL, 50, 900, 1)], 800, None, &[]);
    // An image, but what is below it can be asked for.
    let layers = [('d', 1, ALL, 0, 50, 1), ('i', 1, ALL, 50, 50, 1), ('d', 0, ALL, 50, 149, 1)];
    check(&layers, 49, None, &[]);
    check(&layers, 50, Some(50), &[0]);
    // The newest image that is old enough counts; nothing above it goes.
    let layers = [
        ('d', 1, ALL, 0, 50, 1),
        ('i', 1, ALL, 50, 50, 1),
        ('d', 1, ALL, 50, 80, 1),
        ('i', 1, ALL, 80, 80, 1),
        ('d', 1, ALL, 80, 120, 1),
        ('i', 1, ALL, 120, 120, 1),
        ('d', 0, ALL, 120, 200, 1),
    ];
    check(&layers, 100, Some(80), &[0, 1, 2]);
    check(&layers[3..], 100, Some(80), &[]);
    // Parts: a layer goes when nothing of it is needed.
    let layers = [
        ('d', 1, (0, 9), 0, 50, 1),
        ('d', 1, (10, 30), 0, 50, 1),
        ('i', 1, (0, 19), 50, 50, 1),
        ('i', 1, (20, u64::MAX), 40, 40, 1),
        ('i', 1, (10, 19), 60, 60, 1),
        ('i', 1, (0, 9), 70, 70, 1),
        ('d', 1, ALL, 50, 90, 1),
    ];
    check(&layers, 55, Some(50), &[0]);
    check(&layers, 65, Some(60), &[0]);
    check(&layers, 75, Some(70), &[0, 2]);
}

/// A branch point cuts runs to the same range of LSNs. Scanned as one run, their pages would come out of order.
#[test]
fn layers_that_overlap_are_never_one_run() {
    let manifest = manifest(&[('d', 1, (0, 30), 0, 40, 1), ('d', 0, (10, 20), 0, 40, 1), ('d', 1, (31, 50), 0, 40, 1)]);
    for run in runs_of(&manifest.layers) {
        assert!(run.windows(2).all(|pair| pair[0].last_page < pair[1].first_page), "{run:?}");
    }
    assert_eq!(runs_of(&manifest.layers).len(), 2);
}

#[test]
fn the_cutoff_follows_the_window_in_steps() {
    let day_us = 86_400_000_000;
    let retention = Retention { bytes: 800, time_us: 8 * day_us };
    let cutoffs: HashSet<_> = (0..240)
        .map(|hour| {
            let now_us = 100 * day_us + hour * day_us / 24;
            let age_us = retention.cutoff_age_us(now_us, 12_345);
            assert!((8 * day_us..9 * day_us).contains(&age_us), "{age_us}");
            now_us - age_us
        })
        .collect();
    assert_eq!(cutoffs.len(), 10);
    assert_eq!([0, 899, 900, 1099].map(|end| retention.cutoff_by_bytes(Lsn(end)).0), [0, 0, 100, 200]);
}

#[test]
fn loaded_layers_count_toward_a_split_by_the_pages_of_the_shard() {
    let sizes = |shards, entries| -> Vec<u64> {
        let layout = ShardLayout::new(shards, 4).unwrap();
        let sketch = ('d', alluvium_layers::layer::APPENDED_LEVEL, (3, 1002), 0, 1, 100_000);
        let size = |shard| {
            let mut manifest = Manifest { shard, layout, ..manifest(&[sketch]) };
            manifest.layers = [LayerDescriptor { entries, ..layer(0, &sketch) }].into_iter().collect();
            crate::shard::usage::size_for_split(&LayerMap::new(&manifest))
        };
        layout.ids().map(size).collect()
    };
    assert_eq!(sizes(1, 1000), [100_000]);
    assert_eq!(sizes(2, 1000).iter().sum::<u64>(), 100_000, "a split divides the layer");
    assert_eq!(sizes(8, 4000), [0; 8], "pages with about 32 records each were not loaded");
}
