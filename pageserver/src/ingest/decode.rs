//! Decodes log chunks into batches of records by page. Pure.

use alluvium_logstore::client::filter::{FilteredChunk, StreamPiece};
use alluvium_storage::batch::{Batch, BatchDecoder, BatchError, FilteredLog};
use alluvium_storage::{Lsn, PageNo};
use smallvec::SmallVec;

/// Batches taken together: no more than this many, and none after so much log.
const MAX_BATCHES: usize = 64;
const ENOUGH_BYTES: u64 = 64 << 10;
/// Records of a batch that take no memory of their own on the way.
const FEW_RECORDS: usize = 16;

/// A transaction's records, as far as they are wanted.
#[derive(Clone, Copy, Debug)]
pub struct PageBatch<'a> {
    /// LSN of every page it touches.
    pub end_lsn: Lsn,
    /// Wall clock at its commit, in microseconds since 1970 UTC.
    pub commit_time_us: u64,
    /// In log order, each as layers keep it.
    pub records: &'a [(PageNo, &'a [u8])],
}

/// Decodes a branch's log from a batch boundary on.
#[derive(Debug)]
pub struct LogDecoder {
    batches: BatchDecoder,
}

impl LogDecoder {
    /// From the end of a batch.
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

    /// Gives the next whole batches up to an LSN to `take`, of whose records only those of the pages to `keep`. False when there are no
    /// more. On an error, what came before it has been taken, and nothing of its own batch.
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

/// Records that stand one after another, with their pages.
type Records<'a> = SmallVec<[(PageNo, &'a [u8]); FEW_RECORDS]>;

/// Takes a batch's records of the pages to `keep`. Into a place of the caller's: as an answer they would be copied for each transaction.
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
