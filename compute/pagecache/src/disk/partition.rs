//! [`Partition`]: the part of the index that one lock guards, and its slots in the file.
//!
//! Runs of page numbers go to the partitions in turn, and so do runs of slots. Adjacent pages can thus lie in adjacent slots.

use std::collections::BTreeMap;

use alluvium_storage::PageNo;
use alluvium_storage::local_cache::Replacement;
use bytes::Bytes;

use super::checks::{Check, Ciphers, Tag};
use crate::entry::Validity;

/// The length of a run of page numbers, and of a run of slots (1 MiB).
const RUN_PAGES: u64 = 128;
const PARTITIONS: u64 = 16;
/// The number of slots below which a cache has one partition (256 MiB). With fewer runs, the partitions would fill unevenly.
pub(super) const MIN_PARTITIONED_SLOTS: u64 = 16 * PARTITIONS * RUN_PAGES;

/// The division of pages and slots among the partitions.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    partitions: u64,
}

impl Layout {
    pub fn for_slots(slots: u64) -> Layout {
        Layout { partitions: if slots < MIN_PARTITIONED_SLOTS { 1 } else { PARTITIONS } }
    }

    pub fn partitions(self) -> usize {
        self.partitions as usize
    }

    /// Returns the partition of a page number, or of a slot.
    pub fn partition_of(self, number: u64) -> usize {
        (number / RUN_PAGES % self.partitions) as usize
    }

    /// Returns the slot of a partition's position.
    pub fn slot(self, partition: usize, position: u32) -> u64 {
        let position = u64::from(position);
        (position / RUN_PAGES * self.partitions + partition as u64) * RUN_PAGES + position % RUN_PAGES
    }

    /// Returns the number of a partition's slots below `slot`. For a slot of its own, that is its position.
    pub fn positions_below(self, partition: usize, slot: u64) -> u32 {
        let round = self.partitions * RUN_PAGES;
        let in_last_round = (slot % round).saturating_sub(partition as u64 * RUN_PAGES).min(RUN_PAGES);
        u32::try_from(slot / round * RUN_PAGES + in_last_round).unwrap_or(u32::MAX)
    }
}

/// The content of a page's slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The slot is being written, or could not be read.
    Empty,
    Written,
    /// An earlier process wrote the slot. It may have overwritten it after it saved its index.
    Adopted,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub validity: Validity,
    pub check: Check,
    pub state: State,
}

// With its place in the table, the queues and the ghosts, a page takes about 48 bytes, and 16 more for a tag.
const _: () = assert!(size_of::<Option<(PageNo, Entry)>>() == 32);

/// Everything that a lookup needs, for the pages of one partition.
#[derive(Default)]
pub(super) struct Partition {
    pub entries: Replacement<PageNo, Entry>,
    /// The tag of each position, if the file is encrypted.
    pub tags: Vec<Tag>,
    pub ciphers: Ciphers,
    /// Versions that the file does not have yet. Readers are answered from here.
    pub unwritten: BTreeMap<PageNo, (Validity, Bytes)>,
    /// The number of positions that may be used.
    pub capacity: u32,
}

impl Partition {
    pub fn is_full(&self) -> bool {
        self.entries.count() >= self.capacity as usize
    }

    /// Returns the position and the entry of a page whose slot holds a version of it.
    pub fn written(&mut self, page: PageNo, counts_use: bool) -> Option<(u32, &mut Entry)> {
        self.entries.locate(&page, counts_use).filter(|(_, entry)| entry.state != State::Empty)
    }

    /// Returns the validity of the newest version of a page, in the queue or in the file.
    pub fn newest(&mut self, page: PageNo) -> Option<&mut Validity> {
        match self.unwritten.get_mut(&page) {
            Some((validity, _)) => Some(validity),
            None => {
                self.entries.peek(&page).filter(|entry| entry.state != State::Empty).map(|entry| &mut entry.validity)
            }
        }
    }

    pub fn set_tag(&mut self, position: u32, tag: Option<Tag>) {
        let Some(tag) = tag else { return };
        if self.tags.len() <= position as usize {
            self.tags.resize(position as usize + 1, Tag::default());
        }
        self.tags[position as usize] = tag;
    }

    /// Gives empty slots to some ascending pages, and returns their positions. A page keeps the slot that it has. The others get
    /// ascending ones, because all evictions come first.
    pub fn assign_slots(&mut self, pages: &[(PageNo, Validity, Bytes)]) -> Vec<u32> {
        assert!(pages.len() <= self.capacity as usize, "{} pages for {} slots", pages.len(), self.capacity);
        let mut new_pages = pages.iter().filter(|(page, ..)| self.entries.peek(page).is_none()).count();
        while self.entries.count() + new_pages > self.capacity as usize {
            let (victim, _) = self.entries.evict().expect("the pages fit an empty partition");
            new_pages += usize::from(pages.iter().any(|(page, ..)| *page == victim));
        }
        let empty = |validity| Entry { validity, check: Check::default(), state: State::Empty };
        pages.iter().map(|(page, validity, _)| self.entries.insert(*page, empty(*validity))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_is_one_position_of_one_partition() {
        for slots in [1000, MIN_PARTITIONED_SLOTS, MIN_PARTITIONED_SLOTS + 333] {
            let layout = Layout::for_slots(slots);
            for slot in 0..slots {
                let partition = layout.partition_of(slot);
                assert_eq!(layout.slot(partition, layout.positions_below(partition, slot)), slot);
            }
            let capacities = (0..layout.partitions()).map(|partition| layout.positions_below(partition, slots));
            assert_eq!(u64::from(capacities.sum::<u32>()), slots);
        }
    }
}
