//! COPY FROM the object store.
//!
//! ```text
//! download ──▶ a thread for each open file ──▶ the engine's workers ──▶ the session's thread
//!              splits lines, or decodes pages  make values              inserts rows
//! ```
//!
//! Rows are inserted in the order of the files' names and of their rows, so that defaults, triggers and errors are those of a
//! serial COPY. Memory does not depend on the size of a file or of a row group: [`OPEN_FILES`] are read at once, each a few
//! windows (`download`) and a bounded queue of pieces ahead. The threads and the workers are supervised for the statement: their memory
//! counts for it, and they stop when it ends.

mod convert;
mod download;
mod matches;
mod parquet_file;
mod shape;
mod stream;
#[cfg(test)]
mod tests;
mod variant;

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::handoff::{Delegation, Supervisor};
use alluvium_base::store::Interrupt;
use alluvium_base::{blocking, supervision};
use alluvium_executor::copy::{BadRow, CopyFormat, CopyIn, LineBlock, LineParser};
use alluvium_objects::ObjectStore;
use alluvium_storage::object::ForeignObject;
use bytes::Bytes;
use download::Object;
pub(crate) use matches::Matches;
use parquet_file::DecodedRows;
use stream::{Chunk, Stream, start_of_text};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

use crate::execution::part::Workers;
use crate::execution::pool::Pool;

/// Files that are read at the same time.
const OPEN_FILES: usize = 4;
/// Requests that one statement has in flight at most.
const MAX_REQUESTS: usize = 16;
/// The approximate amount of input that is converted at a time.
const PIECE_BYTES: usize = 128 << 10;
/// The memory size above which a batch of imported data is queued only when the queue is empty.
const LARGE_PIECE_BYTES: usize = 2 << 20;

/// A batch of data that a reader thread passes from an input file to COPY.
enum Piece {
    Lines(LineBlock),
    Binary(Bytes),
    Rows(DecodedRows),
    Failed(BadRow),
    /// The end of the file. A closed queue does not imply the end, because the reading thread may have panicked.
    End,
}

/// The ordered queue of data batches read from one file. Each batch comes with the number of file bytes that it covers.
struct Queue {
    sender: mpsc::Sender<(JoinHandle<Piece>, u64)>,
    pool: Pool,
    supervisor: Supervisor,
}

impl Queue {
    /// Queues the next piece, which a worker computes from input that takes `held_bytes` of memory. Blocks while the
    /// queue is full. Fails once the statement has ended.
    fn push(&self, file_bytes: u64, held_bytes: usize, make: impl FnOnce() -> Piece + Send + 'static) -> Result<()> {
        let places = if held_bytes > LARGE_PIECE_BYTES { self.sender.max_capacity() } else { 1 };
        // The interrupt does not end this wait, because the error of the interrupt must be queued too.
        let room = blocking::block_on(self.sender.reserve_many(places)).ok().and_then(|mut places| places.next());
        let place = room.ok_or_else(|| SqlError::internal("the COPY has ended"))?;
        place.send((self.pool.hand_off(&self.supervisor, async move { make() }), file_bytes));
        Ok(())
    }
}

/// Feeds `copy` with the objects that match a pattern.
pub(crate) fn run(
    store: &ObjectStore,
    workers: &Workers,
    pattern: &str,
    copy: &mut CopyIn,
    interrupt: &Interrupt,
) -> Result<()> {
    let found = workers.pool.wait(interrupt, matches::find(store, pattern))??;
    feed(store, workers, found, copy, interrupt)
}

fn feed(
    store: &ObjectStore,
    workers: &Workers,
    found: Vec<ForeignObject>,
    copy: &mut CopyIn,
    interrupt: &Interrupt,
) -> Result<()> {
    let pool = &workers.pool;
    let delegation = Delegation::of(interrupt);
    let supervisor = delegation.supervisor();
    let progress = copy.progress().clone();
    let requests = Arc::new(Semaphore::new(MAX_REQUESTS));
    progress.bytes_total.add(found.iter().map(ForeignObject::bytes).sum());
    let mut found = found.into_iter();
    let mut open = VecDeque::new();
    loop {
        for object in found.by_ref().take(OPEN_FILES - open.len()) {
            let (sender, pieces) = mpsc::channel((2 * workers.partitions).clamp(4, 16));
            open.push_back((object.key().to_owned(), object.bytes(), pieces));
            let object = Object::new(store.clone(), object, pool.clone(), supervisor.clone(), requests.clone());
            start_reader(object, copy, Queue { sender, pool: pool.clone(), supervisor: supervisor.clone() })?;
        }
        let Some((name, mut bytes_left, mut pieces)) = open.pop_front() else { return Ok(()) };
        copy.begin_file(&name);
        loop {
            let next = pool.wait(interrupt, async {
                let (piece, bytes) = pieces.recv().await?;
                Some((piece.await.ok()?, bytes.min(bytes_left)))
            })?;
            let lost = || (Piece::Failed(SqlError::internal("internal error in decoding a file").into()), 0);
            let (piece, bytes) = next.unwrap_or_else(lost);
            progress.bytes_processed.add(bytes);
            bytes_left -= bytes;
            match piece {
                Piece::Lines(block) => copy.push_lines(block)?,
                Piece::Binary(bytes) => copy.push(&bytes)?,
                Piece::Rows(rows) => rows.insert_into(copy)?,
                Piece::Failed(bad) => return Err(copy.at_next_row(bad)),
                Piece::End => break,
            }
        }
        progress.bytes_processed.add(bytes_left);
        copy.end_input()?;
    }
}

/// Starts the thread that reads a file. It ends with the file, or when the queue's receiver is dropped.
fn start_reader(object: Arc<Object>, copy: &CopyIn, queue: Queue) -> Result<()> {
    let parser = copy.parser().clone();
    let supervisor = queue.supervisor.clone();
    let read = move || {
        let outcome = read_file(&object, &parser, &queue);
        // This fails only after the statement has ended.
        let _ = queue.push(0, 0, || outcome.map_or_else(Piece::Failed, |()| Piece::End));
    };
    supervisor.start_thread("import", read)
}

fn read_file(object: &Arc<Object>, parser: &Arc<LineParser>, queue: &Queue) -> Result<(), BadRow> {
    let options = parser.options();
    options.check_format_of(object.name())?;
    if options.format == CopyFormat::Parquet {
        return parquet_file::read(object, parser, queue);
    }
    let mut stream = Stream::open(object, options.compression_of(object.name())?)?;
    let mut splitter = parser.splitter(object.name())?;
    let mut is_first = true;
    loop {
        supervision::poll()?;
        let Chunk { bytes, stored_bytes, is_last } = stream.next()?;
        if options.format == CopyFormat::Binary {
            queue.push(stored_bytes, 0, || Piece::Binary(bytes))?;
        } else {
            let text = if std::mem::take(&mut is_first) { start_of_text(&bytes)? } else { &bytes[..] };
            let mut block = splitter.split(text, is_last);
            queue.push(stored_bytes, block.held_bytes(), move || {
                block.parse_ahead();
                Piece::Lines(block)
            })?;
        }
        if is_last {
            return Ok(());
        }
    }
}
