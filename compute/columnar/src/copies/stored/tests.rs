//! Copies that are stored, loaded, replaced and damaged, on an object store in memory.

use alluvium_objects::RetryPolicy;
use alluvium_storage::PageNo;
use alluvium_types::DataType;
use arrow::array::{ArrayRef, BinaryArray, Int64Array, StringViewArray};

use super::*;
use crate::columns::packed::Rows;
use crate::copies::cache::ColumnCache;

const LSN: Lsn = Lsn(1000);

fn tree(number: u64) -> TreeId {
    TreeId(PageNo(number))
}

/// Ten rows.
fn segment(first: i64) -> Arc<Segment> {
    let numbers: ArrayRef = Arc::new(Int64Array::from_iter((0..10).map(|at| (at != 3).then_some(first + at))));
    let texts: ArrayRef = Arc::new(StringViewArray::from_iter_values((0..10).map(|at| format!("text {}", at % 2))));
    let keys = BinaryArray::from_iter_values((0..10).map(|at| (first + at).to_be_bytes()));
    Segment::pack(&cache(), keys, [numbers, texts].into_iter().map(Ok)).expect("a segment")
}

/// Without memory: every column goes through the disk.
fn cache() -> Arc<ColumnCache> {
    ColumnCache::for_tests(0, 1 << 20)
}

fn copy(segments: Vec<Arc<Segment>>) -> TableCopy {
    TableCopy::new(layout(ids(&[0, 2])).expect("a layout"), segments)
}

fn ids(positions: &[usize]) -> Vec<ColumnId> {
    positions.iter().copied().map(ColumnId::from).collect()
}

fn layout(columns: Vec<ColumnId>) -> alluvium_base::error::Result<Layout> {
    Ok(Layout { columns, types: vec![DataType::INT8.into(), DataType::TEXT.into()], cache: cache() })
}

fn copies(objects: &ObjectStore, limit_bytes: usize) -> StoredCopies {
    StoredCopies::new(
        objects.clone(),
        alluvium_objects::stored_columns::prefix(alluvium_storage::BranchId(7), 0),
        limit_bytes,
    )
}

fn store() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::new(1, |_| Box::pin(async {})))
}

async fn count(objects: &ObjectStore) -> usize {
    objects.list("branches/7/columns").await.expect("a list").len()
}

fn leaves() -> Vec<Leaf> {
    vec![Leaf { page: PageNo(5), lower: [][..].into(), last_change: LSN }]
}

#[tokio::test]
async fn what_is_stored_comes_back_and_what_is_replaced_is_deleted() {
    let objects = store();
    let at = LSN;
    let copies = copies(&objects, 1 << 20);
    let first = segment(0);
    let second = segment(100);
    let before = copies.save(tree(1), &copy(vec![first.clone(), second]), at, &leaves(), None).await;
    let (before, _) = before.expect("stored");
    assert_eq!(count(&objects).await, 4, "the manifest, a state and two segments");
    let renewed = copy(vec![first.clone(), segment(200)]);
    copies.save(tree(1), &renewed, at, &leaves(), Some(&before)).await.expect("stored");
    assert_eq!(count(&objects).await, 4, "the first segment is still used, the old second one is gone");

    let other = self::copies(&objects, 1 << 20);
    assert!(!other.has(tree(1), &ids(&[0])), "it has not looked yet");
    other.refresh().await.expect("a manifest");
    assert!(other.has(tree(1), &ids(&[0, 2])) && !other.has(tree(1), &ids(&[1])) && !other.has(tree(2), &[]));
    let loaded = other
        .load(tree(1), layout, &Pool::of_test(), &Supervisor::background())
        .await
        .expect("loaded")
        .expect("there is one");
    assert_eq!((loaded.at, loaded.leaves, loaded.changed.len()), (LSN, leaves(), 0));
    for (found, expected) in loaded.copy.segments.iter().zip(&renewed.segments) {
        let found = &found.segment;
        let expected = &expected.segment;
        assert_eq!(found.keys().unwrap(), expected.keys().unwrap());
        let all = Rows { from: 0, length: 10, passing: None };
        for (found, expected) in found.columns.iter().zip(&expected.columns) {
            assert_eq!(
                &found.get().unwrap().read(all).expect("rows"),
                &expected.get().unwrap().read(all).expect("rows")
            );
        }
        assert_eq!(found.bounds, expected.bounds);
    }
    let altered =
        |columns| Ok(Layout { columns, types: vec![DataType::INT8.into(), DataType::CITEXT.into()], cache: cache() });
    assert!(matches!(
        other.load(tree(1), altered, &Pool::of_test(), &Supervisor::background()).await,
        Err(StoredError::OtherTypes)
    ));
    // It is left to the compute that keeps it.
    other.save(tree(1), &renewed, at, &leaves(), None).await.expect("nothing to do");
    assert_eq!(count(&objects).await, 4);
}

