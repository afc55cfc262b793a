//! Window functions over rows that are sorted by the keys of the window.
//!
//! DataFusion's window operators compute aggregates value by value, and differ from PostgreSQL in their numbers. Here a function is computed
//! over arrays of whole partitions. A partition must fit in memory, or the part runs in the row engine; ranks alone need none ([`ranks`]).

pub(crate) mod frame;
pub(crate) mod ranks;

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int32Array, RecordBatch, UInt64Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::distinct;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat_batches, is_not_null, take};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_physical_plan::ExecutionPlan;
use frame::Frame;
use futures::{StreamExt, TryStreamExt, stream};
use ranks::{Counters, Rank};

use crate::expressions::function::{Physical, arrays_of};
use crate::operators::aggregates::Fold;
use crate::operators::streaming::{BatchStream, StreamingExec, pieces};

/// The message of the error for a partition that is too large. No other choice of operators would help.
pub(crate) const TOO_LARGE: &str = "a window partition needs more memory";
/// The number of rows in the batches into which long partitions are split.
const BATCH_ROWS: usize = 8192;
/// Memory for the frame and the values of a row while one function is computed, and for each result.
const WORK_BYTES: usize = 80;
const RESULT_BYTES: usize = 16;

/// A window function.
pub(crate) enum Call {
    Rank(Rank),
    PercentRank,
    CumeDist,
    /// `ntile`, with a positive number of buckets.
    Ntile(usize),
    /// The value at this offset after the current row, or the default. The arguments are the value and, optionally, the
    /// default.
    Lead(Vec<Physical>, i64),
    /// The value in the given row of the frame, counted from 0. `None` means the frame's last row.
    Nth(Physical, Frame, Option<usize>),
    Aggregate(Arc<dyn Fold>, Vec<Physical>, Frame),
}

/// Calls over one window.
pub(crate) struct Window {
    pub(crate) partition_keys: Vec<Physical>,
    pub(crate) order_keys: Vec<Physical>,
    pub(crate) calls: Vec<Call>,
    /// The output schema: the input's columns, followed by one column for each window call.
    pub(crate) schema: SchemaRef,
}

/// For each row but the first, whether it differs from the one before in any key.
fn changes(keys: &[ArrayRef], rows: usize) -> Result<BooleanBuffer> {
    keys.iter().try_fold(BooleanBuffer::new_unset(rows - 1), |found, key| {
        Ok(&found | distinct(&key.slice(0, rows - 1), &key.slice(1, rows - 1))?.values())
    })
}

/// Returns the first row of each run between changes, followed by the total number of rows.
fn starts(changes: &BooleanBuffer) -> Vec<usize> {
    std::iter::once(0).chain(changes.set_indices().map(|before| before + 1)).chain([changes.len() + 1]).collect()
}

/// The boundaries of the window partitions and peer groups in a batch of rows, as computed by [`starts`].
pub(crate) struct Layout {
    partitions: Vec<usize>,
    peers: Vec<usize>,
}

/// The position of a row within its window partition and peer group.
pub(crate) struct Place {
    row: usize,
    partition: Range<usize>,
    /// The number of the row's peer group. `groups` holds the numbers of all peer groups in its partition.
    group: usize,
    groups: Range<usize>,
}

impl Layout {
    /// Calls `result` with the position of each row in its window partition, and collects the results.
    fn map<T>(&self, mut result: impl FnMut(&Place) -> T) -> Vec<T> {
        let mut results = Vec::with_capacity(self.peers[self.peers.len() - 1]);
        let mut first = 0;
        for ends in self.partitions.windows(2) {
            let groups = first..first + self.peers[first..].iter().take_while(|start| **start < ends[1]).count();
            for group in groups.clone() {
                for row in self.peers[group]..self.peers[group + 1] {
                    results.push(result(&Place { row, partition: ends[0]..ends[1], group, groups: groups.clone() }));
                }
            }
            first = groups.end;
        }
        results
    }
}

impl Call {
    fn values(&self, batch: &RecordBatch, layout: &Layout, changed: [&BooleanBuffer; 2]) -> Result<ArrayRef> {
        let share = |share: &dyn Fn(&Place) -> f64| Arc::new(Float64Array::from(layout.map(share)));
        Ok(match self {
            Call::Rank(rank) => {
                let changes = std::iter::once((true, true)).chain(changed[0].iter().zip(changed[1]));
                Counters::default().ranks(*rank, changes)
            }
            Call::PercentRank => share(&|at| {
                (layout.peers[at.group] - at.partition.start) as f64 / (at.partition.len() - 1).max(1) as f64
            }),
            Call::CumeDist => {
                share(&|at| (layout.peers[at.group + 1] - at.partition.start) as f64 / at.partition.len() as f64)
            }
            Call::Ntile(buckets) => Arc::new(Int32Array::from(layout.map(|at| {
                // The first buckets have one row more.
                let size = at.partition.len() / buckets;
                let larger = at.partition.len() % buckets;
                let row = at.row - at.partition.start;
                let in_larger = larger * (size + 1);
                (if row < in_larger { row / (size + 1) } else { larger + (row - in_larger) / size }) as i32 + 1
            }))),
            Call::Lead(arguments, offset) => {
                let rows = UInt64Array::from(layout.map(|at| {
                    let row = at.row.checked_add_signed(*offset as isize)?;
                    at.partition.contains(&row).then_some(row as u64)
                }));
                let arguments = arrays_of(arguments, batch)?;
                let values = take(&arguments[0], &rows, None)?;
                match arguments.get(1) {
                    Some(defaults) => zip(&is_not_null(&rows)?, &values, defaults)?,
                    None => values,
                }
            }
            Call::Nth(value, frame, nth) => {
                let rows = frame.ranges(batch, layout)?.into_iter().map(|mut rows| match nth {
                    Some(nth) => rows.nth(*nth).map(|row| row as u64),
                    None => rows.next_back().map(|row| row as u64),
                });
                take(&value.evaluate(batch)?.into_array(batch.num_rows())?, &rows.collect::<UInt64Array>(), None)?
            }
            Call::Aggregate(fold, arguments, frame) => {
                fold.over_frames(&arrays_of(arguments, batch)?, &frame.ranges(batch, layout)?)?
            }
        })
    }
}

