//! [`HeldSlot`]: the use of a slot by one session.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ChangeFeed, Interrupt};
use alluvium_storage::Lsn;

use super::{Claim, Consumption, Holder, Loss, Slot, SlotTable, Slots, Totals};
use crate::OutputPlugin;

/// A replication slot that no other session of this compute can use. Dropping this handle never blocks. The slot table
/// is updated within one maintenance round, and a position confirmed since the last round is lost.
pub struct HeldSlot {
    slots: Arc<Slots>,
    name: String,
    holder: Holder,
    /// The number that distinguishes the slot from earlier slots with the same name ([`Slot::id`]).
    id: u64,
}

fn in_use(name: &str, holder: Holder) -> SqlError {
    SqlError::new(SqlState::OBJECT_IN_USE, format!("replication slot \"{name}\" is active for PID {}", holder.process))
}

fn check_name(name: &str) -> Result<()> {
    let problem = match name {
        "" => "is too short",
        _ if name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) => return Ok(()),
        _ => "contains invalid character",
    };
    Err(SqlError::new(SqlState::INVALID_NAME, format!("replication slot name \"{name}\" {problem}")).with_hint(
        "Replication slot names may only contain lower case letters, numbers, and the underscore character.",
    ))
}

impl Slots {
    fn claim(self: &Arc<Self>, name: &str, session: &Arc<Interrupt>) -> Result<HeldSlot> {
        let epoch = self.config.is_primary.then(|| self.store.epoch()).transpose()?;
        let mut local = self.local.lock();
        if let Some(other) = local.claims.get(name) {
            return Err(in_use(name, other.holder));
        }
        local.last_ticket += 1;
        let holder =
            Holder { process: session.process(), compute: self.config.compute, ticket: local.last_ticket, epoch };
        let claim = Claim { holder, session: Arc::clone(session), is_stored: false, confirmed: Lsn::ZERO };
        local.claims.insert(name.to_owned(), claim);
        Ok(HeldSlot { slots: Arc::clone(self), name: name.to_owned(), holder, id: 0 })
    }

    /// Acquires a slot without writing, so that polling it adds nothing to the log. Fails with 42704 if the slot does
    /// not exist, and with 55006 if it is in use.
    pub fn acquire(self: &Arc<Self>, name: &str, session: &Arc<Interrupt>) -> Result<HeldSlot> {
        let mut held = self.claim(name, session)?;
        let mut table = self.read()?;
        held.id = table.named(name)?.id;
        held.own(&mut table)?;
        Ok(held)
    }

    /// Starts creating a slot, and returns the position from which it retains the change feed. This is the compute's
    /// `durable` LSN, or a later LSN if the compute lags. [`HeldSlot::complete`] must follow. Fails with 42602 for an
    /// invalid name, 42710 for a duplicate name, and 53400 if there are too many slots.
    pub fn reserve(
        self: &Arc<Self>,
        name: &str,
        plugin: OutputPlugin,
        database: u32,
        durable: Lsn,
        session: &Arc<Interrupt>,
    ) -> Result<(HeldSlot, Lsn)> {
        check_name(name)?;
        let exists =
            || SqlError::new(SqlState::DUPLICATE_OBJECT, format!("replication slot \"{name}\" already exists"));
        let claimed = self.claim(name, session);
        let mut held =
            claimed.map_err(|error| if error.state() == SqlState::OBJECT_IN_USE { exists() } else { error })?;
        let holder = Some(held.holder);
        let slot = self.update(|table| {
            if let Some(found) = table.slots.get(name) {
                return if found.holder == holder { Ok(*found) } else { Err(exists()) };
            }
            if table.slots.len() >= self.config.max_slots {
                return Err(SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "all replication slots are in use")
                    .with_hint("Free one or increase --max-replication-slots."));
            }
            table.last_id += 1;
            let id = table.last_id;
            let created = durable.0.max(table.floor);
            let slot = Slot {
                id,
                plugin,
                database,
                is_temporary: true,
                failover: false,
                created,
                confirmed: created,
                lost: None,
                holder,
            };
            table.slots.insert(name.to_owned(), slot);
            Ok(slot)
        })?;
        held.id = slot.id;
        held.with_claim(|claim| claim.is_stored = true);
        Ok((held, Lsn(slot.created)))
    }
}

