//! The exact last commit before a time.
//!
//! Page servers note one commit time for every half second. The log has the time of each commit, for as long as it is kept.

use futures::StreamExt;
use futures::stream::BoxStream;
use logstore::client::{LogChunk, LogClient, LogError};
use logstore::filter::StreamPiece;
use storage::Lsn;
use storage::batch::BatchError;

use super::directory::DirectoryError;
use crate::branch_history::BranchHistory;
use crate::decode::{LogDecoder, PageBatch};

/// Log that one search reads at most.
const MAX_READ_BYTES: u64 = 256 << 20;

/// The end of the last batch from `from` to `end` that was committed at or before `time_us`. `from` is the end of such a batch, or
/// zero. Where the log has been trimmed, the search stops early. `log` counts in the branch's LSNs.
pub(super) async fn last_commit(
    log: &dyn LogClient,
    history: &BranchHistory,
    (from, end): (Lsn, Lsn),
    time_us: u64,
) -> Result<Lsn, DirectoryError> {
    let end = end.min(from.advance(MAX_READ_BYTES));
    let (mut found, mut position) = (from, from);
    while position < end {
        let (stream, until) = history.stream_at(position);
        let until = until.map_or(end, |until| until.min(end));
        match read_stream(log.subscribe(stream, position), (position, until), time_us, &mut found).await {
            Ok(false) => position = until,
            Ok(true) | Err(DirectoryError::Log(LogError::Trimmed { .. })) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Advances `found` within one branch's own stream. True when a later commit has been met.
async fn read_stream(
    subscribing: impl Future<Output = Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError>>,
    (from, until): (Lsn, Lsn),
    time_us: u64,
    found: &mut Lsn,
) -> Result<bool, DirectoryError> {
    let damaged = |error: BatchError| DirectoryError::Refused(format!("the log cannot be searched: {error}"));
    let (mut chunks, mut decoder, mut is_later) = (subscribing.await?, LogDecoder::new(from), false);
    while let Some(chunk) = chunks.next().await {
        let piece = StreamPiece::Whole(chunk?);
        let piece_end = piece.end_lsn();
        decoder.feed(piece).map_err(damaged)?;
        let mut take = |batch: PageBatch<'_>| {
            is_later |= batch.commit_time_us > time_us;
            if !is_later {
                *found = batch.end_lsn;
            }
        };
        while decoder.next_batches(|_| false, Some(until), &mut take).map_err(damaged)? {}
        if is_later || piece_end >= until {
            return Ok(is_later);
        }
    }
    Err(LogError::Unavailable { reason: "the log ended its stream".to_owned() }.into())
}
