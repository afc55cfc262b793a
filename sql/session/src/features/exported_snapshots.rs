//! Snapshots shared between sessions: `pg_export_snapshot` and SET TRANSACTION SNAPSHOT, with which parallel workers of pg_dump
//! read the same state.
//!
//! A snapshot is an LSN, and is named after it. It can be imported only while the exporting transaction is open: otherwise any role
//! could read rows that were changed before it was given their table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{IsolationLevel, Transaction, TransactionOptions};
use alluvium_catalog::Oid;
use alluvium_storage::Lsn;
use hashbrown::HashMap;
use parking_lot::Mutex;

/// The maximum number of distinct snapshots that one transaction may export.
const MAX_EXPORTS: usize = 1024;

/// The snapshots that the open transactions of a server have exported.
#[derive(Default)]
pub(crate) struct ExportedSnapshots {
    /// The exporting transactions, keyed by the number of their [`SnapshotExports`].
    exporters: Mutex<HashMap<u64, Exporter>>,
    next_number: AtomicU64,
}

#[derive(Default)]
struct Exporter {
    database: Oid,
    options: TransactionOptions,
    snapshots: BTreeSet<Lsn>,
}

/// The snapshots that one transaction has exported. They are withdrawn when this value is dropped.
pub struct SnapshotExports {
    registry: Arc<ExportedSnapshots>,
    number: u64,
    database: Oid,
}

impl SnapshotExports {
    /// Exports a snapshot that a transaction with these options retains, and returns its name.
    pub fn add(&self, lsn: Lsn, options: TransactionOptions) -> Result<String> {
        let mut exporters = self.registry.exporters.lock();
        let own =
            exporters.entry(self.number).or_insert_with(|| Exporter { database: self.database, ..Exporter::default() });
        if own.snapshots.len() == MAX_EXPORTS {
            let message = format!("cannot export more than {MAX_EXPORTS} snapshots in a transaction");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        own.snapshots.insert(lsn);
        own.options = options;
        Ok(snapshot_name(lsn))
    }
}

impl Drop for SnapshotExports {
    fn drop(&mut self) {
        self.registry.exporters.lock().remove(&self.number);
    }
}

impl ExportedSnapshots {
    /// Creates an empty set of exported snapshots for a transaction in a database.
    pub fn begin(self: &Arc<Self>, database: Oid) -> SnapshotExports {
        SnapshotExports { registry: self.clone(), number: self.next_number.fetch_add(1, Ordering::Relaxed), database }
    }

    /// Makes a transaction read at an exported snapshot. Fails with 42704 when there is none of this name.
    pub(crate) fn import(
        &self,
        database: Oid,
        name: &str,
        transaction: &Arc<dyn Transaction>,
        is_deferrable: bool,
    ) -> Result<()> {
        let invalid =
            || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{name}\""));
        let lsn = parse_snapshot_name(name).ok_or_else(invalid)?;
        // Held until the importer protects the snapshot itself.
        let exported = self.exporters.lock();
        let exporters = exported.values().filter(|exporter| exporter.snapshots.contains(&lsn));
        let (databases, sources): (Vec<Oid>, Vec<TransactionOptions>) =
            exporters.map(|exporter| (exporter.database, exporter.options)).unzip();
        if databases.is_empty() {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("snapshot \"{name}\" does not exist"))
                .with_hint("The exporting transaction must still be open, on the same server."));
        }
        if !databases.contains(&database) {
            let message = "cannot import a snapshot from a different database";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        check_serializable_import(transaction.options(), is_deferrable, &sources)?;
        transaction.read_at(lsn)?;
        drop(exported);
        Ok(())
    }
}

/// Fails with 0A000 if none of the exporting transactions has kept the state that a serializable importer needs.
fn check_serializable_import(
    importer: TransactionOptions,
    is_deferrable: bool,
    sources: &[TransactionOptions],
) -> Result<()> {
    if importer.isolation != IsolationLevel::Serializable {
        return Ok(());
    }
    let mut sources = sources.iter().filter(|source| source.isolation == IsolationLevel::Serializable).peekable();
    let message = if sources.peek().is_none() {
        "a serializable transaction cannot import a snapshot from a non-serializable transaction"
    } else if !importer.read_only && sources.all(|source| source.read_only) {
        "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction"
    } else if importer.read_only && is_deferrable {
        "a snapshot-importing transaction must not be READ ONLY DEFERRABLE"
    } else {
        return Ok(());
    };
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// Returns a snapshot name in PostgreSQL's format: two hexadecimal numbers and a count.
fn snapshot_name(lsn: Lsn) -> String {
    format!("{:08X}-{:08X}-1", lsn.0 >> 32, lsn.0 & 0xFFFF_FFFF)
}

fn parse_snapshot_name(name: &str) -> Option<Lsn> {
    let (high, low) = name.strip_suffix("-1")?.split_once('-')?;
    let half = |digits: &str| u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 8);
    Some(Lsn(u64::from(half(high)?) << 32 | u64::from(half(low)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_its_snapshot() {
        for lsn in [0, 1, 0x1_6B37_48AB, u64::MAX] {
            assert_eq!(parse_snapshot_name(&snapshot_name(Lsn(lsn))), Some(Lsn(lsn)));
        }
        for name in ["", "1", "00000001-00000001", "00000001-0000001-1", "0000000x-00000001-1"] {
            assert_eq!(parse_snapshot_name(name), None, "{name}");
        }
    }
}
