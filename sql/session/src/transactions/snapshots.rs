//! Snapshots shared between sessions: `pg_export_snapshot` and SET TRANSACTION SNAPSHOT, with which parallel workers of pg_dump
//! read the same state.
//!
//! A snapshot is an LSN, and is named after it. It can be imported only while the exporting transaction is open: otherwise any role
//! could read rows that were changed before it was given their table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::Oid;
use alluvium_storage::Lsn;
use alluvium_types::Datum;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::SessionContext;

/// Different snapshots that one transaction may export.
const MAX_EXPORTS: usize = 1024;

/// The snapshots that open transactions have exported, by database and process number.
pub(crate) type ExportedSnapshots = Mutex<HashMap<(Oid, u32), BTreeSet<Lsn>>>;

impl SessionContext {
    /// Exports the running statement's snapshot, and returns its name.
    pub(crate) fn export_snapshot(&self) -> Result<Datum> {
        let transaction =
            self.transaction().ok_or_else(|| SqlError::internal("a function ran without a transaction"))?;
        // The importer would need no privilege for the past, and would read it with today's catalog.
        if transaction.reads_history() {
            return Err(SqlError::unsupported("exporting a snapshot while alluvium.as_of is set"));
        }
        let lsn = transaction.retain_snapshot()?;
        let mut exported = self.server.exported_snapshots.lock();
        let own = exported.entry((self.database, self.activity.process)).or_default();
        if own.len() == MAX_EXPORTS {
            let message = format!("cannot export more than {MAX_EXPORTS} snapshots in a transaction");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        own.insert(lsn);
        self.has_exported.store(true, Ordering::Relaxed);
        Ok(Datum::text(snapshot_name(lsn)))
    }

    /// Withdraws the snapshots of a transaction that ends.
    pub(crate) fn end_exports(&self) {
        if self.has_exported.swap(false, Ordering::Relaxed) {
            self.server.exported_snapshots.lock().remove(&(self.database, self.activity.process));
        }
    }

    /// Makes a transaction read at an exported snapshot; 22023 when there is none of this name.
    pub(crate) fn import_snapshot(&self, name: &str, transaction: &Arc<dyn Transaction>) -> Result<()> {
        let invalid =
            || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{name}\""));
        let lsn = parse_snapshot_name(name).ok_or_else(invalid)?;
        // Held until the importer protects the snapshot itself.
        let exported = self.server.exported_snapshots.lock();
        let exporters = exported.iter().filter(|(_, snapshots)| snapshots.contains(&lsn));
        let databases: Vec<Oid> = exporters.map(|((database, _), _)| *database).collect();
        if databases.is_empty() {
            return Err(invalid().with_hint("The exporting transaction must still be open, on the same server."));
        }
        if !databases.contains(&self.database) {
            let message = "cannot import a snapshot from a different database";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        transaction.read_at(lsn)?;
        drop(exported);
        self.pin_catalog(transaction)
    }
}

/// As PostgreSQL's look: two numbers in hexadecimal and a count.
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
