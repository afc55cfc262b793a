//! [`Origin`]: the identity by which replication slots, subscriptions and jobs know their database.
//!
//! A restore gives the database a new identity and a new timeline, because it may have lost commits and the former cluster may still
//! run. Slots are then lost, and subscriptions and jobs are detached. A switchover to another region loses no commit and ends the former
//! cluster for good, so its restore records the identity that the new timeline continues. The record names that timeline, so any later
//! restore outdates it.

use alluvium_directory::Directory;
use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::MetadataClient;
use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::metadata::{change, decode};

const KEY: &str = "branches/origin";

/// The identity by which replication slots, subscriptions and jobs recognize their database. It consists of the store
/// and timeline after the last restore that was not a switchover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The identity of the store.
    pub store: String,
    /// The [`Lineage::timeline`].
    pub timeline: u32,
    /// A number that distinguishes two restores with the same timeline.
    pub restore: u64,
}

#[derive(Serialize, Deserialize)]
struct Record {
    /// The timeline and the restore that the record is valid in.
    valid_in: (u32, u64),
    origin: Origin,
}

/// The timeline of a log, and a number that tells apart two restores with that timeline.
pub fn restore_of(lineage: &Lineage) -> (u32, u64) {
    (lineage.timeline, lineage.restored.to_unix_us())
}

impl Origin {
    /// Returns the database identity that the log of `lineage` inherited in a switchover, or `None` if it inherited
    /// none.
    pub async fn inherited(metadata: &dyn MetadataClient, lineage: &Lineage) -> Result<Option<Origin>, Refusal> {
        let record = metadata.get(KEY).await?.map(|found| decode::<Record>(KEY, &found)).transpose()?;
        Ok(record.filter(|record| record.valid_in == restore_of(lineage)).map(|record| record.origin))
    }

    /// Makes timeline `next` inherit the database identity of timeline `last`. `metadata` holds the final state of
    /// `last`, from which `next` starts.
    pub async fn pass_on(
        metadata: &dyn MetadataClient,
        directory: &Directory,
        last: &Lineage,
        next: &Lineage,
    ) -> Result<(), Refusal> {
        let (timeline, restore) = restore_of(last);
        // A database whose store has no identity has never had a compute, and so has no flows.
        let own = directory.load().await?.store.map(|store| Origin { store, timeline, restore });
        let Some(origin) = Origin::inherited(metadata, last).await?.or(own) else { return Ok(()) };
        change(metadata, KEY, |_| Some(Record { valid_in: restore_of(next), origin: origin.clone() })).await
    }
}
