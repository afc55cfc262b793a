//! Background packing of the sparse leaves that commits have noted.
//!
//! A step examines three leaves at a new place. The window doubles after a step that gains pages, and is halved after any other. A step
//! of the smallest window without a gain ends the work at that place. So the pages that are read are proportional to the leaves that
//! commits have changed or that are freed.
//!
//! The steps run on the reclaimer's thread. Therefore no dropped tree is freed during a step, and no table lock is needed.

use std::ops::ControlFlow;
use std::sync::Weak;
use std::time::Duration;

use alluvium_storage::TreeId;
use alluvium_storage::btree::Effort;

use crate::engine::Engine;
use crate::engine::packing::{MAX_WINDOW_LEAVES, MIN_WINDOW_LEAVES, PackStep, Packed};

/// The first interval at which a step looks whether it can begin.
const FIRST_POLL: Duration = Duration::from_millis(1);

/// Runs one step, and asks for the next one if there was a place to pack. Breaks when the compute stops.
pub(super) fn pack_next_place(engine: &Weak<Engine>) -> ControlFlow<()> {
    let Some(engine) = engine.upgrade() else { return ControlFlow::Break(()) };
    let places = &engine.sequencer.sparse_leaves;
    let Some((place, window_leaves)) = places.pop() else { return ControlFlow::Continue(()) };
    wait_for_turn(&engine, place.tree)?;
    let smaller_window = (window_leaves / 2).max(MIN_WINDOW_LEAVES);
    match engine.pack_step(place.tree, &place.key, window_leaves, Effort::Background) {
        Ok(PackStep { outcome: Packed::At(_), next: Some(next), .. }) => {
            places.advance(place, next, (2 * window_leaves).min(MAX_WINDOW_LEAVES));
        }
        // The work goes on behind leaves that writers keep busy. Their own deletions note them again.
        Ok(PackStep { outcome: Packed::Overtaken, next: Some(next), .. }) => {
            places.advance(place, next, smaller_window);
        }
        // A short stretch without a gain, such as the last leaf of a parent, must not end the work. The places behind it may have
        // been forgotten.
        Ok(PackStep { outcome: Packed::Needless, next: Some(next), .. }) if window_leaves > MIN_WINDOW_LEAVES => {
            places.advance(place, next, smaller_window);
        }
        Ok(_) => {}
        // The place is given up, which costs only space. The pause limits the messages while page servers are away.
        Err(error) => {
            tracing::warn!(%error, tree = %place.tree, "cannot pack sparse B-tree pages now");
            if engine.reclaim.pause() {
                return ControlFlow::Break(());
            }
        }
    }
    crate::backpressure::charge_as_background();
    engine.backpressure.pay_commit();
    engine.reclaim.request_packing();
    ControlFlow::Continue(())
}

/// Waits until the commits so far are durable, so that a step can read them, and until no large commit has paused the tree. It polls,
/// because a wait for the log would keep the thread from stopping.
fn wait_for_turn(engine: &Engine, tree: TreeId) -> ControlFlow<()> {
    let applied = engine.positions.applied();
    let mut poll = FIRST_POLL;
    while engine.positions.durable() < applied || engine.commit_pauses.is_paused(tree) {
        if engine.reclaim.pause_for(poll) {
            return ControlFlow::Break(());
        }
        poll = poll.saturating_mul(2);
    }
    ControlFlow::Continue(())
}
