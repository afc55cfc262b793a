//! A condition or key of a join that fails once its query has ended. DataFusion's expressions do not poll, and a join whose condition rejects every pair
//! makes no batches, so it does not yield and its task cannot be aborted. For the same reason, it waits here for its budget.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use datafusion_common::Result;
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

use crate::execution::pool::await_budget;
use crate::execution::supervised::{external, poll, viewed_bytes};
use crate::expressions::function::{Physical, no_result};

/// The most text that one evaluation may have to read, which bounds its time. The row engine takes over beyond it.
const MAX_VIEWED_BYTES: usize = 256 << 20;
/// The longest key of a hash join, which hashes and compares the keys of a whole batch in one step. The row engine takes over beyond it.
const MAX_KEY_BYTES: u32 = 8 << 10;

/// Wraps a condition so that each evaluation first checks whether the query has been stopped.
pub(crate) fn stoppable(condition: Physical) -> Physical {
    Arc::new(Stoppable { inner: condition, is_key: false })
}

/// Wraps a hash join key so that it polls for interrupts before each evaluation, if its values can be long.
pub(crate) fn stoppable_key(key: Physical, of: &DataType) -> Physical {
    match of {
        DataType::Utf8View | DataType::BinaryView => Arc::new(Stoppable { inner: key, is_key: true }),
        _ => key,
    }
}

fn has_out_of_line_value(keys: &ArrayRef) -> bool {
    let views = keys.as_string_view_opt().map_or_else(|| keys.as_binary_view().views(), |texts| texts.views());
    // A view begins with its length.
    views.iter().any(|view| *view as u32 > MAX_KEY_BYTES)
}

/// A join condition or key that fails once its query has ended. DataFusion's own expressions do not poll for
/// interrupts.
#[derive(Debug)]
struct Stoppable {
    inner: Arc<dyn PhysicalExpr>,
    is_key: bool,
}

impl PartialEq for Stoppable {
    fn eq(&self, other: &Self) -> bool {
        self.inner.eq(&other.inner)
    }
}

impl Eq for Stoppable {}

impl Hash for Stoppable {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

impl fmt::Display for Stoppable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, formatter)
    }
}

impl PhysicalExpr for Stoppable {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.inner.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.inner.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        poll()?;
        if self.is_key {
            let keys = self.inner.evaluate(batch)?.into_array(batch.num_rows())?;
            return if has_out_of_line_value(&keys) { Err(no_result().into()) } else { Ok(ColumnarValue::Array(keys)) };
        }
        await_budget().map_err(external)?;
        if batch.columns().iter().map(viewed_bytes).sum::<usize>() > MAX_VIEWED_BYTES {
            return Err(no_result().into());
        }
        self.inner.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.inner]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Stoppable { inner: children.remove(0), is_key: self.is_key }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_sql(formatter)
    }
}
