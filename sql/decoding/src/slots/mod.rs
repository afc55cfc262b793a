//! Replication slots. They are stored outside the database, so any compute of a branch can serve them and a new branch has none.
//!
//! A compute's own claims are in its memory, and every change of the stored table first brings that up to date with them. So a
//! write that failed, or whose outcome is unknown, is mended by the next one. The claims of another compute end when a later primary
//! exists, or when its heartbeats stop.

mod consumption;
mod held;
mod maintenance;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ChangeFeed, Interrupt};
use alluvium_storage::Lsn;
use bytes::Bytes;
use parking_lot::Mutex;

pub use self::consumption::Consumption;
pub use self::held::HeldSlot;
pub use self::maintenance::{Databases, SlotStatus, Totals};
use self::table::SlotTable;
pub use self::table::{Holder, Loss, Slot, Timeline};

/// The maximum number of attempts to update the slot table when updates conflict.
const MAX_ATTEMPTS: usize = 256;

/// The services of the cluster that slots need. Calls block, for a few seconds at most.
pub trait SlotStore: Send + Sync {
    /// Reads the branch's encoded replication slots and their version. The read is linearizable.
    fn load(&self) -> Result<Option<(u64, Bytes)>>;
    /// Replaces the encoded replication slots if they still have `version` (compare-and-swap). Unless it returns true,
    /// the outcome is unknown.
    fn swap(&self, version: Option<u64>, value: Bytes) -> Result<bool>;
    /// The epoch of the branch's newest primary.
    fn epoch(&self) -> Result<u64>;
    /// Sends a compute's heartbeat, and returns the computes that have sent one recently.
    fn heartbeat(&self, compute: u64) -> Result<Vec<u64>>;
    /// The number by which clients recognize the cluster.
    fn system_identifier(&self) -> Result<i64>;
}

/// The settings of one compute's [`Slots`].
#[derive(Clone, Copy, Debug)]
pub struct SlotConfig {
    /// A number that uniquely identifies this compute. It is different after a restart.
    pub compute: u64,
    pub is_primary: bool,
    pub timeline: Timeline,
    /// `max_replication_slots`
    pub max_slots: usize,
    /// `max_slot_wal_keep_size`
    pub max_retained_bytes: u64,
}

/// The slots of a branch, as one compute uses them.
pub struct Slots {
    store: Box<dyn SlotStore>,
    feed: Arc<dyn ChangeFeed>,
    config: SlotConfig,
    local: Mutex<Local>,
}

#[derive(Default)]
struct Local {
    /// The claim of each [`HeldSlot`], by slot name.
    claims: BTreeMap<String, Claim>,
    /// The [`Slot::id`] and the range of each [`Consumption`], by its ticket.
    consumed: BTreeMap<u64, (u64, Range<Lsn>)>,
    last_ticket: u64,
    /// For each other compute node that holds slots, the number of consecutive maintenance passes without its
    /// heartbeat.
    absences: BTreeMap<u64, u32>,
    /// The output counters of each slot, by [`Slot::id`].
    totals: BTreeMap<u64, Totals>,
}

struct Claim {
    holder: Holder,
    session: Arc<Interrupt>,
    /// Whether the stored slot table is known to have recorded the holder.
    is_stored: bool,
    /// The consumer's position, which the next write stores.
    confirmed: Lsn,
}

impl Slots {
    /// The slots in a store. [`Slots::maintain`] must be called once a second.
    pub fn new(store: Box<dyn SlotStore>, feed: Arc<dyn ChangeFeed>, config: SlotConfig) -> Arc<Self> {
        Arc::new(Self { store, feed, config, local: Mutex::default() })
    }

    /// The settings.
    pub fn config(&self) -> &SlotConfig {
        &self.config
    }

    /// Returns the number by which clients recognize the cluster.
    pub fn system_identifier(&self) -> Result<i64> {
        self.store.system_identifier()
    }

    /// Whether a slot needs the changes of all tables of a database.
    pub fn needs_all_tables(&self, database: u32) -> Result<bool> {
        let needs = |slot: &Slot| slot.database == database && slot.lost.is_none() && slot.plugin.needs_all_tables();
        // The stored table decides: a slot whose holder only seems to be gone may still be completed.
        let mut table = self.load()?.1;
        table.join(self.config.timeline);
        Ok(table.slots.values().any(needs))
    }

    fn load(&self) -> Result<(Option<u64>, SlotTable)> {
        Ok(match self.store.load()? {
            Some((version, bytes)) => (Some(version), SlotTable::decode(&bytes)?),
            None => (None, SlotTable { timeline: self.config.timeline, ..SlotTable::default() }),
        })
    }

    /// Updates the slot table with this compute node's knowledge of which sessions hold slots and which positions they
    /// have confirmed.
    fn reconcile(&self, mut table: SlotTable) -> Result<SlotTable> {
        table.join(self.config.timeline);
        let is_other_primary = |holder: Holder| holder.compute != self.config.compute && holder.epoch.is_some();
        if table.slots.values().filter_map(|slot| slot.holder).any(is_other_primary) {
            let epoch = self.store.epoch()?;
            table.release_where(|_, holder| holder.epoch.is_some_and(|own| own < epoch));
        }
        let local = self.local.lock();
        table.release_where(|name, holder| {
            holder.compute == self.config.compute && local.claims.get(name).is_none_or(|claim| claim.holder != *holder)
        });
        for (name, claim) in &local.claims {
            if let Some(slot) = table.slots.get_mut(name).filter(|slot| slot.holder == Some(claim.holder)) {
                slot.confirmed = slot.confirmed.max(claim.confirmed.0);
            }
        }
        Ok(table)
    }

    /// Returns the table as this compute's sessions see it. It has the positions that are not stored yet, so it must not be stored.
    fn read(&self) -> Result<SlotTable> {
        // They are taken first, because a position leaves the list only after it has been stored.
        let consumed = Vec::from_iter(self.local.lock().consumed.values().cloned());
        let mut table = self.reconcile(self.load()?.1)?;
        for (slot, range) in &consumed {
            table.advance(*slot, range);
        }
        Ok(table)
    }

    /// Applies `change` to the stored table of replication slots, and skips the write if nothing changed. `change` may
    /// be retried, even on its own result.
    fn update<T>(&self, mut change: impl FnMut(&mut SlotTable) -> Result<T>) -> Result<T> {
        for _ in 0..MAX_ATTEMPTS {
            let (version, stored) = self.load()?;
            let mut table = self.reconcile(stored.clone())?;
            let result = change(&mut table)?;
            if table == stored || self.store.swap(version, table.encode())? {
                return Ok(result);
            }
        }
        Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "too many concurrent changes of replication slots"))
    }
}
