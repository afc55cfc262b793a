//! [`Analyses`]: the runs of ANALYZE on each table, and the rows written since the last. Only the primary's memory has them.

use alluvium_base::store::Store;
use alluvium_storage::TreeId;
use alluvium_types::functions::system::information::{AnalyzeRuns, TableAnalyses};
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::{Catalog, Oid, Table};

/// [`Store::written_rows`] for each tree that has rows of a table, with the table's truncations: a later tree may get the same root.
#[derive(Debug, Default)]
pub struct WrittenRows(HashMap<(TreeId, u64), u64>);

impl WrittenRows {
    /// The counts as they are now.
    pub fn of(table: &Table, catalog: &Catalog, store: &dyn Store) -> Self {
        let trees = catalog.sampled_tables(table).into_iter().map(|sampled| (sampled.tree, sampled.truncations));
        Self(trees.map(|key| (key, store.written_rows(key.0))).collect())
    }
}

#[derive(Default)]
struct Entry {
    /// The counts before the last sample was taken.
    written: WrittenRows,
    manual: AnalyzeRuns,
    automatic: AnalyzeRuns,
}

/// The entries by database and table.
#[derive(Default)]
pub struct Analyses(Mutex<HashMap<Oid, HashMap<Oid, Entry>>>);

impl Analyses {
    /// Records a run that has ended at `now_us`. Entries of dropped objects are removed before their map grows.
    pub fn record(&self, catalog: &Catalog, table: Oid, written: WrittenRows, is_automatic: bool, now_us: i64) {
        let mut databases = self.0.lock();
        databases.retain(|database, _| catalog.database(*database).is_some());
        let tables = databases.entry(catalog.database_oid()).or_default();
        if tables.len() == tables.capacity() {
            tables.retain(|table, _| catalog.table(*table).is_some());
        }
        let entry = tables.entry(table).or_default();
        entry.written = written;
        let runs = if is_automatic { &mut entry.automatic } else { &mut entry.manual };
        *runs = AnalyzeRuns { count: runs.count + 1, last_us: Some(now_us) };
    }

    /// The state of a table.
    pub fn of(&self, table: &Table, catalog: &Catalog, store: &dyn Store) -> TableAnalyses {
        let (databases, none) = (self.0.lock(), Entry::default());
        let entry = databases.get(&catalog.database_oid()).and_then(|tables| tables.get(&table.oid)).unwrap_or(&none);
        let changed = |sampled: &Table| {
            let before = entry.written.0.get(&(sampled.tree, sampled.truncations));
            store.written_rows(sampled.tree).saturating_sub(before.copied().unwrap_or(0))
        };
        let changed_rows = catalog.sampled_tables(table).into_iter().map(changed).sum();
        TableAnalyses { changed_rows, manual: entry.manual, automatic: entry.automatic }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Database;
    use crate::persistence::object::Object;

    #[test]
    fn dropped_tables_are_forgotten() {
        let (analyses, mut catalog) = (Analyses::default(), Catalog::default());
        catalog.insert(Object::Database(Database::new(0, "only", 10)));
        (0..1000).for_each(|table| analyses.record(&catalog, table, WrittenRows::default(), false, 0));
        assert!(analyses.0.lock().values().map(HashMap::len).sum::<usize>() < 100);
    }
}
