//! [`Analyses`]: the runs of ANALYZE on each table, and the rows written since the last. Only the primary's memory has them.

use alluvium_base::store::TreeStatus;
use alluvium_storage::TreeId;
use alluvium_types::functions::system::information::{AnalyzeRuns, TableAnalyses};
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::{Catalog, Oid, Table};

/// The number of rows written ([`TreeStatus::written_rows`]) to each tree that holds rows of a table. The key includes
/// the table's truncation count, because a later tree may get the same root page.
#[derive(Debug, Default)]
pub struct WrittenRows(HashMap<(TreeId, u64), u64>);

impl WrittenRows {
    /// Reads the current counts of written rows for a table.
    pub fn of(table: &Table, catalog: &Catalog, store: &dyn TreeStatus) -> Self {
        let trees = catalog.sampled_tables(table).into_iter().map(|sampled| (sampled.tree, sampled.truncations));
        Self(trees.map(|key| (key, store.written_rows(key.0))).collect())
    }
}

#[derive(Default)]
struct Entry {
    /// The counts of written rows before ANALYZE took its last sample.
    written: WrittenRows,
    manual: AnalyzeRuns,
    automatic: AnalyzeRuns,
    copy: Option<RowCopy>,
}

/// A record of the last time that a table's rows were copied unchanged to another tree.
struct RowCopy {
    from: TreeId,
    /// The count of written rows of the tree `from`.
    written: u64,
    /// The new tree, and the table's counts of truncations and rewrites. They never match if the copy is rolled back.
    to: (TreeId, u64, u64),
    rows: u64,
}

/// Returns the record of the row copy that filled the table's current tree, if there is one.
fn copy_into<'e>(table: &Table, tables: Option<&'e HashMap<Oid, Entry>>) -> Option<&'e RowCopy> {
    tables?.get(&table.oid)?.copy.as_ref().filter(|copy| copy.to == (table.tree, table.truncations, table.rewrites))
}

/// The records of ANALYZE runs, by database and table.
#[derive(Default)]
pub struct Analyses(Mutex<HashMap<Oid, HashMap<Oid, Entry>>>);

impl Analyses {
    /// Records an ANALYZE run that has ended at `now_us`.
    pub fn record(&self, catalog: &Catalog, table: Oid, written: WrittenRows, is_automatic: bool, now_us: i64) {
        self.update(catalog, table, |entry| {
            entry.written = written;
            let runs = if is_automatic { &mut entry.automatic } else { &mut entry.manual };
            *runs = AnalyzeRuns { count: runs.count + 1, last_us: Some(now_us) };
        });
    }

    /// Records that the committed rows of a locked table have been copied to the tree `to`. They do not count as changed.
    pub fn record_copy(&self, catalog: &Catalog, table: &Table, to: TreeId, rows: u64, store: &dyn TreeStatus) {
        let written = store.written_rows(table.tree);
        let to = (to, table.truncations, table.rewrites);
        self.update(catalog, table.oid, |entry| entry.copy = Some(RowCopy { from: table.tree, written, to, rows }));
    }

    /// Sets the numbers of ANALYZE runs to 0, for one table of a database or for all. The schedule of automatic ANALYZE
    /// stays as it is.
    pub fn reset_counts(&self, database: Oid, table: Option<Oid>) {
        let mut databases = self.0.lock();
        let Some(tables) = databases.get_mut(&database) else { return };
        let reset = |entry: &mut Entry| (entry.manual.count, entry.automatic.count) = (0, 0);
        match table {
            Some(table) => tables.get_mut(&table).into_iter().for_each(reset),
            None => tables.values_mut().for_each(reset),
        }
    }

    /// The tree that a table's rows were copied from, or else its own.
    pub fn original_tree(&self, table: &Table, catalog: &Catalog) -> TreeId {
        copy_into(table, self.0.lock().get(&catalog.database_oid())).map_or(table.tree, |copy| copy.from)
    }

    /// Changes the entry of a table. Entries of dropped objects are removed before their map grows.
    fn update(&self, catalog: &Catalog, table: Oid, change: impl FnOnce(&mut Entry)) {
        let mut databases = self.0.lock();
        databases.retain(|database, _| catalog.database(*database).is_some());
        let tables = databases.entry(catalog.database_oid()).or_default();
        if tables.len() == tables.capacity() {
            tables.retain(|table, _| catalog.table(*table).is_some());
        }
        change(tables.entry(table).or_default());
    }

    /// Returns the ANALYZE history of a table.
    pub fn of(&self, table: &Table, catalog: &Catalog, store: &dyn TreeStatus) -> TableAnalyses {
        let databases = self.0.lock();
        let none = Entry::default();
        let tables = databases.get(&catalog.database_oid());
        let entry = tables.and_then(|tables| tables.get(&table.oid)).unwrap_or(&none);
        let changed = |sampled: &Table| {
            let before = |tree: TreeId| entry.written.0.get(&(tree, sampled.truncations)).copied();
            let written = store.written_rows(sampled.tree);
            match (before(sampled.tree), copy_into(sampled, tables)) {
                (None, Some(copy)) => {
                    copy.written.saturating_sub(before(copy.from).unwrap_or(0)) + written.saturating_sub(copy.rows)
                }
                (analyzed, _) => written.saturating_sub(analyzed.unwrap_or(0)),
            }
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
        let analyses = Analyses::default();
        let mut catalog = Catalog::default();
        catalog.insert(Object::Database(Database::new(0, "only", 10)));
        (0..1000).for_each(|table| analyses.record(&catalog, table, WrittenRows::default(), false, 0));
        assert!(analyses.0.lock().values().map(HashMap::len).sum::<usize>() < 100);
    }
}
