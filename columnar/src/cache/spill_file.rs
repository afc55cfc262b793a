//! The file that evicted columns go to: fixed-size blocks with a free list. It has no name, so it ends with the process.

use std::fs::File;
use std::io::{Error, Result};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::OnceLock;

use metrics::gauge;
use parking_lot::Mutex;

const BLOCK_BYTES: usize = 16 << 10;

/// See the module.
pub(super) struct SpillFile {
    directory: PathBuf,
    most_blocks: usize,
    /// Created by the first write.
    file: OnceLock<File>,
    blocks: Mutex<Blocks>,
}

#[derive(Default)]
struct Blocks {
    /// The length of the file, in blocks.
    count: usize,
    free: Vec<usize>,
}

/// Where some bytes are in the file.
#[derive(Clone)]
pub(super) struct Extent {
    blocks: Vec<usize>,
    length: usize,
}

impl Extent {
    /// Runs of neighbouring blocks: the offset in the file, and which of the bytes lie there.
    fn runs(&self) -> impl Iterator<Item = (u64, std::ops::Range<usize>)> {
        let mut end = 0;
        self.blocks.chunk_by(|block, next| block + 1 == *next).map(move |run| {
            let begin = end;
            end = self.length.min(begin + run.len() * BLOCK_BYTES);
            ((run[0] * BLOCK_BYTES) as u64, begin..end)
        })
    }
}

impl SpillFile {
    pub(super) fn new(directory: PathBuf, limit_bytes: usize) -> SpillFile {
        SpillFile { directory, most_blocks: limit_bytes / BLOCK_BYTES, file: OnceLock::new(), blocks: Mutex::default() }
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<Extent> {
        let file = self.file()?;
        let extent = self.allocate(bytes.len())?;
        let written = extent.runs().try_for_each(|(offset, range)| file.write_all_at(&bytes[range], offset));
        if let Err(error) = written {
            self.free(extent);
            return Err(error);
        }
        Ok(extent)
    }

    pub(super) fn read(&self, extent: &Extent) -> Result<Vec<u8>> {
        let (file, mut bytes) = (self.file()?, vec![0; extent.length]);
        extent.runs().try_for_each(|(offset, range)| file.read_exact_at(&mut bytes[range], offset))?;
        Ok(bytes)
    }

    pub(super) fn free(&self, extent: Extent) {
        gauge!("alluvium_columnar_disk_bytes").decrement((extent.blocks.len() * BLOCK_BYTES) as f64);
        self.blocks.lock().free.extend(extent.blocks);
    }

    pub(super) fn file(&self) -> Result<&File> {
        match self.file.get() {
            Some(file) => Ok(file),
            None => tempfile::tempfile_in(&self.directory).map(|file| self.file.get_or_init(|| file)),
        }
    }

    fn allocate(&self, length: usize) -> Result<Extent> {
        let needed = length.div_ceil(BLOCK_BYTES);
        let Blocks { count, free } = &mut *self.blocks.lock();
        let new = needed.saturating_sub(free.len());
        if *count + new > self.most_blocks {
            return Err(Error::other("--columnar-disk is used up"));
        }
        let mut blocks = free.split_off(free.len() - (needed - new));
        blocks.extend(*count..*count + new);
        *count += new;
        gauge!("alluvium_columnar_disk_bytes").increment((needed * BLOCK_BYTES) as f64);
        Ok(Extent { blocks, length })
    }
}
