//! Cooperative scheduling. A task can be cancelled, and other queries can run, only where it yields. Scans and joins make batches without
//! ever waiting, so they yield by the clock. Between any two operators the part's interrupt is polled, too.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use datafusion_common::Result;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::StreamExt;
use tokio::time::Instant;

use crate::execution::supervised::{poll, reserve_copy};

const SLICE: Duration = Duration::from_millis(5);
/// The DataFusion operators that forward Arrow view arrays without copying the underlying values.
const PASS_VIEWS_ON: [&str; 7] = [
    "CoalescePartitionsExec",
    "FilterExec",
    "GlobalLimitExec",
    "HashJoinExec",
    "ProjectionExec",
    "RepartitionExec",
    "UnionExec",
];

/// When a stream last yielded.
pub(crate) struct TimeSlice(Instant);

impl TimeSlice {
    pub(crate) fn new() -> TimeSlice {
        TimeSlice(Instant::now())
    }

    pub(crate) async fn yield_if_over(&mut self) {
        if self.0.elapsed() > SLICE {
            tokio::task::yield_now().await;
            *self = TimeSlice::new();
        }
    }
}

/// The plan with a [`YieldExec`] above each operator.
pub(crate) fn with_yields(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let wrap = |input: &Arc<dyn ExecutionPlan>, is_copied| Arc::new(YieldExec { input: input.clone(), is_copied }) as _;
    let wrap_inputs = |operator: Arc<dyn ExecutionPlan>| {
        let is_copied = !PASS_VIEWS_ON.contains(&operator.name());
        let inputs: Vec<_> = operator.children().into_iter().map(|input| wrap(input, is_copied)).collect();
        match inputs.is_empty() {
            true => Ok(Transformed::no(operator)),
            false => replace_children_if_necessary(operator, inputs).map(Transformed::yes),
        }
    };
    Ok(wrap(&plan.transform_up(wrap_inputs)?.data, false))
}

/// An operator that adds a yield point above its input. It forwards a batch only if there is enough memory to copy the
/// batch's values.
#[derive(Debug)]
struct YieldExec {
    input: Arc<dyn ExecutionPlan>,
    /// The next operator may copy the values, so that memory stays reserved until it asks for the next batch.
    is_copied: bool,
}

impl DisplayAs for YieldExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl ExecutionPlan for YieldExec {
    fn name(&self) -> &str {
        "YieldExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(YieldExec { input: children.remove(0), is_copied: self.is_copied }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let begin = (self.input.execute(partition, context)?, TimeSlice::new(), None);
        let is_copied = self.is_copied;
        let batches = futures::stream::try_unfold(begin, move |(mut input, mut slice, reserved)| async move {
            drop(reserved);
            slice.yield_if_over().await;
            let Some(batch) = input.next().await.transpose()? else { return poll().map(|()| None) };
            let reservation = reserve_copy(batch.columns())?;
            let reserved = is_copied.then_some(reservation);
            Ok(Some((batch, (input, slice, reserved))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.fuse())))
    }
}
