//! Run conditions: a window ends at the first row in which a call that never decreases exceeds an upper bound.
//!
//! The input must be one partition, because the next one would begin below the bound again. The predicate stays above the window.
//! [`crate::rewrite::window_limit`] does better where it applies, since a limit also bounds a sort.

use alluvium_syntax::ast::FrameExclusion;
use alluvium_types::DataType;
use alluvium_types::functions::Intrinsic;

use crate::Planner;
use crate::binder::calls::resolve::builtin_operator;
use crate::logical::rel::{Rel, WindowCall, WindowFunction};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{FrameBound, WindowFunction as Plain};
use crate::rewrite::simplify::equality;
use crate::rewrite::window_limit::{row_count, upper_bound};

/// The value assumed for the upper bound on a window function's result when it is unknown at planning time.
const UNKNOWN_BOUND: f64 = 10.0;

/// A condition on a window's output that holds for its first rows and for no later one.
pub(super) struct RunCondition<'r> {
    pub condition: Scalar,
    /// The estimated bound.
    pub bound: f64,
    function: &'r WindowFunction,
}

impl RunCondition<'_> {
    /// Estimates the number of rows that meet the condition, if each peer group has `peers` rows.
    pub fn rows(&self, peers: f64) -> f64 {
        match self.function {
            WindowFunction::Plain(Plain::RowNumber) => self.bound,
            WindowFunction::Plain(Plain::DenseRank) => self.bound * peers,
            _ => self.bound.max(peers),
        }
    }
}

impl Planner<'_> {
    /// The run condition that the predicates above a window imply.
    pub(super) fn run_condition<'r>(
        &self,
        input: &Rel,
        calls: &'r [(ColumnId, WindowCall)],
        predicates: &[Scalar],
    ) -> Option<RunCondition<'r>> {
        let (id, call, predicate, bound) =
            calls.iter().filter(|(_, call)| never_decreases(call)).find_map(|(id, call)| {
                predicates.iter().find_map(|predicate| Some((*id, call, predicate, upper_bound(predicate, *id)?)))
            })?;
        let constants = self.constant_columns(input);
        let is_constant = |key: &Scalar| matches!(key, Scalar::Column { id, .. } if constants.contains(*id));
        if !call.partition_by.iter().all(is_constant) || matches!(input, Rel::Limit { .. }) || input.locks_rows() {
            return None;
        }
        let condition = match equality(predicate) {
            None => predicate.clone(),
            Some(_) => Scalar::Call {
                function: builtin_operator("<=", Some(DataType::INT8), DataType::INT8).ok()?.function,
                args: vec![self.columns.scalar(id), row_count(bound, &self.context.eval)],
                data_type: DataType::BOOL,
            },
        };
        let bound = self.known_value(bound).map_or(UNKNOWN_BOUND, |value| value.as_i64().unwrap_or(0).max(1) as f64);
        Some(RunCondition { condition, bound, function: &call.function })
    }
}

fn never_decreases(call: &WindowCall) -> bool {
    match &call.function {
        WindowFunction::Plain(function) => matches!(function, Plain::RowNumber | Plain::Rank | Plain::DenseRank),
        WindowFunction::Aggregate(aggregate) => {
            aggregate.function.intrinsic() == Some(Intrinsic::Count)
                && matches!(call.frame.start, FrameBound::Unbounded)
                && call.frame.exclude == FrameExclusion::None
                && !aggregate.args.iter().chain(&aggregate.filter).any(Scalar::is_volatile)
        }
    }
}
