//! A disk in memory that can be damaged and filled, for tests and the simulator.

use std::io::{self, Write};
use std::sync::Arc;

use alluvium_storage::local_cache::Disk;
use parking_lot::Mutex;

use crate::disk::{CacheDisk, Earlier};

/// The faults of a disk, and its newest file.
#[derive(Debug, Default)]
pub struct DiskState {
    /// Content of the newest file.
    pub bytes: Vec<u8>,
    /// The saved index.
    pub index: Option<Vec<u8>>,
    /// Writes beyond this offset fail.
    pub full_at: Option<u64>,
    /// Writes are acknowledged and lost.
    pub loses_writes: bool,
    pub fails_reads: bool,
    /// Reads that succeeded.
    pub reads: u64,
    /// Writes that were acknowledged.
    pub writes: u64,
    /// Bytes written since writeback was last started.
    pub dirty_bytes: usize,
}

/// See the module. All its files share their content, as a real disk's never do, and `create` does not empty it: a cache must
/// trust nothing that it has not written itself.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk(pub Arc<Mutex<DiskState>>);

impl CacheDisk for MemoryDisk {
    fn create(&self) -> io::Result<Box<dyn Disk>> {
        Ok(Box::new(self.clone()))
    }

    fn reopen(&self) -> Option<Earlier> {
        let index = Box::new(io::Cursor::new(self.0.lock().index.clone()?));
        Some(Earlier { file: Box::new(self.clone()), index })
    }

    fn save_index(&self, write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let mut index = Vec::new();
        write(&mut index)?;
        let mut state = self.0.lock();
        if !state.loses_writes {
            state.index = Some(index);
        }
        Ok(())
    }
}

impl Disk for MemoryDisk {
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let mut state = self.0.lock();
        let stored = state.bytes.get(offset as usize..offset as usize + bytes.len()).filter(|_| !state.fails_reads);
        bytes.copy_from_slice(stored.ok_or(io::ErrorKind::UnexpectedEof)?);
        state.reads += 1;
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.lock();
        let end = offset as usize + bytes.len();
        if state.full_at.is_some_and(|full_at| end as u64 > full_at) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.writes += 1;
        state.dirty_bytes += bytes.len();
        if !state.loses_writes {
            let length = state.bytes.len().max(end);
            state.bytes.resize(length, 0);
            state.bytes[offset as usize..end].copy_from_slice(bytes);
        }
        Ok(())
    }

    fn start_writeback(&self) {
        self.0.lock().dirty_bytes = 0;
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.lock().bytes.truncate(length as usize);
        Ok(())
    }
}
