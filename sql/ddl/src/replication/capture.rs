//! The part of DDL in the capture of changes.
//!
//! A statement that changes how a table is published holds a SHARE lock on it until it commits. Earlier writers have then committed,
//! and later ones read the new catalog. Tables that other transactions are creating or moving cannot be named, so one lock stands for
//! them all. ATTACH and DETACH PARTITION lock the partitions and their parent anyway.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{ProbedLocks, TableLockMode, WaitPolicy};
use alluvium_catalog::changes::new_tables_lock;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Catalog, Database, Oid, Publication, PublicationMember, Table};
use alluvium_executor::TableCapture;
use alluvium_syntax::ast::{AlterObject, Ddl, ObjectAction, ObjectKind, Truncate, TypeAction};

use crate::transaction::DdlTransaction;

/// The time to wait for one table's lock before all locks are released. The table's writer may be waiting for one of
/// those locks.
const PATIENCE_MS: u64 = 10;
/// The number of lock waits during the first pause of writers. The number doubles with each pause.
const FIRST_ROUNDS: u32 = 4;
/// The number of attempts to lock out writers by briefly pausing them. After that, the locks are awaited normally.
const MAX_PAUSES: u32 = 10;

/// The tables and schemas that are published in another way than before; `None` stands for all tables.
fn changed_objects(before: &Catalog, after: &Catalog) -> BTreeSet<Option<Oid>> {
    let mut objects = BTreeSet::new();
    for publication in after.publications() {
        let is_same = before
            .publication(publication.oid)
            .is_some_and(|old| Publication { owner: publication.owner, ..Publication::clone(old) } == **publication);
        if publication.all_tables && !is_same {
            objects.insert(None);
        }
        // The removal of a member may change the name, filter or columns with which another one publishes a table.
        for (with, without) in [(after, before), (before, after)] {
            let differs =
                |member: &&Arc<PublicationMember>| !is_same || without.publication_member(member.oid).is_none();
            objects
                .extend(with.publication_members_of(publication.oid).filter(differs).map(|member| Some(member.object)));
        }
    }
    objects
}

