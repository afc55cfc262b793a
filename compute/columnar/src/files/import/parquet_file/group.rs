//! Reads one row group in pieces of a few rows.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};
use alluvium_executor::copy::BadRow;
use arrow::array::ArrayRef;
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups};
use parquet::column::page::{PageIterator, PageReader};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};

use super::super::download::{Download, Object};
use super::super::{PIECE_BYTES, Piece, Queue};
use super::budget::{Budget, MAX_PIECE_BYTES, row_too_large};
use super::codec::Codec;
use super::expansion::level_bytes;
use super::footer::{Chunk, RowGroup};
use super::pages::{ChunkInput, Pages};
use super::{DecodedRows, File, Source, guarded, invalid};

/// The total size of the download windows for all columns of a row group. A smaller row group is read with one request.
const GROUP_WINDOW_BYTES: u64 = 4 << 20;
const LEAST_WINDOW_BYTES: u64 = 32 << 10;
/// The maximum number of rows in a piece. `PIECE_VALUES` limits the number of values.
const PIECE_ROWS: usize = 2048;
const PIECE_VALUES: usize = 32 << 10;

/// A row group whose download has begun.
pub(super) struct Group<'a> {
    file: &'a Arc<File>,
    object: &'a Arc<Object>,
    metadata: &'a RowGroup,
    /// For each source, the chunks of its primitive columns.
    inputs: Vec<Vec<ChunkInput>>,
    /// The number of rows in a piece, which is a power of two.
    piece_rows: usize,
    /// The rows that have been queued.
    queued_rows: u64,
}

impl<'a> Group<'a> {
    pub(super) fn start(file: &'a Arc<File>, object: &'a Arc<Object>, metadata: &'a RowGroup) -> Result<Self, BadRow> {
        supervision::poll()?;
        let inputs = start_downloads(file, object, metadata)?;
        Ok(Group { file, object, metadata, inputs, piece_rows: estimate_piece_rows(file, metadata)?, queued_rows: 0 })
    }

    /// Decodes and queues all rows of the row group in batches. If a batch exceeds its memory budget, the group is
    /// reread with smaller batches. This is needed because the batch size is fixed during a read, and the footer may
    /// misstate the size of the values.
    pub(super) fn read(mut self, queue: &Queue) -> Result<(), BadRow> {
        loop {
            let budget = Arc::new(Mutex::new(Budget::new(self.piece_rows)));
            let Err(failure) = self.read_within(&budget, queue) else { return Ok(()) };
            self.piece_rows = budget.lock().fewer_rows().ok_or(failure)?;
            self.inputs = start_downloads(self.file, self.object, self.metadata)?;
        }
    }

    /// Reads and queues the rows of the group within a memory budget. Each column has its own reader, so that an error
    /// can name the column.
    fn read_within(&mut self, budget: &Arc<Mutex<Budget>>, queue: &Queue) -> Result<(), BadRow> {
        let file = self.file;
        let failed = |error, position| file.in_column(budget.lock().failure.take().unwrap_or(error), position);
        let mut readers = Vec::with_capacity(file.sources.len());
        for (position, (source, inputs)) in file.sources.iter().zip(&self.inputs).enumerate() {
            supervision::poll()?;
            let chunks = Chunks { source, inputs, rows: self.metadata.rows as usize, budget };
            let open =
                || ParquetRecordBatchReader::try_new_with_row_groups(&source.levels, &chunks, self.piece_rows, None);
            readers.push(guarded(open).map_err(|error| failed(error, position))?);
        }
        let row_bytes = self.object.bytes() as f64 / file.rows.max(1) as f64;
        for first_row in (0..self.metadata.rows).step_by(self.piece_rows) {
            let rows = (self.metadata.rows - first_row).min(self.piece_rows as u64) as usize;
            budget.lock().begin_piece(first_row)?;
            let next = |(position, reader)| next_array(reader, rows).map_err(|error| failed(error, position));
            let arrays = readers.iter_mut().enumerate().map(next).collect::<Result<Vec<_>, _>>()?;
            budget.lock().end_piece();
            if first_row >= self.queued_rows {
                let held_bytes = arrays.iter().map(|array| array.get_buffer_memory_size()).sum();
                let file = file.clone();
                let convert = move || Piece::Rows(DecodedRows::convert(file, arrays, rows));
                queue.push((rows as f64 * row_bytes) as u64, held_bytes, convert)?;
                self.queued_rows += rows as u64;
            }
        }
        Ok(())
    }
}

