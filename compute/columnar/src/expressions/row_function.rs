//! Expressions that only the row engine has, over columns: computed by it, row by row. That is slower than an operator over arrays, but the
//! same to the last digit, and the rest of the query stays columnar.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_executor::RowExpr;
use alluvium_types::Row;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use datafusion_common::{DataFusionError, Result};
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

use crate::columns::values::{Builder, datum};
use crate::execution::supervised::poll;
use crate::expressions::function::{MAX_BATCH_BYTES, Physical, arrays_of, failure};
use crate::expressions::memo::Memo;

/// An expression over columns that only the row engine supports, and that it therefore computes row by row.
#[derive(Clone)]
pub(crate) struct RowFunction {
    program: Arc<RowExpr>,
    /// The expressions that form the program's input row. `types` holds the type of each value.
    arguments: Vec<Physical>,
    types: Arc<[alluvium_types::DataType]>,
    result: DataType,
    memo: Arc<Memo>,
    /// The number of times that the row engine has evaluated the expression.
    computed: Arc<AtomicUsize>,
}

impl RowFunction {
    pub(crate) fn new(
        program: RowExpr,
        arguments: Vec<(Physical, alluvium_types::DataType)>,
        result: DataType,
        computed: Arc<AtomicUsize>,
    ) -> RowFunction {
        let (arguments, types): (Vec<_>, Vec<_>) = arguments.into_iter().unzip();
        RowFunction {
            program: Arc::new(program),
            arguments,
            types: types.into(),
            result,
            memo: Arc::default(),
            computed,
        }
    }

    fn results(&self, arrays: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.computed.fetch_add(rows, Ordering::Relaxed);
        let mut results = Builder::new(&self.result);
        let mut values = Row::with_capacity(arrays.len());
        let mut bytes = 0;
        self.program.run(|compute| {
            (0..rows).try_for_each(|row| {
                poll()?;
                values.clear();
                for (array, of) in arrays.iter().zip(&*self.types) {
                    values.push(datum(array, row, *of).ok_or_else(|| failed("a value is out of range for its type"))?);
                }
                let value = compute(&values).map_err(failure)?;
                bytes += value.heap_bytes();
                if bytes > MAX_BATCH_BYTES {
                    return Err(failed("values too large for a batch"));
                }
                results.push(&value).map_err(|_| failed("a value has no columnar representation"))
            })
        })?;
        Ok(results.finish())
    }
}

impl PartialEq for RowFunction {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.program, &other.program) && self.arguments == other.arguments
    }
}

impl Eq for RowFunction {}

impl Hash for RowFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.arguments.hash(state);
    }
}

impl fmt::Display for RowFunction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "by rows of {:?}", self.arguments)
    }
}

impl fmt::Debug for RowFunction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

fn failed(reason: impl fmt::Display) -> DataFusionError {
    DataFusionError::Execution(reason.to_string())
}

impl PhysicalExpr for RowFunction {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let arrays = arrays_of(&self.arguments, batch)?;
        let results = match arrays.is_empty() {
            true => self.results(&[], batch.num_rows()),
            false => self.memo.results(&arrays, |arrays| self.results(arrays, arrays[0].len())),
        };
        results.map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.arguments.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, arguments: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(RowFunction { arguments, ..RowFunction::clone(&self) }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
