//! Named stores: buckets that COPY reads and writes with credentials of their own.
//!
//! A removed store leaves its name behind. Otherwise `store://NAME/…` would silently come to mean a directory of the server's own store.

use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::{MetadataClient, SwapOutcome};
use alluvium_objects::{Bucket, RetryPolicy};
use serde::{Deserialize, Serialize};

use crate::branches::effects::{OuterEffect, Standing};
use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode, encode};
use crate::origin::Origin;
use crate::storage::Storage;

const STORES: &str = "stores/";
/// The maximum length of a store's name, which is that of an SQL identifier.
const MAX_NAME_BYTES: usize = 63;
/// The maximum number of store records in a cluster. Records of removed stores are evicted to make room for new ones.
const MAX_STORES: usize = 64;
/// The maximum size of a store's address and credentials.
const MAX_BUCKET_BYTES: usize = 8 << 10;

/// The record of a named store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedStore {
    /// The name of the store, which is unique in the cluster.
    pub name: String,
    /// The creation time, in microseconds since 1970 UTC. Privileges refer to this time, because it distinguishes the
    /// store from any earlier store of the same name.
    pub created_us: u64,
    /// The store's bucket, or `None` if the store has been removed.
    pub bucket: Option<Bucket>,
    /// Whether the record comes from the cluster of which this one is a restored copy. The store is then read-only until it is added again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_detached: bool,
}

/// Makes the named stores read-only in the state with which the timeline `next` begins. After a switchover they stay as they are,
/// because the former cluster has ended for good.
pub async fn detach_stores(metadata: &dyn MetadataClient, next: &Lineage) -> Result<(), Refusal> {
    if Standing::Restored.keeps(OuterEffect::StoreWrites) || Origin::inherited(metadata, next).await?.is_some() {
        return Ok(());
    }
    for (key, _) in metadata.list(STORES).await? {
        let detached = |found: Option<NamedStore>| found.map(|store| NamedStore { is_detached: true, ..store });
        change(metadata, &key, detached).await?;
    }
    Ok(())
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}

fn check(name: &str, bucket: &Bucket) -> Result<(), Refusal> {
    let invalid = |reason: String| Refusal::new(RefusalKind::InvalidArgument, format!("invalid store: {reason}"));
    if !is_valid_name(name) {
        return Err(invalid(format!(
            "a name has up to {MAX_NAME_BYTES} lowercase letters, digits, _ and -, and begins with a letter"
        )));
    }
    if encode(bucket).len() > MAX_BUCKET_BYTES {
        return Err(invalid(format!("the address and the credentials exceed {MAX_BUCKET_BYTES} bytes")));
    }
    bucket.open_foreign(RetryPolicy::none()).map(drop).map_err(|error| invalid(error.to_string()))
}

impl Storage {
    /// All records, by name, including those of removed stores.
    pub async fn stores(&self) -> Result<Vec<NamedStore>, Refusal> {
        self.metadata.list(STORES).await?.iter().map(|(key, value)| decode(key, value)).collect()
    }

    /// The record of a name.
    pub async fn store(&self, name: &str) -> Result<Option<NamedStore>, Refusal> {
        if !is_valid_name(name) {
            return Ok(None);
        }
        let key = format!("{STORES}{name}");
        self.metadata.get(&key).await?.map(|value| decode(&key, &value)).transpose()
    }

    /// Adds a store. If one has this name and address, it gets the new credentials and keeps its privileges.
    pub async fn put_store(&self, name: &str, bucket: Bucket) -> Result<NamedStore, Refusal> {
        check(name, &bucket)?;
        let key = format!("{STORES}{name}");
        let found = self.metadata.get(&key).await?;
        let old = found.as_ref().map(|value| decode::<NamedStore>(&key, value)).transpose()?;
        let (created_us, verb) = match old {
            Some(NamedStore { bucket: Some(old), created_us, .. }) => {
                if old.url != bucket.url || old.endpoint != bucket.endpoint {
                    let message = format!("store {name:?} already exists with another address: remove it first");
                    return Err(Refusal::new(RefusalKind::AlreadyExists, message));
                }
                (created_us, "updated")
            }
            Some(removed) => (self.now().to_unix_us().max(removed.created_us + 1), "added"),
            None => {
                self.make_room_for_store().await?;
                (self.now().to_unix_us(), "added")
            }
        };
        let store = NamedStore { name: name.to_owned(), created_us, bucket: Some(bucket), is_detached: false };
        let swapped =
            self.metadata.compare_and_swap(&key, found.map(|found| found.version), Some(encode(&store))).await?;
        if let SwapOutcome::Conflict { .. } = swapped {
            return Err(Refusal::new(RefusalKind::Aborted, format!("store {name:?} was changed concurrently")));
        }
        self.record(Event::info(&format!("store.{verb}"), name, format!("store {name} was {verb}"))).await;
        Ok(store)
    }

    async fn make_room_for_store(&self) -> Result<(), Refusal> {
        let stores = self.stores().await?;
        if stores.len() < MAX_STORES {
            return Ok(());
        }
        let oldest = stores.iter().filter(|store| store.bucket.is_none()).min_by_key(|store| store.created_us);
        let Some(oldest) = oldest else {
            let message = format!("the limit of {MAX_STORES} stores is reached: remove some first");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        };
        let key = format!("{STORES}{}", oldest.name);
        change(&*self.metadata, &key, |found: Option<NamedStore>| found.filter(|found| found != oldest)).await
    }

    /// Removes a store and its credentials. Its objects stay.
    pub async fn remove_store(&self, name: &str) -> Result<(), Refusal> {
        if self.store(name).await?.is_none_or(|store| store.bucket.is_none()) {
            return Err(Refusal::new(RefusalKind::NotFound, format!("there is no store {name:?}")));
        }
        let removed = |found: Option<NamedStore>| found.map(|store| NamedStore { bucket: None, ..store });
        change(&*self.metadata, &format!("{STORES}{name}"), removed).await?;
        self.record(Event::info("store.removed", name, format!("store {name} was removed"))).await;
        Ok(())
    }
}
