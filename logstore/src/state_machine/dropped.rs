//! The numbers of branches whose streams were dropped. A writer or consumer that comes late must not bring such a stream back.

use std::collections::BTreeMap;

use alluvium_logstore_api::limits::MAX_BRANCHES;
use alluvium_logstore_api::wire::{Malformed, get_length, get_u64, put_u64};
use alluvium_storage::BranchId;
use bytes::Bytes;

/// The maximum number of ranges of dropped branches. Beyond it, the lowest range is forgotten. Ranges are separated by
/// existing branches and by numbers that were never used.
const MAX_RANGES: usize = 2 * MAX_BRANCHES;

/// A set of branch numbers, stored as a map from the first to the last number of each range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DroppedBranches(BTreeMap<u64, u64>);

impl DroppedBranches {
    pub fn contains(&self, BranchId(number): BranchId) -> bool {
        self.0.range(..=number).next_back().is_some_and(|(_, last)| number <= *last)
    }

    pub fn insert(&mut self, branch: BranchId) {
        if self.contains(branch) {
            return;
        }
        let number = branch.0;
        let last = number.checked_add(1).and_then(|next| self.0.remove(&next)).unwrap_or(number);
        let before = self.0.range(..number).next_back().filter(|(_, last)| **last + 1 == number);
        self.0.insert(before.map_or(number, |(first, _)| *first), last);
        if self.0.len() > MAX_RANGES {
            self.0.pop_first();
        }
    }

    pub fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&(self.0.len() as u32).to_le_bytes());
        for (first, last) in &self.0 {
            put_u64(buffer, *first);
            put_u64(buffer, *last);
        }
    }

    pub fn decode(bytes: &mut Bytes) -> Result<DroppedBranches, Malformed> {
        const WHAT: &str = "dropped branches";
        let ranges = 0..get_length(bytes, MAX_RANGES, WHAT)?;
        let ranges = ranges.map(|_| Ok((get_u64(bytes, WHAT)?, get_u64(bytes, WHAT)?)));
        ranges.collect::<Result<_, _>>().map(DroppedBranches)
    }
}
