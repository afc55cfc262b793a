//! The operator that makes a row of each element of a list.

use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion_common::Result;
use datafusion_physical_plan::ExecutionPlan;
use futures::{StreamExt, TryStreamExt, stream};

use super::streaming::StreamingExec;

/// Replaces the last column of the input, which holds lists, by their elements. The other columns are repeated.
pub(crate) fn flattened(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    let mut fields = input.schema().fields().to_vec();
    let lists = fields.last_mut().expect("the input has a column of lists");
    let DataType::List(element) = lists.data_type() else { unreachable!("{lists} holds no lists") };
    *lists = Arc::new(Field::new(lists.name(), element.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields));
    StreamingExec::over("FlattenExec", input, schema.clone(), move |batches, _, context| {
        let schema = schema.clone();
        let step = context.session_config().batch_size();
        batches.map_ok(move |batch| stream::iter(rows_of(batch, schema.clone(), step))).try_flatten().boxed()
    })
}

/// Returns the rows of one batch, `step` at a time.
fn rows_of(batch: RecordBatch, schema: SchemaRef, step: usize) -> impl Iterator<Item = Result<RecordBatch>> {
    let mut others = batch.columns().to_vec();
    let lists = others.pop().expect("the batch has a column of lists").as_list::<i32>().clone();
    let owners = (0..).zip(lists.offsets().lengths()).flat_map(|(row, length)| std::iter::repeat_n(row, length));
    let owners = UInt32Array::from_iter_values(owners);
    (0..owners.len()).step_by(step).map(move |from| {
        let owners = owners.slice(from, step.min(owners.len() - from));
        let mut arrays = others.iter().map(|array| take(array, &owners, None)).collect::<Result<Vec<_>, _>>()?;
        arrays.push(lists.values().slice(lists.offsets()[0] as usize + from, owners.len()));
        Ok(RecordBatch::try_new(schema.clone(), arrays)?)
    })
}
