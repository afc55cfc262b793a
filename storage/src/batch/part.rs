//! Reassembles parts of batches from arbitrary log chunks. Pure.

use bytes::{Buf, Bytes, BytesMut};

use super::{
    BATCH_VERSION, BatchError, CRC, CatalogKeys, FIRST_PART_FLAGS, FLAG_CATALOG_KEYS, FLAG_PADDING, FLAG_RECEIPT,
    HEADER_BYTES, KNOWN_FLAGS, MAX_BATCH_BYTES, Receipt, checksum,
};
use crate::ids::{Epoch, Lsn};
use crate::varint::{DecodeError, Input};

/// A verified part of a batch. Some of its records may have been filtered out.
pub(super) struct Part {
    /// Bytes in the log, header included.
    pub length: u64,
    pub flags: u8,
    pub records: u32,
    pub commit_time_us: u64,
    pub catalog_keys: Option<CatalogKeys>,
    pub receipt: Option<Receipt>,
    pub payload: Bytes,
}

/// A reader that reassembles batch parts from log chunks. It buffers less than one part between calls.
#[derive(Debug)]
pub(super) struct PartReader {
    /// Where the next part begins: LSN of `pending`'s first byte.
    lsn: Lsn,
    /// The bytes that have been fed but not yet consumed.
    pending: Bytes,
    epoch: Epoch,
}

impl PartReader {
    /// Creates a reader that starts at `lsn`, which must be the start of a batch part.
    pub(super) fn new(lsn: Lsn) -> PartReader {
        PartReader { lsn, pending: Bytes::new(), epoch: Epoch(0) }
    }

    /// Where the next part begins.
    pub(super) fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Returns the epoch of the most recently fed bytes.
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the number of buffered bytes of an incomplete part.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// LSN after the last byte fed.
    pub(super) fn fed_lsn(&self) -> Lsn {
        self.lsn.advance(self.pending.len() as u64)
    }

    /// Adds the next chunk. Bytes that were fed before are skipped, and a gap is an error. Returns false if the chunk
    /// has no new bytes.
    pub(super) fn feed(&mut self, start_lsn: Lsn, epoch: Epoch, mut bytes: Bytes) -> Result<bool, BatchError> {
        let expected = self.fed_lsn();
        if start_lsn > expected {
            return Err(BatchError::Gap { expected, got: start_lsn });
        }
        let repeated = expected.since(start_lsn);
        if repeated >= bytes.len() as u64 {
            return Ok(false);
        }
        let _ = bytes.split_to(usize::try_from(repeated).expect("less than the chunk"));
        self.enter_epoch(epoch)?;
        self.pending = if self.pending.is_empty() {
            bytes
        } else {
            let mut joined = BytesMut::with_capacity(self.pending.len() + bytes.len());
            joined.extend_from_slice(&self.pending);
            joined.extend_from_slice(&bytes);
            joined.freeze()
        };
        Ok(true)
    }

    /// Sets the epoch of the bytes that follow. The epoch can only increase, and only between parts.
    pub(super) fn enter_epoch(&mut self, epoch: Epoch) -> Result<(), BatchError> {
        if epoch < self.epoch {
            return Err(BatchError::Epoch { at: self.fed_lsn(), current: self.epoch, got: epoch });
        }
        if epoch > self.epoch && !self.pending.is_empty() {
            return Err(BatchError::Damaged { at: self.lsn, reason: "epoch changes within a part" });
        }
        self.epoch = epoch;
        Ok(())
    }

    /// Returns the next part once it is complete. `held_bytes` is the size of the earlier parts of the same batch.
    pub(super) fn next(&mut self, held_bytes: u64) -> Result<Option<Part>, BatchError> {
        let Some(mut part) = next_part(self.lsn, &self.pending, held_bytes)? else { return Ok(None) };
        let length = usize::try_from(part.length).expect("it is in memory");
        let mut payload = self.pending.split_to(length);
        payload.advance(HEADER_BYTES);
        let damaged = |DecodeError(reason)| BatchError::Damaged { at: self.lsn, reason };
        let mut input = Input::new(&payload);
        if part.flags & FLAG_CATALOG_KEYS != 0 {
            part.catalog_keys = Some(CatalogKeys::decode(&mut input).map_err(damaged)?);
        }
        if part.flags & FLAG_RECEIPT != 0 {
            part.receipt = Some(Receipt::decode(&mut input).map_err(damaged)?);
        }
        let decoded_bytes = payload.len() - input.rest().len();
        payload.advance(decoded_bytes);
        // Filtered log repeats the flags, but neither the keys nor the receipt.
        part.flags &= !FIRST_PART_FLAGS;
        if part.flags & FLAG_PADDING != 0 {
            payload = Bytes::new();
            part.flags &= !FLAG_PADDING;
        }
        self.pass(part.length);
        Ok(Some(Part { payload, ..part }))
    }

    /// Advances the LSN over a part of `length` bytes that did not pass through this reader.
    pub(super) fn pass(&mut self, length: u64) {
        self.lsn = self.lsn.advance(length);
    }
}

/// The part that `pending` begins with, without its records.
fn next_part(at: Lsn, pending: &[u8], held_bytes: u64) -> Result<Option<Part>, BatchError> {
    let mut input = Input::new(pending);
    let Ok(length) = input.u32() else { return Ok(None) };
    let length = length as usize;
    let damaged = |reason| BatchError::Damaged { at, reason };
    if length < HEADER_BYTES {
        return Err(damaged("length is less than the header"));
    }
    if held_bytes + length as u64 > MAX_BATCH_BYTES {
        return Err(BatchError::TooLong { at });
    }
    if pending.len() > 8 && pending[8] != BATCH_VERSION {
        return Err(BatchError::Version { at, version: pending[8] });
    }
    let Some(bytes) = pending.get(..length) else { return Ok(None) };
    let mut header = Input::new(&bytes[CRC..HEADER_BYTES]);
    let short = |_| damaged("header ends early");
    let stored = header.u32().map_err(short)?;
    if stored != checksum(at, bytes) {
        return Err(damaged("checksum does not match"));
    }
    header.byte().map_err(short)?;
    let flags = header.byte().map_err(short)?;
    let records = header.u32().map_err(short)?;
    let commit_time_us = header.u64().map_err(short)?;
    if flags & !KNOWN_FLAGS != 0 {
        return Err(damaged("unknown flags"));
    }
    Ok(Some(Part {
        length: length as u64,
        flags,
        records,
        commit_time_us,
        catalog_keys: None,
        receipt: None,
        payload: Bytes::new(),
    }))
}
