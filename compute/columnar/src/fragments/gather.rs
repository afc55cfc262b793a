//! The operator that adds the groups of other computes to those of this one.

use std::fmt;
use std::sync::Arc;

use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result, exec_err};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, Partitioning};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::StreamExt;
use parking_lot::Mutex;

use super::{Fragment, decode_batch};

/// The operator that adds the partial groups of other computes to those of this compute. Its partitions are those of
/// `here`, followed by one for each other compute.
pub(crate) struct GatherExec {
    here: Arc<dyn ExecutionPlan>,
    /// The result streams of the other computes. Each is read once.
    others: Arc<[Mutex<Option<Fragment>>]>,
    properties: Arc<PlanProperties>,
}

impl GatherExec {
    pub(crate) fn new(here: Arc<dyn ExecutionPlan>, others: Vec<Fragment>) -> GatherExec {
        GatherExec::over(here, others.into_iter().map(|fragment| Mutex::new(Some(fragment))).collect())
    }

    fn over(here: Arc<dyn ExecutionPlan>, others: Arc<[Mutex<Option<Fragment>>]>) -> GatherExec {
        let partitions = here.output_partitioning().partition_count() + others.len();
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(here.schema()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        GatherExec { here, others, properties }
    }
}

impl fmt::Debug for GatherExec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "GatherExec({} other computes)", self.others.len())
    }
}

impl DisplayAs for GatherExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl ExecutionPlan for GatherExec {
    fn name(&self) -> &str {
        "GatherExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.here]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(GatherExec::over(children.remove(0), self.others.clone())))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(other) = partition.checked_sub(self.here.output_partitioning().partition_count()) else {
            return self.here.execute(partition, context);
        };
        let Some(fragment) = self.others[other].lock().take() else {
            return exec_err!("the partial aggregates of a remote compute were read twice");
        };
        let schema = self.here.schema();
        let expected = schema.clone();
        let batches = fragment.map(move |batch| match batch {
            Ok(batch) => decode_batch(&batch, &expected),
            Err(reason) => Err(DataFusionError::Execution(format!(
                "a part of a distributed query failed on another compute node: {reason}"
            ))),
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
