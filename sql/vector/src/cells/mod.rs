//! The cells of one prefix, behind a write-back cache. Searches, steps and builds all read and change them here.

mod route;
mod tree;

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, RangeBatch, Statement};
use alluvium_base::supervision;
use bytes::Bytes;
use hashbrown::{HashMap, HashSet};

pub(crate) use self::route::Breadth;
use crate::VectorIndex;
use crate::format::keys::{self, CENTRE, FIRST_BLOCK, ROOT, STATE, TOTALS};
use crate::format::{Prefix, Slot, State, Totals, posting};
use crate::math::Centre;

/// A write-back cache of the cells (clusters of vectors) for one value of the index's leading columns. It is keyed by
/// cell number and part number. `None` marks a part that does not exist.
pub(crate) struct Cache {
    pub prefix: Prefix,
    parts: HashMap<(u32, u32), Option<Bytes>>,
    changed: BTreeSet<(u32, u32)>,
    /// The cells (clusters of vectors) that have been read completely into the cache.
    whole: HashSet<u32>,
    read_bytes: usize,
}

impl Cache {
    pub(crate) fn new(prefix: Prefix) -> Self {
        Self { prefix, parts: HashMap::new(), changed: BTreeSet::new(), whole: HashSet::new(), read_bytes: 0 }
    }

    /// Returns the approximate memory of the cell parts that the cache has read.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.read_bytes
    }

    /// Returns the keys and values of the changed cache entries in ascending order. A value of `None` is a deletion.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (Vec<u8>, Option<&Bytes>)> {
        self.changed.iter().map(|name| (keys::part(&self.prefix, name.0, name.1), self.parts[name].as_ref()))
    }

    /// Adds the key range of a cell's parts, starting at part `first`.
    pub(crate) fn push_parts(&self, cell: u32, first: u32, ranges: &mut RangeBatch) {
        ranges.push_range(&keys::part(&self.prefix, cell, first), &keys::part(&self.prefix, cell, u32::MAX));
    }

    /// Caches a part that has been read. A part that is already cached is left alone, because it may have been
    /// modified.
    fn keep(&mut self, name: (u32, u32), stored: impl FnOnce() -> Option<Bytes>) -> &Option<Bytes> {
        self.parts.entry(name).or_insert_with(|| {
            let stored = stored();
            self.read_bytes += size_of::<((u32, u32), Bytes)>() + stored.as_ref().map_or(0, Bytes::len);
            stored
        })
    }

    /// Adds the keys that prefetch a cell's centre, its state and about `blocks` of its blocks.
    pub(crate) fn name_parts(&self, index: &VectorIndex, cell: u32, blocks: u32, batch: &mut KeyBatch) {
        // A leaf of the tree holds two blocks or more.
        let end = (blocks > 0).then_some(u32::MAX);
        for part in std::iter::once(CENTRE).chain((FIRST_BLOCK + 1..FIRST_BLOCK + blocks).step_by(2)).chain(end) {
            batch.push(index.tree, &keys::part(&self.prefix, cell, part));
        }
    }
}

/// Access to cells (clusters of vectors) through a [`Cache`] and the statement that reads missing entries. Without a
/// statement the cache holds all cells, as in a build.
pub(crate) struct Cells<'a> {
    pub index: &'a VectorIndex,
    pub statement: Option<&'a Statement>,
    pub cache: &'a mut Cache,
}

