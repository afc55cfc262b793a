//! Direct I/O for small writes.
//!
//! A commit's few hundred bytes become durable with less work when the device is given their blocks at once (`O_DIRECT`) than by
//! way of the page cache, which has to be searched for what is dirty: two thirds of the CPU, and three quarters of the time.
//!
//! Devices take whole blocks. So the blocks around the end of a log are mirrored in memory, where writes change them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// An alignment that every device accepts.
const BLOCK_BYTES: usize = 4096;
/// The mirrored part of a file. It is read once for as much as is written.
const WINDOW_BYTES: usize = 64 << 10;

/// A file's second handle, and the part of it that is mirrored. One writer at a time.
pub(super) struct DirectWriter {
    file: File,
    /// Longer than the window by a block: it begins where memory is aligned.
    memory: Vec<u8>,
    aligned: usize,
    /// Where in the file the window is; nowhere at first, and after others have written there.
    begin: Option<u64>,
}

impl DirectWriter {
    /// Fails where the file system or the platform has no direct writes.
    #[cfg(target_os = "linux")]
    pub(super) fn open(file: &File) -> io::Result<DirectWriter> {
        use std::os::fd::AsRawFd;
        use std::os::unix::fs::OpenOptionsExt;
        // The file's name may be another's by now.
        let same = format!("/proc/self/fd/{}", file.as_raw_fd());
        let file = std::fs::OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(same)?;
        let memory = vec![0; WINDOW_BYTES + BLOCK_BYTES];
        let aligned = memory.as_ptr().align_offset(BLOCK_BYTES);
        Ok(DirectWriter { file, memory, aligned, begin: None })
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn open(_: &File) -> io::Result<DirectWriter> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Others have written there.
    pub(super) fn forget(&mut self, written: Range<u64>) {
        let overlaps = |begin: u64| written.start < begin + WINDOW_BYTES as u64 && begin < written.end;
        self.begin = self.begin.filter(|begin| !overlaps(*begin));
    }

    /// Writes past the page cache; false: this is nothing for a direct write, and nothing was done. `file` is the first handle.
    pub(super) fn write_at(&mut self, file: &File, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let block = BLOCK_BYTES as u64;
        let first = offset / block * block;
        let end = (offset + bytes.len() as u64).next_multiple_of(block);
        if bytes.is_empty() || end - first > WINDOW_BYTES as u64 {
            return Ok(false);
        }
        let window = &mut self.memory[self.aligned..self.aligned + WINDOW_BYTES];
        let begin = match self.begin.filter(|begin| *begin <= first && end <= begin + WINDOW_BYTES as u64) {
            Some(begin) => begin,
            None => {
                let length_bytes = file.metadata()?.len();
                if first + WINDOW_BYTES as u64 > length_bytes {
                    return Ok(false);
                }
                self.begin = None;
                file.read_exact_at(window, first)?;
                first
            }
        };
        let at = (offset - begin) as usize;
        window[at..at + bytes.len()].copy_from_slice(bytes);
        let blocks = (first - begin) as usize..(end - begin) as usize;
        // After a failure it is unknown what the file holds.
        self.begin = None;
        self.file.write_all_at(&window[blocks], first)?;
        self.begin = Some(begin);
        Ok(true)
    }
}
