//! Point reads with a hint or in a batch: the answers of plain ones, from fewer pages.

use alluvium_base::store::{Answer, LeafHint, Lookups, StatementOutcome};
use alluvium_base::testing::Sequential;
use alluvium_storage::TreeId;

use super::{World, put};
use crate::cache::thread_reads;

const KEYS: usize = 4000;

/// Neighbours differ only at the end, so separators are long and the tree has three levels.
fn key(number: usize) -> String {
    format!("{:03}{}{number:04}", number / 100, "k".repeat(300))
}

fn write(world: &World, tree: TreeId, step: usize, value_bytes: usize) -> Sequential {
    let transaction = world.begin();
    for number in (0..KEYS).step_by(step) {
        put(&transaction, tree, &key(number), &format!("{number:value_bytes$}"));
    }
    transaction.end_statement(StatementOutcome::Keep);
    transaction
}

/// Reads all keys, `stride` apart, and returns the pages that the hinted reads used.
fn check(transaction: &Sequential, tree: TreeId, stride: usize, hint: &mut LeafHint) -> usize {
    let statement = transaction.statement().expect("statement");
    let pages = || thread_reads().pages.iter().sum::<u64>() as usize;
    let read = |number: usize| {
        let key = key(number * stride % KEYS);
        let before = pages();
        let mut value = Vec::new();
        let is_found = statement.get_near(tree, key.as_bytes(), hint, &mut value).expect("get");
        let used = pages() - before;
        assert_eq!(is_found.then_some(&value[..]), statement.get(tree, key.as_bytes()).expect("get").as_deref());
        used
    };
    (0..KEYS).map(read).sum()
}

#[test]
fn a_hint_saves_descents_and_changes_no_answer() {
    let mut world = World::new(1024);
    let hint = &mut LeafHint::default();
    let tree = world.tree();
    let empty = world.tree();
    world.commit(&write(&world, tree, 2, 200)).expect("commit");
    for stride in [1, KEYS - 1] {
        let pages = check(&world.begin(), tree, stride, hint);
        assert!((KEYS..KEYS * 3 / 2).contains(&pages), "{pages} pages");
    }
    check(&world.begin(), empty, 1, hint);
    // Values in overflow pages, pages that are not in memory, and uncommitted writes.
    world.commit(&write(&world, tree, 501, 20_000)).expect("commit");
    world.restart(1024);
    let own = write(&world, tree, 7, 10);
    own.delete(tree, key(2).as_bytes()).expect("delete");
    own.end_statement(StatementOutcome::Keep);
    check(&own, tree, 137, hint);
}

/// Looks up all keys together, `stride` apart. Returns the number of unknown answers, and the pages that were used.
fn check_batch(transaction: &Sequential, tree: TreeId, stride: usize, limit_bytes: usize) -> (usize, usize) {
    let statement = transaction.statement().expect("statement");
    let pages = || thread_reads().pages.iter().sum::<u64>() as usize;
    let mut lookups = Lookups::default();
    lookups.reset(limit_bytes);
    (0..KEYS).for_each(|number| lookups.push(key(number * stride % KEYS).as_bytes()));
    let before = pages();
    statement.seek_many(tree, &mut lookups).expect("seek");
    let used = pages() - before;
    let mut unknown = 0;
    for (key, answer) in (0..).map_while(|position| lookups.get(position)) {
        let expected = statement.get(tree, key).expect("get");
        assert!([Answer::Unknown, expected.as_deref().map_or(Answer::Absent, Answer::Value)].contains(&answer));
        unknown += usize::from(answer == Answer::Unknown);
    }
    (unknown, used)
}

#[test]
fn a_batch_shares_its_descents_and_changes_no_answer() {
    let mut world = World::new(1024);
    let tree = world.tree();
    world.commit(&write(&world, tree, 2, 200)).expect("commit");
    for (stride, most_pages) in [(1, KEYS / 8), (KEYS - 1, KEYS / 8), (137, KEYS * 3 / 2)] {
        let (unknown, pages) = check_batch(&world.begin(), tree, stride, usize::MAX);
        assert!(unknown == 0 && pages <= most_pages, "{unknown} unknown answers, {pages} pages");
    }
    assert_eq!(check_batch(&world.begin(), tree, 1, KEYS * key(0).len() + 1000).0, KEYS - 10);
    world.commit(&write(&world, tree, 501, 20_000)).expect("commit");
    world.restart(1024);
    let own = write(&world, tree, 8, 10);
    own.delete(tree, key(2).as_bytes()).expect("delete");
    own.end_statement(StatementOutcome::Keep);
    assert_eq!(check_batch(&own, tree, 137, usize::MAX).0, KEYS - KEYS / 8 - 1, "no page is in memory");
    assert_eq!(check_batch(&own, tree, 137, usize::MAX).0, 7, "values in overflow pages");
}
