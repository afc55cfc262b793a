//! The reference counts that all sessions share.

use std::sync::Arc;

use alluvium_base::store::{Direction, KeyRange};

use super::World;

#[test]
fn only_the_first_reader_of_a_thread_changes_a_shared_count() {
    const READERS: usize = 40;
    let world = World::new(256);
    let tree = world.tree();
    world.put(tree, &[("a", "1")]);
    let engine = world.compute.engine();
    let counts = || [Arc::strong_count(engine), Arc::strong_count(&engine.cache), Arc::strong_count(&engine.spilling)];
    let before = counts();
    let read = |_| {
        let transaction = world.begin();
        transaction.begin_statement().expect("statement");
        let mut cursor = transaction.scan(tree, KeyRange::ALL, Direction::Forward).expect("scan");
        assert!(cursor.advance().expect("advance"));
        (cursor, transaction)
    };
    let _open: Vec<_> = (0..READERS).map(read).collect();
    // Background tasks hold a few references at times.
    let after = counts();
    assert!(after.iter().zip(before).all(|(after, before)| *after < before + READERS / 2), "{before:?}, {after:?}");
}
