//! [`RunCursor`]: a position in a run.

use std::ops::Bound;
use std::sync::Arc;

use super::run::entry_at;
use super::{Run, SpillError};

/// A block of a run that has been read and checked.
#[derive(Debug, Default)]
pub(super) struct LoadedBlock {
    pub(super) payload: Vec<u8>,
    /// Where each entry of the block begins.
    starts: Vec<u32>,
}

/// A cursor over a sorted run, which may be unpositioned. It holds one block in memory.
#[derive(Debug)]
pub struct RunCursor {
    run: Arc<Run>,
    block: usize,
    /// The contents of that block. The run and its other cursors may share them.
    loaded: Arc<LoadedBlock>,
    /// The index of the current entry in the block. `None` if the cursor is unpositioned.
    at: Option<usize>,
}

impl RunCursor {
    pub(super) fn new(run: Arc<Run>) -> Self {
        Self { run, block: usize::MAX, loaded: Arc::default(), at: None }
    }

    /// Returns the key and value of the current entry. The value is `None` if the key is deleted.
    pub fn entry(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let start = self.loaded.starts[self.at?] as usize;
        let entry = entry_at(&self.loaded.payload, start).expect("checked when the block was read");
        Some((entry.key, entry.value))
    }

    /// Returns the key of the current entry.
    pub fn key(&self) -> Option<&[u8]> {
        self.entry().map(|(key, _)| key)
    }

    fn load(&mut self, block: usize) -> Result<(), SpillError> {
        if self.block == block {
            return Ok(());
        }
        self.at = None;
        self.block = usize::MAX;
        if Arc::strong_count(&self.loaded) > 1 {
            self.loaded = Arc::default();
        }
        let LoadedBlock { payload, starts } = Arc::get_mut(&mut self.loaded).expect("the block is not shared");
        self.run.read_block(block, payload)?;
        starts.clear();
        let mut start = 0;
        while start < payload.len() {
            starts.push(u32::try_from(start).map_err(|_| SpillError::Damaged)?);
            start = entry_at(payload, start)?.end;
        }
        if starts.is_empty() {
            return Err(SpillError::Damaged);
        }
        self.block = block;
        Ok(())
    }

    /// Loads the block at which a search for `bound` begins. Searches for nearby keys, such as those of a list, each have a
    /// cursor of their own, so they share the block through the run.
    fn load_sought(&mut self, block: usize, bound: Bound<&[u8]>) -> Result<(), SpillError> {
        if self.block == block || bound == Bound::Unbounded {
            return self.load(block);
        }
        if let Some(loaded) = self.run.sought_block(block) {
            self.loaded = loaded;
            self.block = block;
        } else {
            self.load(block)?;
            self.run.keep_sought_block(block, &self.loaded);
        }
        Ok(())
    }

    fn key_at(&self, position: usize) -> &[u8] {
        let start = self.loaded.starts[position] as usize;
        entry_at(&self.loaded.payload, start).expect("checked when the block was read").key
    }

    /// Moves to the first entry that satisfies a lower bound.
    pub fn seek_from(&mut self, lower: Bound<&[u8]>) -> Result<(), SpillError> {
        self.at = None;
        if self.run.block_count() == 0 {
            return Ok(());
        }
        let block = match lower {
            Bound::Included(key) | Bound::Excluded(key) => self.run.block_of(key).unwrap_or(0),
            Bound::Unbounded => 0,
        };
        self.load_sought(block, lower)?;
        let below = |position: usize| match lower {
            Bound::Included(key) => self.key_at(position) < key,
            Bound::Excluded(key) => self.key_at(position) <= key,
            Bound::Unbounded => false,
        };
        let first = partition_point(self.loaded.starts.len(), below);
        self.at = Some(first.saturating_sub(1));
        if first == 0 { Ok(()) } else { self.forward() }
    }

    /// Moves to the last entry that satisfies an upper bound.
    pub fn seek_until(&mut self, upper: Bound<&[u8]>) -> Result<(), SpillError> {
        self.at = None;
        let Some(last) = self.run.block_count().checked_sub(1) else { return Ok(()) };
        let block = match upper {
            Bound::Included(key) | Bound::Excluded(key) => match self.run.block_of(key) {
                Some(block) => block,
                None => return Ok(()),
            },
            Bound::Unbounded => last,
        };
        self.load_sought(block, upper)?;
        let within = |position: usize| match upper {
            Bound::Included(key) => self.key_at(position) <= key,
            Bound::Excluded(key) => self.key_at(position) < key,
            Bound::Unbounded => true,
        };
        match partition_point(self.loaded.starts.len(), within) {
            0 => {
                self.at = Some(0);
                self.backward()
            }
            past => {
                self.at = Some(past - 1);
                Ok(())
            }
        }
    }

    /// Moves to the next entry. The cursor becomes unpositioned if there is none.
    pub fn forward(&mut self) -> Result<(), SpillError> {
        let Some(at) = self.at else { return Ok(()) };
        if at + 1 < self.loaded.starts.len() {
            self.at = Some(at + 1);
            return Ok(());
        }
        let next = self.block + 1;
        self.at = None;
        if next < self.run.block_count() {
            self.load(next)?;
            self.at = Some(0);
        }
        Ok(())
    }

    /// Moves to the previous entry. The cursor becomes unpositioned if there is none.
    pub fn backward(&mut self) -> Result<(), SpillError> {
        let Some(at) = self.at else { return Ok(()) };
        if at > 0 {
            self.at = Some(at - 1);
            return Ok(());
        }
        self.at = None;
        if let Some(before) = self.block.checked_sub(1) {
            self.load(before)?;
            self.at = Some(self.loaded.starts.len() - 1);
        }
        Ok(())
    }
}

/// Returns the first index below `count` for which `before` is false.
fn partition_point(count: usize, before: impl Fn(usize) -> bool) -> usize {
    let mut low = 0;
    let mut high = count;
    while low < high {
        let middle = low.midpoint(high);
        if before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}
