//! [`Arena`]: the memory in which a sorter keeps its entries.
//!
//! The arena grows by chunks, so an entry never moves. A single buffer would copy all entries whenever it doubles, and the
//! operating system would have to supply fresh pages for each copy.

/// The size of the first chunk. Each further chunk is twice as large, up to [`MAX_CHUNK_BYTES`].
const FIRST_CHUNK_BYTES: usize = 1 << 10;
/// The size of the largest ordinary chunk. A longer entry gets a chunk of its own.
const MAX_CHUNK_BYTES: usize = 256 << 10;

/// The position of an entry. Addresses ascend in the order in which the entries were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address(u64);

impl Address {
    /// Returns a number that has the order of the addresses.
    pub(super) fn rank(self) -> u64 {
        self.0
    }
}

/// An append-only store of entries, each of which is contiguous.
#[derive(Debug, Default)]
pub(super) struct Arena {
    /// The chunks that hold entries. The last one is being filled.
    chunks: Vec<Vec<u8>>,
    /// Empty chunks of [`MAX_CHUNK_BYTES`], which are used before new ones are allocated.
    spare: Vec<Vec<u8>>,
    used_bytes: usize,
}

impl Arena {
    /// Returns the total length of the entries.
    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Appends a key and its value as one entry.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> Address {
        let bytes = key.len() + value.len();
        if self.chunks.last().is_none_or(|last| last.len() + bytes > last.capacity().min(MAX_CHUNK_BYTES)) {
            self.add_chunk(bytes);
        }
        let number = self.chunks.len() - 1;
        let chunk = &mut self.chunks[number];
        let address = Address((number as u64) << u32::BITS | chunk.len() as u64);
        chunk.extend_from_slice(key);
        chunk.extend_from_slice(value);
        self.used_bytes += bytes;
        address
    }

    #[cold]
    fn add_chunk(&mut self, entry_bytes: usize) {
        let doubled = self.chunks.last().map_or(FIRST_CHUNK_BYTES, |last| 2 * last.capacity());
        let capacity = doubled.min(MAX_CHUNK_BYTES).max(entry_bytes);
        // Spare chunks make way for a long entry, or the arena would hold the memory of both.
        if entry_bytes > MAX_CHUNK_BYTES {
            self.spare.truncate(self.spare.len().saturating_sub(entry_bytes.div_ceil(MAX_CHUNK_BYTES)));
        }
        let spare = self.spare.pop_if(|spare| spare.capacity() >= entry_bytes);
        self.chunks.push(spare.unwrap_or_else(|| Vec::with_capacity(capacity)));
    }

    /// Returns the first `bytes` bytes of an entry.
    #[inline]
    pub(super) fn get(&self, address: Address, bytes: usize) -> &[u8] {
        let offset = address.0 as u32 as usize;
        &self.chunks[(address.0 >> u32::BITS) as usize][offset..offset + bytes]
    }

    /// Removes all entries, and keeps the full-sized chunks for the next ones.
    pub(super) fn clear(&mut self) {
        self.chunks.iter_mut().for_each(Vec::clear);
        self.spare.extend(self.chunks.drain(..).filter(|chunk| chunk.capacity() == MAX_CHUNK_BYTES));
        self.used_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_never_move_and_memory_stays_bounded() {
        let mut arena = Arena::default();
        for lengths in [vec![1000; 2000], vec![0, 7 * MAX_CHUNK_BYTES, 0, 9], vec![MAX_CHUNK_BYTES; 7], vec![999; 2000]]
        {
            let mut pushed = Vec::new();
            for (number, length) in lengths.into_iter().enumerate() {
                let entry = vec![number as u8; length];
                let address = arena.push(&entry[..length / 2], &entry[length / 2..]);
                pushed.push((address, arena.get(address, 0).as_ptr(), entry));
            }
            assert!(pushed.is_sorted_by_key(|(address, ..)| *address));
            for (address, pointer, entry) in pushed {
                let found = arena.get(address, entry.len());
                assert!(found == entry && found.as_ptr() == pointer);
            }
            let held_bytes: usize = arena.chunks.iter().chain(&arena.spare).map(Vec::capacity).sum();
            assert!(held_bytes <= 10 * MAX_CHUNK_BYTES, "{held_bytes}");
            arena.clear();
        }
    }
}
