//! Scalar functions over arrays, with PostgreSQL's results.
//!
//! A kernel fails on any value for which it has no result. The part then runs in the row engine, which has the result or the error.

pub(crate) mod cast;
pub(crate) mod collated;
pub(crate) mod float;
pub(crate) mod number;
pub(crate) mod sets;
pub(crate) mod text;
pub(crate) mod time;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::is_not_null;
use arrow::compute::kernels::zip::zip;
use arrow::datatypes::{DataType, Schema};
use arrow::error::ArrowError;
use datafusion_common::{DataFusionError, Result};
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

use crate::execution::supervised::{external, reserve_copy};

/// The most memory of the results of one batch. Beyond it the part falls back to the row engine, which holds one value at a time.
pub(crate) const MAX_BATCH_BYTES: usize = 64 << 20;

/// An expression over arrays.
pub(crate) type Physical = Arc<dyn PhysicalExpr>;

/// A call of a kernel.
#[derive(Clone)]
pub(crate) struct Function {
    /// Identifies the kernel, with all constants that it has captured: calls with equal names and arguments are interchangeable.
    name: String,
    arguments: Vec<Physical>,
    result: DataType,
    /// The result is NULL only where an argument is.
    is_total: bool,
    /// Whether the kernel reads through texts. A scan then tests its other filters first.
    pub(crate) scans_text: bool,
    kernel: Arc<dyn Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync>,
}

impl Function {
    /// A call whose result is NULL only where an argument is. `name` must include the constants that the kernel captures.
    pub(crate) fn total(
        name: impl Into<String>,
        arguments: Vec<Physical>,
        result: DataType,
        kernel: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Physical {
        Arc::new(Function {
            name: name.into(),
            arguments,
            result,
            is_total: true,
            scans_text: false,
            kernel: Arc::new(kernel),
        })
    }

    /// A call whose result may be NULL for any arguments.
    pub(crate) fn nullable(
        name: impl Into<String>,
        arguments: Vec<Physical>,
        result: DataType,
        kernel: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Physical {
        Arc::new(Function {
            name: name.into(),
            arguments,
            result,
            is_total: false,
            scans_text: false,
            kernel: Arc::new(kernel),
        })
    }

    /// A call that reads through texts, and whose result may be NULL for any arguments.
    pub(crate) fn scanning(
        name: String,
        arguments: Vec<Physical>,
        result: DataType,
        kernel: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Physical {
        Arc::new(Function { name, arguments, result, is_total: false, scans_text: true, kernel: Arc::new(kernel) })
    }
}

/// The error of a kernel that has no result for a value.
#[cold]
pub(crate) fn no_result() -> ArrowError {
    ArrowError::ComputeError("the columnar engine cannot compute a value".to_owned())
}

/// Converts an error of the row engine's code. Except for a lack of memory, the row engine will meet it again and report it.
#[cold]
pub(crate) fn failure(error: SqlError) -> DataFusionError {
    match error.state() {
        SqlState::OUT_OF_MEMORY => external(error),
        _ => DataFusionError::Execution(error.to_string()),
    }
}

/// COALESCE of arguments of one type, all of which are evaluated.
pub(crate) fn coalesce(arguments: Vec<Physical>, of: DataType) -> Physical {
    Function::total("coalesce", arguments, of, |arrays| {
        arrays[1..].iter().try_fold(arrays[0].clone(), |found, next| match found.null_count() {
            0 => Ok(found),
            _ => Ok(zip(&is_not_null(&found)?, &found, next)?),
        })
    })
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.result == other.result && self.arguments == other.arguments
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
        self.arguments.hash(state);
    }
}

impl fmt::Display for Function {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} of {} arguments", self.name, self.arguments.len())
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{:?}", self.name, self.arguments)
    }
}

/// The values of expressions in a batch. Fails if there is no memory for a result of their size.
pub(crate) fn arrays_of(exprs: &[Physical], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let arrays = exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(batch.num_rows()));
    let arrays = arrays.collect::<Result<Vec<_>>>()?;
    reserve_copy(&arrays).map(|_| arrays)
}

impl PhysicalExpr for Function {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.arguments.iter().try_fold(!self.is_total, |found, argument| Ok(found || argument.nullable(schema)?))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        (self.kernel)(&arrays_of(&self.arguments, batch)?).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Physical> {
        self.arguments.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, arguments: Vec<Physical>) -> Result<Physical> {
        Ok(Arc::new(Function { arguments, ..Function::clone(&self) }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}")
    }
}
