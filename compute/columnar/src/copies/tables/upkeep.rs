//! Background work on the copies that are in use: patching, compaction and storing.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;
use tokio::time::Instant;

use super::{Busy, TableSource, Tables};
use crate::copies::cache::DISK_IS_SHORT;
use crate::copies::changed::Version;
use crate::copies::segment::VisibleTable;

/// How often copies are brought up to date while no query asks for them.
const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// The interval at which a replica patches its copies. With a longer interval, each query would first have to convert
/// the rows loaded meanwhile.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// The longest update interval, in background passes, at which a replica still applies changes to a columnar copy. The
/// interval grows while the copy is unused, and reaches this value about 15 passes after a query.
const FOLLOWED_PAUSE_ROUNDS: u32 = 8;
/// The longest pause between updates of a copy, in rounds. A copy that no query reads is updated less and less often,
/// and not at all after a pause of this length.
const LONGEST_PAUSE_ROUNDS: u32 = 128;
/// The ratio of rest time to working time for the thread that brings copies up to date.
const REST: u32 = 10;
/// The maximum number of background passes skipped after expensive work. Storing one large table must not stop the
/// updates of columnar copies for minutes.
const LONGEST_REST_ROUNDS: u64 = 30;

/// The times at which the background work is due.
pub(crate) struct Schedule {
    upkeep: Instant,
    follow: Instant,
}

impl Schedule {
    pub(crate) fn new() -> Schedule {
        let first = Instant::now() + UPKEEP_EVERY;
        Schedule { upkeep: first, follow: first }
    }

    pub(crate) fn next(&self) -> Instant {
        self.upkeep.min(self.follow)
    }

    /// Does the work that is due. Blocks.
    pub(crate) fn run(mut self, tables: &Tables) -> Schedule {
        if self.upkeep <= Instant::now() {
            tables.upkeep();
            self.upkeep = Instant::now() + UPKEEP_EVERY;
        }
        if self.follow <= Instant::now() {
            let pause = tables.follow();
            self.follow = Instant::now() + pause;
        }
        self
    }
}

impl Tables {
    /// Brings the recently used copies up to date. Otherwise the keys of changed rows would fill the memory that is
    /// reserved for them, and the next query would have to look all of them up.
    fn upkeep(&self) {
        if self.cache.take_loss() {
            tracing::warn!("columnar data on local disk is unreadable; rebuilding all columnar copies");
            self.known.lock().tables.values_mut().for_each(|known| (known.newest, known.older) = (None, None));
        }
        let Some(due) = self.due() else { return };
        let began = Instant::now();
        for source in due {
            let tree = source.table.tree;
            if !self.begin_work(tree) {
                continue;
            }
            let _busy = Busy(self, tree);
            // Where it cannot be found out what has changed, the whole table is read. A disk that is short has no room for that.
            let renewed = match self.renew(&source) {
                Err(error) if error.state() != DISK_IS_SHORT => self.read(&source, &[], Arc::default()).map(drop),
                outcome => outcome,
            };
            if let Err(error) = renewed {
                tracing::debug!(table = source.table.name, %error, "cannot bring a table's columnar copy up to date");
            } else if let Err(error) = self.store(&source) {
                tracing::warn!(
                    table = source.table.name, %error,
                    "cannot save a table's columnar copy to the object store"
                );
            }
            if let Some(known) = self.known.lock().tables.get_mut(&tree) {
                known.older.take_if(|_| known.pause_rounds > 1);
                (known.waited_rounds, known.pause_rounds) = (0, (2 * known.pause_rounds).max(1));
            }
        }
        self.known.lock().rest_rounds = (began.elapsed() * REST).as_secs().min(LONGEST_REST_ROUNDS) as u32;
    }

    /// On a replica, applies new row changes to the recently queried columnar copies. Returns the delay until the next
    /// call.
    fn follow(&self) -> Duration {
        let followed: Vec<(TableSource, Version)> = {
            let known = self.known.lock();
            let tables = known.tables.values().filter(|known| known.pause_rounds <= FOLLOWED_PAUSE_ROUNDS);
            tables.filter_map(|known| known.source.clone().zip(known.newest.clone())).collect()
        };
        let mut pause = None;
        for (source, before) in followed {
            let table = &source.table;
            let began = Instant::now();
            let is_replica = source.store.upgrade().is_some_and(|store| store.changed_keys().is_none());
            if !is_replica || !before.copy.layout.has(table, &[]) {
                continue;
            }
            let moved = source
                .at_newest(Arc::default(), |statement, store| before.moved(VisibleTable { statement, table }, store));
            // A failure is dealt with by the next upkeep.
            let Ok(moved) = moved else { continue };
            self.keep(table.tree, &before, &moved);
            // The comparison of leaves saves a query nothing, unlike the conversion of rows.
            let rows = moved.copy.changed_rows().saturating_sub(before.copy.changed_rows());
            let is_loaded = moved.leaves.is_some_and(|leaves| rows > leaves.len() / 8);
            *pause.get_or_insert(Duration::ZERO) += began.elapsed() * if is_loaded { 1 } else { REST };
        }
        pause.map_or(UPKEEP_EVERY, |pause| pause.max(FOLLOW_EVERY))
    }

    /// Returns the tables whose columnar copies are due for an update, or `None` if this background pass is skipped.
    fn due(&self) -> Option<Vec<TableSource>> {
        let mut known = self.known.lock();
        if known.rest_rounds > 0 {
            known.rest_rounds -= 1;
            return None;
        }
        let tables = known.tables.values_mut().filter(|known| known.newest.is_some() && !known.is_busy);
        let due = tables.filter_map(|known| {
            known.waited_rounds = known.waited_rounds.saturating_add(1);
            let is_due = known.pause_rounds <= LONGEST_PAUSE_ROUNDS && known.waited_rounds >= known.pause_rounds;
            known.source.clone().filter(|_| is_due)
        });
        Some(due.collect())
    }

    /// Brings a table's copy to the newest snapshot, and compacts it.
    fn renew(&self, source: &TableSource) -> Result<()> {
        let table = &source.table;
        let Some(before) = self.newest(table.tree).filter(|newest| newest.copy.layout.has(table, &[])) else {
            return Ok(());
        };
        let moved = source
            .at_newest(Arc::default(), |statement, store| before.moved(VisibleTable { statement, table }, store))?;
        self.keep(table.tree, &before, &moved);
        if moved.copy.changed_rows() > 0 {
            self.install(source, Version { copy: Arc::new(moved.copy.compacted()?), ..moved }, Some(&before));
        }
        // Queries that begin now start from the new version, those that have just begun from the one before.
        if let Some(changed_keys) = source.store.upgrade().as_ref().and_then(|store| store.changed_keys()) {
            changed_keys.forget(table.tree, before.at);
        }
        Ok(())
    }
}
