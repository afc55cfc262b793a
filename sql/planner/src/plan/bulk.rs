//! Classification of bulk plans: read-only, and above a cost threshold.

use super::{Node, Plan};

/// The minimum cost of a large plan, in PostgreSQL's units. It corresponds to a few hundred thousand rows. A cheaper
/// plan finishes before another thread or engine could start.
pub const BULK_COST: f64 = 3_000.0;

impl Plan {
    /// Returns whether the plan is read-only and reads so much that transactions should have priority over it.
    pub fn is_bulk(&self) -> bool {
        self.total_cost >= BULK_COST && !self.locks_rows()
    }

    /// Returns whether the plan writes or locks rows.
    pub fn locks_rows(&self) -> bool {
        let mut locks = false;
        self.for_each_node(&mut |plan| {
            locks |= matches!(
                plan.node,
                Node::Insert(_) | Node::Update(_) | Node::Delete(_) | Node::Merge(_) | Node::LockRows { .. }
            );
        });
        locks
    }
}
