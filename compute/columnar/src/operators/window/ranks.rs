//! `row_number`, `rank` and `dense_rank`, which are counted batch by batch however long a partition is.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::compute::kernels::cmp::distinct;
use datafusion_common::Result;
use futures::StreamExt;

use super::{Call, Window, changes};
use crate::expressions::function::{Physical, arrays_of};
use crate::operators::streaming::BatchStream;

/// The ranking functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rank {
    RowNumber,
    WithGaps,
    Dense,
}

/// The number and the rank of the last row.
#[derive(Clone, Default)]
pub(super) struct Counters {
    row: i64,
    rank: i64,
}

impl Counters {
    /// Returns the ranks of the next rows. `changes` says for each row whether it begins a partition, and whether it
    /// begins a peer group.
    pub(super) fn ranks(&mut self, kind: Rank, changes: impl Iterator<Item = (bool, bool)>) -> ArrayRef {
        let ranks = changes.map(|(begins_partition, begins_peers)| {
            if begins_partition {
                *self = Counters::default();
            }
            self.row += 1;
            self.rank = match kind {
                Rank::RowNumber => self.row,
                _ if !begins_partition && !begins_peers => self.rank,
                Rank::WithGaps => self.row,
                Rank::Dense => self.rank + 1,
            };
            self.rank
        });
        Arc::new(Int64Array::from(ranks.collect::<Vec<_>>()))
    }
}

/// For each row, whether it differs in a key from the one before. `last` is the row before the batch.
fn begins(keys: &[Physical], last: Option<&RecordBatch>, batch: &RecordBatch) -> Result<Vec<bool>> {
    let arrays = arrays_of(keys, batch)?;
    let mut first = last.is_none();
    if let Some(last) = last {
        for (before, key) in arrays_of(keys, last)?.iter().zip(&arrays) {
            first |= distinct(before, &key.slice(0, 1))?.value(0);
        }
    }
    Ok(std::iter::once(first).chain(&changes(&arrays, batch.num_rows())?).collect())
}

/// The input with the results of a window that has only ranking functions.
pub(super) fn ranked(window: Arc<Window>, input: BatchStream) -> BatchStream {
    let mut counters = vec![Counters::default(); window.calls.len()];
    let mut last = None;
    let ranked = input.map(move |batch| {
        let batch = batch?;
        let Some(last_row) = batch.num_rows().checked_sub(1) else {
            return Ok(RecordBatch::new_empty(window.schema.clone()));
        };
        let partitions = begins(&window.partition_keys, last.as_ref(), &batch)?;
        let peers = begins(&window.order_keys, last.as_ref(), &batch)?;
        let mut columns = batch.columns().to_vec();
        for (call, counters) in window.calls.iter().zip(&mut counters) {
            if let Call::Rank(kind) = call {
                columns.push(counters.ranks(*kind, partitions.iter().copied().zip(peers.iter().copied())));
            }
        }
        last = Some(batch.slice(last_row, 1));
        Ok(RecordBatch::try_new(window.schema.clone(), columns)?)
    });
    ranked.boxed()
}
