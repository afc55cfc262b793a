//! [`Operators`]: the operator tree of a finished query, which the next execution of the same plan can use again.
//!
//! Each operator holds a reference to its compiled code, which all sessions share. Opening and dropping a tree thus costs allocations,
//! and writes to shared reference counts. A rewound tree has neither cost.

use alluvium_planner::plan::{Node, Plan};

use crate::operators::Operator;
use crate::{Execution, Prepared};

/// A rewound operator tree. It has no cursor, no value and no reserved memory.
pub struct Operators {
    root: Box<dyn Operator>,
    /// The root of the compiled plan.
    node: crate::Node,
}

impl Operators {
    /// Returns the running operator of a plan's root, and the reference for [`Execution::into_operators`].
    pub(super) fn take(self, prepared: &Prepared) -> (Box<dyn Operator>, crate::Node) {
        assert!(self.node.is(&prepared.root), "the operators belong to another plan");
        (self.root, self.node)
    }
}

/// Returns whether a plan's operators keep nothing of a statement when they rewind. Others, such as a nested loop, may keep rows that
/// hold for one snapshot and one set of parameters.
pub(super) fn can_reuse(plan: &Plan) -> bool {
    let mut can_reuse = true;
    plan.for_each_node(&mut |part| {
        can_reuse &= matches!(
            part.node,
            Node::Values { .. }
                | Node::Constant { .. }
                | Node::SeqScan { .. }
                | Node::IndexScan { .. }
                | Node::KeyScan { .. }
                | Node::Filter { .. }
                | Node::OneTimeFilter { .. }
                | Node::Project { .. }
                | Node::IndexJoin { .. }
                | Node::Sort { .. }
                | Node::Limit { .. }
                | Node::Aggregate { .. }
        );
    });
    can_reuse
}

impl Execution {
    /// Ends an execution that has given its last row. Returns its operators if it was opened by [`Execution::open_reusable`], and they
    /// can be used again.
    #[inline]
    pub fn into_operators(self) -> Option<Operators> {
        let Self { context, mut root, reusable, owned, .. } = self;
        let operators = reusable.filter(|_| root.rewind()).map(|node| Operators { root, node });
        // The statement ends last, as in the drop of an execution.
        drop((context, owned));
        operators
    }
}
