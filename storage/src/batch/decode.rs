//! Decodes the log into batches.

use std::collections::VecDeque;

use bytes::Bytes;
use smallvec::SmallVec;

use super::filtered::FilteredLog;
use super::part::{Part, PartReader};
use super::{CatalogKeys, FLAG_CATALOG, FLAG_CONTINUES, FLAG_MORE, FLAG_STATISTICS_ONLY, MAX_BATCH_BYTES, Receipt};
use crate::ids::{Epoch, Lsn, PageNo};
use crate::record::Record;
use crate::varint::{DecodeError, Input};

/// The log cannot be decoded from here on. Nothing after it may be applied: stop, and read the log
/// elsewhere or report XX001.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// Bytes are missing between the previous chunk and the new chunk.
    #[error("unexpected LSN in the WAL: found {got}, expected {expected}")]
    Gap { expected: Lsn, got: Lsn },
    /// Bytes of an older writer came after those of a newer one.
    #[error(
        "WAL record at LSN {at} is from an older primary (epoch {got}) than the record before it (epoch {current})"
    )]
    Epoch { at: Lsn, current: Epoch, got: Epoch },
    /// Checksum, length or flags are wrong.
    #[error("the WAL of the transaction at LSN {at} is damaged: {reason}")]
    Damaged { at: Lsn, reason: &'static str },
    /// The batch was written by a newer release.
    #[error("the WAL of the transaction at LSN {at} has unsupported format version {version}")]
    Version { at: Lsn, version: u8 },
    /// The batch is longer than [`MAX_BATCH_BYTES`].
    #[error("the WAL of the transaction at LSN {at} exceeds {MAX_BATCH_BYTES} bytes")]
    TooLong { at: Lsn },
}

/// One transaction's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The LSN of the batch's first byte.
    pub start_lsn: Lsn,
    /// The LSN after the batch's last byte. It becomes the LSN of every page that the batch changes.
    pub end_lsn: Lsn,
    /// Epoch of the writer.
    pub epoch: Epoch,
    /// Wall clock at commit, microseconds since 1970 UTC.
    pub commit_time_us: u64,
    /// The number of records in all parts of the batch, excluding records that a filter has removed.
    pub record_count: u64,
    /// Whether the batch changes the SQL catalog.
    pub changes_catalog: bool,
    /// Whether the batch changes anything in the catalog other than statistics.
    pub changes_schema: bool,
    /// The keys of the catalog rows that the batch changes. `None` if there are too many, or if the log is filtered.
    pub catalog_keys: Option<CatalogKeys>,
    /// The receipt of the commit. `None` if the commit has none, or if the log is filtered.
    pub receipt: Option<Receipt>,
    /// Payloads of the parts.
    payloads: SmallVec<Bytes, 1>,
}

impl Batch {
    /// The records in log order. Ends after the first error.
    pub fn records(&self) -> Records<'_> {
        Records { payloads: &self.payloads, input: Input::new(&[]), position: 0, failed: false }
    }
}

/// Iterator over a batch's records.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    payloads: &'a [Bytes],
    input: Input<'a>,
    position: usize,
    failed: bool,
}

impl<'a> Records<'a> {
    /// The next record's page and its bytes, as layers keep them.
    pub fn next_bytes(&mut self) -> Option<Result<(PageNo, &'a [u8]), DecodeError>> {
        self.next_by(Record::pass)
    }

    /// Decodes the next record with `decode`, and returns the result with the record's bytes.
    #[inline]
    fn next_by<T>(
        &mut self,
        decode: impl FnOnce(&mut Input<'a>) -> Result<T, DecodeError>,
    ) -> Option<Result<(T, &'a [u8]), DecodeError>> {
        while self.input.is_empty() && !self.failed {
            self.input = Input::new(self.payloads.get(self.position)?);
            self.position += 1;
        }
        if self.failed {
            return None;
        }
        let before = self.input.rest();
        let record = decode(&mut self.input);
        self.failed = record.is_err();
        Some(record.map(|record| (record, &before[..before.len() - self.input.rest().len()])))
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_by(Record::decode).map(|next| next.map(|(record, _)| record))
    }
}

/// Turns chunks of log, cut anywhere, into complete batches.
///
/// Holds back a continued batch until its last part has come, and drops it when a new epoch begins
/// before that: its writer died. Memory: the unfinished batch (at most [`MAX_BATCH_BYTES`]) and the chunks
/// that finished but untaken batches point into. After an error it stays at that error.
#[derive(Debug)]
pub struct BatchDecoder {
    /// The batch boundary before which nothing is decoded.
    resume_lsn: Lsn,
    parts: PartReader,
    unfinished: Option<Batch>,
    ready: VecDeque<Batch>,
    error: Option<BatchError>,
}

impl BatchDecoder {
    /// Decodes from `from_lsn` on, which must be the end of a batch (or [`Lsn::ZERO`]).
    pub fn new(from_lsn: Lsn) -> Self {
        Self {
            resume_lsn: from_lsn,
            parts: PartReader::new(from_lsn),
            unfinished: None,
            ready: VecDeque::new(),
            error: None,
        }
    }

