//! [`LockRun`]: row locks of one transaction in a temporary file, sorted by name.
//!
//! Names are hashes, so lookups have no locality. Blocks are therefore small, and their entries have one size for binary search.
//!
//! ```text
//!   entry   tree u64 · hash of the key u64 · position u48 · modes u16, big-endian
//! ```

use std::sync::Arc;

use alluvium_storage::spill::{BlockFile, BlockPlace, SpillError, SpillSpace};

use super::{LockModes, LockName};

const ENTRY_BYTES: usize = 24;
/// The target size of a block in a file of spilled locks. A block ends at the first new lock name beyond this size.
const BLOCK_BYTES: usize = 256 * ENTRY_BYTES;
/// Locks for each word of the Bloom filter: about one lookup in two hundred then reads a block in vain.
const LOCKS_PER_WORD: usize = 4;
/// The size of the largest filter, 1 MiB. Lookups in a much longer run always read a block.
const MAX_FILTER_WORDS: usize = 1 << 17;

/// One granted request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) name: LockName,
    /// The number of the transaction's earlier grants.
    pub(super) position: u64,
    pub(super) modes: LockModes,
}

impl Entry {
    fn encode(self, out: &mut Vec<u8>) {
        let words = [self.name.space, self.name.key, (self.position << 16) | u64::from(self.modes.0)];
        out.extend_from_slice(words.map(u64::to_be_bytes).as_flattened());
    }

    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let word = |at: usize| u64::from_be_bytes(bytes.as_chunks::<8>().0[at]);
        Self {
            name: LockName { space: word(0), key: word(1) },
            position: word(2) >> 16,
            modes: LockModes(word(2) as u16),
        }
    }
}

/// An immutable run of one transaction's row locks in a temporary file, sorted by lock name.
pub(super) struct LockRun {
    file: Arc<BlockFile>,
    /// The blocks of the run, each with its last lock name.
    blocks: Vec<(LockName, BlockPlace)>,
    /// The trees that have locks in the run, in ascending order.
    trees: Vec<u64>,
    filter: Box<[u64]>,
    entries: usize,
}

impl LockRun {
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    /// The word and the bits of a name in the filter. Words ascend with the hash, so a writer fills them in order.
    fn filter_bits(&self, name: LockName) -> (usize, u64) {
        let word = ((name.key >> 32) * self.filter.len() as u64) >> 32;
        let bits = name.key ^ name.space;
        (word as usize, (0..4_u32).fold(0_u64, |mask, probe| mask | (1 << ((bits >> (6 * probe)) & 63))))
    }

    /// The modes of a lock that were granted before the position `end`.
    pub(super) fn modes(&self, name: LockName, end: u64) -> Result<LockModes, SpillError> {
        let (word, bits) = self.filter_bits(name);
        if self.trees.binary_search(&name.space).is_err() || self.filter[word] & bits != bits {
            return Ok(LockModes::NONE);
        }
        let Some((_, place)) = self.blocks.get(self.blocks.partition_point(|(last, _)| *last < name)) else {
            return Ok(LockModes::NONE);
        };
        let mut block = Vec::new();
        self.file.read(*place, &mut block)?;
        let (entries, _) = block.as_chunks::<ENTRY_BYTES>();
        let first = entries.partition_point(|entry| Entry::decode(entry).name < name);
        let found =
            entries[first..].iter().map(Entry::decode).take_while(|entry| entry.name == name && entry.position < end);
        Ok(found.fold(LockModes::NONE, |modes, entry| modes.union(entry.modes)))
    }

    pub(super) fn reader(&self) -> LockRunReader<'_> {
        LockRunReader { file: &self.file, blocks: self.blocks.iter(), block: Vec::new(), offset: 0 }
    }
}

/// A sequential reader of a sorted file of spilled row locks.
pub(super) struct LockRunReader<'a> {
    file: &'a BlockFile,
    blocks: std::slice::Iter<'a, (LockName, BlockPlace)>,
    block: Vec<u8>,
    offset: usize,
}

impl LockRunReader<'_> {
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, SpillError> {
        if self.offset == self.block.len() {
            let Some((_, place)) = self.blocks.next() else { return Ok(None) };
            self.file.read(*place, &mut self.block)?;
            self.offset = 0;
        }
        let entry = Entry::decode(self.block[self.offset..].first_chunk().ok_or(SpillError::Damaged)?);
        self.offset += ENTRY_BYTES;
        Ok(Some(entry))
    }
}

/// A writer of a sorted file of spilled row locks.
pub(super) struct LockRunWriter {
    run: LockRun,
    block: Vec<u8>,
    last: Option<Entry>,
}

impl LockRunWriter {
    /// Creates a writer for approximately `entries` entries.
    pub(super) fn new(space: &Arc<SpillSpace>, entries: usize) -> Result<Self, SpillError> {
        let filter = vec![0; (entries / LOCKS_PER_WORD).clamp(1, MAX_FILTER_WORDS)].into();
        let run = LockRun { file: BlockFile::new(space)?, blocks: Vec::new(), trees: Vec::new(), filter, entries: 0 };
        Ok(Self { run, block: Vec::new(), last: None })
    }

    /// Adds an entry, unless an earlier grant covers it. Entries ascend.
    pub(super) fn push(&mut self, entry: Entry) -> Result<(), SpillError> {
        match self.last.filter(|last| last.name == entry.name) {
            Some(last) if last.modes.covers_row(entry.modes) => return Ok(()),
            None if self.block.len() >= BLOCK_BYTES => self.end_block()?,
            _ => {}
        }
        if self.run.trees.last() != Some(&entry.name.space) {
            self.run.trees.push(entry.name.space);
        }
        let (word, bits) = self.run.filter_bits(entry.name);
        self.run.filter[word] |= bits;
        self.run.entries += 1;
        entry.encode(&mut self.block);
        self.last = Some(entry);
        Ok(())
    }

    fn end_block(&mut self) -> Result<(), SpillError> {
        if let Some(last) = self.last {
            self.run.blocks.push((last.name, self.run.file.append(&self.block)?));
            self.block.clear();
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<LockRun, SpillError> {
        self.end_block()?;
        Ok(self.run)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::store::RowLockMode;

    use super::*;

    #[test]
    fn a_run_beyond_the_largest_filter_answers_exactly() {
        let count = 2 * LOCKS_PER_WORD * MAX_FILTER_WORDS;
        let name = |number: u64| LockName { space: 7, key: number * (u64::MAX / (2 * count as u64 + 1)) };
        let modes = LockModes::of_row(RowLockMode::Exclusive);
        let mut writer = LockRunWriter::new(&SpillSpace::unlimited(std::env::temp_dir()), count).unwrap();
        for position in 0..count as u64 {
            writer.push(Entry { name: name(2 * position), position, modes }).unwrap();
        }
        let run = writer.finish().unwrap();
        assert_eq!(run.filter.len(), MAX_FILTER_WORDS);
        for number in (0..2 * count as u64).rev().step_by(1001) {
            let expected = if number.is_multiple_of(2) { modes } else { LockModes::NONE };
            assert_eq!(run.modes(name(number), u64::MAX).unwrap(), expected, "{number}");
        }
    }
}
