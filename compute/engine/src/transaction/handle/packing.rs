//! The packing of a whole tree, for VACUUM FULL.

use alluvium_base::error::Result;
use alluvium_storage::TreeId;
use alluvium_storage::btree::Effort;

use super::EngineTransaction;
use crate::engine::packing::{MAX_WINDOW_LEAVES, MIN_WINDOW_LEAVES, Packed};
use crate::transaction::sink::keep_background_pace;

impl EngineTransaction {
    /// Implements [`TreeLifecycle::pack_tree`](alluvium_base::store::TreeLifecycle::pack_tree).
    pub(super) fn pack_whole(&self, tree: TreeId, progress: &mut dyn FnMut(u64)) -> Result<()> {
        let engine = &self.engine;
        // The rows of a temporary tree are not in pages.
        if tree.is_temporary() {
            return Ok(());
        }
        engine.require_primary()?;
        self.check_writable()?;
        self.pass_write_gate(&mut self.shared.state.lock())?;
        engine.block_durable(engine.positions.applied())?;
        let mut from = Some(Vec::new());
        let mut window_leaves = MAX_WINDOW_LEAVES;
        while let Some(key) = &from {
            self.shared.interrupt.check()?;
            engine.commit_pauses.pass_tree(tree)?;
            let step = engine.pack_step(tree, key, window_leaves, Effort::Full)?;
            match step.outcome {
                // A smaller window is less likely to be overtaken. Leaves that change even then stay as they are.
                Packed::Overtaken if window_leaves > MIN_WINDOW_LEAVES => {
                    window_leaves = (window_leaves / 4).max(MIN_WINDOW_LEAVES);
                    engine.block_durable(engine.positions.applied())?;
                    continue;
                }
                Packed::At(lsn) => {
                    keep_background_pace(engine, lsn)?;
                    // The next step reads at the durable LSN, and begins with the last leaf of this step.
                    engine.block_durable(lsn)?;
                }
                Packed::Overtaken | Packed::Needless => {}
            }
            progress(step.passed_leaves as u64);
            window_leaves = (2 * window_leaves).min(MAX_WINDOW_LEAVES);
            from = step.next;
        }
        Ok(())
    }
}
