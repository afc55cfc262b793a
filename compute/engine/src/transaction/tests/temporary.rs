//! Temporary trees, in memory and on disk.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{Interrupt, StatementOutcome, Store, TreeStatus};
use alluvium_storage::TreeId;

use super::{World, config, put, rows, text};
use crate::ComputeConfig;
use crate::config::SpillBound;
use crate::testing::MemoryLog;

fn create(world: &World) -> TreeId {
    let transaction = world.begin();
    let tree = transaction.create_temporary_tree().unwrap();
    world.commit(&transaction).unwrap();
    tree
}

#[test]
fn rows_follow_commits_and_rollbacks_beyond_memory_without_log() {
    let world = World::spilling(64, 32 << 10);
    let trees = [create(&world), create(&world)];
    let mut models = [BTreeMap::new(), BTreeMap::new()];
    for round in 0..80_usize {
        let transaction = world.begin();
        let tree = trees[round % 2];
        let mut model = models[round % 2].clone();
        for step in 0..if round % 25 == 0 { 900 } else { 30 } {
            let key = ((round * 131 + step * 7) % 1000).to_string();
            if (round + step) % 3 == 0 {
                transaction.delete(tree, key.as_bytes()).unwrap();
                model.remove(&key);
            } else {
                put(&transaction, tree, &key, &round.to_string());
                model.insert(key, round.to_string());
            }
        }
        transaction.end_statement(StatementOutcome::Keep);
        let savepoint = transaction.savepoint();
        let undone = transaction.create_temporary_tree().unwrap();
        transaction.drop_tree(tree).unwrap();
        transaction.rollback_to(savepoint);
        assert!(world.compute.is_freed(undone).unwrap());
        assert_eq!(rows(&transaction, tree), Vec::from_iter(model.clone()), "round {round}");
        for key in (0..1000).step_by(37).map(|key: u32| key.to_string()) {
            assert_eq!(text(transaction.get(tree, key.as_bytes()).unwrap()).as_ref(), model.get(&key));
            assert_eq!(transaction.claim_absent(tree, &[key.as_bytes()]).unwrap(), !model.contains_key(&key));
        }
        transaction.end_statement(StatementOutcome::Keep);
        if round % 7 == 3 {
            transaction.rollback();
        } else {
            assert_eq!(transaction.commit().unwrap(), None);
            models[round % 2] = model;
        }
    }
    assert!(!world.compute.is_freed(trees[0]).unwrap());
    world.compute.drop_temporary_trees(&Interrupt::default());
    assert!(world.compute.is_freed(trees[0]).unwrap());
}

#[test]
fn a_full_disk_fails_the_whole_commit_and_a_drop_makes_room() {
    let directory = tempfile::tempdir().unwrap();
    let config = ComputeConfig {
        transaction_limit_bytes: 32 << 10,
        spill_directory: Some(directory.path().to_owned()),
        spill_bound: SpillBound::Total(150_000),
        ..config(64)
    };
    let world = World::with(MemoryLog::default(), config, Some(directory));
    let permanent = world.tree();
    let small = create(&world);
    let first = create(&world);
    let second = create(&world);
    let fill = |tree: TreeId| -> Result<()> {
        let transaction = world.begin();
        for key in 0..100 {
            put(&transaction, tree, &key.to_string(), &"x".repeat(1000));
        }
        put(&transaction, permanent, &tree.to_string(), "");
        put(&transaction, small, &tree.to_string(), "");
        transaction.end_statement(StatementOutcome::Keep);
        world.commit(&transaction)
    };
    let counts = || [permanent, small, second].map(|tree| rows(&world.begin(), tree).len());
    fill(first).unwrap();
    assert_eq!(fill(second).unwrap_err().state(), SqlState::DISK_FULL);
    assert_eq!(counts(), [1, 1, 0]);

    let transaction = world.begin();
    transaction.drop_tree(first).unwrap();
    world.commit(&transaction).unwrap();
    fill(second).unwrap();
    assert_eq!(counts(), [2, 2, 100]);
}
