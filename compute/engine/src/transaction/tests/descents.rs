//! The number of pages that locks, unique checks and commits read.

use alluvium_base::store::{Answer, LockedRow, Lookups, RowLockMode, WaitPolicy};
use alluvium_storage::TreeId;

use super::World;
use super::large::{Rows, check, write_numbers};
use crate::cache::thread_reads;

/// The end of the keys. The even ones have rows, eight to a leaf, below one root.
const KEYS: u32 = 4800;
const LEAVES: u64 = 300;

fn loaded() -> (World, TreeId, Rows) {
    let world = World::new(4000);
    let tree = world.tree();
    let mut model = Rows::new();
    world.commit(&write_numbers(&world, tree, &mut model, (0..KEYS).step_by(2), &[1; 950])).expect("commit");
    (world, tree, model)
}

fn pages_read(work: impl FnOnce()) -> u64 {
    let pages = || thread_reads().pages.iter().sum::<u64>();
    let before = pages();
    work();
    pages() - before
}

#[test]
fn a_commit_and_a_unique_check_read_each_page_once() {
    let (world, tree, mut model) = loaded();
    let numbers = || (1..KEYS).step_by(10);
    let keys: Vec<[u8; 4]> = numbers().map(u32::to_be_bytes).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    assert_eq!(pages_read(|| assert!(world.begin().claim_absent(tree, &keys).expect("claim"))), 1 + LEAVES);
    // The commits have more leaves than they may copy in advance.
    for value in [&[2; 10][..], &[3; 11], &[]] {
        let transaction = write_numbers(&world, tree, &mut model, numbers(), value);
        assert_eq!(pages_read(|| world.commit(&transaction).expect("commit")), 1 + LEAVES);
        assert_eq!(world.begin().claim_absent(tree, &keys).expect("claim"), value.is_empty());
    }
    check(&world, &[tree], &[&model]);
}

#[test]
fn the_lock_of_an_unchanged_row_reads_no_page() {
    let (world, tree, mut model) = loaded();
    let locking = world.begin();
    locking.begin_statement().expect("statement");
    let lock = |key: u32| locking.lock_row(tree, &key.to_be_bytes(), RowLockMode::Exclusive, WaitPolicy::Error);
    world.commit(&write_numbers(&world, tree, &mut model, 2..3, &[])).expect("commit");
    assert_eq!(pages_read(|| assert_eq!(lock(4).expect("lock"), LockedRow::Unchanged)), 0);
    assert_eq!(lock(2).expect("lock"), LockedRow::Deleted);
    // This commit has too many keys to note them one by one. Its adjacent rows share their records.
    let before = world.log.bytes().len();
    world.commit(&write_numbers(&world, tree, &mut model, (100..KEYS).step_by(2), &[])).expect("commit");
    let bytes = (world.log.bytes().len() - before) as u64;
    assert!(bytes < 30 * LEAVES, "{bytes} bytes");
    assert_eq!([98, 100].map(|key| lock(key).expect("lock")), [LockedRow::Unchanged, LockedRow::Deleted]);
}

#[test]
fn a_recent_value_is_confirmed_without_a_page_until_its_key_is_written() {
    let (world, tree, mut model) = loaded();
    let checking = write_numbers(&world, tree, &mut model, 6..7, &[]);
    let keys = [2, 4, 6].map(u32::to_be_bytes);
    let mut lookups = Lookups::default();
    lookups.reset(usize::MAX);
    keys.iter().for_each(|key| lookups.push(key));
    assert_eq!(pages_read(|| _ = checking.seek_recent(tree, &mut lookups, false)), 2);
    assert_eq!(lookups.get(0).expect("a key").1, Answer::Value(&[][..]));
    let at = checking.seek_recent(tree, &mut lookups, true);
    assert_eq!(lookups.get(0).expect("a key").1, Answer::Value(&[1; 950][..]));
    let confirmed = || keys.map(|key| checking.confirm_latest(tree, &key, at).expect("confirm"));
    assert_eq!(pages_read(|| assert_eq!(confirmed(), [true, true, false])), 0);
    world.commit(&write_numbers(&world, tree, &mut model, 4..5, &[])).expect("commit");
    assert_eq!(confirmed(), [true, false, false]);
}
