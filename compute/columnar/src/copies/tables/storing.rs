//! Saving columnar copies to the object store, and loading them on first use.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::handoff::Delegation;
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::wait_interrupt;
use alluvium_objects::ObjectStore;
use alluvium_storage::TreeId;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{TableSource, Tables};
use crate::columns::id::ColumnId;
use crate::copies::cache::DISK_IS_SHORT;
use crate::copies::changed::{Version, listed_leaves, ranges_of};
use crate::copies::layout::Layout;
use crate::copies::segment::VisibleTable;
use crate::copies::stored::{Loaded, STORE_EVERY_BYTES, StoredAs, StoredCopies, StoredError};
use crate::execution::pool::{INTERRUPT_POLL, Pool};

/// The timeout for reading the manifest of stored copies.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// The minimum interval between reads of the manifest of stored copies.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// The number of changed rows up to which a copy is stored, whatever the memory. Each stored state lists their keys.
const MIN_STORED_CHANGES: usize = 1 << 20;
/// The memory that one of those keys takes while it is saved or loaded.
const CHANGE_BYTES: usize = 128;
/// The size up to which a query waits for a stored copy. It is lower in tests, which would otherwise need large tables.
const QUICK_LOAD_BYTES: usize = if cfg!(test) { 100 << 10 } else { 256 << 20 };

/// The object store, and how it is reached from threads of queries.
pub(crate) struct Storing {
    copies: StoredCopies,
    pool: Pool,
    asked: Mutex<Option<Instant>>,
    /// Held while a copy is loaded: a second query finds it in memory afterwards.
    loading: Mutex<()>,
    /// The same for large copies, so that they do not hold up small ones.
    loading_large: Mutex<()>,
}

impl Storing {
    pub(crate) fn new(objects: ObjectStore, prefix: String, limit_bytes: usize, pool: Pool) -> Storing {
        let copies = StoredCopies::new(objects, prefix, limit_bytes);
        Storing { copies, pool, asked: Mutex::default(), loading: Mutex::default(), loading_large: Mutex::default() }
    }

    fn is_large(&self, tree: TreeId) -> bool {
        self.copies.summary(tree).is_some_and(|(_, bytes)| bytes > QUICK_LOAD_BYTES)
    }

    /// Returns whether the object store has a columnar copy of the table with these columns.
    fn has(&self, tree: TreeId, columns: &[ColumnId]) -> bool {
        if self.copies.has(tree, columns) {
            return true;
        }
        let is_due = {
            let mut asked = self.asked.lock();
            let is_due = asked.is_none_or(|asked| asked.elapsed() > ASK_EVERY);
            if is_due {
                *asked = Some(Instant::now());
            }
            is_due
        };
        if is_due {
            let refresh = async { timeout(ANSWERS_WITHIN, self.copies.refresh()).await };
            match self.pool.wait(&wait_interrupt().unwrap_or_default(), refresh) {
                // The statement fails at its next poll, and the next one asks again.
                Err(_) => *self.asked.lock() = None,
                Ok(Ok(Ok(()))) => {}
                Ok(Ok(Err(error))) => {
                    tracing::warn!(%error, "cannot list the columnar table copies in the object store")
                }
                Ok(Err(_)) => tracing::warn!("timed out listing the columnar table copies in the object store"),
            }
        }
        self.copies.has(tree, columns)
    }
}

impl Tables {
    /// Whether a copy with these columns could be loaded, and is so small that a query should wait for that.
    pub(super) fn is_quick_to_load(&self, tree: TreeId, columns: &[ColumnId]) -> bool {
        self.storing.as_ref().is_some_and(|storing| storing.has(tree, columns) && !storing.is_large(tree))
    }