impl Cells<'_> {
    fn part(&mut self, cell: u32, part: u32) -> Result<Option<Bytes>> {
        if let Some(stored) = self.cache.parts.get(&(cell, part)) {
            return Ok(stored.clone());
        }
        let Some(statement) = self.statement else { return Ok(None) };
        let stored = statement.get(self.index.tree, &keys::part(&self.cache.prefix, cell, part))?;
        Ok(self.cache.keep((cell, part), || stored).clone())
    }

    fn set_part(&mut self, cell: u32, part: u32, stored: Option<Bytes>) {
        self.cache.parts.insert((cell, part), stored);
        self.cache.changed.insert((cell, part));
    }

    /// Reads the centres of several cells (clusters of vectors) in one batch. For a search, the same round trips also
    /// load the cells' blocks of entries.
    fn read_centres(&mut self, cells: impl Iterator<Item = u32>, breadth: Breadth) -> Result<()> {
        let Some(statement) = self.statement else { return Ok(()) };
        let mut cells: Vec<u32> = cells.filter(|cell| !self.cache.parts.contains_key(&(*cell, CENTRE))).collect();
        cells.sort_unstable();
        let mut ranges = RangeBatch::default();
        ranges.only_firsts = true;
        for cell in cells {
            match breadth {
                Breadth::Search => self.cache.push_parts(cell, CENTRE, &mut ranges),
                Breadth::Placement => ranges.push_key(&keys::part(&self.cache.prefix, cell, CENTRE)),
            }
        }
        self.read(statement, ranges)
    }

    /// Reads several cells (clusters of vectors) completely, in one batch.
    fn read_whole(&mut self, cells: impl Iterator<Item = u32>) -> Result<()> {
        let Some(statement) = self.statement else { return Ok(()) };
        let mut cells: Vec<u32> = cells.filter(|cell| self.cache.whole.insert(*cell)).collect();
        cells.sort_unstable();
        let mut ranges = RangeBatch::default();
        cells.into_iter().for_each(|cell| self.cache.push_parts(cell, CENTRE, &mut ranges));
        self.read(statement, ranges)
    }

    fn read(&mut self, statement: &Statement, ranges: RangeBatch) -> Result<()> {
        if ranges.is_empty() {
            return Ok(());
        }
        self.cache.parts.reserve(ranges.len());
        let mut parts = statement.scan_ranges(self.index.tree, &Arc::new(ranges))?;
        while parts.advance()? {
            supervision::poll()?;
            let name = keys::name_of_part(parts.key()).ok_or_else(|| self.index.damaged("cell"))?;
            self.cache.keep(name, || Some(Bytes::copy_from_slice(parts.value())));
        }
        Ok(())
    }

    pub(crate) fn centre(&mut self, cell: u32) -> Result<Centre> {
        let centre = self.part(cell, CENTRE)?.and_then(|stored| Centre::decode(stored, self.index.width()));
        centre.ok_or_else(|| self.index.damaged("centre"))
    }

    /// Returns the state of a cell (a cluster of vectors), if it exists.
    pub(crate) fn find_state(&mut self, cell: u32) -> Result<Option<State>> {
        let stored = self.part(cell, STATE)?;
        stored.map(|stored| State::decode(&stored).ok_or_else(|| self.index.damaged("cell"))).transpose()
    }

    pub(crate) fn state(&mut self, cell: u32) -> Result<State> {
        self.find_state(cell)?.ok_or_else(|| self.index.damaged("cell"))
    }

    /// Changes the state of a cell (a cluster of vectors).
    pub(crate) fn update<T>(&mut self, cell: u32, change: impl FnOnce(&mut State) -> T) -> Result<T> {
        let mut state = self.state(cell)?;
        let result = change(&mut state);
        self.set_part(cell, STATE, Some(state.encode().into()));
        Ok(result)
    }

    pub(crate) fn totals(&mut self) -> Result<Totals> {
        let totals = self.part(TOTALS, 0)?.map_or(Some(Totals::default()), |stored| Totals::decode(&stored));
        totals.ok_or_else(|| self.index.damaged("count of cells"))
    }

    fn block(&mut self, slot: Slot) -> Result<Bytes> {
        self.part(slot.cell, slot.part)?.ok_or_else(|| self.index.damaged("block"))
    }

    /// Calls `visit` with each block of a cell. `visit` returns `None` if the block is corrupt.
    fn for_each_block(&mut self, cell: u32, mut visit: impl FnMut(&Bytes) -> Option<()>) -> Result<()> {
        self.read_whole(std::iter::once(cell))?;
        let state = self.state(cell)?;
        let visited = state.blocks().try_for_each(|part| visit(self.cache.parts.get(&(cell, part))?.as_ref()?));
        visited.ok_or_else(|| self.index.damaged("block"))
    }

    /// Returns the keys of the entries in a cell (a cluster of vectors), in ascending order.
    pub(crate) fn members(&mut self, cell: u32) -> Result<Vec<Bytes>> {
        let mut members = Vec::new();
        let width = self.index.width();
        self.for_each_block(cell, |block| {
            members.extend(posting::list(block, width)?.into_iter().map(|(key, _)| block.slice_ref(key)));
            Some(())
        })?;
        members.sort_unstable();
        Ok(members)
    }

    /// Encodes the entry (posting) that a vector would have in `cell`, relative to that cluster's centre.
    pub(crate) fn encode(&mut self, cell: u32, key: &[u8], point: &[f32]) -> Result<Vec<u8>> {
        Ok(posting::encode(key, point, &self.centre(cell)?.to_vec()))
    }

    /// Returns whether the block at `slot` has an entry for `key` that encodes exactly this vector.
    pub(crate) fn has_posting(&mut self, slot: Slot, key: &[u8], point: &[f32]) -> Result<bool> {
        let block = self.part(slot.cell, slot.part)?.unwrap_or_default();
        let Some(range) = posting::find(&block, key, self.index.width()) else { return Ok(false) };
        Ok(block[range] == self.encode(slot.cell, key, point)?)
    }

    pub(crate) fn add(&mut self, cell: u32, posting: &[u8]) -> Result<Slot> {
        let (part, is_first) = self.update(cell, |state| {
            let part = state.add(posting.len());
            (part, state.fills[(part - FIRST_BLOCK) as usize] as usize == posting.len())
        })?;
        let slot = Slot { cell, part };
        let before = if is_first { Bytes::new() } else { self.block(slot)? };
        self.set_part(cell, part, Some([&before, posting].concat().into()));
        Ok(slot)
    }

    pub(crate) fn remove(&mut self, slot: Slot, key: &[u8]) -> Result<()> {
        let block = self.block(slot)?;
        let range = posting::find(&block, key, self.index.width()).ok_or_else(|| self.index.damaged("posting"))?;
        self.update(slot.cell, |state| state.remove(slot.part, range.len()))?
            .ok_or_else(|| self.index.damaged("cell"))?;
        let rest = [&block[..range.start], &block[range.end..]].concat();
        self.set_part(slot.cell, slot.part, (!rest.is_empty()).then(|| rest.into()));
        Ok(())
    }

    /// The cells whose states have changed, and that still exist.
    pub(crate) fn changed_cells(&self) -> Vec<u32> {
        let states = self.cache.changed.iter().filter(|name| name.1 == STATE && self.cache.parts[*name].is_some());
        states.map(|(cell, _)| *cell).collect()
    }

    /// Returns whether a cell (a cluster of vectors) is so large that it must be split, or is a leaf so small that it
    /// must be dissolved.
    pub(crate) fn is_due(&mut self, cell: u32) -> Result<bool> {
        let Some(State { level, postings, limit, .. }) = self.find_state(cell)? else { return Ok(false) };
        Ok(postings > limit || level == 0 && cell != ROOT && postings < self.index.sizes.least_postings)
    }
}
