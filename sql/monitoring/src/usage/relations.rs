//! [`RelationTotals`]: the counters of relations by OID, which forgets those that have been dropped.

use alluvium_base::usage::Counters;
use alluvium_catalog::Oid;
use hashbrown::HashMap;

/// The least number of new relations between two searches for dropped ones.
pub const MIN_GROWTH: usize = 32;

#[derive(Default)]
struct Entry {
    counters: Counters,
    /// Whether the last search for dropped relations did not find the relation in the catalog, and the relation has not
    /// been used since.
    is_missing: bool,
}

/// The counters of relations by OID. Dropped relations are pruned, so there are at most three entries for each existing
/// relation, plus twice `MIN_GROWTH`.
#[derive(Default)]
pub struct RelationTotals {
    entries: HashMap<Oid, Entry>,
    /// The size beyond which the next search for dropped relations is due, minus `MIN_GROWTH`.
    limit: usize,
}

impl RelationTotals {
    /// Adds to the counters of a relation.
    pub fn add(&mut self, relation: Oid, more: Counters) {
        let entry = self.entries.entry(relation).or_default();
        entry.counters += more;
        entry.is_missing = false;
    }

    /// Returns the counters of a relation, which are zero if it has not been used.
    pub fn get(&self, relation: Oid) -> Counters {
        self.entries.get(&relation).map(|entry| entry.counters).unwrap_or_default()
    }

    /// Resets the counters of one relation, or of all relations for `None`.
    pub fn reset(&mut self, relation: Option<Oid>) {
        match relation {
            Some(relation) => drop(self.entries.remove(&relation)),
            None => *self = Self::default(),
        }
    }

    /// Returns whether the map has grown enough for `RelationTotals::prune` to run.
    pub fn is_due(&self) -> bool {
        self.entries.len() > self.limit + MIN_GROWTH
    }

    /// Drops the counters of the relations that two searches in a row have not found. One is not enough: the catalog
    /// may lack the newest commits.
    pub fn prune(&mut self, exists: impl Fn(Oid) -> bool) {
        let mut found = 0;
        self.entries.retain(|relation, entry| {
            let was_missing = std::mem::replace(&mut entry.is_missing, !exists(*relation));
            found += usize::from(!entry.is_missing);
            !(was_missing && entry.is_missing)
        });
        self.limit = self.entries.len() + found;
        self.entries.shrink_to(self.limit + MIN_GROWTH);
    }

    /// Returns the number of relations that have counters.
    pub fn count(&self) -> usize {
        self.entries.len()
    }
}
