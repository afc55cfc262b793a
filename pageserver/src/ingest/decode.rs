//! Decodes log chunks into batches of records by page. Pure.

use alluvium_logstore_api::client::filter::{FilteredChunk, StreamPiece};
use alluvium_storage::batch::{Batch, BatchDecoder, BatchError, FilteredLog};
use alluvium_storage::{Lsn, PageNo};
use smallvec::SmallVec;

/// The maximum number of batches that are decoded together. `ENOUGH_BYTES` of log also end the group.
const MAX_BATCHES: usize = 64;
const ENOUGH_BYTES: u64 = 64 << 10;
/// The number of a batch's records that can be collected without a heap allocation.
const FEW_RECORDS: usize = 16;

/// The records of one transaction for the selected pages.
#[derive(Clone, Copy, Debug)]
pub struct PageBatch<'a> {
    /// The end LSN of the batch, which becomes the LSN of every page that it changes.
    pub end_lsn: Lsn,
    /// The commit time, in microseconds since 1970 UTC.
    pub commit_time_us: u64,
    /// The records in log order, each encoded as layers store it.
    pub records: &'a [(PageNo, &'a [u8])],
}

/// Decodes a branch's log from a batch boundary on.
#[derive(Debug)]
pub struct LogDecoder {
    batches: BatchDecoder,
}

impl LogDecoder {
    /// Creates a decoder that starts at `from_lsn`, which must be the end of a batch.
    pub fn new(from_lsn: Lsn) -> LogDecoder {
        LogDecoder { batches: BatchDecoder::new(from_lsn) }
    }

    /// Takes a piece of the stream.
    pub fn feed(&mut self, piece: StreamPiece) -> Result<(), BatchError> {
        match piece {
            StreamPiece::Whole(chunk) => self.batches.feed(chunk.start_lsn, chunk.epoch, chunk.bytes),
            StreamPiece::Filtered(FilteredChunk { start_lsn, end_lsn, epoch, bytes }) => {
                self.batches.feed_filtered(&FilteredLog { start_lsn, end_lsn, epoch, bytes })
            }
        }
    }

    /// Passes the next complete batches up to `until` to `take`, with only the records of the pages that `keep`
    /// selects. Returns false when there are no more. After an error, all earlier batches have been passed, but no part
    /// of the failing batch.
    pub fn next_batches(
        &mut self,
        keep: impl Fn(PageNo) -> bool,
        until: Option<Lsn>,
        mut take: impl FnMut(PageBatch<'_>),
    ) -> Result<bool, BatchError> {
        let mut taken_bytes = 0;
        for _ in 0..MAX_BATCHES {
            let next = self.batches.next_batch();
            let Some(batch) = next.filter(|batch| until.is_none_or(|until| batch.end_lsn <= until)) else {
                return Ok(false);
            };
            let mut records = Records::new();
            take_wanted(&batch, &keep, &mut records)?;
            take(PageBatch { end_lsn: batch.end_lsn, commit_time_us: batch.commit_time_us, records: &records });
            taken_bytes += batch.end_lsn.since(batch.start_lsn);
            if taken_bytes >= ENOUGH_BYTES {
                break;
            }
        }
        Ok(true)
    }
}

/// A list of encoded records, each with its page number.
type Records<'a> = SmallVec<(PageNo, &'a [u8]), FEW_RECORDS>;

/// Collects the batch's records for the pages that `keep` selects into `wanted`. An output parameter avoids a copy for
/// each transaction.
fn take_wanted<'a>(
    batch: &'a Batch,
    keep: impl Fn(PageNo) -> bool,
    wanted: &mut Records<'a>,
) -> Result<(), BatchError> {
    let mut records = batch.records();
    while let Some(next) = records.next_bytes() {
        let Ok((page, bytes)) = next else {
            return Err(BatchError::Damaged { at: batch.start_lsn, reason: "cannot decode a WAL record" });
        };
        if keep(page) {
            wanted.push((page, bytes));
        }
    }
    Ok(())
}
