//! Golden files of what storage writes: today's code reads each, writes it again byte by byte, and refuses it when
//! it is cut short, when any bit is flipped, and when it says that a newer program wrote it.
//!
//! A file of `tests/golden/` that this test fails on is a format that has changed: databases that exist would not be
//! read any more. A new version gets a new file *beside* the old one, which stays readable. `BLESS=1` writes files that
//! are missing; it never replaces one.

use alluvium_storage::batch::{BatchDecoder, BatchEncoder, BatchError, CatalogChange, CatalogKeys, MIN_PART_BYTES};
use alluvium_storage::commit::Commit;
use alluvium_storage::layer::format::LayerIdentity;
use alluvium_storage::layer::{
    DiskCache, LayerCache, LayerDescriptor, LayerEntry, LayerError, LayerKind, LayerName, LayerReader, RunSettings,
    RunWriter, layer_key, shard_prefix,
};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::manifest::{Manifest, ManifestError};
use alluvium_storage::object::{ObjectStore, RetryPolicy};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::{EntryBytes, OverflowRef, Page, PageDamage};
use alluvium_storage::record::redo::redo;
use alluvium_storage::record::{EntryRun, PageRun, Record, RedoOp, put_entry};
use alluvium_storage::{BranchId, Epoch, Generation, Lsn, PageNo, ShardId, TreeId};
use bytes::Bytes;

const BRANCH: BranchId = BranchId(7);
const PAGES: std::ops::RangeInclusive<PageNo> = PageNo(0)..=PageNo(u64::MAX);
const PAGE: PageNo = PageNo(42);
const TREE: TreeId = TreeId(PageNo(42));

/// The bytes of a golden file, which are those written today. Thirty-two bytes a line; `* n` stands for n lines of zeros.
fn golden(name: &str, written: &[u8]) -> Vec<u8> {
    let path = path(name);
    if std::env::var_os("BLESS").is_some() && !path.exists() {
        std::fs::write(&path, to_hex(written)).expect("the file can be written");
    }
    let stored = stored(name);
    assert!(stored == written, "{name}: what is written today differs from the golden file");
    stored
}

/// The bytes of a golden file that is not written any more.
fn stored(name: &str) -> Vec<u8> {
    let path = path(name);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    from_hex(&text)
}

fn path(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.hex"))
}

fn to_hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    let mut zeros = 0;
    for line in bytes.chunks(32) {
        if line == [0; 32] {
            zeros += 1;
            continue;
        }
        if zeros > 0 {
            text.push_str(&format!("* {zeros}\n"));
            zeros = 0;
        }
        text.extend(line.iter().map(|byte| format!("{byte:02x}")));
        text.push('\n');
    }
    if zeros > 0 {
        text.push_str(&format!("* {zeros}\n"));
    }
    text
}

