//! The search for a segment's records among bytes that are left over from earlier writes.
//!
//! A recycled file still holds the records of the segment that it was before. Those records fail the header checksum of the new
//! segment, because the checksum covers the sequence number. Their payloads, however, contain rows, and a user can store a value that
//! looks like a record of a future segment. A file is therefore recycled only if this search finds nothing in it.

use std::io;
use std::ops::Range;

use super::format::{
    Damage, RECORD_ALIGNMENT_BYTES, RECORD_HEADER_BYTES, decode_header, looks_like_record, record_bytes,
};
use crate::disk::DiskFile;

/// The number of bytes that are searched after each read.
const STEP_BYTES: usize = 64 << 10;

/// Returns the end of the last record in `range` whose header has the checksum of segment `sequence`, or `None` if there is no such
/// header. Payloads are not checked. The range must begin at a multiple of the alignment of records.
pub(super) fn end_of_records(file: &dyn DiskFile, sequence: u64, range: Range<u64>) -> io::Result<Option<u64>> {
    // Consecutive reads overlap, so that each header is complete in one of them.
    let mut buffer = vec![0; STEP_BYTES + RECORD_HEADER_BYTES];
    let mut end = None;
    for start in range.clone().step_by(STEP_BYTES) {
        let length = (range.end - start).min(buffer.len() as u64) as usize;
        let block = &mut buffer[..length];
        file.read_at(start, block)?;
        for (number, word) in block.as_chunks::<RECORD_ALIGNMENT_BYTES>().0.iter().enumerate() {
            if !looks_like_record(word) {
                continue;
            }
            let at = number * RECORD_ALIGNMENT_BYTES;
            let Some(header) = block[at..].first_chunk() else { break };
            let offset = start + at as u64;
            let bytes = match decode_header(sequence, header, range.end - offset) {
                Ok(header) => record_bytes(header.length_bytes),
                Err(Damage::HeaderChecksum) => continue,
                // The checksum matches, but a field is invalid. Recovery may refuse a log that has such a header.
                Err(_) => RECORD_HEADER_BYTES,
            };
            end = end.max(Some(offset + bytes as u64));
        }
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::disk::simulated::SimulatedDisk;
    use crate::segment::format::{RecordKind, RecordPosition, put_record};

    #[test]
    fn a_header_is_found_at_both_ends_and_across_two_reads() {
        let step = STEP_BYTES as u64;
        let length = step + 4096;
        let mut record = Vec::new();
        put_record(&mut record, 7, RecordKind::Mark, RecordPosition { index: 1, term: 0 }, 0, &[]);
        for offset in [0, step - 40, step - 8, step, step + 8, length - 40] {
            let file = SimulatedDisk::new().create("file", length).unwrap();
            file.write_at(offset, &record).unwrap();
            assert_eq!(end_of_records(&*file, 7, 0..length).unwrap(), Some(offset + 40));
            assert_eq!(end_of_records(&*file, 8, 0..length).unwrap(), None);
        }
    }
}
