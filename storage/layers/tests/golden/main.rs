//! Golden files of layers, manifests and the cache of layers on disk. The rules of `storage/tests/golden/main.rs` apply.

#[path = "../../../tests/golden/files.rs"]
mod files;

use alluvium_layers::layer::format::LayerIdentity;
use alluvium_layers::layer::{
    DiskCache, LayerCache, LayerDescriptor, LayerEntry, LayerError, LayerKind, LayerReader, RunSettings, RunWriter,
    layer_key, shard_prefix,
};
use alluvium_layers::manifest::{Manifest, ManifestError};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::commit::Commit;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::record::{Record, RedoOp};
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId, TreeId};
use bytes::Bytes;

use crate::files::{golden, page, refuses_damage, stored};

const BRANCH: BranchId = BranchId(7);
const PAGES: std::ops::RangeInclusive<PageNo> = PageNo(0)..=PageNo(u64::MAX);
const TREE: TreeId = TreeId(PageNo(42));

fn layer(kind: LayerKind) -> (LayerDescriptor, Vec<LayerEntry>) {
    let start_lsn = if kind == LayerKind::Image { Lsn(900) } else { Lsn(100) };
    let name = LayerName { generation: Generation(3), sequence: 8 };
    let record = |page: PageNo| {
        let mut bytes = Vec::new();
        Record { page, op: RedoOp::SetFlags { flags: 1 } }.encode(&mut bytes);
        Bytes::from(bytes)
    };
    let entries = match kind {
        LayerKind::Delta => [(4, 200), (4, 300), (9, 250), (1000, 900)]
            .map(|(page, lsn)| LayerEntry { page: PageNo(page), lsn: Lsn(lsn), bytes: record(PageNo(page)) })
            .to_vec(),
        LayerKind::Times => [(4, 101), (4, 300), (9, 350), (1000, 900)]
            .map(|(time, lsn)| LayerEntry { page: PageNo(time), lsn: Lsn(lsn), bytes: Bytes::new() })
            .to_vec(),
        LayerKind::Image => [4, 9]
            .map(|number| {
                let mut content = page(&[RedoOp::Format { level: 0, flags: 0, tree: TREE, prefix: b"p" }]);
                content.set_lsn(Lsn(300));
                let bytes = content.seal(BRANCH, PageNo(number));
                LayerEntry { page: PageNo(number), lsn: Lsn(300), bytes }
            })
            .to_vec(),
    };
    let (first, last) = match kind {
        LayerKind::Delta | LayerKind::Times => (PageNo(4), PageNo(1000)),
        LayerKind::Image => (PageNo(0), PageNo(u64::MAX)),
    };
    let count = entries.len() as u64;
    let layer = LayerDescriptor {
        branch: BRANCH,
        shard: ShardId(0),
        name,
        kind,
        level: 1,
        first_page: first,
        last_page: last,
        start_lsn,
        end_lsn: Lsn(900),
        visible_lsn: Lsn(900),
        size_bytes: 0,
        entries: count,
    };
    (layer, entries)
}

/// A layer file as it is written today.
async fn written_layer(expected: &LayerDescriptor, entries: &[LayerEntry]) -> Bytes {
    let prefix = shard_prefix(BRANCH, ShardId(0));
    let LayerDescriptor { kind, start_lsn, end_lsn, .. } = *expected;
    let identity = LayerIdentity { branch: BRANCH, kind, start_lsn, end_lsn };
    let settings = RunSettings { shard: ShardId(0), identity, level: 1, pages: PAGES, layer_target_bytes: 1 << 20 };
    let store = ObjectStore::memory(RetryPolicy::none());
    let mut writer = RunWriter::new(&store, settings, || expected.name);
    for entry in entries {
        writer.push(entry.page, entry.lsn, &entry.bytes).await.expect("memory takes it");
    }
    let written = writer.finish().await.expect("memory takes it").remove(0);
    let bytes = store.get(&layer_key(&prefix, expected.name)).await.expect("it was written");
    assert_eq!(written, LayerDescriptor { size_bytes: bytes.len() as u64, ..expected.clone() });
    bytes
}

async fn check_layer(file: &str, bytes: &[u8], expected: LayerDescriptor, entries: &[LayerEntry]) {
    let key = layer_key(&shard_prefix(BRANCH, ShardId(0)), expected.name);
    let described = LayerDescriptor { size_bytes: bytes.len() as u64, ..expected };
    let read = async |bytes: &[u8]| -> Result<Vec<LayerEntry>, LayerError> {
        let store = ObjectStore::memory(RetryPolicy::none());
        store.put(&key, Bytes::copy_from_slice(bytes)).await?;
        let reader = LayerReader::new(store, LayerCache::new(1 << 16, 1 << 16));
        let mut scan = reader.scan(&described, PAGES).await?;
        let mut found = Vec::new();
        while let Some(entry) = scan.next().await? {
            found.push(entry);
        }
        Ok(found)
    };
    assert_eq!(read(bytes).await.expect(file), entries, "{file}");
    for length in 0..bytes.len() {
        assert!(read(&bytes[..length]).await.is_err(), "{file}: cut to {length} bytes");
    }
    // The first eight bytes only identify the file to a person. Readers use the footer and the index, so they ignore damage there.
    for bit in 8 * 8..8 * bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&damaged).await.is_err(), "{file}: bit {} of byte {} flipped", bit % 8, bit / 8);
    }
    for version in [3, 5] {
        let mut other = bytes.to_vec();
        let footer = other.len() - 76;
        other[footer + 4] = version;
        let crc = crc32fast::hash(&other[footer..other.len() - 4]);
        let end = other.len();
        other[end - 4..].copy_from_slice(&crc.to_le_bytes());
        let refused = read(&other).await;
        assert!(
            matches!(refused, Err(LayerError::Version { version: found, .. }) if found == version),
            "{file}: {refused:?}"
        );
    }
}

