//! Fingerprints of tables: taken by ANALYZE, and compared after a restart or failover has lost the counts of writes.

use std::collections::BinaryHeap;
use std::hash::BuildHasher;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, Statement, TreeSizes};
use alluvium_catalog::{Catalog, Fingerprint, Table};
use foldhash::quality::FixedState;

/// The number of rows in a table's fingerprint, a small sample used to detect changes since ANALYZE. Checking it reads
/// one leaf page per row.
const MAX_ROWS: usize = 24;
/// The maximum key length of a row in a table's fingerprint, the sample used to detect changes since ANALYZE.
const MAX_KEY_BYTES: usize = 256;

/// A builder of the small row sample used to detect changes since ANALYZE. It keeps the rows with the lowest random
/// ranks.
#[derive(Default)]
pub(super) struct FingerprintBuilder(BinaryHeap<(u64, Vec<u8>, u32)>);

impl FingerprintBuilder {
    /// Adds a stored row to the sample if its random `rank` is among the lowest.
    pub fn offer(&mut self, rank: u64, key: &[u8], value: &[u8]) {
        let has_place = self.0.len() < MAX_ROWS || self.0.peek().is_some_and(|(highest, ..)| rank < *highest);
        if has_place && key.len() <= MAX_KEY_BYTES {
            self.0.push((rank, key.to_vec(), digest(value)));
            if self.0.len() > MAX_ROWS {
                self.0.pop();
            }
        }
    }

    pub fn finish(self, estimated_rows: f64) -> Fingerprint {
        Fingerprint { estimated_rows, rows: self.0.into_iter().map(|(_, key, hash)| (key, hash)).collect() }
    }
}

/// Hashes a stored row. If a new program version changes the hash function, each table is analyzed once more.
fn digest(value: &[u8]) -> u32 {
    FixedState::with_seed(3).hash_one(value) as u32
}

/// The store's estimate of a table's rows, those of its partitions included.
pub fn estimate_rows(table: &Table, catalog: &Catalog, transaction: &dyn TreeSizes) -> Result<f64> {
    let mut rows = 0.0;
    for sampled in catalog.sampled_tables(table) {
        rows += transaction.estimated_rows(sampled.tree)?.unwrap_or(0.0);
    }
    Ok(rows)
}

/// Returns the fraction of rows that have been updated or deleted in the table's fingerprint, a small sample saved by
/// ANALYZE.
pub fn estimate_changed_share(table: &Table, statement: &Statement) -> Result<f64> {
    let Some(statistics) = &table.statistics else { return Ok(0.0) };
    let rows = &statistics.fingerprint.rows;
    let mut keys = KeyBatch::default();
    let mut changed = 0.0;
    rows.iter().for_each(|(key, _)| keys.push(table.tree, key));
    statement.load(&keys)?;
    for (key, hash) in rows {
        if statement.get(table.tree, key)?.is_none_or(|value| digest(&value) != *hash) {
            changed += 1.0;
        }
    }
    Ok(changed / rows.len().max(1) as f64)
}