fn next_array(reader: &mut ParquetRecordBatchReader, rows: usize) -> Result<ArrayRef> {
    match guarded(|| reader.next().transpose())? {
        Some(batch) if batch.num_rows() == rows => Ok(batch.column(0).clone()),
        _ => Err(invalid("A column does not have as many rows as its row group.")),
    }
}

/// The chunks that the COPY reads.
fn wanted<'a>(file: &'a File, group: &'a RowGroup) -> impl Iterator<Item = &'a Chunk> {
    file.sources.iter().flat_map(|source| &group.chunks[source.leaves.clone()])
}

fn estimate_piece_rows(file: &File, group: &RowGroup) -> Result<usize> {
    let rows_within = |most: usize, of: fn(&Chunk) -> u64| {
        let all = wanted(file, group).map(of).fold(1, u64::saturating_add);
        (most as f64 * group.rows as f64 / all as f64) as usize
    };
    // The library allocates the slots of all rows of a piece at once, whatever their pages hold.
    let columns = file.sources.iter().flat_map(|source| source.schema.columns());
    let slot_bytes = columns.map(|column| level_bytes(column)).sum::<usize>().max(1);
    if slot_bytes > memory::max_value_bytes() {
        return Err(row_too_large());
    }
    let rows = rows_within(PIECE_BYTES, |chunk| chunk.decoded_bytes)
        .min(rows_within(PIECE_VALUES, |chunk| chunk.values))
        .min(MAX_PIECE_BYTES / 4 / slot_bytes);
    Ok(1 << rows.clamp(1, PIECE_ROWS).ilog2())
}

/// Starts downloading each column chunk that the COPY reads.
fn start_downloads(file: &File, object: &Arc<Object>, group: &RowGroup) -> Result<Vec<Vec<ChunkInput>>, BadRow> {
    let start = wanted(file, group).map(|chunk| chunk.range.start).min().unwrap_or(0);
    let end = wanted(file, group).map(|chunk| chunk.range.end).max().unwrap_or(0);
    let all_bytes = wanted(file, group).map(|chunk| chunk.range.end - chunk.range.start).fold(0, u64::saturating_add);
    let windows = all_bytes.div_ceil(GROUP_WINDOW_BYTES).max(1);
    let download = |range: Range<u64>, window_bytes| Arc::new(Mutex::new(Download::start(object, range, window_bytes)));
    let is_small = end <= object.bytes() && end - start <= GROUP_WINDOW_BYTES;
    let whole = is_small.then(|| download(start..end, GROUP_WINDOW_BYTES));
    let input = |chunk: &Chunk| {
        supervision::poll()?;
        let codec = Codec::of(chunk.codec)?;
        let range = chunk.range.clone();
        if chunk.is_in_other_file {
            return Err(SqlError::unsupported("a Parquet file whose columns are in other files"));
        }
        if range.end > object.bytes() {
            return Err(invalid("A column lies outside the file."));
        }
        let window_bytes = (range.end - range.start).div_ceil(windows).max(LEAST_WINDOW_BYTES);
        let download = whole.clone().unwrap_or_else(|| download(range.clone(), window_bytes));
        Ok(ChunkInput { download, at: range.start, end: range.end, codec })
    };
    let inputs = |(position, source): (usize, &Source)| {
        let inputs = group.chunks[source.leaves.clone()].iter().map(&input);
        inputs.collect::<Result<_>>().map_err(|error| file.in_column(error, position))
    };
    file.sources.iter().enumerate().map(inputs).collect()
}

/// The adapter through which the Parquet library reads the column chunks for one COPY column.
struct Chunks<'a> {
    source: &'a Source,
    inputs: &'a [ChunkInput],
    rows: usize,
    budget: &'a Arc<Mutex<Budget>>,
}

impl RowGroups for Chunks<'_> {
    fn num_rows(&self) -> usize {
        self.rows
    }

    fn column_chunks(&self, leaf: usize) -> Result<Box<dyn PageIterator>, ParquetError> {
        let pages = Pages::new(self.inputs[leaf].clone(), self.source.schema.column(leaf), self.budget.clone());
        Ok(Box::new(OneChunk(Some(Box::new(pages)))))
    }

    /// Returns row group metadata, which the Parquet library needs only for virtual columns such as the row number.
    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(std::iter::empty())
    }

    fn metadata(&self) -> &ParquetMetaData {
        &self.source.metadata
    }
}

struct OneChunk(Option<Box<dyn PageReader>>);

impl Iterator for OneChunk {
    type Item = Result<Box<dyn PageReader>, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageIterator for OneChunk {}
