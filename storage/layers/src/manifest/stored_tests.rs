//! Manifests in parts, and their kept versions.

use std::collections::HashSet;

use alluvium_objects::{ObjectStore, RetryPolicy};

use super::*;

fn layer(sequence: u64) -> LayerDescriptor {
    LayerDescriptor {
        branch: BranchId(1),
        shard: ShardId(0),
        name: LayerName { generation: Generation(1), sequence },
        kind: LayerKind::Delta,
        level: 0,
        first_page: PageNo(sequence),
        last_page: PageNo(sequence),
        start_lsn: Lsn(sequence),
        end_lsn: Lsn(sequence + 1),
        visible_lsn: Lsn(sequence + 1),
        size_bytes: 100,
        entries: 1,
    }
}

/// Changes a manifest as its owner does.
struct Writer {
    store: ObjectStore,
    stored: StoredManifest,
    manifest: Manifest,
    parts: u64,
}

impl Writer {
    fn new() -> Writer {
        let store = ObjectStore::memory(RetryPolicy::none());
        let manifest = Manifest::empty(BranchId(1), ShardId(0), ShardLayout::SINGLE).taken_over(Uuid::from_u128(1));
        Writer { stored: StoredManifest::new(&store, BranchId(1), ShardId(0)), store, manifest, parts: 1 << 40 }
    }

    /// Returns the bytes of the head and of new parts.
    async fn change(&mut self, change: impl FnOnce(&mut LayerSet)) -> usize {
        let mut next = self.manifest.successor();
        next.garbage.clear();
        change(&mut next.layers);
        let parts = next.repack(&self.manifest, || {
            self.parts += 1;
            LayerName { generation: Generation(1), sequence: self.parts }
        });
        let head = next.encode_head();
        let bytes = head.len() + parts.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        for (key, bytes) in parts.into_iter().chain([(self.stored.key().to_owned(), head.clone())]) {
            self.store.put(&key, bytes).await.unwrap();
        }
        self.stored.keep_version(&next, &head).await.unwrap();
        self.manifest = next;
        bytes
    }

    async fn flip(&self, key: &str, byte: usize) {
        let mut bytes = self.store.get(key).await.unwrap().to_vec();
        let byte = byte % bytes.len();
        bytes[byte] ^= 4;
        self.store.put(key, bytes.into()).await.unwrap();
    }

    async fn read(&self) -> Result<Manifest, ReadError> {
        Ok(self.stored.read_or_recover().await?.expect("it was written").manifest)
    }
}

#[tokio::test]
async fn a_set_in_parts_equals_a_plain_one_after_every_change() {
    let mut writer = Writer::new();
    let mut model = HashSet::new();
    let mut random = 1_u64;
    let mut below = |limit: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) % limit
    };
    let mut next = 0;
    let mut known = writer.manifest.clone();
    for round in 0..120 {
        let added: Vec<_> = (next..next + below(if round % 20 == 0 { 2500 } else { 40 })).map(layer).collect();
        let gone: HashSet<_> = (0..below(50)).map(|_| layer(below(next + 1)).id()).collect();
        let gone = &gone & &model;
        next += added.len() as u64;
        assert!(writer.manifest.layers.contains_all(&gone));
        writer
            .change(|layers| {
                layers.remove(&gone);
                layers.extend(added.clone());
            })
            .await;
        model = &(&model - &gone) | &added.iter().map(LayerDescriptor::id).collect();
        let read = writer.stored.read(Some(&known)).await.unwrap().unwrap().manifest;
        assert_eq!(read.layers.iter().map(LayerDescriptor::id).collect::<HashSet<_>>(), model, "round {round}");
        assert_eq!(read.layers.len(), model.len());
        let (came, went) = read.layers.changes_since(&known.layers);
        assert_eq!((came.len(), went.iter().map(|layer| layer.id()).collect()), (added.len(), gone.clone()));
        assert!(gone.is_empty() || !read.layers.contains_all(&gone));
        let is_retired = |name: &LayerName| read.layers.part_names().all(|kept| kept != *name);
        let retired: Vec<_> = known.layers.part_names().filter(is_retired).collect();
        assert_eq!(read.garbage, retired);
        known = read;
    }
    assert_eq!(writer.read().await, Ok(writer.manifest.clone()));
    assert_eq!(Manifest::decode(&writer.manifest.encode()), Ok(writer.manifest));
}

#[tokio::test]
async fn a_change_writes_about_as_much_with_100_000_layers_as_with_100() {
    let mut written = Vec::new();
    for layers in [100, 100_000] {
        let mut writer = Writer::new();
        writer.change(|set| set.extend((0..layers).map(layer))).await;
        let mut bytes = 0;
        for sequence in layers..layers + 300 {
            bytes += writer.change(|set| set.extend([layer(sequence)])).await;
        }
        written.push(bytes);
    }
    assert!(written[1] < 2 * written[0], "{written:?}");
}

#[tokio::test]
async fn the_newest_kept_version_stands_in_for_a_damaged_manifest() {
    let mut writer = Writer::new();
    for sequence in 0..6 {
        writer.change(|set| set.extend((sequence * 100..sequence * 100 + 100).map(layer))).await;
    }
    let key = writer.stored.key().to_owned();
    let expected = Ok(writer.manifest.clone());
    let version = |back: u64| format!("{key}-versions/{}", (writer.manifest.change - back) % KEPT_VERSIONS as u64);
    for byte in [0, 3, 5, 9, 20, 33, 40, 500] {
        writer.flip(&key, byte).await;
        assert_eq!(writer.read().await, expected, "byte {byte}");
        writer.flip(&key, byte).await;
    }
    let (part, _) = writer.manifest.encode_parts(|_| true).next().expect("600 layers are not all inline");
    writer.flip(&part, 77).await;
    writer.flip(&version(1), 77).await;
    writer.store.delete(&key).await.unwrap();
    assert_eq!(writer.read().await, expected);
    // An older version would silently lack the last changes.
    writer.flip(&version(1), 77).await;
    writer.flip(&version(0), 77).await;
    assert!(matches!(writer.read().await, Err(ReadError::Manifest(ManifestError::Damaged(_)))));
}

#[tokio::test]
async fn an_overtaken_writer_leaves_newer_versions_alone() {
    let mut writer = Writer::new();
    let old = writer.manifest.clone();
    for sequence in 0..KEPT_VERSIONS as u64 {
        writer.change(|set| set.extend([layer(sequence)])).await;
    }
    let mut late = StoredManifest::new(&writer.store, BranchId(1), ShardId(0));
    late.keep_version(&old, &old.encode_head()).await.unwrap();
    assert_eq!(late.newest_version().await.unwrap().unwrap().manifest, writer.manifest);
}
