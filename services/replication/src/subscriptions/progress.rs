//! The stored progress of a subscription. Its rows are in the counters tree, so they commit with the applied rows and leave the
//! catalog's version alone. A writer holds the lock of the subscription.
//!
//! ```text
//! "progress" subscription:u32 0:u32       system identifier, origin, last commit
//! "progress" subscription:u32 table:u32   empty until the table is copied; then snapshot, rows, bytes
//! "routed" subscription:u32 table:u32     empty
//! ```
//!
//! Each value is a `u64`, and all numbers are big-endian.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, Statement, StatementMode, TransactionOptions};
use alluvium_catalog::{Oid, POSTGRES_DATABASE_OID};
use alluvium_session::{Runner, Server};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::routing::Routing;

/// The value that replaces a table's OID in the key of the origin's row. No table has this OID.
const ORIGIN: Oid = 0;

/// The position of a subscription in the log of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginProgress {
    /// The source's system identifier.
    pub system: u64,
    /// The applied position. Every commit below this LSN has been applied, and no other commit has.
    pub lsn: Lsn,
    /// The LSN of the last applied commit, or zero before the first.
    pub last_commit: Lsn,
}

/// The initial copy of a table. All zero for a table that was not to be copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copied {
    /// The source LSN of the copy's snapshot. The copy includes exactly the commits below this LSN.
    pub snapshot: Lsn,
    pub rows: u64,
    pub bytes: u64,
}

/// The complete stored progress of one subscription.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The position in the source's log, or `None` until the slot has been seen.
    pub origin: Option<OriginProgress>,
    /// The subscribed tables and their initial copies. A dropped table stays here until the next refresh.
    pub tables: BTreeMap<Oid, Option<Copied>>,
}

/// Access to the progress rows of one subscription within a statement.
pub(crate) struct ProgressRows<'a> {
    statement: &'a Statement,
    tree: TreeId,
    subscription: Oid,
}

fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "the progress of a subscription is damaged")
}

impl ProgressRows<'_> {
    pub fn read(&self) -> Result<Progress> {
        let prefix = self.key(&[]);
        let mut progress = Progress::default();
        let mut cursor = self.statement.scan(self.tree, KeyRange::prefix(prefix.clone()), Direction::Forward)?;
        while cursor.advance()? {
            let table = Oid::from_be_bytes(cursor.key()[prefix.len()..].try_into().map_err(|_| damaged())?);
            let numbers = match cursor.value().as_chunks::<8>() {
                ([], []) if table != ORIGIN => None,
                (&[a, b, c], []) => Some([a, b, c].map(u64::from_be_bytes)),
                _ => return Err(damaged()),
            };
            if table == ORIGIN {
                progress.origin =
                    numbers.map(|[system, lsn, last]| OriginProgress { system, lsn: Lsn(lsn), last_commit: Lsn(last) });
            } else {
                progress
                    .tables
                    .insert(table, numbers.map(|[lsn, rows, bytes]| Copied { snapshot: Lsn(lsn), rows, bytes }));
            }
        }
        Ok(progress)
    }

    /// The tables that are written through their root.
    pub fn read_routing(&self) -> Result<Routing> {
        let prefix = self.routed_key(&[]);
        let mut routing = Routing::default();
        let mut cursor = self.statement.scan(self.tree, KeyRange::prefix(prefix.clone()), Direction::Forward)?;
        while cursor.advance()? {
            routing.0.insert(Oid::from_be_bytes(cursor.key()[prefix.len()..].try_into().map_err(|_| damaged())?));
        }
        Ok(routing)
    }

    pub fn put_routed(&self, root: Oid) -> Result<()> {
        self.statement.put(self.tree, &self.routed_key(&root.to_be_bytes()), Bytes::new())
    }

    pub fn delete_routed(&self, root: Oid) -> Result<()> {
        self.statement.delete(self.tree, &self.routed_key(&root.to_be_bytes()))
    }

    pub fn put_origin(&self, origin: OriginProgress) -> Result<()> {
        self.put(ORIGIN, &[origin.system, origin.lsn.0, origin.last_commit.0])
    }

    pub fn put_table(&self, table: Oid, copied: Option<Copied>) -> Result<()> {
        match copied {
            Some(copied) => self.put(table, &[copied.snapshot.0, copied.rows, copied.bytes]),
            None => self.put(table, &[]),
        }
    }

    pub fn delete_table(&self, table: Oid) -> Result<()> {
        self.statement.delete(self.tree, &self.key(&table.to_be_bytes()))
    }

    pub fn delete_all(&self) -> Result<()> {
        self.read_routing()?.0.into_iter().try_for_each(|root| self.delete_routed(root))?;
        self.read()?.tables.into_keys().chain([ORIGIN]).try_for_each(|table| self.delete_table(table))
    }

    fn put(&self, table: Oid, numbers: &[u64]) -> Result<()> {
        let value = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
        self.statement.put(self.tree, &self.key(&table.to_be_bytes()), value)
    }

    fn routed_key(&self, suffix: &[u8]) -> Bytes {
        [&b"routed"[..], &self.subscription.to_be_bytes()[..], suffix].concat().into()
    }

    fn key(&self, suffix: &[u8]) -> Bytes {
        [&b"progress"[..], &self.subscription.to_be_bytes()[..], suffix].concat().into()
    }
}

/// Runs a statement over the newest progress of a subscription.
pub(crate) fn with_progress<T>(
    runner: &Runner,
    subscription: Oid,
    work: impl FnOnce(&ProgressRows<'_>) -> Result<T>,
) -> Result<T> {
    let tree = runner.context.catalog()?.counters();
    let statement = runner.transaction.begin_statement_at_newest()?;
    let result = work(&ProgressRows { statement: &statement, tree, subscription })?;
    statement.finish();
    Ok(result)
}

/// The committed progress of a subscription, at a snapshot of its own.
pub(crate) fn progress_of(server: &Server, subscription: Oid, mode: StatementMode) -> Result<Progress> {
    let tree = server.catalogs.committed(POSTGRES_DATABASE_OID)?.counters();
    let transaction = server.store.begin(TransactionOptions::default(), Arc::default())?;
    let statement = transaction.begin(mode)?;
    ProgressRows { statement: &statement, tree, subscription }.read()
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;
    use alluvium_session::testing;

    use super::*;

    #[test]
    fn rows_are_read_back_and_damage_is_refused() -> Result<()> {
        let temporary = tempfile::tempdir().expect("a directory");
        let mut session = testing::connect(&testing::server(empty_store(), temporary.path()));
        let runner = session.runner()?;
        let read = |subscription| with_progress(runner, subscription, |rows| rows.read());
        let origin = OriginProgress { system: u64::MAX, lsn: Lsn(2), last_commit: Lsn(1) };
        let tables = BTreeMap::from([(5, None), (6, Some(Copied { snapshot: Lsn(3), rows: 4, bytes: 5 }))]);
        with_progress(runner, 7, |rows| rows.put_origin(origin))?;
        with_progress(runner, 7, |rows| tables.iter().try_for_each(|(table, copied)| rows.put_table(*table, *copied)))?;
        with_progress(runner, 8, |rows| rows.put(ORIGIN, &[1]))?;
        assert_eq!(read(7)?, Progress { origin: Some(origin), tables });
        assert_eq!(read(8).unwrap_err().state(), SqlState::DATA_CORRUPTED);
        with_progress(runner, 7, |rows| rows.delete_all())?;
        assert_eq!(read(7)?, Progress::default());
        Ok(())
    }
}
