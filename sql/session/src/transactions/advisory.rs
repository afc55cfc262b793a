//! Advisory locks of a session, and the rows of `pg_locks`.
//!
//! The engine knows in which modes a session holds a lock. How often it has been taken in each, and so must be given back,
//! is counted here.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{AdvisoryKey, LockStatus, LockTarget, TableLockMode, WaitPolicy};
use alluvium_catalog::{Catalog, Relation, class};
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::system::information::LockEntry;
use hashbrown::HashMap;

use crate::SessionContext;

/// How often each lock is held, by key and whether exclusively.
pub(crate) type AdvisoryLocks = HashMap<(AdvisoryKey, bool), u32>;

impl SessionContext {
    /// Calls `pg_advisory_…` and `pg_try_advisory_…`; `None` when the function is none of them.
    pub(crate) fn advisory(&self, function: F, args: &[Datum]) -> Result<Option<Datum>> {
        if function == F::PgAdvisoryUnlockAll {
            self.unlock_all();
            return Ok(Some(Datum::text("")));
        }
        let Some(key) = self.advisory_key(args) else { return Ok(None) };
        let (until_commit, exclusive, wait) = match function {
            F::PgAdvisoryUnlock => return Ok(Some(Datum::Bool(self.unlock(key, true)))),
            F::PgAdvisoryUnlockShared => return Ok(Some(Datum::Bool(self.unlock(key, false)))),
            F::PgAdvisoryLock => (false, true, WaitPolicy::Block),
            F::PgAdvisoryLockShared => (false, false, WaitPolicy::Block),
            F::PgAdvisoryXactLock => (true, true, WaitPolicy::Block),
            F::PgAdvisoryXactLockShared => (true, false, WaitPolicy::Block),
            F::PgTryAdvisoryLock => (false, true, WaitPolicy::Skip),
            F::PgTryAdvisoryLockShared => (false, false, WaitPolicy::Skip),
            F::PgTryAdvisoryXactLock => (true, true, WaitPolicy::Skip),
            F::PgTryAdvisoryXactLockShared => (true, false, WaitPolicy::Skip),
            _ => return Ok(None),
        };
        let taken = if until_commit {
            let transaction =
                self.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))?;
            transaction.lock_advisory(key, exclusive, wait)?
        } else {
            self.lock_for_session(key, exclusive, wait)?
        };
        Ok(Some(if wait == WaitPolicy::Skip { Datum::Bool(taken) } else { Datum::text("") }))
    }

    fn advisory_key(&self, args: &[Datum]) -> Option<AdvisoryKey> {
        let (key, pair) = match args {
            [Datum::Int8(key)] => (key.cast_unsigned(), false),
            [Datum::Int4(first), Datum::Int4(second)] => {
                (u64::from(first.cast_unsigned()) << 32 | u64::from(second.cast_unsigned()), true)
            }
            _ => return None,
        };
        Some(AdvisoryKey { database: self.database, key, pair })
    }

    fn lock_for_session(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool> {
        // Not locked while it waits: others look at it.
        let held = self.advisory.lock().contains_key(&(key, exclusive));
        if !held && !self.server.store.lock_for_session(&self.interrupt, key, exclusive, wait)? {
            return Ok(false);
        }
        *self.advisory.lock().entry((key, exclusive)).or_default() += 1;
        Ok(true)
    }

    fn unlock(&self, key: AdvisoryKey, exclusive: bool) -> bool {
        let mut locks = self.advisory.lock();
        let Some(count) = locks.get_mut(&(key, exclusive)) else {
            drop(locks);
            let mode = if exclusive { "ExclusiveLock" } else { "ShareLock" };
            let warning = SqlError::new(SqlState::WARNING, format!("you don't own a lock of type {mode}"));
            self.notify(crate::Severity::Warning, warning);
            return false;
        };
        *count -= 1;
        if *count == 0 {
            locks.remove(&(key, exclusive));
            self.server.store.unlock_for_session(&self.interrupt, key, exclusive);
        }
        true
    }

    /// Gives back every advisory lock of the session, at its end at the latest.
    pub(crate) fn unlock_all(&self) {
        for (key, exclusive) in std::mem::take(&mut *self.advisory.lock()).into_keys() {
            self.server.store.unlock_for_session(&self.interrupt, key, exclusive);
        }
    }

    /// Processes that a session waits for.
    pub(crate) fn blockers_of(&self, process: i32) -> Vec<Datum> {
        let locks = self.server.store.locks(Some(&self.interrupt));
        let waits = locks.iter().find(|lock| !lock.granted && i64::from(lock.process) == i64::from(process));
        waits.iter().flat_map(|lock| &lock.blocked_by).map(|blocker| Datum::Int4(blocker.cast_signed())).collect()
    }

    /// All locks, for `pg_locks`.
    pub(crate) fn lock_entries(&self) -> Result<Vec<LockEntry>> {
        let own = self.catalog()?;
        let mut catalogs = vec![own.clone()];
        for database in own.databases().filter(|database| database.oid != self.database) {
            catalogs.push(self.server.catalogs.committed(database.oid)?);
        }
        // The lock that stands for new tables has no OID, and no counterpart in PostgreSQL.
        let mut locks = self.server.store.locks(Some(&self.interrupt));
        locks.retain(|lock| !lock.granted || !matches!(lock.target, LockTarget::Table(key) if key as u32 == 0));
        Ok(locks.iter().map(|lock| lock_entry(lock, &catalogs)).collect())
    }
}

/// The wait event of a lock in `pg_stat_activity`.
pub(crate) fn wait_event(lock: &LockStatus) -> (String, String) {
    let event = match lock.target {
        LockTarget::Table(_) => "relation",
        LockTarget::Row(_) => "transactionid",
        LockTarget::Advisory(_) => "advisory",
    };
    ("Lock".to_owned(), event.to_owned())
}

pub(crate) fn lock_entry(lock: &LockStatus, catalogs: &[std::sync::Arc<Catalog>]) -> LockEntry {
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
                let has = |table: &&std::sync::Arc<alluvium_catalog::Table>| {
                    table.tree == tree || table.indexes.iter().any(|index| index.tree() == tree)
                };
                catalog.tables().find(has).map(|table| (catalog.database_oid(), table.oid))
            });
            let (database, relation) = table.unzip();
            LockEntry { kind: "tuple".to_owned(), database, relation, ..entry }
        }
        LockTarget::Table(key) => {
            let oid = key as u32;
            let relation = |catalog: &&std::sync::Arc<Catalog>| {
                catalog.lock_key(oid) == key
                    && catalog.relation_by_oid(oid).is_some_and(|found| !matches!(found, Relation::System(_)))
            };
            if let Some(catalog) = catalogs.iter().find(relation) {
                let (database, relation) = (Some(catalog.database_oid()), Some(oid));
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

fn mode_name(mode: TableLockMode) -> &'static str {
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
