//! The locks of the store as `pg_locks` and `pg_stat_activity` show them.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::store::{AdvisoryKey, LockStatus, LockTarget, TableLockMode};
use alluvium_catalog::{Catalog, Relation, class};
use alluvium_storage::Lsn;
use alluvium_types::functions::system::information::LockEntry;

use crate::activity::Activity;

/// The wait event of a lock in `pg_stat_activity`.
pub fn wait_event(lock: &LockStatus) -> (String, String) {
    let event = match lock.target {
        LockTarget::Table(_) => "relation",
        LockTarget::Row(_) => "transactionid",
        LockTarget::Advisory(_) => "advisory",
    };
    ("Lock".to_owned(), event.to_owned())
}

/// All rows of `pg_locks`. As in PostgreSQL, each transaction holds a lock on its IDs until its commit is `visible`. The store has no
/// such locks, so they are derived from the sessions.
pub fn all_entries(
    locks: &[LockStatus],
    catalogs: &[Arc<Catalog>],
    activity: &Activity,
    visible: Lsn,
) -> Vec<LockEntry> {
    let mut entries = Vec::new();
    let mut newest = BTreeMap::new();
    for session in activity.shown_sessions(visible) {
        for open in session.now.lock().open_transactions(visible) {
            let entry = |kind: &str, transaction| LockEntry {
                kind: kind.to_owned(),
                transaction,
                ordinal: open.ordinal,
                pid: session.process.cast_signed(),
                mode: mode_name(TableLockMode::Exclusive).to_owned(),
                granted: true,
                ..LockEntry::default()
            };
            entries.push(entry("virtualxid", None));
            entries.extend(open.number.map(|number| entry("transactionid", Some(number as u32))));
            newest.insert(session.process, open);
        }
    }
    for lock in locks {
        let mut entry = lock_entry(lock, catalogs);
        entry.ordinal = newest.get(&lock.process).map_or(0, |open| open.ordinal);
        // PostgreSQL shows the wait for a row as a request for the ID of its holder.
        if matches!(lock.target, LockTarget::Row(_))
            && !lock.granted
            && let Some(holder) = lock.blocked_by.iter().find_map(|process| newest.get(process)?.number)
        {
            let mode = mode_name(TableLockMode::Share).to_owned();
            let transaction = Some(holder as u32);
            entry = LockEntry {
                kind: "transactionid".to_owned(),
                database: None,
                relation: None,
                mode,
                transaction,
                ..entry
            };
        }
        entries.push(entry);
    }
    entries
}

/// The row of `pg_locks` for a lock. Its object is looked up in `catalogs`, which must not be empty.
pub fn lock_entry(lock: &LockStatus, catalogs: &[Arc<Catalog>]) -> LockEntry {
    let entry = LockEntry {
        pid: lock.process.cast_signed(),
        mode: mode_name(lock.mode).to_owned(),
        granted: lock.granted,
        ..LockEntry::default()
    };
    match lock.target {
        LockTarget::Advisory(AdvisoryKey { database, key, pair }) => LockEntry {
            kind: "advisory".to_owned(),
            database: Some(database),
            object: Some(((key >> 32) as u32, key as u32, if pair { 2 } else { 1 })),
            ..entry
        },
        LockTarget::Row(tree) => {
            let table = catalogs.iter().find_map(|catalog| {
                let has = |table: &&Arc<alluvium_catalog::Table>| {
                    table.tree == tree || table.indexes.iter().any(|index| index.tree() == tree)
                };
                catalog.tables().find(has).map(|table| (catalog.database_oid(), table.oid))
            });
            let (database, relation) = table.unzip();
            LockEntry { kind: "tuple".to_owned(), database, relation, ..entry }
        }
        LockTarget::Table(key) => {
            let oid = key as u32;
            let relation = |catalog: &&Arc<Catalog>| {
                catalog.lock_key(oid) == key
                    && catalog.relation_by_oid(oid).is_some_and(|found| !matches!(found, Relation::System(_)))
            };
            if let Some(catalog) = catalogs.iter().find(relation) {
                let database = Some(catalog.database_oid());
                let relation = Some(oid);
                return LockEntry { kind: "relation".to_owned(), database, relation, ..entry };
            }
            let catalog = &catalogs[0];
            let schema = catalogs.iter().find(|catalog| catalog.lock_key(oid) == key && catalog.schema(oid).is_some());
            let (database, of) = match schema {
                Some(catalog) => (catalog.database_oid(), class::SCHEMA),
                None if catalog.database(oid).is_some() => (0, class::DATABASE),
                None if catalog.role(oid).is_some() => (0, class::ROLE),
                // Made by a transaction that has not committed.
                None => return LockEntry { kind: "relation".to_owned(), relation: Some(oid), ..entry },
            };
            LockEntry { kind: "object".to_owned(), database: Some(database), object: Some((of, oid, 0)), ..entry }
        }
    }
}

/// The name of a mode in `pg_locks`.
pub fn mode_name(mode: TableLockMode) -> &'static str {
    match mode {
        TableLockMode::AccessShare => "AccessShareLock",
        TableLockMode::RowShare => "RowShareLock",
        TableLockMode::RowExclusive => "RowExclusiveLock",
        TableLockMode::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
        TableLockMode::Share => "ShareLock",
        TableLockMode::ShareRowExclusive => "ShareRowExclusiveLock",
        TableLockMode::Exclusive => "ExclusiveLock",
        TableLockMode::AccessExclusive => "AccessExclusiveLock",
    }
}
