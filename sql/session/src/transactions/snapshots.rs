//! Snapshots shared between sessions: `pg_export_snapshot` and SET TRANSACTION SNAPSHOT, with which parallel workers of pg_dump
//! read the same state. Also the wait for a safe snapshot.
//!
//! A snapshot is an LSN, and is named after it. It can be imported only while the exporting transaction is open: otherwise any role
//! could read rows that were changed before it was given their table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{IsolationLevel, Transaction, TransactionOptions};
use alluvium_catalog::{Catalog, Oid};
use alluvium_storage::Lsn;
use alluvium_types::Datum;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::SessionContext;

/// Different snapshots that one transaction may export.
const MAX_EXPORTS: usize = 1024;

/// The snapshots that open transactions have exported, with their options, by database and process number.
pub(crate) type ExportedSnapshots = Mutex<HashMap<(Oid, u32), (TransactionOptions, BTreeSet<Lsn>)>>;

impl SessionContext {
    /// Exports the running statement's snapshot, and returns its name.
    pub(crate) fn export_snapshot(&self) -> Result<Datum> {
        let transaction =
            self.transaction().ok_or_else(|| SqlError::internal("a function ran without a transaction"))?;
        // The importer would need no privilege for the past, and would read it with today's catalog.
        if transaction.reads_history() {
            return Err(SqlError::unsupported("exporting a snapshot while alluvium.as_of is set"));
        }
        self.register_export(transaction.retain_snapshot()?, transaction.options())
    }

    /// Offers a snapshot that a transaction with these options retains, and returns its name.
    pub(crate) fn register_export(&self, lsn: Lsn, exporter: TransactionOptions) -> Result<Datum> {
        let mut exported = self.server.exported_snapshots.lock();
        let (options, own) = exported.entry((self.database, self.activity.process)).or_default();
        if own.len() == MAX_EXPORTS {
            let message = format!("cannot export more than {MAX_EXPORTS} snapshots in a transaction");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        own.insert(lsn);
        *options = exporter;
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
    pub(crate) fn import_snapshot(
        &self,
        name: &str,
        transaction: &Arc<dyn Transaction>,
        is_deferrable: bool,
    ) -> Result<()> {
        let invalid =
            || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{name}\""));
        let lsn = parse_snapshot_name(name).ok_or_else(invalid)?;
        // Held until the importer protects the snapshot itself.
        let exported = self.server.exported_snapshots.lock();
        let exporters = exported.iter().filter(|(_, (_, snapshots))| snapshots.contains(&lsn));
        let (databases, sources): (Vec<Oid>, Vec<TransactionOptions>) =
            exporters.map(|((database, _), (options, _))| (*database, *options)).unzip();
        if databases.is_empty() {
            return Err(invalid().with_hint("The exporting transaction must still be open, on the same server."));
        }
        if !databases.contains(&self.database) {
            let message = "cannot import a snapshot from a different database";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        check_serializable_import(transaction.options(), is_deferrable, &sources)?;
        transaction.read_at(lsn)?;
        drop(exported);
        self.pin_catalog(transaction)
    }

    /// Waits for the safe snapshot that DEFERRABLE or `alluvium.read_after` asks of a serializable transaction. It precedes the first
    /// table lock, for which the awaited transactions might wait in turn.
    #[cold]
    pub(crate) fn defer_snapshot(&self, transaction: &dyn Transaction, deferrable: Option<bool>) -> Result<()> {
        if !transaction.options().read_only {
            return Ok(());
        }
        let (store, settings) = (&self.server.store, self.settings.lock());
        let is_deferrable = deferrable.unwrap_or_else(|| settings.raw("default_transaction_deferrable") == "on");
        let read_after = if store.is_standby() { settings.typed().read_after } else { Lsn::ZERO };
        drop(settings);
        let must_be_current = is_deferrable || store.is_standby() && self.has_outdated_guards(transaction)?;
        let at_least = if must_be_current { read_after.max(store.durable_lsn()) } else { read_after };
        if at_least == Lsn::ZERO { Ok(()) } else { transaction.take_safe_snapshot(at_least) }
    }

    /// Whether a row policy, view or routine has changed since a replica's safe snapshot, which any role can hold back. A new
    /// transaction then waits as if it were DEFERRABLE.
    fn has_outdated_guards(&self, transaction: &dyn Transaction) -> Result<bool> {
        let store = &*self.server.store;
        let probe = store.begin(transaction.options(), Arc::default())?;
        let statement = probe.begin_query()?;
        if store.schema_version() <= statement.snapshot_lsn()?.0 {
            return Ok(false);
        }
        let today = self.server.catalogs.committed(self.database)?;
        Ok(!Catalog::load(&statement, store, self.database)?.has_same_guards(&today))
    }
}

/// 0A000 if none of the exporting transactions has kept what a serializable importer needs.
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