#[tokio::test]
async fn damaged_copies_are_stored_anew() {
    let objects = store();
    let at = LSN;
    let one = copies(&objects, 1 << 20);
    let all = copy(vec![segment(0)]);
    one.save(tree(1), &all, at, &leaves(), None).await.expect("stored");
    for key in objects.list("branches/7/columns").await.expect("a list") {
        if !key.ends_with("manifest") {
            objects.put(&key, Bytes::from_static(b"something else")).await.expect("written");
        }
    }
    let other = copies(&objects, 1 << 20);
    other.refresh().await.expect("a manifest");
    assert!(other.load(tree(1), layout, &Pool::of_test(), &Supervisor::background()).await.is_err());
    other.give_up(tree(1));
    assert!(!other.has(tree(1), &ids(&[0])), "nobody tries again");
    other.save(tree(1), &all, at, &leaves(), None).await.expect("stored");
    assert!(other.load(tree(1), layout, &Pool::of_test(), &Supervisor::background()).await.expect("loaded").is_some());
}

#[tokio::test]
async fn the_oldest_copies_make_room() {
    let objects = store();
    let all = copy(vec![segment(0)]);
    let copies = copies(&objects, all.bytes() * 2);
    for number in 1..=3 {
        let at = Lsn(LSN.0 + number);
        copies.save(tree(number), &all, at, &leaves(), None).await.expect("stored");
    }
    assert_eq!([1, 2, 3].map(|number| copies.has(tree(number), &ids(&[0]))), [false, true, true]);
    assert_eq!(count(&objects).await, 5, "the manifest, two states and two segments");
}

#[tokio::test]
async fn copies_expire_with_the_history_that_they_may_show() {
    let objects = store();
    let copies = copies(&objects, 1 << 20);
    let expire = |cutoff| alluvium_objects::stored_columns::expire(&objects, "branches/7/columns", Lsn(cutoff));
    let mut table = copy(vec![segment(0)]);
    let (first, _) = copies.save(tree(1), &table, Lsn(100), &leaves(), None).await.expect("stored");
    let key = |number: i64| std::ops::Bound::Included(Bytes::copy_from_slice(&number.to_be_bytes()));
    table.segments[0].remove(&[(key(2), key(4))]).expect("masked");
    let (second, _) = copies.save(tree(1), &table, Lsn(300), &leaves(), Some(&first)).await.expect("stored");
    copies.save(tree(2), &copy(vec![segment(50)]), Lsn(300), &leaves(), None).await.expect("stored");
    objects.put("branches/7/columns/1-999", Bytes::from_static(b"left by a crash")).await.expect("put");

    expire(100).await.expect("expired");
    assert_eq!(count(&objects).await, 5, "the manifest, and a state and a segment for each table");
    // The second state still uses the segment with the three deleted rows.
    expire(200).await.expect("expired");
    assert_eq!(count(&objects).await, 3);
    copies.save(tree(1), &table, Lsn(400), &leaves(), Some(&second)).await.expect("stored");
    for (number, rows) in [(1, 7), (2, 10)] {
        let loaded = copies
            .load(tree(number), layout, &Pool::of_test(), &Supervisor::background())
            .await
            .expect("loaded")
            .expect("there is one");
        assert_eq!((loaded.copy.segments[0].segment.rows, loaded.changed.len()), (rows, 0));
    }
}