    /// Loads the copy of a table, if one with these columns is stored.
    pub(super) fn load(
        &self,
        source: &TableSource,
        columns: &[ColumnId],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Option<Version>> {
        let tree = source.table.tree;
        let Some(storing) = self.storing.as_ref().filter(|storing| storing.has(tree, columns)) else { return Ok(None) };
        let _urgent = alluvium_base::supervision::urgent();
        let lock = if storing.is_large(tree) { &storing.loading_large } else { &storing.loading };
        let _loading = loop {
            if let Some(loading) = lock.try_lock_for(INTERRUPT_POLL) {
                break loading;
            }
            interrupt.check()?;
        };
        if let Some(found) = self.look(source, columns, false)? {
            return Ok(Some(found));
        }
        match self.load_now(storing, source, interrupt) {
            Err(error) if interrupt.check().is_ok() => {
                tracing::info!(
                    table = source.table.name, %error,
                    "cannot load a table's columnar copy from the object store"
                );
                // A schema change or a shortage of disk space says nothing about the stored copy.
                if ![SqlState::LOCK_NOT_AVAILABLE, DISK_IS_SHORT].contains(&error.state()) {
                    storing.copies.give_up(tree);
                }
                Ok(None)
            }
            // The stored copy may have been replaced by one with other columns.
            outcome => Ok(outcome?.filter(|version| version.copy.layout.has(&source.table, columns))),
        }
    }

    fn load_now(&self, storing: &Storing, source: &TableSource, interrupt: &Arc<Interrupt>) -> Result<Option<Version>> {
        let table = &source.table;
        let began = Instant::now();
        let store = source.store.upgrade().ok_or(StoredError::Stopped)?;
        if let Some((at, _)) = storing.copies.summary(table.tree) {
            // The log since the stored state may be gone, now or by the end of a long download.
            store.block_until_durable(at)?;
            store.learn_changes(at)?;
        }
        let layout = |columns| Layout::new(table, columns, &self.cache);
        let delegation = Delegation::apart_from(interrupt);
        let loading = storing.copies.load(table.tree, layout, &storing.pool, delegation.supervisor());
        let loaded = storing.pool.wait(interrupt, loading)?;
        let Some(loaded) = loaded? else { return Ok(None) };
        let Loaded { copy, at, leaves, changed, stored, read_bytes } = loaded;
        // A replica that is behind the stored state cannot tell which of its rows are from the future.
        store.block_until_durable(at)?;
        store.learn_changes(at)?;
        // After a schema change of any table during the download, only the definition from a later query is known to be current.
        let latest = self.known.lock().tables.get(&table.tree).and_then(|known| known.source.clone());
        let source = latest.as_ref().filter(|latest| copy.layout.has(&latest.table, &[])).unwrap_or(source);
        let table = &source.table;
        let found = source.at_newest(interrupt.clone(), |statement, store| {
            // A row that has not changed since is the same as at that time; `moved` reads the others again.
            let copy = Arc::new(copy).patched(VisibleTable { statement, table }, &ranges_of(changed))?;
            let leaves = (!leaves.is_empty()).then(|| Arc::new(leaves));
            Version { copy, at, leaves }.moved(VisibleTable { statement, table }, store)
        })?;
        tracing::info!(
            table = table.name,
            bytes = read_bytes,
            segments = found.copy.segments.len(),
            changed_rows = found.copy.changed_rows(),
            ms = began.elapsed().as_millis() as u64,
            "loaded a table's columnar copy from the object store"
        );
        self.install(source, found.clone(), None);
        if let Some(known) = self.known.lock().tables.get_mut(&table.tree) {
            known.stored = Some(stored);
            known.loaded_bytes = read_bytes;
        }
        Ok(Some(found))
    }

    /// Stores a table's copy if the stored version is outdated. The background upkeep calls this.
    pub(super) fn store(&self, source: &TableSource) -> Result<()> {
        let (Some(storing), Some(store)) = (&self.storing, source.store.upgrade()) else { return Ok(()) };
        let tree = source.table.tree;
        let durable = store.durable_lsn();
        let known =
            self.known.lock().tables.get(&tree).and_then(|known| Some((known.newest.clone()?, known.stored.clone())));
        let Some((newest, before)) = known.filter(|(newest, _)| newest.copy.layout.has(&source.table, &[])) else {
            return Ok(());
        };
        let is_new = |stored: &StoredAs| {
            stored.columns == newest.copy.layout.columns && durable.0 < stored.at.0 + STORE_EVERY_BYTES
        };
        let most_changes = MIN_STORED_CHANGES.max(self.cache.limit_bytes() / CHANGE_BYTES);
        if before.as_ref().is_some_and(is_new) || newest.copy.changed_rows() > most_changes {
            return Ok(());
        }
        let (version, leaves) = source.at_newest(Arc::default(), |statement, store| {
            let visible = VisibleTable { statement, table: &source.table };
            Ok((newest.moved(visible, store)?, listed_leaves(visible)?.unwrap_or_default()))
        })?;
        // What a lost end of the log could take back is not stored.
        store.block_until_durable(version.at)?;
        let saving = storing.copies.save(tree, &version.copy, version.at, &leaves, before.as_ref());
        let stored = storing.pool.wait(&wait_interrupt().unwrap_or_default(), saving)?;
        let (stored, rebuilt) = stored?;
        if let Some(rebuilt) = rebuilt {
            self.install(source, Version { copy: Arc::new(rebuilt), ..version }, Some(&newest));
        }
        if let Some(known) = self.known.lock().tables.get_mut(&tree) {
            known.stored = Some(stored);
        }
        Ok(())
    }
}