impl HeldSlot {
    /// The slot's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the change feed in which the slot has its position.
    pub fn feed(&self) -> &dyn ChangeFeed {
        &*self.slots.feed
    }

    fn with_claim<T>(&self, change: impl FnOnce(&mut Claim) -> T) -> T {
        change(self.slots.local.lock().claims.get_mut(&self.name).expect("a held slot has a claim"))
    }

    /// Returns this slot's entry in the slot table, unless a session on another compute has dropped or taken the slot.
    fn own<'t>(&self, table: &'t mut SlotTable) -> Result<&'t mut Slot> {
        let slot = table.named(&self.name)?;
        if slot.id != self.id {
            let message = format!("replication slot \"{}\" was concurrently dropped", self.name);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        match slot.holder {
            Some(other) if other != self.holder => Err(in_use(&self.name, other)),
            _ => Ok(slot),
        }
    }

    fn require_intact(&self, slot: &Slot) -> Result<()> {
        let detail = match slot.lost {
            None => return Ok(()),
            Some(Loss::Exceeded) => "This slot has been invalidated because it exceeded the maximum reserved size.",
            Some(Loss::Restored) => "This slot has been invalidated because the database was restored.",
        };
        let message = format!("can no longer get changes from replication slot \"{}\"", self.name);
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail))
    }

    /// The slot's present state; 55000 if it is lost.
    pub fn readable(&self) -> Result<Slot> {
        let slot = *self.own(&mut self.slots.read()?)?;
        self.require_intact(&slot).map(|()| slot)
    }

    fn change(&self, change: impl Fn(&mut Slot)) -> Result<()> {
        self.slots.update(|table| {
            let slot = self.own(table)?;
            self.require_intact(slot)?;
            change(slot);
            Ok(())
        })
    }

    /// Ends the creation of the slot at its consistent point, which must not be below the reserved position.
    pub fn complete(&self, point: Lsn, is_temporary: bool) -> Result<()> {
        self.change(|slot| {
            assert!(point.0 >= slot.created, "the slot begins at {point}, before {}", Lsn(slot.created));
            (slot.created, slot.confirmed) = (point.0, slot.confirmed.max(point.0));
            slot.is_temporary = is_temporary;
        })
    }

    /// Stores the slot's option FAILOVER.
    pub fn set_failover(&self, failover: bool) -> Result<()> {
        self.change(|slot| slot.failover = failover)
    }

    /// Publishes the session as the slot's holder to all computes. The session is terminated if it loses the slot.
    pub fn activate(&self) -> Result<()> {
        self.change(|slot| slot.holder = Some(self.holder))?;
        self.with_claim(|claim| claim.is_stored = true);
        Ok(())
    }

    /// Records the position that the slot's client has confirmed. The next periodic maintenance pass stores it. This
    /// never blocks.
    pub fn confirm(&self, position: Lsn) {
        self.with_claim(|claim| claim.confirmed = claim.confirmed.max(position));
    }

    /// Advances the slot for the sessions of this compute. The result can store the position when the consumer has the changes.
    /// `range` must begin at the position that the slot had before the changes were read.
    pub fn consume(&self, range: Range<Lsn>) -> Result<Consumption> {
        self.readable()?;
        Ok(Consumption::new(&self.slots, self.id, range))
    }

    /// Adds to the slot's statistics.
    pub fn count(&self, more: Totals) {
        let mut local = self.slots.local.lock();
        let totals = local.totals.entry(self.id).or_default();
        totals.transactions += more.transactions;
        totals.bytes += more.bytes;
    }

    /// Stores the confirmed position and frees the slot for all computes. A temporary one is dropped.
    pub fn release(self) -> Result<()> {
        self.with_claim(|claim| claim.is_stored = false);
        self.slots.update(|table| {
            table.release_where(|_, holder| *holder == self.holder);
            Ok(())
        })
    }

    /// Drops the slot.
    pub fn remove(&self) -> Result<()> {
        self.with_claim(|claim| claim.is_stored = false);
        self.slots.update(|table| {
            if table.slots.get(&self.name).is_some_and(|slot| slot.id == self.id) {
                self.own(table)?;
                table.slots.remove(&self.name);
            }
            Ok(())
        })
    }
}

impl Drop for HeldSlot {
    fn drop(&mut self) {
        self.slots.local.lock().claims.remove(&self.name);
    }
}
