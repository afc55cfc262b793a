//! Compilation of merge joins, sorted aggregation, and the right side of nested loops with its cache.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::{self, Expr, JoinKind, Plan, SortKey, identity};
use alluvium_storage::key::KeyOrder;

use super::Compiler;
use crate::CompiledExpr;
use crate::operators::{
    AggregateCode, DistinctOnCode, Factory, GroupAggregateCode, KeptRunsCode, MemoizeCode, MergeJoinCode, Node,
    ProjectCode, SortOrder,
};

impl Compiler {
    pub(super) fn merge_join(
        &mut self,
        kind: JoinKind,
        left: &Plan,
        right: &Plan,
        left_keys: &[SortKey],
        right_keys: &[Expr],
        filter: Option<&Expr>,
    ) -> Result<Arc<dyn Factory>> {
        let width = match kind {
            JoinKind::Inner | JoinKind::Left => left.columns.len() + right.columns.len(),
            JoinKind::Full if filter.is_none() => left.columns.len() + right.columns.len(),
            JoinKind::Semi | JoinKind::Anti => left.columns.len(),
            JoinKind::Right | JoinKind::Full => {
                return Err(SqlError::internal("a merge join cannot be a right join, or a full join with a filter"));
            }
        };
        let order = left_keys.iter().map(|key| KeyOrder { descending: key.descending, nulls_first: key.nulls_first });
        Ok(Arc::new(MergeJoinCode {
            kind,
            left: self.boxed(left)?,
            right: self.boxed(right)?,
            left_keys: left_keys.iter().map(|key| self.compared(&key.expr)).collect::<Result<_>>()?,
            right_keys: self.all_compared(right_keys)?,
            order: SortOrder::of_columns(order.enumerate().collect()),
            filter: self.optional(filter)?,
            width,
        }))
    }

    /// Compiles the right side of a nested loop.
    pub(super) fn loop_side(&mut self, kind: JoinKind, right: &Plan, lateral: bool) -> Result<Node> {
        let stops = matches!(kind, JoinKind::Semi | JoinKind::Anti);
        self.limited(self.is_limited || stops, |inner| match &right.node {
            _ if !lateral => inner.boxed(right),
            plan::Node::Memoize { input, keys, is_volatile: true } if !stops => inner.nested(|inner| {
                let code = KeptRunsCode { input: inner.boxed(input)?, keys: inner.exprs(keys)? };
                Ok(Node::new(Arc::new(code), identity(right)))
            }),
            plan::Node::Memoize { input, keys, is_volatile: false } => {
                Ok(Node::new(inner.nested(|inner| inner.memoize(input, keys, stops))?, identity(right)))
            }
            _ => inner.nested(|inner| inner.boxed(right)),
        })
    }

    /// Compiles a Memoize operator. `allows_repeats` says that the consumer looks for only one match, and so may see a
    /// row twice (see [`MemoizeCode::allows_repeats`]).
    pub(super) fn memoize(&mut self, input: &Plan, keys: &[Expr], allows_repeats: bool) -> Result<Arc<dyn Factory>> {
        let slot = self.shape.memoized;
        self.shape.memoized += 1;
        Ok(Arc::new(MemoizeCode { slot, input: self.boxed(input)?, keys: self.exprs(keys)?, allows_repeats }))
    }
}

/// An aggregation of an input that is sorted by the first `presorted` keys.
pub(super) fn group_aggregate(aggregate: AggregateCode, presorted: usize) -> Arc<dyn Factory> {
    if !aggregate.calls.is_empty() || presorted < aggregate.keys.len() {
        return Arc::new(GroupAggregateCode { aggregate: Arc::new(aggregate), presorted });
    }
    // DISTINCT ON puts a group out at its first row.
    let on = (0..aggregate.keys.len()).map(CompiledExpr::Column).collect();
    let keys = ProjectCode { input: aggregate.input, exprs: aggregate.keys, identity: false };
    Arc::new(DistinctOnCode { input: Node::hidden(Arc::new(keys)), on })
}
