//! [`SlotTable`]: all slots of a branch, as one stored value. So the creation of a slot and a rise of the floor cannot pass each other.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::OutputPlugin;

/// The identity of the log history that slot positions refer to. A restore starts a new timeline, but a failover does
/// not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// The number that clients see.
    pub number: u32,
    /// The time of the last disaster recovery, or 0. Two recoveries from one backup may have the same number.
    pub restored_us: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SlotTable {
    pub timeline: Timeline,
    /// The LSN below which captured row changes may be discarded.
    pub floor: u64,
    /// The highest [`Slot::id`] so far.
    pub last_id: u64,
    pub slots: BTreeMap<String, Slot>,
}

/// A replication slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// A number that distinguishes the slot from earlier slots with the same name.
    pub id: u64,
    pub plugin: OutputPlugin,
    /// The OID of the slot's database.
    pub database: u32,
    /// Whether the slot is dropped when its holder ends. Every slot is temporary until its creation is complete.
    pub is_temporary: bool,
    /// The option FAILOVER. It is only shown, because every permanent slot survives a failover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failover: bool,
    /// The position at which the slot began.
    pub created: u64,
    /// The position below which the slot's consumer needs no commits.
    pub confirmed: u64,
    pub lost: Option<Loss>,
    pub holder: Option<Holder>,
}

/// The reason for which a slot can no longer be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// The slot fell behind by more than `max_slot_wal_keep_size`.
    Exceeded,
    /// The slot's position belongs to the history before a restore.
    Restored,
}

/// The session that uses a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The session's process number on its compute.
    pub process: u32,
    pub(super) compute: u64,
    /// A number that distinguishes this acquisition of the slot from all others on the same compute node.
    pub(super) ticket: u64,
    /// The epoch of the compute, if that is a primary.
    pub(super) epoch: Option<u64>,
}

impl SlotTable {
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|error| {
            SqlError::new(SqlState::DATA_CORRUPTED, format!("the record of replication slots is damaged: {error}"))
        })
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("the table has only names and numbers").into()
    }

    /// The slot of a name; 42704 if there is none.
    pub fn named(&mut self, name: &str) -> Result<&mut Slot> {
        let missing =
            || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"));
        self.slots.get_mut(name).ok_or_else(missing)
    }

    /// Releases the slots whose holders satisfy `is_gone`, and drops the temporary slots among them.
    pub fn release_where(&mut self, is_gone: impl Fn(&str, &Holder) -> bool) {
        self.slots
            .retain(|name, slot| slot.holder.take_if(|holder| is_gone(name, holder)).is_none() || !slot.is_temporary);
    }

    /// Marks all slots as lost if the table was written on another timeline.
    pub fn join(&mut self, timeline: Timeline) {
        if self.timeline != timeline {
            self.timeline = timeline;
            self.floor = 0;
            self.release_where(|_, _| true);
            for slot in self.slots.values_mut() {
                slot.lost = Some(Loss::Restored);
                slot.created = 0;
            }
        }
    }
}
