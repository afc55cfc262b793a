//! Loads that bypass the layers.

use std::ops::Bound;

use alluvium_storage::{BranchId, PageNo, TreeId};
use bytes::Bytes;

use super::{ALL, LOAD_BATCH_BYTES, LOAD_BYTES, Overlay};
use crate::ComputeConfig;
use crate::private::spilling::Spilling;
use crate::sync::striped::LocalArc;
use crate::writes::Write;

const TREE: TreeId = TreeId(PageNo(100));
const BATCH_ROWS: usize = 64;

fn value(fill: u8) -> Bytes {
    Bytes::from(vec![fill; LOAD_BATCH_BYTES / BATCH_ROWS])
}

fn put_batch(overlay: &mut Overlay, batch: usize, fill: u8) {
    let keys: Vec<_> = (batch * BATCH_ROWS..(batch + 1) * BATCH_ROWS).map(usize::to_be_bytes).collect();
    overlay.put_all(TREE, keys.iter().map(|key| (&key[..], value(fill))).collect(), || false).expect("put");
}

#[test]
fn a_load_in_key_order_extends_a_run_of_its_own_statement() {
    let directory = tempfile::tempdir().expect("a directory");
    let spill_directory = Some(directory.path().to_owned());
    let config = ComputeConfig { spill_directory, ..ComputeConfig::new(BranchId(1), 1 << 30) };
    let mut overlay = Overlay::new(LocalArc::new(Spilling::new(&config)));
    let batches = LOAD_BYTES / LOAD_BATCH_BYTES + 4;
    let load = overlay.begin_statement();
    for batch in 0..batches {
        assert!(batch > batches / 2 || overlay.runs.is_empty(), "a small load stays in memory");
        put_batch(&mut overlay, batch, 1);
    }
    assert_eq!((overlay.bytes, overlay.runs.of_tree(ALL, TREE).len()), (0, 2));
    assert!(overlay.tree(load, TREE).is_none());
    put_batch(&mut overlay, batches - 1, 2);
    assert!(overlay.bytes > 0, "these keys are not new");
    put_batch(&mut overlay, batches, 2);
    overlay.end_statement(load);

    let discarded = overlay.begin_statement();
    (1..3).for_each(|further| put_batch(&mut overlay, batches + further, 3));
    overlay.put_all(TREE, vec![(&b"z"[..], Bytes::from(vec![0; LOAD_BATCH_BYTES]))], || true).expect("put");
    assert!(overlay.bytes > 0, "the tree is watched");
    let index = TreeId(PageNo(101));
    let batch = Bytes::from(b"abcdef".to_vec());
    overlay.put_all(index, vec![(&b"1"[..], batch.slice(..1)), (&b"2"[..], batch.slice(3..5))], || false).expect("put");
    assert!(batch.is_unique(), "index entries keep the rows of their batch in memory");
    assert_eq!(overlay.latest(index, b"2").expect("read"), Some(Write::Put(Bytes::from_static(b"de"))));
    overlay.rollback_to(discarded.0);

    let writes = overlay.tree_within(ALL, TREE).expect("writes");
    let mut cursor = writes.cursor(Bound::Unbounded, Bound::Unbounded, true).expect("a cursor");
    for row in 0..(batches + 1) * BATCH_ROWS {
        let (key, write) = cursor.pop().expect("read").expect("a row");
        assert_eq!(key[..], row.to_be_bytes());
        assert_eq!(write, Write::Put(value(if row / BATCH_ROWS < batches - 1 { 1 } else { 2 })));
        assert_eq!(overlay.latest(TREE, &key).expect("read"), Some(write));
    }
    assert!(cursor.peek().is_none());
}

#[test]
fn writes_that_wait_for_their_sort_are_read_like_sorted_ones() {
    let mut overlay = Overlay::new(LocalArc::new(Spilling::new(&ComputeConfig::new(BranchId(1), 1 << 30))));
    let mut model = std::collections::BTreeMap::new();
    // The statements merge into an empty map, rebuild one, and insert into a much larger one. Their keys repeat.
    for (writes, is_kept) in [(5000_u32, true), (3000, false), (9000, true), (400, true)] {
        let statement = overlay.begin_statement();
        let mut changed = model.clone();
        for number in 0..writes {
            let key = std::iter::repeat_n(7, number as usize % 3 * 14);
            let key: Vec<u8> =
                key.chain(((number * writes).wrapping_mul(2_654_435_761) % 2003).to_be_bytes()).collect();
            assert_eq!(overlay.latest(TREE, &key).expect("read").as_ref(), changed.get(&key));
            let write = if number % 5 == 0 { Write::Delete } else { Write::Put(number.to_string().into()) };
            overlay.write(TREE, &key, write.clone()).expect("write");
            changed.insert(key, write);
        }
        assert!(overlay.max_entries(TREE) >= changed.len() as u64);
        if is_kept {
            overlay.end_statement(statement);
            model = changed;
        } else {
            overlay.rollback_to(statement.0);
        }
        let sorted = overlay.tree_within(ALL, TREE).expect("writes");
        assert!(sorted.in_memory().expect("one map").iter().eq(model.iter().map(|(key, write)| (&key[..], write))));
        assert_eq!(overlay.bytes, model.iter().map(|(key, write)| super::entry_bytes(key, Some(write))).sum::<usize>());
    }
}
