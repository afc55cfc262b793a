//! Golden files of what storage writes: today's code reads each, writes it again byte by byte, and refuses it when
//! it is cut short, when any bit is flipped, and when it says that a newer program wrote it.
//!
//! A file of `tests/golden/` that this test fails on is a format that has changed: databases that exist would not be
//! read any more. A new version gets a new file *beside* the old one, which stays readable. `BLESS=1` writes files that
//! are missing; it never replaces one.

mod files;

use alluvium_storage::batch::{BatchDecoder, BatchEncoder, BatchError, CatalogChange, CatalogKeys, MIN_PART_BYTES};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::{EntryBytes, OverflowRef, Page, PageDamage};
use alluvium_storage::record::{EntryRun, PageRun, Record, RedoOp, put_entry};
use alluvium_storage::{BranchId, Epoch, Lsn, PageNo, TreeId};
use bytes::Bytes;

use crate::files::{golden, page, refuses_damage};

const BRANCH: BranchId = BranchId(7);
const PAGE: PageNo = PageNo(42);
const TREE: TreeId = TreeId(PageNo(42));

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