#[tokio::test]
async fn layers_of_all_versions() {
    for (name, kind) in [("layer_delta_4", LayerKind::Delta), ("layer_image_4_by_page", LayerKind::Image)] {
        let (expected, entries) = layer(kind);
        let bytes = golden(name, &written_layer(&expected, &entries).await);
        check_layer(name, &bytes, expected, &entries).await;
    }
    // Version 0.4.0 wrote several pages into one block.
    let (expected, entries) = layer(LayerKind::Image);
    check_layer("layer_image_4", &stored("layer_image_4"), expected, &entries).await;
}

#[test]
fn manifests_of_all_versions() {
    let layout = ShardLayout::new(4, 256).expect("a layout");
    let mut manifest = Manifest::empty(BRANCH, ShardId(1), layout).taken_over(uuid::Uuid::from_u128(42));
    manifest.durable_lsn = Lsn(900);
    manifest.horizon = Lsn(100);
    let mut layers = [LayerKind::Delta, LayerKind::Image, LayerKind::Times].map(|kind| layer(kind).0);
    layers[0].branch = BranchId(3);
    layers[0].visible_lsn = Lsn(800);
    layers[1].shard = ShardId(3);
    manifest.layers.extend(layers);
    manifest.garbage = vec![LayerName { generation: Generation(2), sequence: 5 }];
    manifest.recent_commits = vec![Commit { lsn: Lsn(300), time_us: 1_700_000_000_000_000 }];
    manifest.dropped_time_us = 1_600_000_000_000_000;
    manifest.log_position = Some(alluvium_storage::LogPosition { term_id: 11, index: 12 });
    let bytes = golden("manifest_10", &manifest.encode());
    assert_eq!(Manifest::decode(&bytes), Ok(manifest));
    refuses_damage("manifest_10", &bytes, |bytes| Manifest::decode(bytes).is_ok());
    // The previous version, alone and as the head of a manifest with one part.
    let rest = [&[1, 0, 0, 0][..], &[0; 18], &stored("manifest_9")].concat();
    for bytes in [stored("manifest_9"), [&b"ALMH"[..], &crc32fast::hash(&rest).to_le_bytes(), &rest].concat()] {
        let refused = alluvium_layers::manifest::Head::decode(&bytes).expect_err("it is outdated");
        assert_eq!(refused, ManifestError::Outdated { version: 9 });
        assert!(refused.to_string().contains("dump the database"), "{refused}");
    }
}

#[tokio::test]
async fn time_layers() {
    let (expected, entries) = layer(LayerKind::Times);
    let bytes = golden("layer_times_4", &written_layer(&expected, &entries).await);
    check_layer("layer_times_4", &bytes, expected, &entries).await;
}

/// The layers' cache on local disk: what an earlier program left there is used, and what is damaged or another layer's is not.
#[tokio::test]
async fn pieces_of_the_cache_on_disk() {
    const KEY: &str = "shard/7/layer-1";
    const FILES: [&str; 2] = ["pieces.table", "pieces.data"];
    let content: Bytes = (0..1000u32).map(|at| (at * 7 + at / 256) as u8).collect();
    let store = ObjectStore::memory(RetryPolicy::none());
    store.put(KEY, content.clone()).await.expect("put");
    let directory = tempfile::tempdir().expect("a directory");
    let open = || DiskCache::open(directory.path(), 1 << 20).expect("opens");
    assert_eq!(open().keep(&store, KEY, 1000, 1000).await, Ok(true));
    let written = FILES.map(|name| std::fs::read(directory.path().join(name)).expect("it is there"));
    let bytes = golden("cache_pieces", &written.concat());

    // Whether a program that finds these files reads the layer from them.
    let is_read = async |key: &str, bytes: &[u8]| {
        let (table, data) = bytes.split_at(bytes.len().min(written[0].len()));
        for (name, part) in FILES.into_iter().zip([table, data]) {
            std::fs::write(directory.path().join(name), part).expect("written");
        }
        open().peek(key, 1000, 0..1000).await.inspect(|found| assert_eq!(*found, content, "a wrong answer")).is_some()
    };
    assert!(is_read(KEY, &bytes).await);
    assert!(!is_read("shard/8/layer-1", &bytes).await, "another layer's piece");
    for length in (0..bytes.len()).step_by(37) {
        assert!(!is_read(KEY, &bytes[..length]).await, "cut to {length} bytes");
    }
    for byte in (0..bytes.len()).filter(|byte| byte % 7 == 0 || !(16..bytes.len() - 36).contains(byte)) {
        let mut damaged = bytes.clone();
        damaged[byte] ^= 1 << (byte % 8);
        assert!(!is_read(KEY, &damaged).await, "bit {} of byte {byte} flipped", byte % 8);
    }
}
