//! [`Misses`]: telling an object that is lost from one that the running cluster has just replaced.

use std::collections::HashMap;

/// The same object must be missing in so many rounds in a row to count as lost.
pub(crate) const ROUNDS_UNTIL_LOST: usize = 3;

/// The number of consecutive rounds of a backup in which each object could not be read.
#[derive(Default)]
pub(crate) struct Misses {
    earlier: HashMap<String, usize>,
    present: HashMap<String, usize>,
}

impl Misses {
    /// Begins a round, and forgets the objects that the previous round has not missed.
    pub(crate) fn begin_round(&mut self) {
        self.earlier = std::mem::take(&mut self.present);
    }

    /// Records that this round misses an object, and returns whether the object counts as lost.
    pub(crate) fn is_lost(&mut self, object: &str) -> bool {
        let rounds = self.earlier.get(object).map_or(1, |rounds| rounds.saturating_add(1));
        self.present.insert(object.to_owned(), rounds);
        rounds >= ROUNDS_UNTIL_LOST
    }
}
