//! The page fetches of commits whose leaves are not in memory.

use alluvium_base::store::StatementOutcome;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::World;
use crate::cache::thread_reads;

/// Writes the rows of some trees in one transaction. Returns the round trips of its commit, and the pages that were fetched.
fn write(world: &World, trees: &[(TreeId, Vec<u32>, usize)], fill: u8) -> (u64, u64) {
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    for (tree, rows, value_bytes) in trees {
        for row in rows {
            transaction.put(*tree, &row.to_be_bytes(), Bytes::from(vec![fill; *value_bytes])).expect("put");
        }
    }
    transaction.end_statement(StatementOutcome::Keep);
    let before = (thread_reads().round_trips, world.pages.answered());
    world.commit(&transaction).expect("commit");
    (thread_reads().round_trips - before.0, world.pages.answered() - before.1)
}

#[test]
fn a_large_commit_fetches_only_its_own_leaves_and_in_batches() {
    let mut world = World::new(2048);
    let table = world.tree();
    let index = world.tree();
    let every = |step: usize| (0..3500).step_by(step).collect::<Vec<u32>>();
    write(&world, &[(table, every(1), 1500), (index, every(1), 50)], 1);
    // A commit of more than 128 leaves is large, and a batch has 64 pages.
    world.restart(512);
    // Every fourth of the table's 700 leaves, and 500 keys in the 30 leaves of the index.
    let (round_trips, pages) = write(&world, &[(table, every(20), 1500), (index, every(7), 50)], 2);
    assert!(round_trips <= 12 && (175..250).contains(&pages), "{round_trips} round trips, {pages} pages");
}
