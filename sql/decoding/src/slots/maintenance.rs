//! The periodic work on slots, and their status.

use alluvium_base::error::Result;
use alluvium_base::store::InterruptReason;
use alluvium_storage::Lsn;

use super::{Holder, Loss, Slot, SlotTable, Slots};

/// The number of maintenance rounds without a compute's heartbeat after which its slots are released. A new log leader
/// has no heartbeats at first.
pub(super) const ABSENT_ROUNDS: u32 = 6;
/// The maximum distance by which `restart_lsn` trails the confirmed position. Monitoring tools treat its distance from
/// the end of the log as the lag.
pub(super) const MAX_RESTART_LAG_BYTES: u64 = 16 << 20;

/// The databases that a compute knows.
#[derive(Clone, Debug)]
pub struct Databases {
    /// An LSN that the compute had reached before it listed the databases. A slot that began later may belong to a
    /// newer database.
    pub as_of: Lsn,
    pub oids: Vec<u32>,
}

/// The output counters of a slot on one compute, since the compute started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub transactions: u64,
    pub bytes: u64,
}

/// A slot, for views and metrics.
#[derive(Clone, Debug)]
pub struct SlotStatus {
    pub name: String,
    pub slot: Slot,
    /// A position before the confirmed position, after which the feed is complete. A client assumes a gap if its own
    /// position is at or below this one.
    pub restart_lsn: Lsn,
    /// The size of the change feed that the slot retains, or 0 if the slot is lost.
    pub retained_bytes: u64,
    /// The number of additional bytes that the slot can retain before it is lost.
    pub safe_bytes: u64,
    pub totals: Totals,
}

impl SlotTable {
    fn keep_databases(&mut self, databases: &Databases) {
        self.slots.retain(|_, slot| slot.created > databases.as_of.0 || databases.oids.contains(&slot.database));
    }
}

impl Slots {
    /// All slots, by name.
    pub fn statuses(&self, databases: &Databases) -> Result<Vec<SlotStatus>> {
        let mut table = self.read()?;
        table.keep_databases(databases);
        let mut statuses = Vec::new();
        for (name, mut slot) in table.slots {
            let retained_bytes = if slot.lost.is_some() { 0 } else { self.feed.bytes_after(Lsn(slot.confirmed))? };
            let safe_bytes = self.config.max_retained_bytes.saturating_sub(retained_bytes);
            let oldest = self.feed.floor()?.0.max(slot.created).min(slot.confirmed).saturating_sub(1);
            let restart_lsn = Lsn(oldest.max(slot.confirmed.saturating_sub(MAX_RESTART_LAG_BYTES)));
            let local = self.local.lock();
            slot.holder = slot.holder.or(local.claims.get(&name).map(|claim| claim.holder));
            let totals = local.totals.get(&slot.id).copied().unwrap_or_default();
            statuses.push(SlotStatus { name, slot, restart_lsn, retained_bytes, safe_bytes, totals });
        }
        Ok(statuses)
    }

    /// Drops the replication slots of dropped databases immediately, without waiting for periodic maintenance.
    pub fn keep_databases(&self, databases: &Databases) -> Result<()> {
        self.update(|table| {
            table.keep_databases(databases);
            Ok(())
        })
    }

    /// Runs one pass of replication slot maintenance. It stores confirmed positions and releases slots held by compute
    /// nodes that are gone. On the primary, it also invalidates slots that retain too much, and trims the captured
    /// changes. It writes nothing while no position moves.
    pub fn maintain(&self, databases: &Databases) -> Result<()> {
        let (active, absences): (Vec<Holder>, _) = {
            let local = self.local.lock();
            let active = local.claims.values().filter(|claim| claim.is_stored).map(|claim| claim.holder).collect();
            (active, local.absences.clone())
        };
        let table = self.update(|table| {
            table.release_where(|_, holder| {
                absences.get(&holder.compute).is_some_and(|rounds| *rounds >= ABSENT_ROUNDS)
            });
            table.keep_databases(databases);
            if self.config.is_primary {
                self.raise_floor(table)?;
            }
            Ok(table.clone())
        })?;
        self.end_revoked(&active, &table);
        self.count_absences(&table)?;
        if self.config.is_primary && table.floor > 0 {
            self.feed.trim(Lsn(table.floor))?;
        }
        Ok(())
    }

    /// Trims the captured changes at once, as far as the slots allow. It does nothing on a replica.
    pub fn trim(&self) -> Result<()> {
        if !self.config.is_primary {
            return Ok(());
        }
        self.feed.end_segment();
        let floor = self.update(|table| self.raise_floor(table).map(|()| table.floor))?;
        self.feed.trim(Lsn(floor)).map(drop)
    }

    fn raise_floor(&self, table: &mut SlotTable) -> Result<()> {
        let mut floor = self.feed.end()?.0;
        for (name, slot) in table.slots.iter_mut().filter(|(_, slot)| slot.lost.is_none()) {
            if self.feed.bytes_after(Lsn(slot.confirmed))? > self.config.max_retained_bytes {
                tracing::warn!(slot = %name, "invalidating a replication slot that exceeds max_slot_wal_keep_size");
                slot.lost = Some(Loss::Exceeded);
            } else {
                floor = floor.min(slot.confirmed);
            }
        }
        table.floor = table.floor.max(floor);
        Ok(())
    }

    /// Terminates the sessions that have lost their replication slot. These were `active` before `table` was read, but
    /// hold no slot in it.
    fn end_revoked(&self, active: &[Holder], table: &SlotTable) {
        let mut local = self.local.lock();
        for (name, claim) in local.claims.iter().filter(|(_, claim)| claim.is_stored && active.contains(&claim.holder))
        {
            if table.slots.get(name).is_none_or(|slot| slot.holder != Some(claim.holder) || slot.lost.is_some()) {
                tracing::info!(slot = %name, "terminating a session that has lost its replication slot");
                claim.session.raise(InterruptReason::Shutdown);
            }
        }
        local.totals.retain(|id, _| *id > table.last_id || table.slots.values().any(|slot| slot.id == *id));
    }

    fn count_absences(&self, table: &SlotTable) -> Result<()> {
        let own = self.config.compute;
        let holders: Vec<u64> = table.slots.values().filter_map(|slot| Some(slot.holder?.compute)).collect();
        // A failure of the log starts the count again, because it has kept the other heartbeats out, too.
        let earlier = std::mem::take(&mut self.local.lock().absences);
        let heard = if holders.is_empty() { Vec::new() } else { self.store.heartbeat(own)? };
        let absent = holders.into_iter().filter(|compute| *compute != own && !heard.contains(compute));
        self.local.lock().absences =
            absent.map(|compute| (compute, earlier.get(&compute).map_or(1, |rounds| rounds + 1))).collect();
        Ok(())
    }
}
