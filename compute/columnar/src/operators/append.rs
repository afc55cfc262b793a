//! The operator for UNION ALL and partitioned tables.
//!
//! DataFusion's has a partition for each one of each input, so that a table of 100 partitions would be grouped in 100 hash tables for
//! each thread. This one has a fixed number, each of which reads its share of one input after the other.

use std::fmt;
use std::sync::Arc;

use datafusion_common::Result;
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::{StreamExt, TryStreamExt, stream};

use crate::expressions::function::Physical;

/// The operator for UNION ALL and partitioned tables. The inputs have the column names and types of its schema, and may
/// declare more columns as not NULL.
#[derive(Debug)]
pub(crate) struct AppendExec {
    pub(crate) inputs: Vec<Arc<dyn ExecutionPlan>>,
    pub(crate) properties: Arc<PlanProperties>,
}

impl DisplayAs for AppendExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl ExecutionPlan for AppendExec {
    fn name(&self) -> &str {
        "AppendExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(AppendExec { inputs, properties: self.properties.clone() }))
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
        FilterDescription::from_children(filters, &self.children())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let step = self.properties.output_partitioning().partition_count();
        let schema = self.schema();
        let shares = self.inputs.iter().flat_map(|input| {
            (partition..input.output_partitioning().partition_count()).step_by(step).map(|at| (input.clone(), at))
        });
        let streams =
            stream::iter(shares.collect::<Vec<_>>()).map(move |(input, at)| input.execute(at, context.clone()));
        let batches = streams.try_flatten().map(move |batch| Ok(batch?.with_schema(schema.clone())?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
