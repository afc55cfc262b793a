//! Reads of a range of a file into memory that has not been filled with zeros first.

use std::fs::File;
use std::io::{ErrorKind, Read, Result, Seek, SeekFrom};
use std::ops::Range;

/// Appends a range of a file to `bytes`. Fails if the file ends before the range does.
pub(crate) fn append_range(mut file: File, range: Range<u64>, bytes: &mut Vec<u8>) -> Result<()> {
    let length = range.end - range.start;
    bytes.reserve(length as usize);
    file.seek(SeekFrom::Start(range.start))?;
    let read = file.take(length).read_to_end(bytes)?;
    if read as u64 == length { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
}
