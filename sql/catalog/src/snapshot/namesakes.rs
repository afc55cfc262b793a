//! Counts of the objects that share a name, as in identical schemas. A search of a system view by name computes all of them.

use super::shared_map::SharedMap;

/// The classes of objects within which equal names are counted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NameClass {
    /// Tables, views, sequences and types.
    Relation,
    /// Constraints and indexes.
    Constraint,
    Trigger,
    Function,
}

/// The numbers of objects that share each name, for one [`NameClass`].
#[derive(Clone, Debug, Default)]
pub(super) struct Namesakes {
    /// The number of objects for each name hash. No stored count is 0.
    counts: SharedMap<u32, u32>,
    sum: u64,
    sum_of_squares: u64,
}

impl Namesakes {
    /// Increments the count for a name if `is_present`, and otherwise decrements it.
    pub fn update(&mut self, key: u32, is_present: bool) {
        let old = self.count(key);
        let new = if is_present { old + 1 } else { old.saturating_sub(1) };
        if new == 0 {
            self.counts.remove(&key);
        } else {
            self.counts.insert(key, new);
        }
        let old = u64::from(old);
        let new = u64::from(new);
        self.sum = self.sum + new - old;
        self.sum_of_squares = self.sum_of_squares + new * new - old * old;
    }

    /// Returns the number of objects whose name has this hash.
    pub fn count(&self, key: u32) -> u32 {
        self.counts.get(&key).copied().unwrap_or(0)
    }

    /// Returns the expected number of objects that have the same name as a randomly chosen object.
    pub fn mean(&self) -> f64 {
        self.sum_of_squares as f64 / self.sum.max(1) as f64
    }
}
