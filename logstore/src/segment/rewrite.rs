//! The writes with which recovery makes durable what it has read.
//!
//! When a sync fails, Linux marks the file's pages as clean. They stay readable until they are evicted, but no later sync writes them,
//! and a new process cannot tell them from durable pages. So recovery trusts only two kinds of bytes: those that a record declares
//! durable, and those that it has written and synced itself.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::end_marks;
use super::set::Segment;
use crate::disk::DiskFile;

/// The size of one write.
const STEP_BYTES: u64 = 1 << 20;

/// Writes the records that are not known to be durable again, and syncs them. Recovery calls this before it reads the entries, so that
/// it reads the same bytes as any later process.
pub(super) fn rewrite_unproven(segments: &[Arc<Segment>]) -> io::Result<()> {
    for segment in segments.iter().rev() {
        let unproven = unproven_range(segment)?;
        let file = &**segment.file();
        write_in_steps(file, unproven.clone(), |offset, block| file.read_at(offset, block))?;
        // No byte of a segment is declared durable before all of the previous segment is durable.
        if unproven.start > 0 {
            break;
        }
    }
    Ok(())
}

/// Fills a range with zeros, and syncs it. Bytes that read as zeros are written too: an earlier recovery may have failed to sync them.
pub(super) fn erase(file: &dyn DiskFile, range: Range<u64>) -> io::Result<()> {
    write_in_steps(file, range, |_, _| Ok(()))
}

/// Returns the range from the durable length that the records and end marks declare to the end of the last record.
fn unproven_range(segment: &Segment) -> io::Result<Range<u64>> {
    let marks_begin = end_marks::begin(segment.length_bytes());
    let mut unproven = 0..0;
    let mut records = segment.reader_at(0);
    while let Some(record) = records.resynchronize()? {
        unproven.start = unproven.start.max(record.header.synced_bytes);
        if record.offset < marks_begin {
            unproven.end = records.offset();
        }
    }
    Ok(unproven)
}

/// Writes a range and syncs it. `fill` gets each block, which holds zeros unless an earlier call has changed it.
fn write_in_steps(
    file: &dyn DiskFile,
    range: Range<u64>,
    fill: impl Fn(u64, &mut [u8]) -> io::Result<()>,
) -> io::Result<()> {
    if range.is_empty() {
        return Ok(());
    }
    let mut buffer = vec![0; (range.end - range.start).min(STEP_BYTES) as usize];
    for offset in range.clone().step_by(STEP_BYTES as usize) {
        let block = &mut buffer[..(range.end - offset).min(STEP_BYTES) as usize];
        fill(offset, block)?;
        file.write_at(offset, block)?;
    }
    file.sync()
}