    /// End of the last complete batch: where a decoder that takes over must begin.
    pub fn resume_lsn(&self) -> Lsn {
        self.resume_lsn
    }

    /// LSN after the last byte fed.
    pub fn fed_lsn(&self) -> Lsn {
        self.parts.fed_lsn()
    }

    /// Takes the next chunk, then decodes what is complete. A chunk may repeat what was fed before, which
    /// is skipped; it may not leave a gap.
    pub fn feed(&mut self, start_lsn: Lsn, epoch: Epoch, bytes: Bytes) -> Result<(), BatchError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        self.accept(start_lsn, epoch, bytes).inspect_err(|error| self.error = Some(error.clone()))
    }

    /// Decodes the next range of filtered log. The resulting batches contain only the records that passed the filter.
    /// Calls may alternate with [`BatchDecoder::feed`], and the same rules apply.
    pub fn feed_filtered(&mut self, log: &FilteredLog) -> Result<(), BatchError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        self.accept_filtered(log).inspect_err(|error| self.error = Some(error.clone()))
    }

    /// The next complete batch.
    pub fn next_batch(&mut self) -> Option<Batch> {
        self.ready.pop_front()
    }

    fn accept(&mut self, start_lsn: Lsn, epoch: Epoch, bytes: Bytes) -> Result<(), BatchError> {
        let at = self.fed_lsn();
        let before = self.parts.epoch();
        if !self.parts.feed(start_lsn, epoch, bytes)? {
            return Ok(());
        }
        self.entered_epoch(before, at);
        loop {
            let start_lsn = self.parts.lsn();
            let Some(part) = self.parts.next(self.held_bytes())? else { return Ok(()) };
            self.join(start_lsn, part)?;
        }
    }

    /// Bytes of the unfinished batch.
    fn held_bytes(&self) -> u64 {
        self.unfinished.as_ref().map_or(0, |batch| batch.end_lsn.since(batch.start_lsn))
    }

    /// Starts a new epoch at `at`. A batch that the previous writer left unfinished is never completed.
    fn entered_epoch(&mut self, before: Epoch, at: Lsn) {
        if self.parts.epoch() > before {
            self.unfinished = None;
            self.resume_lsn = at;
        }
    }

    fn accept_filtered(&mut self, log: &FilteredLog) -> Result<(), BatchError> {
        let expected = self.fed_lsn();
        let before = self.parts.epoch();
        if log.start_lsn > expected {
            return Err(BatchError::Gap { expected, got: log.start_lsn });
        }
        let parts = log.parts()?;
        if log.end_lsn <= expected {
            return Ok(());
        }
        self.parts.enter_epoch(log.epoch)?;
        self.entered_epoch(before, expected);
        let mut at = log.start_lsn;
        for part in parts {
            let end_lsn = at.advance(part.length);
            if end_lsn > expected {
                if at < expected || self.parts.pending_bytes() > 0 {
                    return Err(BatchError::Damaged {
                        at,
                        reason: "a filtered part does not start at a part boundary",
                    });
                }
                if self.held_bytes() + part.length > MAX_BATCH_BYTES {
                    return Err(BatchError::TooLong { at });
                }
                self.parts.pass(part.length);
                self.join(at, part)?;
            }
            at = end_lsn;
        }
        Ok(())
    }

    /// Adds a part that begins at `start_lsn` to its batch.
    fn join(&mut self, start_lsn: Lsn, part: Part) -> Result<(), BatchError> {
        let Part { length, flags, records, commit_time_us, catalog_keys, receipt, payload } = part;
        let end_lsn = start_lsn.advance(length);
        if (flags & FLAG_CONTINUES != 0) != self.unfinished.is_some() {
            return Err(BatchError::Damaged {
                at: start_lsn,
                reason: "parts of the transaction's WAL are not contiguous",
            });
        }
        let mut batch = self.unfinished.take().unwrap_or_else(|| Batch {
            start_lsn,
            end_lsn,
            epoch: self.parts.epoch(),
            commit_time_us,
            record_count: 0,
            changes_catalog: flags & FLAG_CATALOG != 0,
            changes_schema: flags & (FLAG_CATALOG | FLAG_STATISTICS_ONLY) == FLAG_CATALOG,
            catalog_keys,
            receipt,
            payloads: SmallVec::new(),
        });
        if batch.commit_time_us != commit_time_us {
            return Err(BatchError::Damaged {
                at: start_lsn,
                reason: "parts of the transaction's WAL differ in commit time",
            });
        }
        batch.end_lsn = end_lsn;
        batch.record_count += u64::from(records);
        if !payload.is_empty() {
            batch.payloads.push(payload);
        }
        if flags & FLAG_MORE != 0 {
            self.unfinished = Some(batch);
        } else {
            self.resume_lsn = end_lsn;
            self.ready.push_back(batch);
        }
        Ok(())
    }
}