impl DdlTransaction<'_> {
    /// Locks out the writers of the tables whose publications have changed since the catalog `before`. It is called
    /// after each statement.
    pub fn lock_published_tables(&mut self, statement: &Ddl, before: &Catalog) -> Result<()> {
        match statement {
            Ddl::CreatePublication(_) | Ddl::AlterPublication(_) => {}
            Ddl::AlterObject(alter) if alter.kind == ObjectKind::Publication => {}
            // A comment may set options.
            Ddl::Comment(comment) if comment.kind == ObjectKind::Publication => {}
            _ => return Ok(()),
        }
        let objects = changed_objects(before, &self.catalog);
        self.lock_out_all(|work| work.lock_keys(&objects))
    }

    /// Locks out the writers whose changes would name a schema or an enum label that a statement has renamed. They would otherwise
    /// commit after it, and reach a subscriber that no longer has the name. `written` are the objects that it has changed.
    pub(super) fn lock_users_of_old_names(&mut self, statement: &Ddl, written: &BTreeSet<Oid>) -> Result<()> {
        match statement {
            Ddl::AlterObject(AlterObject { kind: ObjectKind::Schema, action: ObjectAction::Rename(_), .. }) => {}
            Ddl::AlterType(alter) if matches!(alter.action, TypeAction::RenameValue { .. }) => {}
            _ => return Ok(()),
        }
        self.lock_out_all(|work| {
            let catalog = &work.catalog;
            let mut keys = BTreeSet::new();
            for table in catalog.tables().filter(|table| table.is_publishable()) {
                let types = catalog.objects_in(table.live_columns().map(|(_, column)| column.data_type));
                if written.contains(&table.schema) || types.iter().any(|oid| written.contains(oid)) {
                    keys.insert(catalog.lock_key(table.oid));
                }
            }
            keys
        })
    }

    fn lock_out_all(&mut self, keys: impl Fn(&Self) -> BTreeSet<u64>) -> Result<()> {
        let mut locked = BTreeSet::new();
        // Tables may appear while the locks are awaited, but not below those that are held.
        loop {
            let missing: Vec<u64> = keys(self).difference(&locked).copied().collect();
            if missing.is_empty() {
                return Ok(());
            }
            self.lock_out_writers(&missing)?;
            locked.extend(missing);
            self.refresh()?;
        }
    }

    fn lock_keys(&self, objects: &BTreeSet<Option<Oid>>) -> BTreeSet<u64> {
        let catalog = &self.catalog;
        let mut keys = BTreeSet::new();
        if objects.iter().any(|object| object.is_none_or(|oid| catalog.schema(oid).is_some())) {
            keys.insert(new_tables_lock(self.context.database));
        }
        for table in catalog.tables().filter(|table| table.is_publishable()) {
            if [None, Some(table.schema), Some(table.oid)].iter().any(|object| objects.contains(object)) {
                let partitions = if table.is_partitioned() { catalog.descendants(table.oid) } else { Vec::new() };
                keys.extend(partitions.into_iter().chain([table]).map(|table| catalog.lock_key(table.oid)));
            }
        }
        keys
    }

    /// Takes SHARE locks by ascending keys, without holding up writers behind a long transaction or causing them a deadlock.
    fn lock_out_writers(&self, keys: &[u64]) -> Result<()> {
        let transaction = self.context.transaction;
        let mode = TableLockMode::Share;
        let mut lock_all = || -> Result<bool> {
            keys.iter().try_fold(true, |all, key| Ok(all && transaction.lock_table_within(*key, mode, PATIENCE_MS)?))
        };
        for pause in 0..MAX_PAUSES {
            keys.iter().try_for_each(|key| transaction.wait_for_lockers(*key, mode))?;
            let mut lock = || -> Result<bool> {
                let mut rounds = 0..(FIRST_ROUNDS << pause);
                rounds.try_fold(false, |is_locked, _| {
                    Ok(is_locked || transaction.keep_locks_if(ProbedLocks::Tables, &mut lock_all)?)
                })
            };
            if self.context.manager.store().pausing_writers(keys, &mut lock)? {
                return Ok(());
            }
        }
        keys.iter().try_for_each(|key| transaction.lock_table(*key, mode, WaitPolicy::Block).map(drop))
    }

    /// Synchronizes a table with publications before its descriptor is written. If the table is new in its schema, this
    /// waits for publications that are being changed, and blocks later changes.
    pub fn announce_table(&self, table: &Table) -> Result<()> {
        let known = self.catalog.table(table.oid).filter(|known| known.is_publishable());
        if !table.is_publishable() || self.is_on_replica() || known.is_some_and(|known| known.schema == table.schema) {
            return Ok(());
        }
        let transaction = self.context.transaction;
        let database = self.context.database;
        transaction.lock_table(new_tables_lock(database), TableLockMode::RowExclusive, WaitPolicy::Block)?;
        if known.is_none() || !table.is_partitioned() {
            return Ok(());
        }
        // A publication of the new schema covers the partitions, too.
        let mut locked = BTreeSet::new();
        loop {
            let catalog = self.context.manager.catalog(database, &mut self.context.changes.lock())?;
            let mut partitions = catalog.descendants(table.oid);
            partitions.retain(|partition| locked.insert(partition.oid));
            if partitions.is_empty() || !catalog.has_publications() {
                return Ok(());
            }
            partitions.iter().try_for_each(|partition| self.lock(partition.oid, TableLockMode::Share))?;
        }
    }

    /// Prepares to record rows for logical replication, for a table that is about to be created and filled.
    pub fn capture_of_new(&self, table: &Table) -> Result<Option<Arc<TableCapture>>> {
        self.announce_table(table)?;
        let catalog = self.context.manager.catalog(self.context.database, &mut self.context.changes.lock())?;
        TableCapture::of(table, &catalog, self.context.eval)
    }

    /// Captures a TRUNCATE of locked tables.
    pub fn capture_truncate(&self, tables: &[Oid], statement: &Truncate) -> Result<()> {
        let eval = self.context.eval;
        let mut captures = Vec::new();
        for table in tables.iter().filter_map(|oid| self.catalog.table(*oid)) {
            captures.extend(TableCapture::of(table, &self.catalog, eval)?);
        }
        TableCapture::truncate(&captures, statement.cascade, statement.restart_identity, &self.statement(), eval)
    }

    /// Writes a database descriptor that was read without its lock. In the meantime, a replication slot may have
    /// altered which changes the database records.
    pub fn put_unlocked_database(&mut self, database: Database) -> Result<()> {
        self.lock(database.oid, TableLockMode::ShareUpdateExclusive)?;
        self.refresh()?;
        let Some(now) = self.catalog.database(database.oid) else { return Ok(()) };
        let Database { captures_all, has_login_triggers, .. } = **now;
        self.put(Object::Database(Database { captures_all, has_login_triggers, ..database }))
    }
}
