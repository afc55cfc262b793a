//! Filtered subscriptions.
//!
//! The log knows bytes and positions, not what the bytes mean. What a reader wants, it says in bytes that the log hands to
//! a [`Filtering`] that the program hands in; what that makes of the stream is passed on as it is. A node
//! without one, or whose one does not know such filters (yet), sends everything: that is dearer, and never wrong.

use std::sync::Arc;

use alluvium_blocking::blocking;
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, unfold};

use crate::client::{LogChunk, LogError};

/// Longest filter.
pub const MAX_FILTER_BYTES: usize = 1024;
/// The metric that counts the log bytes that filters have kept from being sent.
const OMITTED_BYTES: &str = "alluvium_log_filter_omitted_bytes_total";
/// The size from which a chunk is filtered off the async runtime.
const LONG_CHUNK_BYTES: usize = 128 << 10;

/// A subscriber's filter on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamFilter {
    /// The encoded filter, which a [`Filtering`] implementation interprets. It has at most [`MAX_FILTER_BYTES`].
    pub bytes: Bytes,
    /// LSN of the stream's first byte: what the filter sees as LSN is this plus the position in the stream.
    pub base_lsn: Lsn,
}

/// A range of a stream, reduced to the data that passed a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilteredChunk {
    /// The LSN of the range's first byte.
    pub start_lsn: Lsn,
    /// The LSN after the range's last byte. It is greater than `start_lsn`.
    pub end_lsn: Lsn,
    /// The epoch in which the range was appended.
    pub epoch: Epoch,
    /// The output of the [`Filtering`] implementation. Its length is unrelated to the length of the LSN range.
    pub bytes: Bytes,
}

/// A piece of a filtered subscription. Pieces follow each other without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamPiece {
    /// An unfiltered chunk, as it was appended.
    Whole(LogChunk),
    Filtered(FilteredChunk),
}

impl StreamPiece {
    /// Returns the LSN after the piece's last byte.
    pub fn end_lsn(&self) -> Lsn {
        match self {
            StreamPiece::Whole(chunk) => chunk.start_lsn.advance(chunk.bytes.len() as u64),
            StreamPiece::Filtered(chunk) => chunk.end_lsn,
        }
    }

    /// Returns the number of bytes that are sent to the subscriber.
    pub fn sent_bytes(&self) -> usize {
        match self {
            StreamPiece::Whole(chunk) => chunk.bytes.len(),
            StreamPiece::Filtered(chunk) => chunk.bytes.len(),
        }
    }

    /// Returns the piece with its LSNs translated by `shown`.
    pub(crate) fn moved(self, shown: impl Fn(Lsn) -> Lsn) -> StreamPiece {
        match self {
            StreamPiece::Whole(chunk) => StreamPiece::Whole(LogChunk { start_lsn: shown(chunk.start_lsn), ..chunk }),
            StreamPiece::Filtered(chunk) => {
                let start_lsn = shown(chunk.start_lsn);
                let end_lsn = shown(chunk.end_lsn);
                StreamPiece::Filtered(FilteredChunk { start_lsn, end_lsn, ..chunk })
            }
        }
    }
}

/// The error of a [`Filtering`] implementation. Its type belongs to the implementation, because the log knows neither
/// the format of a filter nor that of a stream.
pub type FilteringError = Box<dyn std::error::Error + Send + Sync>;

/// An interpreter of stream contents and of subscribers' filters.
pub trait Filtering: Send + Sync {
    /// Creates the filter of a subscription that begins at `from_lsn`. Returns `None` if this kind of filter is not
    /// supported, and an error if `filter` is malformed.
    fn begin(&self, filter: &[u8], from_lsn: Lsn) -> Result<Option<Box<dyn ChunkFilter>>, FilteringError>;
}

/// Filters the chunks of one subscription, in order.
pub trait ChunkFilter: Send {
    /// Filters a chunk; `None` if the next chunk is needed first. An error: the chunk is damaged.
    fn filter(&mut self, chunk: LogChunk) -> Result<Option<StreamPiece>, FilteringError>;
}

/// A subscription with a filter.
pub type Pieces = BoxStream<'static, Result<StreamPiece, LogError>>;

/// Passes all chunks through unfiltered. Used when a filter is not supported.
pub fn unfiltered(chunks: BoxStream<'static, Result<LogChunk, LogError>>) -> Pieces {
    chunks.map(|chunk| chunk.map(StreamPiece::Whole)).boxed()
}

/// The chunks of a subscription to `branch` from `from_lsn` on, filtered.
pub fn filtered(
    chunks: BoxStream<'static, Result<LogChunk, LogError>>,
    filtering: &Arc<dyn Filtering>,
    filter: &StreamFilter,
    branch: BranchId,
    from_lsn: Lsn,
) -> Result<Pieces, LogError> {
    let base = filter.base_lsn;
    let invalid = |reason: String| LogError::Invalid { reason: format!("invalid WAL subscription filter: {reason}") };
    if filter.bytes.len() > MAX_FILTER_BYTES {
        return Err(invalid(format!("{} bytes exceed the limit of {MAX_FILTER_BYTES}", filter.bytes.len())));
    }
    let from = from_lsn.0.checked_add(base.0).ok_or_else(|| invalid("its position overflows".to_owned()))?;
    let Some(filter) = filtering.begin(&filter.bytes, Lsn(from)).map_err(|error| invalid(error.to_string()))? else {
        return Ok(unfiltered(chunks));
    };
    let state = Some((chunks, filter));
    let pieces = unfold(state, move |state| async move {
        let (mut chunks, mut filter) = state?;
        loop {
            let chunk = match chunks.next().await? {
                Ok(chunk) => LogChunk { start_lsn: chunk.start_lsn.advance(base.0), ..chunk },
                Err(error) => return Some((Err(error), None)),
            };
            let length = chunk.bytes.len();
            let outcome = if length < LONG_CHUNK_BYTES {
                filter.filter(chunk)
            } else {
                let given_up =
                    || LogError::Unavailable { reason: "filtering of the WAL stream was cancelled".to_owned() };
                match blocking(move || (filter.filter(chunk), filter)).await {
                    Some((outcome, back)) => {
                        filter = back;
                        outcome
                    }
                    None => return Some((Err(given_up()), None)),
                }
            };
            match outcome {
                Ok(None) => {}
                Ok(Some(piece)) => {
                    metrics::counter!(OMITTED_BYTES).increment(length.saturating_sub(piece.sent_bytes()) as u64);
                    return Some((Ok(piece.moved(|lsn| Lsn(lsn.since(base)))), Some((chunks, filter))));
                }
                Err(reason) => {
                    let reason = format!("WAL of branch {branch}: {reason}");
                    return Some((Err(LogError::Corrupt { reason }), None));
                }
            }
        }
    });
    Ok(pieces.boxed())
}
