//! [`BlockFile`]: a temporary file of blocks. Runs of entries and the row engine's rows are both stored in it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{SpillError, SpillSpace, WRITTEN_BYTES, create_nameless};
use crate::encryption::TAG_BYTES;
use crate::encryption::local::FileKey;

/// The place of a block in its file, and its checksum.
#[derive(Clone, Copy, Debug)]
pub struct BlockPlace {
    offset: u64,
    length: u32,
    crc: u32,
}

/// A file without a name that grows by blocks. Several sequences of blocks may share it. Its room is released when it is dropped.
#[derive(Debug)]
pub struct BlockFile {
    file: File,
    space: Arc<SpillSpace>,
    /// The file's length, all of which counts against `space`.
    bytes: AtomicU64,
    /// The encryption key, if any. Each encrypted block ends with its authentication tag, so no block is empty and
    /// every block has a unique offset.
    key: Option<FileKey>,
}

impl BlockFile {
    /// An empty file in `space`.
    pub fn new(space: &Arc<SpillSpace>) -> Result<Arc<Self>, SpillError> {
        let file = create_nameless(space.directory())?;
        space.count_file();
        Ok(Arc::new(Self { file, space: Arc::clone(space), bytes: AtomicU64::new(0), key: FileKey::new() }))
    }

    /// Appends a block of less than 4 GiB. Fails beyond the bound of the space.
    pub fn append(&self, block: &[u8]) -> Result<BlockPlace, SpillError> {
        let tag_bytes = if self.key.is_some() { TAG_BYTES } else { 0 };
        let length = u32::try_from(block.len() + tag_bytes).map_err(|_| SpillError::TooLong)?;
        let bytes = u64::from(length);
        self.space.take(bytes)?;
        let offset = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        WRITTEN_BYTES.fetch_add(bytes, Ordering::Relaxed);
        let Some(key) = &self.key else {
            self.file.write_all_at(block, offset)?;
            return Ok(BlockPlace { offset, length, crc: crc32fast::hash(block) });
        };
        let mut sealed = [block, &[0; TAG_BYTES]].concat();
        let (content, tag) = sealed.split_at_mut(block.len());
        tag.copy_from_slice(&key.cipher(offset).seal(0, &[], content));
        self.file.write_all_at(&sealed, offset)?;
        Ok(BlockPlace { offset, length, crc: 0 })
    }

    /// Replaces `block` by the block at `place`.
    pub fn read(&self, place: BlockPlace, block: &mut Vec<u8>) -> Result<(), SpillError> {
        block.resize(place.length as usize, 0);
        self.file.read_exact_at(block, place.offset)?;
        let is_sound = match &self.key {
            None => crc32fast::hash(block) == place.crc,
            Some(key) => {
                let open = |(content, tag): (_, &mut _)| key.cipher(place.offset).open(0, &[], content, tag);
                let is_sound = block.split_last_chunk_mut().is_some_and(open);
                block.truncate(block.len().saturating_sub(TAG_BYTES));
                is_sound
            }
        };
        if is_sound { Ok(()) } else { Err(SpillError::Damaged) }
    }
}

impl Drop for BlockFile {
    fn drop(&mut self) {
        self.space.give_back(*self.bytes.get_mut());
    }
}