async fn flip(objects: &ObjectStore, key: &str) {
    let mut bytes = objects.get(key).await.expect("written").to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    objects.put(key, bytes.into()).await.expect("written");
}

#[tokio::test]
async fn a_flipped_bit_in_any_object_is_reported_by_the_scrubber_or_its_reader() {
    for (name, scrubs) in ["manifest", "1-1", "1-2"].into_iter().flat_map(|name| [(name, false), (name, true)]) {
        let found = Arc::new(Mutex::new(Vec::new()));
        let key = format!("branches/7/columns/{name}");
        let sink = found.clone();
        let objects = store()
            .with_sink(alluvium_storage::object::FindingSink(Arc::new(move |finding| sink.lock().push(finding))));
        let first = StoredCopies { base_number: 0, ..copies(&objects, 1 << 20) };
        let all = copy(vec![segment(0)]);
        for number in [1, 2] {
            first.save(tree(number), &all, LSN, &leaves(), None).await.expect("stored");
        }
        let scrub = || alluvium_objects::stored_columns::scrub(&objects, "branches/7/columns", |_| async { true });
        assert_eq!(scrub().await, Ok(Vec::new()));
        flip(&objects, &key).await;
        if scrubs {
            let findings = scrub().await.expect("it ends");
            found.lock().extend(findings);
        }
        let next = copies(&objects, 1 << 20);
        next.refresh().await.expect("a manifest");
        assert_eq!(next.has(tree(2), &[]), name != "manifest", "the other table is kept");
        assert!(
            !matches!(next.load(tree(1), layout, &Pool::of_test(), &Supervisor::background()).await, Ok(Some(_))),
            "{name}"
        );
        next.give_up(tree(1));
        next.save(tree(1), &all, LSN, &leaves(), None).await.expect("stored");
        assert!(
            next.load(tree(1), layout, &Pool::of_test(), &Supervisor::background()).await.expect("loaded").is_some()
        );
        assert_eq!(*found.lock(), [discarded(&key)], "{name}, {scrubs}");
    }
}

#[tokio::test]
async fn the_loss_of_the_manifest_gives_no_name_out_twice() {
    for (expires, loses_all) in [(false, false), (true, false), (false, true)] {
        let objects = store();
        let old = copies(&objects, 1 << 20);
        let new = copies(&objects, 1 << 20);
        old.save(tree(1), &copy(vec![segment(0)]), LSN, &leaves(), None).await.expect("stored");
        flip(&objects, "branches/7/columns/manifest").await;
        if expires {
            alluvium_objects::stored_columns::expire(&objects, "branches/7/columns", Lsn(0)).await.expect("expired");
        }
        for key in objects.list("branches/7/columns").await.expect("a list").iter().filter(|_| loses_all) {
            objects.delete(key).await.expect("deleted");
        }
        // Both writers now have the number 1.
        for (writer, number) in [(&new, 2), (&new, 3), (&old, 1)] {
            writer
                .save(tree(number), &copy(vec![segment(100 * number as i64)]), LSN, &leaves(), None)
                .await
                .expect("stored");
        }
        let loaded = new
            .load(tree(3), layout, &Pool::of_test(), &Supervisor::background())
            .await
            .expect("loaded")
            .expect("there is one");
        assert_eq!(loaded.copy.segments[0].segment.keys().unwrap(), segment(300).keys().unwrap());
    }
}

#[tokio::test]
async fn a_compute_with_a_small_limit_keeps_the_copies_of_others() {
    let objects = store();
    let all = copy(vec![segment(0)]);
    copies(&objects, 1 << 20).save(tree(1), &all, LSN, &leaves(), None).await.expect("stored");
    let small = copies(&objects, all.bytes());
    small.save(tree(2), &all, LSN, &leaves(), None).await.expect("stored");
    assert!(small.has(tree(1), &[]) && small.has(tree(2), &[]));
}
