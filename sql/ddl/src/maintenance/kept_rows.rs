//! [`KeptRows`]: the rows of ANALYZE's sample, while the table is being read.
//!
//! Most rows that enter the sample of a large table are discarded later. Rows therefore wait in their stored form, and are decoded only
//! when their buffer is full or the table ends.

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_types::{Datum, Row};

use super::sample::SampleLimits;

/// A function that decodes a stored row of the table that is being read.
type Decode<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Row>;

/// A sample of rows. A row is retained if the lowest bits of its hash are zero. One more bit is tested whenever the sample exceeds
/// its limits.
pub(super) struct KeptRows {
    decoded: Vec<DecodedRow>,
    decoded_bytes: usize,
    /// The rows that follow the decoded ones. Their bytes are in `buffer`, in the same order.
    stored: Vec<StoredRow>,
    buffer: Vec<u8>,
    buffer_limit_bytes: usize,
    /// The bits of a hash that must be zero.
    mask: u64,
    limits: SampleLimits,
}

struct DecodedRow {
    hash: u64,
    leaf: u64,
    memory_bytes: usize,
    row: Row,
}

struct StoredRow {
    hash: u64,
    leaf: u64,
    place: Range<usize>,
}

impl KeptRows {
    /// Creates an empty sample, in which up to `buffer_limit_bytes` of rows wait to be decoded.
    pub fn new(limits: SampleLimits, buffer_limit_bytes: usize) -> Self {
        Self {
            decoded: Vec::new(),
            decoded_bytes: 0,
            stored: Vec::new(),
            buffer: Vec::new(),
            buffer_limit_bytes,
            mask: 0,
            limits,
        }
    }

    /// Returns whether a row with this hash belongs to the sample.
    pub fn wants(&self, hash: u64) -> bool {
        hash & self.mask == 0
    }

    /// Adds a row that the sample wants, with the number of its leaf.
    pub fn push(&mut self, hash: u64, leaf: u64, stored_row: &[u8], decode: Decode<'_>) -> Result<()> {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(stored_row);
        self.stored.push(StoredRow { hash, leaf, place: start..self.buffer.len() });
        if self.decoded.len() + self.stored.len() > self.limits.rows {
            self.halve_decoded();
            self.discard_unwanted_stored();
        }
        if self.buffer.len() > self.buffer_limit_bytes { self.decode_all(decode) } else { Ok(()) }
    }

    /// Decodes the rows that wait. It must be called at the end of each table, because each has its own format of rows.
    pub fn decode_all(&mut self, decode: Decode<'_>) -> Result<()> {
        for StoredRow { hash, leaf, place } in std::mem::take(&mut self.stored) {
            if !self.wants(hash) {
                // An earlier row of this loop has exceeded the memory limit.
                continue;
            }
            let row = decode(&self.buffer[place])?;
            let memory_bytes = size_of_val(&row[..]) + row.iter().map(Datum::heap_bytes).sum::<usize>();
            self.decoded.push(DecodedRow { hash, leaf, memory_bytes, row });
            self.decoded_bytes += memory_bytes;
            if self.decoded_bytes > self.limits.bytes {
                self.halve_decoded();
            }
        }
        self.buffer.clear();
        Ok(())
    }

    /// Returns the rows in the order in which they were added, each with the number of its leaf.
    pub fn finish(self) -> Vec<(u64, Row)> {
        assert!(self.stored.is_empty(), "{} sampled rows have not been decoded", self.stored.len());
        self.decoded.into_iter().map(|kept| (kept.leaf, kept.row)).collect()
    }

    /// Tests one more bit of the hashes, and discards the decoded rows in which it is set.
    fn halve_decoded(&mut self) {
        self.mask = self.mask << 1 | 1;
        self.decoded.retain(|kept| kept.hash & self.mask == 0);
        self.decoded_bytes = self.decoded.iter().map(|kept| kept.memory_bytes).sum();
    }

    fn discard_unwanted_stored(&mut self) {
        self.stored.retain(|kept| kept.hash & self.mask == 0);
        let mut end = 0;
        for StoredRow { place, .. } in &mut self.stored {
            self.buffer.copy_within(place.clone(), end);
            *place = end..end + place.len();
            end = place.end;
        }
        self.buffer.truncate(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples 10,000 rows with limits that allow 100, checks the sample, and returns the number of rows that were decoded.
    fn check(rows: usize, bytes: usize, buffer_limit_bytes: usize) -> usize {
        let mut kept = KeptRows::new(SampleLimits { rows, bytes, ..SampleLimits::MANUAL }, buffer_limit_bytes);
        let mut decoded = 0;
        let mut decode = |stored: &[u8]| {
            decoded += 1;
            Ok(vec![Datum::Int8(str::from_utf8(stored).unwrap().parse().unwrap())])
        };
        for hash in 0..10_000 {
            if kept.wants(hash) {
                kept.push(hash, hash / 7, hash.to_string().as_bytes(), &mut decode).unwrap();
                assert!(kept.buffer.len() <= buffer_limit_bytes);
            }
        }
        kept.decode_all(&mut decode).unwrap();
        let expected = (0..10_000_u64).step_by(128).map(|hash| (hash / 7, vec![Datum::Int8(hash.cast_signed())]));
        assert_eq!(kept.finish(), expected.collect::<Vec<_>>());
        decoded
    }

    #[test]
    fn a_sample_stays_within_its_rows_and_its_memory() {
        for buffer_limit_bytes in [0, 150, usize::MAX] {
            check(100, usize::MAX, buffer_limit_bytes);
            check(usize::MAX, 100 * size_of::<Datum>(), buffer_limit_bytes);
        }
    }

    #[test]
    fn discarded_rows_are_not_decoded() {
        assert_eq!(check(100, usize::MAX, 400), 10_000_usize.div_ceil(128));
    }
}
