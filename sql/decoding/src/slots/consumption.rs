//! [`Consumption`]: an advance of a slot that is not stored yet.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::Lsn;

use super::{SlotTable, Slots};

/// An advance of a slot that only this compute knows. All its sessions see the new position, but the stored slot keeps the changes.
/// Dropping the value withdraws the advance, and so does a crash. A consumer then gets the same changes again.
///
/// An advance covers a range of positions, and takes effect only where the slot has reached the start of that range. So one that
/// follows the advance of another session neither stores it nor outlives its withdrawal.
pub struct Consumption {
    slots: Arc<Slots>,
    ticket: u64,
    /// The [`super::Slot::id`] of the slot.
    slot: u64,
    range: Range<Lsn>,
}

impl Consumption {
    pub(super) fn new(slots: &Arc<Slots>, slot: u64, range: Range<Lsn>) -> Self {
        let mut local = slots.local.lock();
        local.last_ticket += 1;
        let ticket = local.last_ticket;
        local.consumed.insert(ticket, (slot, range.clone()));
        Self { slots: Arc::clone(slots), ticket, slot, range }
    }

    /// Adds an advance of the same slot that begins where this one ends. Any other advance is returned.
    pub fn extend(&mut self, next: Consumption) -> Option<Consumption> {
        if (next.slot, next.range.start) != (self.slot, self.range.end) {
            return Some(next);
        }
        self.range.end = next.range.end;
        self.slots.local.lock().consumed.insert(self.ticket, (self.slot, self.range.clone()));
        None
    }

    /// Stores the position. Returns false if an earlier advance must be stored first. Nothing is written if the slot has been
    /// dropped or lost, or has moved further.
    pub fn store(&self) -> Result<bool> {
        self.slots.update(|table| Ok(table.advance(self.slot, &self.range)))
    }
}

impl Drop for Consumption {
    fn drop(&mut self) {
        self.slots.local.lock().consumed.remove(&self.ticket);
    }
}

impl SlotTable {
    /// Moves a slot to the end of a range. Returns false if the slot has not reached its start.
    pub(super) fn advance(&mut self, id: u64, range: &Range<Lsn>) -> bool {
        let Some(slot) = self.slots.values_mut().find(|slot| slot.id == id && slot.lost.is_none()) else { return true };
        let has_reached = slot.confirmed >= range.start.0;
        if has_reached {
            slot.confirmed = slot.confirmed.max(range.end.0);
        }
        has_reached
    }
}
