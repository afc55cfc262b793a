//! COPY TO: the rows of a query, as the messages that the client is given.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::Source;
use alluvium_executor::copy::{CopyOut, CopyProgress};
use alluvium_executor::engine::ParquetFile;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;

/// The maximum size of a message that carries a piece of a file.
const PIECE_BYTES: usize = 64 << 10;

/// A running COPY TO, which turns the rows of a query into messages for the client.
pub(crate) struct CopyTo {
    execution: Source,
    eval: Arc<EvalContext>,
    writer: Writer,
    pub(crate) progress: Arc<CopyProgress>,
}

/// The row encoder.
pub(crate) enum Writer {
    /// A message for each row.
    Lines { writer: Box<CopyOut>, line: Vec<u8>, is_begun: bool },
    /// A Parquet file, sent in messages of any size. `given` counts the bytes of `written` that have been sent. `file`
    /// is `None` once the file is finished.
    Parquet { file: Option<Box<dyn ParquetFile>>, written: Vec<u8>, given: usize },
}

impl Writer {
    pub(crate) fn lines(writer: CopyOut) -> Writer {
        Writer::Lines { writer: Box::new(writer), line: Vec::new(), is_begun: false }
    }

    pub(crate) fn parquet(file: Box<dyn ParquetFile>) -> Writer {
        Writer::Parquet { file: Some(file), written: Vec::new(), given: 0 }
    }
}

impl CopyTo {
    pub(crate) fn new(execution: Source, eval: Arc<EvalContext>, writer: Writer) -> CopyTo {
        CopyTo { execution, eval, writer, progress: Arc::default() }
    }

    /// Passes messages to `take`. Returns `None` if `take` asks for a pause, or the command tag after the last message.
    pub(crate) fn give(&mut self, take: &mut dyn FnMut(&[u8]) -> bool) -> Result<Option<String>> {
        let CopyTo { execution, eval, writer, progress } = self;
        let mut take = |bytes: &[u8]| {
            progress.bytes_processed.add(bytes.len() as u64);
            take(bytes)
        };
        let mut row = Row::new();
        match writer {
            Writer::Lines { writer, line, is_begun } => {
                if !std::mem::replace(is_begun, true) {
                    writer.start(line)?;
                    writer.convert(line, eval)?;
                    // A line of names is a message of its own; the binary header comes with the first row, as drivers expect.
                    if line.ends_with(b"\n") && writer.is_text() {
                        take(line);
                        line.clear();
                    }
                }
                while execution.next(&mut row)? {
                    progress.rows_processed.add(1);
                    writer.row(&row, eval, line)?;
                    writer.convert(line, eval)?;
                    // A long line is in memory twice at most, and only until it is sent.
                    let is_long = line.len() >= alluvium_base::memory::LARGE_BYTES;
                    if is_long {
                        row.clear();
                    }
                    let more = take(line);
                    line.clear();
                    if is_long {
                        line.shrink_to_fit();
                    }
                    if !more {
                        return Ok(None);
                    }
                }
                writer.end(line);
                if !line.is_empty() {
                    take(line);
                }
            }
            Writer::Parquet { file, written, given } => loop {
                while *given < written.len() {
                    let end = written.len().min(*given + PIECE_BYTES);
                    let more = take(&written[*given..end]);
                    *given = end;
                    if !more {
                        return Ok(None);
                    }
                }
                written.clear();
                *given = 0;
                let Some(writer) = file else { break };
                if execution.next(&mut row)? {
                    progress.rows_processed.add(1);
                    writer.row(&row, eval, written)?;
                } else {
                    writer.end(written)?;
                    *file = None;
                }
            },
        }
        Ok(Some(format!("COPY {}", progress.rows_processed.get())))
    }
}
