//! Cooperative scheduling. A task can be cancelled, and other queries can run, only where it yields. Scans and joins make batches without
//! ever waiting, so both yield by the clock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use datafusion_common::Result;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt;
use tokio::time::Instant;

const SLICE: Duration = Duration::from_millis(5);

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

/// The plan with a [`YieldExec`] above each join.
pub(crate) fn with_yields(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let wrap = |operator: Arc<dyn ExecutionPlan>| match operator.children().len() {
        2 => Ok(Transformed::yes(Arc::new(YieldExec(operator)) as Arc<dyn ExecutionPlan>)),
        _ => Ok(Transformed::no(operator)),
    };
    Ok(plan.transform_up(wrap)?.data)
}

/// Hands on the batches of a join, which may make billions of rows out of one batch of its input.
#[derive(Debug)]
struct YieldExec(Arc<dyn ExecutionPlan>);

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
        self.0.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.0]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(YieldExec(children.remove(0))))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let begin = (self.0.execute(partition, context)?, TimeSlice::new());
        let batches = futures::stream::unfold(begin, |(mut input, mut slice)| async move {
            slice.yield_if_over().await;
            Some((input.next().await?, (input, slice)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.fuse())))
    }
}