fn from_hex(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in text.lines() {
        match line.strip_prefix("* ") {
            Some(lines) => bytes.resize(bytes.len() + 32 * lines.parse::<usize>().expect("a number of lines"), 0),
            None => bytes.extend(
                (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal")),
            ),
        }
    }
    bytes
}

/// Asserts that `accepts` refuses every truncation and every single flipped bit of `bytes`.
fn refuses_damage(name: &str, bytes: &[u8], accepts: impl Fn(&[u8]) -> bool) {
    assert!(accepts(bytes), "{name}: the golden file itself");
    for length in 0..bytes.len() {
        assert!(!accepts(&bytes[..length]), "{name}: cut to {length} bytes");
    }
    let mut damaged = bytes.to_vec();
    for bit in 0..8 * bytes.len() {
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(!accepts(&damaged), "{name}: bit {} of byte {} flipped", bit % 8, bit / 8);
        damaged[bit / 8] ^= 1 << (bit % 8);
    }
}

fn page(ops: &[RedoOp<'_>]) -> Box<Page> {
    let mut page = Page::unused();
    for op in ops {
        redo(&mut page, op).expect("the operation suits the page");
    }
    page.set_lsn(Lsn(0x0102_0304_0506));
    page
}

fn entry<'a>(suffix: &'a [u8], value: &'a [u8]) -> EntryBytes<'a> {
    EntryBytes { suffix, value, out_of_line: false }
}

#[test]
fn pages() {
    let overflow = OverflowRef { first: PageNo(9), length_bytes: 20_000 }.encode();
    let leaf = page(&[
        RedoOp::Format { level: 0, flags: 1, tree: TREE, prefix: b"key/" },
        RedoOp::Insert { slot: 0, entry: entry(b"b", b"second") },
        RedoOp::Insert { slot: 0, entry: entry(b"a long suffix", b"first") },
        RedoOp::Insert { slot: 2, entry: EntryBytes { suffix: b"c", value: &overflow, out_of_line: true } },
        RedoOp::Insert { slot: 3, entry: entry(b"d", b"") },
        RedoOp::Delete { slot: 3, count: 1 },
    ]);
    let stems = page(&[
        RedoOp::Format { level: 0, flags: 0, tree: TREE, prefix: b"" },
        RedoOp::Insert { slot: 0, entry: entry(b"key/first value/row 1", b"") },
        RedoOp::Insert { slot: 1, entry: entry(b"key/first value/row 3", b"") },
        RedoOp::Insert { slot: 2, entry: entry(b"key/lone value/row 4", b"") },
        RedoOp::Insert { slot: 3, entry: entry(b"key/second value/a long row key", b"included") },
        RedoOp::Insert { slot: 4, entry: entry(b"key/second value/row 5", b"") },
        RedoOp::Rebuild { prefix_len: 4 },
        RedoOp::Insert { slot: 1, entry: entry(b"first value/row 2", b"") },
        RedoOp::Insert { slot: 6, entry: entry(&[b'z'; 130], b"") },
    ]);
    let children = [5_u64, 6, 7].map(u64::to_le_bytes);
    let internal = page(&[
        RedoOp::Format { level: 2, flags: 0, tree: TREE, prefix: b"" },
        RedoOp::Insert { slot: 0, entry: entry(b"", &children[0]) },
        RedoOp::Insert { slot: 1, entry: entry(b"m", &children[1]) },
        RedoOp::Insert { slot: 2, entry: entry(b"t", &children[2]) },
    ]);
    let numbers: Vec<u8> = [11_u64, 12, 13].into_iter().flat_map(u64::to_le_bytes).collect();
    let run = || PageRun::new(&numbers);
    let value = page(&[RedoOp::Overflow { tree: TREE, next: Some(PageNo(77)), pages: run(), data: &[0xAB; 300] }]);
    let meta = page(&[
        RedoOp::MetaFormat { catalog: TreeId(PageNo(1)), pending_frees: TreeId(PageNo(2)), next_page: PageNo(3) },
        RedoOp::MetaExtend { count: 100 },
        RedoOp::MetaPush { pages: run() },
        RedoOp::MetaPop { count: 1 },
    ]);
    let free = page(&[RedoOp::FreeList { next: Some(PageNo(78)), pages: run() }]);
    for (name, page) in [
        ("page_leaf", leaf),
        ("page_stems", stems),
        ("page_internal", internal),
        ("page_overflow", value),
        ("page_meta", meta),
        ("page_free_list", free),
    ] {
        let bytes = golden(name, &page.seal(BRANCH, PAGE));
        assert_eq!(Page::open(&bytes, BRANCH, PAGE).expect(name), page, "{name}");
        refuses_damage(name, &bytes, |bytes| Page::open(bytes, BRANCH, PAGE).is_ok());
        let mut newer = bytes.clone();
        newer[4] = 3;
        let mut crc = crc32fast::Hasher::new();
        crc.update(&BRANCH.0.to_le_bytes());
        crc.update(&PAGE.0.to_le_bytes());
        crc.update(&newer[4..]);
        newer[..4].copy_from_slice(&crc.finalize().to_le_bytes());
        assert_eq!(Page::open(&newer, BRANCH, PAGE).err(), Some(PageDamage::Version { version: 3 }), "{name}");
    }
}

#[test]
fn batches_and_every_record() {
    let numbers: Vec<u8> = [11_u64, 12].into_iter().flat_map(u64::to_le_bytes).collect();
    let run = PageRun::new(&numbers);
    let mut several = Vec::new();
    put_entry(&mut several, entry(b"a", b"1"));
    put_entry(&mut several, EntryBytes { suffix: b"b", value: &[2; 16], out_of_line: true });
    let next = Some(PageNo(300));
    let ops = [
        RedoOp::Format { level: 1, flags: 1, tree: TREE, prefix: b"prefix" },
        RedoOp::Insert { slot: 3, entry: entry(b"suffix", b"value") },
        RedoOp::InsertRun { slot: 4, entries: EntryRun::new(2, &several) },
        RedoOp::Update { slot: 5, value: b"other", out_of_line: false },
        RedoOp::Splice { slot: 6, keep_front: 7, keep_back: 8, middle: b"middle" },
        RedoOp::Delete { slot: 9, count: 10 },
        RedoOp::Rebuild { prefix_len: 11 },
        RedoOp::SetFlags { flags: 1 },
        RedoOp::Image { start: b"begins so", end: b"ends so" },
        RedoOp::Overflow { tree: TREE, next, pages: run, data: b"a piece" },
        RedoOp::MetaFormat { catalog: TREE, pending_frees: TreeId(PageNo(2)), next_page: PageNo(3) },
        RedoOp::MetaExtend { count: 400 },
        RedoOp::MetaPop { count: 1 },
        RedoOp::MetaPush { pages: run },
        RedoOp::MetaSpill { head: PageNo(5) },
        RedoOp::MetaRefill { next: None, pages: run },
        RedoOp::FreeList { next, pages: run },
        RedoOp::Free,
    ];
    let start = Lsn(1 << 33);
    let mut encoder = BatchEncoder::new(start, MIN_PART_BYTES);
    encoder.begin();
    for (number, op) in ops.iter().enumerate() {
        encoder.push(PageNo(1000 * number as u64), op);
    }
    encoder.finish(1_700_000_000_000_000);
    let (_, written, _) = encoder.take(Vec::new());
    let bytes = golden("batch", &written);
    let read = |bytes: &[u8]| -> Result<bool, BatchError> {
        let mut decoder = BatchDecoder::new(start);
        decoder.feed(start, Epoch(3), Bytes::copy_from_slice(bytes))?;
        let Some(batch) = decoder.next_batch() else { return Ok(false) };
        assert_eq!(batch.commit_time_us, 1_700_000_000_000_000);
        let records: Vec<Record<'_>> = batch.records().map(|record| record.expect("it decodes")).collect();
        let expected =
            ops.iter().enumerate().map(|(number, op)| Record { page: PageNo(1000 * number as u64), op: *op });
        assert!(records.into_iter().eq(expected), "the records are those that were written");
        Ok(true)
    };
    refuses_damage("batch", &bytes, |bytes| read(bytes) == Ok(true));
    let mut newer = bytes;
    newer[8] = 2;
    let mut crc = crc32fast::Hasher::new();
    crc.update(&start.0.to_le_bytes());
    crc.update(&newer[8..]);
    newer[4..8].copy_from_slice(&crc.finalize().to_le_bytes());
    assert_eq!(read(&newer), Err(BatchError::Version { at: start, version: 2 }));
}

#[test]
fn a_batch_with_catalog_keys() {
    let start = Lsn(1 << 33);
    let keys = CatalogKeys::default().with(b"one").and_then(|keys| keys.with(b"two"));
    let mut encoder = BatchEncoder::new(start, MIN_PART_BYTES);
    encoder.begin();
    encoder.mark_catalog(CatalogChange::Schema);
    encoder.list_catalog_keys(keys.as_ref().expect("the list is short"));
    encoder.push(PAGE, &RedoOp::Free);
    encoder.finish(1_700_000_000_000_000);
    let bytes = golden("batch_catalog_keys", &encoder.take(Vec::new()).1);
    refuses_damage("batch_catalog_keys", &bytes, |bytes| {
        let mut decoder = BatchDecoder::new(start);
        decoder.feed(start, Epoch(3), Bytes::copy_from_slice(bytes)).is_ok()
            && decoder.next_batch().is_some_and(|batch| batch.catalog_keys == keys)
    });
}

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
    // The head is for people who look at the file: readers go by footer and index.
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
        let refused = alluvium_storage::manifest::Head::decode(&bytes).expect_err("it is outdated");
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

#[test]
fn upkeep_rows() {
    let rows = [
        PendingFree::Run { first: PageNo(0x0102), pages: 1024 },
        PendingFree::Dropped { tree: TreeId(PageNo(0x0304)) },
    ];
    let written: Vec<u8> = rows.iter().flat_map(|row| [row.key().to_vec(), row.value()].concat()).collect();
    let bytes = golden("pending_frees", &written);
    let split = [(&bytes[..9], &bytes[9..17]), (&bytes[17..26], &bytes[26..])];
    for ((key, value), row) in split.into_iter().zip(rows) {
        assert_eq!(PendingFree::decode(key, value).expect("it decodes"), row);
        for length in 0..key.len() {
            assert!(PendingFree::decode(&key[..length], value).is_err(), "{row:?}: key cut to {length} bytes");
        }
        for length in 0..value.len() {
            assert!(PendingFree::decode(key, &value[..length]).is_err(), "{row:?}: value cut to {length} bytes");
        }
        let longer = [value, &[0]].concat();
        assert!(PendingFree::decode(key, &longer).is_err(), "{row:?}: bytes behind the value");
    }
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
