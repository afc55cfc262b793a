//! Moves are followed through runs on disk, and are unknown beyond the bounds.

use alluvium_storage::PageNo;

use super::*;
use crate::dependency::Dependencies;

const TREE: TreeId = TreeId(PageNo(7));

/// About 250 moves of such keys fill a transaction's memory.
fn key(number: u64) -> Bytes {
    number.to_be_bytes().repeat(1024).into()
}

fn locate(rows: &MovedRows, number: u64, snapshot: Lsn) -> Location {
    Dependencies::new(Arc::default()).accept(rows.locate(TREE, &key(number), snapshot))
}

#[test]
fn spilled_moves_are_followed_unless_rolled_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let space = || Some(SpillSpace::new(directory.path().to_owned(), 1 << 30));
    let mut moves = Moves::default();
    let rows = MovedRows::default();
    (0..300).for_each(|row| moves.push(TREE, &key(row), &key(row + 1000), space));
    moves.rollback_to(100);
    assert_eq!(moves.locate(TREE, &key(100), CursorMark::default()), Location::Same);
    (1000..1300).for_each(|row| moves.push(TREE, &key(row), &key(row + 1000), space));
    assert_eq!(moves.spilled.len(), 1);
    assert_eq!(moves.locate(TREE, &key(99), CursorMark::default()), Location::Moved(key(2099)));
    rows.publish(moves, Lsn(5), Lsn(1), space);
    assert_eq!(locate(&rows, 99, Lsn(4)), Location::Moved(key(2099)));
    assert_eq!(locate(&rows, 100, Lsn(4)), Location::Same);
    assert_eq!(locate(&rows, 2000, Lsn(4)), Location::Replaced);
}

#[test]
fn many_small_commits_are_followed_if_there_is_a_disk() {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = SpillSpace::new(directory.path().to_owned(), 1 << 30);
    for (space, expected) in [(Some(disk), Location::Moved(key(1100))), (None, Location::Unknown)] {
        let rows = MovedRows::default();
        for step in 1..1100 {
            let mut moves = Moves::default();
            moves.push(TREE, &key(step), &key(step + 1), || None);
            rows.publish(moves, Lsn(step + 1), Lsn(1), || space.clone());
        }
        assert_eq!(locate(&rows, 5, Lsn(5)), expected);
    }
}

#[test]
fn moves_beyond_the_bounds_are_unknown() {
    let mut moves = Moves::default();
    (0..300).for_each(|row| moves.push(TREE, &key(row), &key(row + 1000), || None));
    assert_eq!(moves.locate(TREE, &key(0), CursorMark::default()), Location::Unknown);

    let directory = tempfile::tempdir().expect("a directory");
    let space = SpillSpace::new(directory.path().to_owned(), 1 << 30);
    let rows = MovedRows::default();
    for step in 0..=RUN_LIMIT as u64 {
        let mut moves = Moves::default();
        moves.push(TREE, &key(step), &key(step + 1000), || None);
        moves.spill(&space).expect("room");
        rows.publish(moves, Lsn(step + 1), Lsn(0), || None);
    }
    assert_eq!(locate(&rows, 1, Lsn(0)), Location::Unknown);
    assert_eq!(locate(&rows, 1, Lsn(1)), Location::Moved(key(1001)));
}
