//! Temporary files of operators and results: byte streams in the session's [`SpillSpace`], so that its bound holds for both engines.

use std::io::{self, Read, Write};
use std::pin::Pin;
use std::sync::Arc;

use alluvium_base::error::SqlError;
use alluvium_storage::spill::{BlockFile, BlockPlace, SpillError, SpillSpace};
use bytes::{Buf, Bytes};
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::disk_manager::DiskManager;
use datafusion_execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::Stream;
use parking_lot::Mutex;

/// The size of a block, and so of the buffer of a writer or a reader.
const BLOCK_BYTES: usize = 128 << 10;

/// A disk manager that makes the files of operators in `space`.
pub(crate) fn disk_manager(space: &Arc<SpillSpace>) -> Result<Arc<DiskManager>> {
    DiskManager::builder().with_temp_file_factory(Arc::new(Factory(Arc::clone(space)))).build().map(Arc::new)
}

/// The SQL error of a stream's failure.
pub(crate) fn sql_error(error: &io::Error) -> Option<SqlError> {
    error.get_ref()?.downcast_ref::<SqlError>().cloned()
}

fn io_error(error: SpillError) -> io::Error {
    io::Error::other(SqlError::of_spill(error))
}

struct Factory(Arc<SpillSpace>);

impl TempFileFactory for Factory {
    fn create_temp_file(&self, _description: &str) -> Result<Arc<dyn SpillFile>> {
        Ok(Arc::new(SpillStream::new(&self.0)?))
    }
}

/// A temporary file of bytes. A reader sees all that has been flushed, also after it was opened.
#[derive(Clone)]
pub(crate) struct SpillStream {
    file: Arc<BlockFile>,
    /// The blocks in order, and their total size in bytes.
    written: Arc<Mutex<(Vec<BlockPlace>, u64)>>,
}

impl SpillStream {
    pub(crate) fn new(space: &Arc<SpillSpace>) -> io::Result<Self> {
        Ok(Self { file: BlockFile::new(space).map_err(io_error)?, written: Arc::default() })
    }

    pub(crate) fn writer(&self) -> Writer {
        Writer { stream: self.clone(), block: Vec::new() }
    }

    pub(crate) fn reader(&self) -> Reader {
        Reader { stream: self.clone(), next_block: 0, unread: Bytes::new() }
    }
}

impl SpillFile for SpillStream {
    fn size(&self) -> Option<u64> {
        Some(self.written.lock().1)
    }

    fn read_stream(&self) -> Result<Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>> {
        let mut reader = self.reader();
        let blocks = std::iter::from_fn(move || reader.read_block().map_err(DataFusionError::from).transpose());
        Ok(Box::pin(futures::stream::iter(blocks)))
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(self.writer()))
    }
}

/// Appends to a stream. Bytes that are not flushed are lost when it is dropped.
pub(crate) struct Writer {
    stream: SpillStream,
    block: Vec<u8>,
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == BLOCK_BYTES {
            self.flush()?;
        }
        let length = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.block.is_empty() {
            let place = self.stream.file.append(&self.block).map_err(io_error)?;
            let mut written = self.stream.written.lock();
            written.0.push(place);
            written.1 += self.block.len() as u64;
            self.block.clear();
        }
        Ok(())
    }
}

impl SpillWriter for Writer {
    fn finish(&mut self) -> Result<()> {
        Ok(self.flush()?)
    }
}

/// Reads a stream from its start.
pub(crate) struct Reader {
    stream: SpillStream,
    next_block: usize,
    unread: Bytes,
}

impl Reader {
    fn read_block(&mut self) -> io::Result<Option<Bytes>> {
        let Some(place) = self.stream.written.lock().0.get(self.next_block).copied() else { return Ok(None) };
        let mut block = Vec::new();
        self.stream.file.read(place, &mut block).map_err(io_error)?;
        self.next_block += 1;
        Ok(Some(Bytes::from(block)))
    }
}

impl Read for Reader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.unread = self.read_block()?.unwrap_or_default();
        }
        let length = out.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}
