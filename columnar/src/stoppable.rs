//! A condition that fails once its query has ended. DataFusion's expressions do not poll, and a join whose condition rejects every pair
//! makes no batches, so it does not yield and its task cannot be aborted.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema};
use datafusion_common::Result;
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

use crate::function::{Physical, no_result};
use crate::supervised::{poll, viewed_bytes};

/// The most text that one evaluation may have to read, which bounds its time. The row engine takes over beyond it.
const MOST_VIEWED_BYTES: usize = 256 << 20;

/// The condition, with a poll before each evaluation.
pub(crate) fn stoppable(condition: Physical) -> Physical {
    Arc::new(Stoppable { condition })
}

/// See the module.
#[derive(Debug)]
struct Stoppable {
    condition: Arc<dyn PhysicalExpr>,
}

impl PartialEq for Stoppable {
    fn eq(&self, other: &Self) -> bool {
        self.condition.eq(&other.condition)
    }
}

impl Eq for Stoppable {}

impl Hash for Stoppable {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl fmt::Display for Stoppable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.condition, formatter)
    }
}

impl PhysicalExpr for Stoppable {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.condition.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.condition.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        poll()?;
        if batch.columns().iter().map(viewed_bytes).sum::<usize>() > MOST_VIEWED_BYTES {
            return Err(no_result().into());
        }
        self.condition.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Stoppable { condition: children.remove(0) }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(formatter)
    }
}
