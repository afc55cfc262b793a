//! The complete result of a part: in memory, and beyond a limit in a temporary file.
//!
//! The two engines deliver rows in different orders, so the row engine cannot continue a result that has failed half way. A part is
//! therefore computed to its end, and its values are checked against their types, before its first row goes out. Afterwards only reading
//! the temporary file can fail, as it can in a sort.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::engine::Rows;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::{BaseType, DataType, Datum, Row};
use arrow::array::RecordBatch;
use arrow::datatypes::DataType as ArrowType;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;

use crate::columns::values::{arrow_type, datum};
use crate::copies::layout::refused;
use crate::copies::stored::unshared;
use crate::execution::spill::{Reader, SpillStream, Writer};

/// The memory that a columnar subplan's result may use before it spills to a temporary file.
const MEMORY_BYTES: usize = 32 << 20;

/// The space limits for the result of one columnar subplan.
pub(crate) struct ResultLimits<'d> {
    space: &'d Arc<SpillSpace>,
    memory_bytes: usize,
    disk_bytes: usize,
}

impl<'d> ResultLimits<'d> {
    /// Returns the limits for one result. With `is_limited`, the consumer may stop early, so the result gets less
    /// memory and no disk.
    pub(crate) fn new(space: &'d Arc<SpillSpace>, disk_bytes: usize, is_limited: bool) -> Self {
        match is_limited {
            true => ResultLimits { space, memory_bytes: MEMORY_BYTES / 32, disk_bytes: 0 },
            false => ResultLimits { space, memory_bytes: MEMORY_BYTES, disk_bytes },
        }
    }
}

/// The complete result of a columnar subplan. It is kept in memory, and beyond a limit in a temporary file.
pub(crate) struct PartResult {
    outputs: Vec<(usize, DataType)>,
    /// The batches in memory. `next_row` is the position in the first of them.
    batches: VecDeque<RecordBatch>,
    next_row: usize,
    /// The batches in the temporary file, which follow those in memory.
    spilled: Option<StreamReader<Reader>>,
    pub(crate) spilled_bytes: usize,
}

fn unbuffered(error: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::IO_ERROR, format!("could not buffer a columnar result: {error}"))
}

fn value(batch: &RecordBatch, row: usize, output: (usize, DataType)) -> Result<Datum> {
    let (at, to) = output;
    datum(batch.column(at), row, to).ok_or_else(|| refused("a value is out of range for its type"))
}

/// Whether the types alone show that every value of a column can be converted.
fn always_converts(batch: &RecordBatch, output: (usize, DataType)) -> bool {
    let (at, to) = output;
    match batch.schema_ref().field(at).data_type() {
        ArrowType::Decimal128(..) => matches!(to.base, BaseType::Numeric | BaseType::Uuid),
        // Bytes of another encoding must be found before the first row goes out.
        ArrowType::BinaryView => to.base == BaseType::Numeric && !to.array,
        of => arrow_type(to).as_ref() == Some(of),
    }
}

impl PartResult {
    /// Collects all batches that `next` returns. `outputs` gives the batch column and the SQL type of each value of a
    /// result row.
    pub(crate) fn collect(
        mut next: impl FnMut() -> Result<Option<RecordBatch>>,
        outputs: Vec<(usize, DataType)>,
        limits: &ResultLimits<'_>,
    ) -> Result<PartResult> {
        let mut batches = VecDeque::new();
        let mut held_bytes = 0;
        let mut spilled_bytes = 0;
        let mut file: Option<(SpillStream, StreamWriter<Writer>)> = None;
        while let Some(batch) = next()? {
            for output in outputs.iter().filter(|output| !always_converts(&batch, **output)) {
                (0..batch.num_rows()).try_for_each(|row| value(&batch, row, *output).map(drop))?;
            }
            // A slice would keep, count and write all of the buffers that it points into.
            let batch = unshared(&batch).map_err(unbuffered)?;
            // A row without columns counts, too.
            let bytes = batch.get_array_memory_size().max(batch.num_rows()) + size_of::<RecordBatch>();
            if held_bytes < limits.memory_bytes {
                held_bytes += bytes;
                batches.push_back(batch);
                continue;
            }
            spilled_bytes += bytes;
            if spilled_bytes > limits.disk_bytes {
                return Err(refused("the result is too large to be buffered"));
            }
            let (_, writer) = match &mut file {
                Some(open) => open,
                None => {
                    let stream = SpillStream::new(limits.space).map_err(unbuffered)?;
                    let writer = StreamWriter::try_new(stream.writer(), batch.schema_ref()).map_err(unbuffered)?;
                    file.insert((stream, writer))
                }
            };
            writer.write(&batch).map_err(unbuffered)?;
        }
        let reopen = |(stream, writer): (SpillStream, StreamWriter<Writer>)| {
            writer.into_inner().map_err(unbuffered)?.flush().map_err(unbuffered)?;
            StreamReader::try_new(stream.reader(), None).map_err(unbuffered)
        };
        Ok(PartResult { outputs, batches, next_row: 0, spilled: file.map(reopen).transpose()?, spilled_bytes })
    }
}

impl Rows for PartResult {
    fn next(&mut self, row: &mut Row) -> Result<bool> {
        loop {
            match self.batches.front() {
                Some(batch) if self.next_row < batch.num_rows() => {
                    row.clear();
                    for output in &self.outputs {
                        row.push(value(batch, self.next_row, *output)?);
                    }
                    self.next_row += 1;
                    return Ok(true);
                }
                Some(_) => {
                    self.batches.pop_front();
                    self.next_row = 0;
                }
                None => match self.spilled.as_mut().and_then(Iterator::next) {
                    Some(batch) => self.batches.push_back(batch.map_err(unbuffered)?),
                    None => return Ok(false),
                },
            }
        }
    }
}