/// The memory of a batch's own values. Its buffers may hold those of other batches, too.
fn own_bytes(batch: &RecordBatch) -> usize {
    let bytes = batch.columns().iter().map(|array| match array.data_type() {
        DataType::Utf8View => array.len() * 16 + array.as_string_view().total_buffer_bytes_used(),
        DataType::BinaryView => array.len() * 16 + array.as_binary_view().total_buffer_bytes_used(),
        other => array.len() * other.primitive_width().unwrap_or(16),
    });
    bytes.sum()
}

/// The input of a window, in pieces of whole partitions.
struct Partitions {
    window: Arc<Window>,
    input: stream::Fuse<BatchStream>,
    /// The rows after the last known end of a partition.
    pending: Vec<RecordBatch>,
    memory: MemoryReservation,
}

impl Partitions {
    /// Buffers a batch and reserves memory for it. The rows count twice, because they are copied when the batches are
    /// concatenated.
    fn hold(&mut self, batch: RecordBatch) -> Result<()> {
        let work = batch.num_rows() * (WORK_BYTES + RESULT_BYTES * self.window.calls.len());
        let too_large = |_| DataFusionError::External(Box::new(SqlError::new(SqlState::OUT_OF_MEMORY, TOO_LARGE)));
        self.memory.try_grow(2 * own_bytes(&batch) + work).map_err(too_large)?;
        self.pending.push(batch);
        Ok(())
    }

    /// The next partitions with their results; none at the end.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        // The previous result has been handed on.
        self.memory.free();
        std::mem::take(&mut self.pending).into_iter().try_for_each(|batch| self.hold(batch))?;
        let mut rest = None;
        while rest.is_none()
            && let Some(batch) = self.input.try_next().await?
        {
            let rows = batch.num_rows();
            if rows > 0 {
                let last = changes(&arrays_of(&self.window.partition_keys, &batch)?, rows)?.set_indices().last();
                rest = last.map(|last| batch.slice(last + 1, rows - last - 1));
                self.hold(batch.slice(0, last.map_or(rows, |last| last + 1)))?;
            }
        }
        let whole = std::mem::replace(&mut self.pending, rest.into_iter().collect());
        let Some(first) = whole.first() else { return Ok(None) };
        let batch = concat_batches(first.schema_ref(), &whole)?;
        drop(whole);
        self.window.compute(&batch).map(Some)
    }
}

impl Window {
    /// Returns the operator that computes the window. No window partition may span two partitions of `input`.
    pub(crate) fn operator(self, input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        let schema = self.schema.clone();
        let window = Arc::new(self);
        if window.calls.iter().all(|call| matches!(call, Call::Rank(_))) {
            return StreamingExec::over("RankExec", input, schema, move |input, _, _| {
                ranks::ranked(window.clone(), input)
            });
        }
        StreamingExec::over("WindowExec", input, schema, move |input, _, context| {
            let memory = MemoryConsumer::new("a window partition").register(context.memory_pool());
            let partitions = Partitions { window: window.clone(), input: input.fuse(), pending: Vec::new(), memory };
            let results = stream::try_unfold(partitions, |mut partitions| async move {
                let batches = partitions.next().await?.map(|batch| match batch.num_rows() > 2 * BATCH_ROWS {
                    true => stream::iter(pieces(batch, BATCH_ROWS)).boxed(),
                    false => stream::iter([Ok(batch)]).boxed(),
                });
                Result::<_>::Ok(batches.map(|batches| (batches, partitions)))
            });
            results.try_flatten().boxed()
        })
    }

    /// Appends the window function results to a batch that consists of complete partitions.
    fn compute(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let partitions = changes(&arrays_of(&self.partition_keys, batch)?, batch.num_rows())?;
        let peers = &partitions | &changes(&arrays_of(&self.order_keys, batch)?, batch.num_rows())?;
        let layout = Layout { partitions: starts(&partitions), peers: starts(&peers) };
        let mut columns = batch.columns().to_vec();
        for call in &self.calls {
            columns.push(call.values(batch, &layout, [&partitions, &peers])?);
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }
}
