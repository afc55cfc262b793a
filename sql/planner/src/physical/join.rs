//! The operators of join paths.

use alluvium_base::error::Result;

use super::Physical;
use super::create::Consumer;
use crate::Planner;
use crate::logical::scalar::Scalar;
use crate::paths::cost::Estimate;
use crate::paths::join::keys::merge_orders;
use crate::paths::path::{JoinMethod, PathRef, Step};
use crate::plan::{JoinKind, Node};

impl Planner<'_> {
    pub(super) fn create_join(
        &mut self,
        kind: JoinKind,
        [left, right]: [&PathRef<'_>; 2],
        method: &JoinMethod,
        filter: &[Scalar],
        estimate: Estimate,
        consumer: Consumer,
    ) -> Result<Physical> {
        let is_merged = matches!(method, JoinMethod::Merge(..));
        let left = self.create_plan(left, consumer.with_order(consumer.needs_order || is_merged))?;
        let (right, right_layout) = match (method, &right.step) {
            (JoinMethod::Parameterized, Step::Scan { target, access }) if access.supports_index_join() => {
                let joined = self.create_index_join(
                    access,
                    &target.scan,
                    &target.predicates,
                    &target.columns,
                    kind,
                    left,
                    filter,
                )?;
                return Ok(self.estimated(joined.plan.node, joined.layout, estimate));
            }
            (JoinMethod::Parameterized, _) => {
                self.outer.push(left.layout.clone());
                let right = self.by_rows_with(self.scans, |planner| {
                    planner.with_lookup_columns(&left.layout, |planner| planner.create_input(right, Consumer::ALL))
                });
                self.outer.pop();
                right?
            }
            _ => self.create_input(right, Consumer::ALL.with_order(is_merged))?,
        };
        let left_layout = left.layout;
        let left = Box::new(left.plan);
        let both = [&left_layout[..], &right_layout[..]].concat();
        let filter = self.lower_conjunction(filter, &both)?;
        let node = match method {
            JoinMethod::Hash(keys) => {
                let left_keys = keys.iter().map(|key| self.lower(&key.left, &left_layout)).collect::<Result<_>>()?;
                let right_keys = keys.iter().map(|key| self.lower(&key.right, &right_layout)).collect::<Result<_>>()?;
                let null_safe = keys.iter().map(|key| key.is_null_safe).collect();
                Node::HashJoin { kind, left, right, left_keys, right_keys, null_safe, filter }
            }
            JoinMethod::Merge(keys) => {
                let [left_order, _] = merge_orders(keys);
                let left_keys = self.lower_order(&left_order, &left_layout)?;
                let right_keys = keys.iter().map(|key| self.lower(&key.right, &right_layout)).collect::<Result<_>>()?;
                Node::MergeJoin { kind, left, right, left_keys, right_keys, filter }
            }
            JoinMethod::Materialized => Node::NestedLoopJoin { kind, left, right, on: filter, lateral: false },
            JoinMethod::Parameterized => Node::NestedLoopJoin { kind, left, right, on: filter, lateral: true },
        };
        let layout = if matches!(kind, JoinKind::Semi | JoinKind::Anti) { left_layout } else { both };
        let joined = self.estimated(node, layout, estimate);
        Ok(if matches!(method, JoinMethod::Hash(_)) { self.join_as_part(joined, consumer) } else { joined })
    }
}
