//! Page reads and flushes in a shard of 100,000 small layers, against two of 100: one with the same pages, and one with layers of the
//! same size, which fits any cache. The object store is in memory, so that its cost hides nothing.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::format::LayerIdentity;
use alluvium_layers::layer::{LayerDescriptor, LayerKind, RunSettings, RunWriter, shard_prefix};
use alluvium_layers::manifest::{Manifest, manifest_key};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver::layer_map::LayerMap;
use alluvium_pageserver::{PageServer, PageServerConfig};
use alluvium_pageserver_api::client::{GetPage, Priority};
use alluvium_storage::batch::{BatchEncoder, MIN_PART_BYTES};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::page::Page;
use alluvium_storage::record::redo::redo;
use alluvium_storage::record::{Record, RedoOp};
use alluvium_storage::testing::Random;
use alluvium_storage::{Generation, LayerName, Lsn, PageNo, ShardId, TreeId};

use super::log::FileLog;
use super::meters::cpu_seconds;
use super::{BRANCH, config};

const FORMAT: RedoOp<'static> = RedoOp::Format { level: 0, flags: 0, tree: TreeId(PageNo(1)), prefix: b"" };
const READS: u64 = 100_000;
const FLUSHES: u64 = 2_000;

/// A layer with an image or a record of each page.
async fn layer(
    store: &ObjectStore,
    sequence: u64,
    pages: Range<u64>,
    start_lsn: Lsn,
    end_lsn: Lsn,
) -> Vec<LayerDescriptor> {
    let kind = if start_lsn == end_lsn { LayerKind::Image } else { LayerKind::Delta };
    let identity = LayerIdentity { branch: BRANCH, kind, start_lsn, end_lsn };
    let range = PageNo(pages.start)..=PageNo(pages.end - 1);
    let settings = RunSettings { shard: ShardId(0), identity, level: 1, pages: range, layer_target_bytes: u64::MAX };
    let mut writer = RunWriter::new(store, settings, || LayerName { generation: Generation(0), sequence });
    for page in pages.map(PageNo) {
        let mut bytes = Vec::new();
        if kind == LayerKind::Image {
            let mut image = Page::unused();
            redo(&mut image, &FORMAT).expect("any page can be formatted");
            image.set_lsn(end_lsn);
            image.seal_into(BRANCH, page, &mut bytes);
        } else {
            Record { page, op: FORMAT }.encode(&mut bytes);
        }
        writer.push(page, end_lsn, &bytes).await.expect("written");
    }
    writer.finish().await.expect("written")
}

/// For each range of pages an image, a layer of records, another one, and a newer image, all at LSNs of their own.
async fn history(store: &ObjectStore, layers: u64, pages: u64) -> Manifest {
    let mut manifest = Manifest::empty(BRANCH, ShardId(0), ShardLayout::SINGLE);
    let width = pages / (layers / 4);
    for start in (0..pages).step_by(width as usize) {
        let [first, second, third] = [0, 1, 2].map(|round| Lsn(1 + round * pages + start));
        for (number, (start_lsn, end_lsn)) in
            (0..).zip([(first, first), (first, second), (second, third), (third, third)])
        {
            manifest.layers.extend(layer(store, 4 * start + number, start..start + width, start_lsn, end_lsn).await);
        }
    }
    manifest.durable_lsn = Lsn(3 * pages);
    store.put(&manifest_key(&shard_prefix(BRANCH, ShardId(0))), manifest.encode()).await.expect("written");
    manifest
}

/// CPU microseconds of a read of the newest state, of a read of an old state, and of a flush with its share of the merges.
async fn measure(directory: &Path, layers: u64, pages: u64) -> [f64; 3] {
    let store = ObjectStore::memory(RetryPolicy::none());
    let mut random = Random(1);
    let manifest = history(&store, layers, pages).await;
    let began = cpu_seconds();
    drop(LayerMap::new(&manifest));
    println!("{layers} layers: rebuilding the layer map takes {:.1} ms", (cpu_seconds() - began) * 1e3);

    let log = Arc::new(FileLog::create(&directory.join(format!("log-{layers}-{pages}"))));
    log.push(Lsn::ZERO, &vec![0; manifest.durable_lsn.0 as usize]);
    let mut encoder = BatchEncoder::new(manifest.durable_lsn, MIN_PART_BYTES);
    let commit = |number: u64| {
        encoder.begin();
        (0..20).for_each(|_| encoder.push(PageNo(random.below(pages)), &FORMAT));
        let end = encoder.finish(number).end_lsn;
        let (start, bytes, _) = encoder.take(Vec::new());
        log.push(start, &bytes);
        end
    };
    let ends: Vec<_> = (0..=FLUSHES).map(commit).collect();
    // Each commit is flushed, no image is ever due, and no read is answered from the cache of pages.
    let mut config = PageServerConfig { buffer_bytes: 1, page_cache_bytes: 0, ..config() };
    config.compaction.run_trigger = usize::MAX;
    let server = PageServer::start(config, store, log.clone()).await.expect("starts");
    let flush = async |end: Lsn| {
        log.end_at(end);
        while server.manifest().await.durable_lsn < end {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    // The first change stores the manifest in parts.
    flush(ends[0]).await;

    let client = server.client();
    let mut read = async |at: Lsn| {
        let mut began = 0.0;
        // The first half loads indexes and blocks.
        for number in 0..2 * READS {
            began = if number == READS { cpu_seconds() } else { began };
            let request = GetPage {
                page: PageNo(random.below(pages)),
                at,
                not_modified_since: at,
                priority: Priority::Foreground,
            };
            client.get_pages(BRANCH, &[request]).await.remove(0).expect("a page");
        }
        (cpu_seconds() - began) * 1e6 / READS as f64
    };
    let reads = [read(manifest.durable_lsn).await, read(Lsn(2 * pages)).await];
    let began = cpu_seconds();
    for end in &ends[1..] {
        flush(*end).await;
    }
    let flushes = (cpu_seconds() - began) * 1e6 / FLUSHES as f64;
    server.shutdown().await;
    [reads[0], reads[1], flushes]
}

pub async fn run(directory: &Path) {
    let many = measure(directory, 100_000, 25_000).await;
    for pages in [25_000, 25] {
        let few = measure(directory, 100, pages).await;
        println!(
            "{:<28}{:>28}{:>16}{:>8}",
            "CPU µs",
            format!("100 layers of {pages} pages"),
            "100,000 layers",
            "ratio"
        );
        for (at, name) in ["read of the newest state", "read of an old state", "flush, with merges"].iter().enumerate()
        {
            println!("{name:<28}{:>28.1}{:>16.1}{:>8.2}", few[at], many[at], many[at] / few[at]);
        }
    }
}
