//! Posting lists beside a set of entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::store::{BulkLoader, Interrupt, KeyRange, Statement, TransactionOptions};
use alluvium_compute::testing::empty_store;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::compress::STEP_ENTRIES;
use super::{Compression, Entries, LIST_BYTES, ListLoader, ListReader, ListWriter, SUMMARY, purge, remove, scan};
use crate::terms::{entries_between, put_term};

/// Terms of three lengths, with zero bytes, in two columns.
fn entry(row: u32) -> Vec<u8> {
    let mut entry = Vec::new();
    put_term(row as usize % 2, &b"a\0c"[..=row as usize % 3], &mut entry);
    entry.extend_from_slice(&row.to_be_bytes());
    entry
}

/// Keys, and the lengths of their values.
fn read(statement: &Statement, tree: TreeId, range: KeyRange, has_lists: bool) -> (Vec<Vec<u8>>, Vec<usize>) {
    let mut cursor = scan(statement, tree, range, has_lists).unwrap();
    std::iter::from_fn(|| cursor.advance().unwrap().then(|| (cursor.key().to_vec(), cursor.value().len()))).unzip()
}

fn check(statement: &Statement, tree: TreeId, model: &BTreeSet<Vec<u8>>) {
    assert!(read(statement, tree, KeyRange::ALL, true).0.iter().eq(model));
    let some = read(statement, tree, entries_between(0, b"a\0", b"b"), true).0;
    assert!(some.iter().eq(model.iter().filter(|entry| entry.starts_with(b"\0a\0\xFF"))));
    let targets: BTreeSet<Vec<u8>> = (0..6000).map(entry).collect();
    for stride in [7, 4000] {
        let mut entries = Entries::new(tree, std::ops::Bound::Unbounded, true);
        for target in targets.iter().step_by(stride) {
            let expected = model.range::<Vec<u8>, _>(target..).next();
            assert_eq!(entries.seek(target, statement).unwrap(), expected.map(Vec::as_slice));
        }
    }
}

#[test]
fn lists_are_small_and_follow_writes_and_purges() {
    let store = empty_store();
    let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::of_process(1))).unwrap();
    let mut model: BTreeSet<Vec<u8>> = (0..5000).map(entry).collect();
    let build = transaction.begin_statement().unwrap();
    let tree = transaction.create_tree().unwrap();
    let mut loader = Box::new(ListLoader::new(transaction.bulk_load(tree).unwrap()));
    for entry in &model {
        loader.push(entry, &[]).unwrap();
    }
    loader.finish().unwrap();
    build.finish();
    let stored = || read(&transaction.begin_query().unwrap(), tree, KeyRange::ALL, false);
    assert!(stored().1.iter().all(|bytes| *bytes < LIST_BYTES + 16));
    assert!((5000..3 * 5000).contains(&stored().1.iter().sum::<usize>()));

    // Each round adds or removes the multiples of its number, and the last removes all rows.
    for (multiple, limit, is_more_left) in [(2, 100, true), (5, 1, true), (2, 9000, false), (1, 9000, false)] {
        let writer = transaction.begin_statement().unwrap();
        for entry in (0..6000).step_by(multiple).map(entry) {
            if model.remove(&entry) {
                remove(&writer, tree, &[entry.as_slice()]).unwrap();
            } else if multiple > 1 {
                writer.put(tree, &entry, Bytes::new()).unwrap();
                model.insert(entry);
            }
        }
        writer.finish();
        let purger = transaction.begin_statement().unwrap();
        check(&purger, tree, &model);
        assert_eq!(purge(&purger, tree, limit).unwrap(), is_more_left);
        purger.finish();
        check(&transaction.begin_query().unwrap(), tree, &model);
    }
    assert_eq!(stored().0, [[SUMMARY]]);
}

#[test]
fn single_entries_join_the_lists_unless_they_were_removed_meanwhile() {
    let store = empty_store();
    let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::of_process(1))).unwrap();
    let begin = || transaction.begin_statement().unwrap();
    let mut model = BTreeSet::new();
    let creator = begin();
    let tree = transaction.create_tree().unwrap();
    creator.finish();
    // The rows of each round lie between those of the others.
    for (round, is_added_again) in [(0, true), (1, true), (2, false), (3, true)] {
        let writer = begin();
        for entry in (0..STEP_ENTRIES as u32).map(|row| entry(5 * row + round)) {
            writer.put(tree, &entry, Bytes::new()).unwrap();
            model.insert(entry);
        }
        writer.finish();
        let writer = begin();
        let step = Compression::prepare(&writer, tree, 5).unwrap().unwrap();
        let first = read(&writer, tree, KeyRange::ALL, false).0.swap_remove(0);
        remove(&writer, tree, &[first.as_slice()]).unwrap();
        if is_added_again {
            writer.put(tree, &first, Bytes::new()).unwrap();
        } else {
            model.remove(&first);
        }
        writer.finish();
        let compressor = begin();
        assert_eq!(step.write(&compressor).unwrap(), is_added_again);
        compressor.finish();
        let reader = transaction.begin_query().unwrap();
        check(&reader, tree, &model);
        let (keys, lengths) = read(&reader, tree, KeyRange::ALL, false);
        assert!(!keys.contains(&first) && lengths.iter().all(|bytes| *bytes < 2 * LIST_BYTES + 16));
        assert_eq!(keys.len() < 100, round == 0, "later steps end at their limit of lists");
    }
}

#[test]
fn malformed_lists_are_refused() {
    let lists: [&[u8]; 5] = [&[0], &[2, 1], &[5, 0, 1], &[3, 1, 1], &[3, 0, 0x40]];
    for list in lists {
        assert_eq!(ListReader::new(list).advance().unwrap_err().code(), "XX001", "{list:?}");
        assert_eq!(ListReader::new(list).advance_to(&[0]).unwrap_err().code(), "XX001", "{list:?}");
    }
}

#[test]
fn skipping_in_a_list_agrees_with_a_linear_search() {
    // All strings of up to three digits below 3, so that many are prefixes of others.
    let strings = (0..27_u8).flat_map(|n| (1..=3).map(move |len| [n / 9, n / 3 % 3, n % 3][..len].to_vec()));
    let strings: BTreeSet<_> = strings.collect();
    for stride in [1, 2, 5] {
        let mut list = ListWriter::default();
        strings.iter().step_by(stride).for_each(|entry| list.push(entry));
        for targets in strings.iter().flat_map(|first| strings.iter().map(move |second| [first, second])) {
            let mut model = strings.iter().step_by(stride);
            let mut reader = ListReader::new(&list.bytes);
            for target in targets {
                let found = reader.advance_to(target).unwrap().then_some(&reader.entry);
                assert_eq!(found, model.find(|entry| *entry >= target), "{targets:?}");
            }
        }
    }
}
