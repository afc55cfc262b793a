//! The layer map against a search of all layers.

use alluvium_storage::testing::Random;
use alluvium_storage::{BranchId, Generation, LayerName};

use super::*;

const PAGES: u64 = 200;

fn layer(sequence: u64, kind: LayerKind, start: u64, end: u64, random: &mut Random) -> LayerDescriptor {
    let first = random.below(PAGES);
    let last = if random.below(8) == 0 { u64::MAX } else { first + random.below(PAGES / 4) };
    LayerDescriptor {
        branch: BranchId(1),
        shard: ShardId(0),
        name: LayerName { generation: Generation(1), sequence },
        kind,
        level: if sequence.is_multiple_of(5) { APPENDED_LEVEL } else { 1 },
        first_page: PageNo(first),
        last_page: PageNo(last),
        start_lsn: Lsn(start),
        end_lsn: Lsn(end),
        visible_lsn: Lsn(end),
        size_bytes: 1,
        entries: 1,
    }
}

fn check(map: &LayerMap, manifest: &Manifest, page: PageNo, at: Lsn) {
    let of_kind = |kind| manifest.layers.iter().filter(move |layer| layer.kind == kind && layer.covers(page));
    let image = of_kind(LayerKind::Image).map(|layer| layer.end_lsn).filter(|lsn| *lsn <= at).max();
    let deltas = of_kind(LayerKind::Delta).filter(|layer| layer.start_lsn < at && Some(layer.visible_lsn) > image);
    let expected: HashSet<_> = deltas.map(LayerDescriptor::id).collect();
    let plan = map.plan(page, at, None);
    assert_eq!(plan.image.map(|layer| layer.end_lsn), image, "page {page} at {at}");
    assert_eq!(plan.deltas.len(), expected.len(), "page {page} at {at}");
    assert!(plan.deltas.iter().all(|layer| expected.contains(&layer.id())), "page {page} at {at}");
}

#[test]
fn updated_maps_find_what_a_search_of_all_layers_finds() {
    let mut random = Random(7);
    let mut manifest = Manifest::empty(BranchId(1), ShardId(0), ShardLayout::SINGLE);
    let mut map = LayerMap::new(&manifest);
    let mut shared = 0;
    let mut parts = 1 << 32..;
    for now in 1..700 {
        let before = manifest.clone();
        match random.below(10) {
            0 | 1 => manifest.layers.extend([layer(now, LayerKind::Image, now, now, &mut random)]),
            2 => manifest.layers.retain(|_| random.below(100) > 0),
            // A piece of a merge, which takes the first layer of the newest run.
            3 if let Some(run) = map.live_runs().last() => {
                manifest.layers.remove(&[run.layers[0].id()].into());
                manifest.layers.extend([layer(now, LayerKind::Delta, run.lsns().0.0, now, &mut random)]);
            }
            // Layers of one LSN range may overlap where a branch point cuts them.
            _ => {
                let start = now - 1 - random.below(now.min(30));
                manifest
                    .layers
                    .extend([now, now + 1000].map(|name| layer(name, LayerKind::Delta, start, now, &mut random)));
            }
        }
        manifest.repack(&before, || LayerName { generation: Generation(1), sequence: parts.next().unwrap() });
        let next = map.updated(&manifest);
        shared += usize::from(Arc::ptr_eq(&next.settled, &map.settled));
        map = next;
        for _ in 0..6 {
            let at = if random.below(3) == 0 { now } else { random.below(now + 1) };
            check(&map, &manifest, PageNo(random.below(PAGES + 60)), Lsn(at));
        }
    }
    assert!(shared > 400, "only {shared} of the changes have kept the index");
    assert!(manifest.layers.part_names().count() > 0);
}
