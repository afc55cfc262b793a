//! An operator that transforms the stream of each partition by a function.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion_common::Result;
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, Partitioning};
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion_physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};

use crate::copies::stored::unshared;
use crate::expressions::function::Physical;

/// The batch size while a subplan runs with little memory.
pub(crate) const FRUGAL_BATCH_ROWS: usize = 512;

/// The rows of a partition.
pub(crate) type BatchStream = BoxStream<'static, Result<RecordBatch>>;

/// Properties that promise neither an order nor a distribution.
pub(crate) fn unordered(schema: SchemaRef, partitions: usize) -> Arc<PlanProperties> {
    Arc::new(PlanProperties::new(
        EquivalenceProperties::new(schema),
        Partitioning::UnknownPartitioning(partitions),
        EmissionType::Incremental,
        Boundedness::Bounded,
    ))
}

/// Splits a batch into copies of `step` rows each. With slices, operators would count the whole batch's memory for each
/// slice.
pub(crate) fn pieces(batch: RecordBatch, step: usize) -> impl Iterator<Item = Result<RecordBatch>> {
    let rows = batch.num_rows();
    (0..rows).step_by(step).map(move |from| Ok(unshared(&batch.slice(from, step.min(rows - from)))?))
}

/// Splits the input into batches of at most [`FRUGAL_BATCH_ROWS`] rows, because a sort fails unless it can hold a few
/// batches.
pub(crate) fn in_small_batches(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    let schema = input.schema();
    StreamingExec::over("SmallBatchesExec", input, schema, |batches, _, _| {
        batches.map_ok(|batch| stream::iter(pieces(batch, FRUGAL_BATCH_ROWS))).try_flatten().boxed()
    })
}

/// An operator that transforms the stream of each partition with a function.
#[derive(Clone)]
pub(crate) struct StreamingExec {
    name: &'static str,
    input: Arc<dyn ExecutionPlan>,
    transform: Arc<dyn Fn(BatchStream, usize, &TaskContext) -> BatchStream + Send + Sync>,
    properties: Arc<PlanProperties>,
    /// Whether join filters are pushed through the operator.
    passes_filters: bool,
}

impl StreamingExec {
    /// Creates the operator. `transform` receives a partition's rows and its number, and produces batches of `schema`.
    pub(crate) fn over(
        name: &'static str,
        input: Arc<dyn ExecutionPlan>,
        schema: SchemaRef,
        transform: impl Fn(BatchStream, usize, &TaskContext) -> BatchStream + Send + Sync + 'static,
    ) -> Arc<dyn ExecutionPlan> {
        let properties = unordered(schema, input.output_partitioning().partition_count());
        Arc::new(StreamingExec { name, input, transform: Arc::new(transform), properties, passes_filters: false })
    }

    /// Creates an operator whose `transform` only removes rows. Join filters are pushed through it to the scans.
    pub(crate) fn filtering(
        name: &'static str,
        input: Arc<dyn ExecutionPlan>,
        transform: impl Fn(BatchStream, usize, &TaskContext) -> BatchStream + Send + Sync + 'static,
    ) -> Arc<dyn ExecutionPlan> {
        let properties = unordered(input.schema(), input.output_partitioning().partition_count());
        Arc::new(StreamingExec { name, input, transform: Arc::new(transform), properties, passes_filters: true })
    }
}

impl fmt::Debug for StreamingExec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

impl DisplayAs for StreamingExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

impl ExecutionPlan for StreamingExec {
    fn name(&self) -> &str {
        self.name
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(StreamingExec { input: children.remove(0), ..StreamingExec::clone(&self) }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Physical) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn gather_filters_for_pushdown(
        &self,
        _: FilterPushdownPhase,
        filters: Vec<Physical>,
        _: &ConfigOptions,
    ) -> Result<FilterDescription> {
        match self.passes_filters {
            true => FilterDescription::from_children(filters, &self.children()),
            false => Ok(FilterDescription::all_unsupported(&filters, &self.children())),
        }
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context.clone())?.boxed();
        let batches = (self.transform)(input, partition, &context);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.fuse())))
    }
}
