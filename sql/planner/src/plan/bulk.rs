//! Classification of bulk plans: read-only, and above a cost threshold.

use super::{Node, Plan};

/// The cost from which a plan counts as large, in PostgreSQL's units: some hundred thousand rows. Cheaper ones are done
/// before another thread or another engine has begun.
pub(crate) const BULK_COST: f64 = 3_000.0;

impl Plan {
    /// Whether it only reads, and so much that transactions should go first.
    pub fn is_bulk(&self) -> bool {
        self.total_cost >= BULK_COST && !self.locks_rows()
    }

    /// Whether it writes rows or locks them.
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
