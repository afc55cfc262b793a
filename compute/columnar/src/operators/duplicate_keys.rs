//! The removal of duplicate keys before a join that only asks whether a key exists.
//!
//! DataFusion's hash join visits every pair of rows with equal keys, even for a semijoin or an antijoin. A key that occurs m times on
//! one side and n times on the other thus costs m × n comparisons. One row for each key of the inner side gives the same answer.
//!
//! The answer does not depend on how many duplicates are removed. So each partition works alone, needs no estimate, and never spills.
//! It passes its remaining rows unchanged once duplicates have proved rare or its keys exceed their memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{ArrayRef, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, Schema};
use datafusion_common::Result;
use datafusion_execution::TaskContext;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion_physical_plan::aggregates::order::GroupClustering;
use futures::{StreamExt, TryStreamExt, future, stream};

use super::streaming::StreamingExec;
use crate::execution::supervised::{poll, viewed_bytes};
use crate::expressions::function::Physical;

/// The number of rows after which a partition judges whether duplicates are frequent.
const TRIAL_ROWS: usize = 32_768;
/// Duplicates are rare if there are more rows than this for each. The ratio is generous, because duplicates become more
/// frequent as more keys are known.
const MAX_ROWS_PER_DUPLICATE: usize = 32;
/// The maximum memory for the keys of one partition.
const MAX_BYTES: usize = 16 << 20;

/// Removes rows whose `keys` equal those of an earlier row, and adds their number to `removed`. Some duplicates may
/// remain. NULLs count as equal.
pub(crate) fn with_fewer_duplicates(
    input: Arc<dyn ExecutionPlan>,
    keys: Vec<Physical>,
    removed: Arc<AtomicUsize>,
) -> Arc<dyn ExecutionPlan> {
    let schema = input.schema();
    StreamingExec::filtering("DuplicateKeysExec", input, move |batches, _, task| {
        let mut seen = match SeenKeys::new(&keys, &schema, task) {
            Ok(seen) => Some(seen),
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let removed = removed.clone();
        let reduced = batches.map(move |batch| {
            let batch = batch?;
            let Some(known) = &mut seen else { return Ok(batch) };
            let Some(new) = known.new_rows(&batch)? else {
                // The removal has ended for good, so its memory is released.
                seen = None;
                return Ok(batch);
            };
            removed.fetch_add(batch.num_rows() - new.num_rows(), Ordering::Relaxed);
            Ok(new)
        });
        reduced.try_filter(|batch| future::ready(batch.num_rows() > 0)).boxed()
    })
}

/// The distinct keys that one partition has passed on.
struct SeenKeys {
    keys: Vec<Physical>,
    /// The set of keys, which numbers them from 0.
    values: Box<dyn GroupValues>,
    /// The number of rows that have been examined.
    rows: usize,
    memory: MemoryReservation,
}

impl SeenKeys {
    fn new(keys: &[Physical], input: &Schema, task: &TaskContext) -> Result<Self> {
        let fields = keys.iter().map(|key| Ok(Field::new("key", key.data_type(input)?, true)));
        let schema = Arc::new(Schema::new(fields.collect::<Result<Vec<_>>>()?));
        let values = new_group_values(schema, &GroupClustering::None)?;
        let memory = MemoryConsumer::new("duplicate join keys").register(task.memory_pool());
        Ok(Self { keys: keys.to_vec(), values, rows: 0, memory })
    }

    /// Returns the first row for each new key of a batch, or `None` if duplicates are rare or the keys do not fit.
    fn new_rows(&mut self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        poll()?;
        let known = self.values.len();
        if self.rows >= TRIAL_ROWS && (self.rows - known) * MAX_ROWS_PER_DUPLICATE < self.rows {
            return Ok(None);
        }
        let keys = self.keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
        let keys = keys.collect::<Result<Vec<ArrayRef>>>()?;
        let bytes = self.values.size() + keys.iter().map(viewed_bytes).sum::<usize>();
        if bytes > MAX_BYTES || self.memory.try_resize(bytes).is_err() {
            return Ok(None);
        }
        let mut numbers = Vec::with_capacity(batch.num_rows());
        self.values.intern(&keys, &mut numbers)?;
        self.rows += batch.num_rows();
        // New keys are not always numbered in the order of their first rows.
        let mut is_awaited = vec![true; self.values.len() - known];
        let is_first = BooleanBuffer::collect_bool(batch.num_rows(), |row| {
            numbers[row].checked_sub(known).is_some_and(|new| std::mem::take(&mut is_awaited[new]))
        });
        Ok(Some(filter_record_batch(batch, &BooleanArray::new(is_first, None))?))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int32Array, StringViewArray};
    use datafusion_physical_expr::expressions::Column;

    use super::*;

    /// Offers the same keys twice, and returns the number of new rows each time.
    fn offer_twice(keys: ArrayRef) -> [Option<usize>; 2] {
        let batch = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        let key: Physical = Arc::new(Column::new("k", 0));
        let mut seen = SeenKeys::new(&[key], &batch.schema(), &TaskContext::default()).unwrap();
        [(); 2].map(|()| seen.new_rows(&batch).unwrap().map(|new| new.num_rows()))
    }

    #[test]
    fn the_removal_ends_if_duplicates_are_rare_or_keys_are_large() {
        let numbers = |distinct| Arc::new(Int32Array::from_iter_values((0..distinct).cycle().take(TRIAL_ROWS)));
        assert_eq!(offer_twice(numbers(100)), [Some(100), Some(0)]);
        assert_eq!(offer_twice(numbers(i32::MAX)), [Some(TRIAL_ROWS), None]);
        let large = StringViewArray::from_iter_values(["x".repeat(MAX_BYTES + 1)]);
        assert_eq!(offer_twice(Arc::new(large)), [None, None]);
    }
}
