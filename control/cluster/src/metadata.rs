//! Values of the metadata map as JSON.

use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataValue, SwapOutcome};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::instances::operation::{Operation, Refusal, RefusalKind};
use crate::instances::plan::Snapshot;

/// The common prefix of the metadata keys of instances, slots, nodes and operations.
pub(crate) const ALL: &str = "compute/";
pub(crate) const INSTANCES: &str = "compute/instances/";
/// The prefix of the keys of instance slots. It keeps an earlier name, which existing clusters have stored.
pub(crate) const SLOTS: &str = "compute/places/";
pub(crate) const NODES: &str = "compute/nodes/";
pub(crate) const OPERATIONS: &str = "compute/operations/";

/// The maximum number of attempts at a change that conflicts with concurrent changes.
const TRIALS: usize = 16;

impl From<LogError> for Refusal {
    fn from(error: LogError) -> Refusal {
        Refusal::new(RefusalKind::Unavailable, format!("the log service does not answer: {error}"))
    }
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &MetadataValue) -> Result<T, Refusal> {
    serde_json::from_slice(&value.bytes).map_err(|error| {
        Refusal::new(RefusalKind::Internal, format!("invalid cluster metadata value for {key}: {error}"))
    })
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Bytes {
    serde_json::to_vec(value).expect("records are texts, numbers and lists").into()
}

/// Changes a value. `change` may be called several times; `None` is a value that is not there.
pub(crate) async fn change<T: Serialize + DeserializeOwned>(
    metadata: &dyn MetadataClient,
    key: &str,
    change: impl Fn(Option<T>) -> Option<T>,
) -> Result<(), Refusal> {
    let mut found = metadata.get(key).await?;
    for _ in 0..TRIALS {
        let old = found.as_ref().map(|found| decode::<T>(key, found)).transpose()?;
        let next = change(old).map(|next| encode(&next));
        if next.as_ref() == found.as_ref().map(|found| &found.bytes) {
            return Ok(());
        }
        match metadata.compare_and_swap(key, found.map(|found| found.version), next).await? {
            SwapOutcome::Swapped { .. } => return Ok(()),
            SwapOutcome::Conflict { current } => found = current,
        }
    }
    Err(Refusal::new(RefusalKind::Aborted, format!("too many concurrent updates of cluster metadata key {key}")))
}

/// Decodes all values below [`ALL`].
pub(crate) fn read_all(values: &[(String, MetadataValue)]) -> Result<(Snapshot, Vec<Operation>), Refusal> {
    let mut found = Snapshot::default();
    let mut operations = Vec::new();
    for (key, value) in values {
        if let Some(id) = key.strip_prefix(INSTANCES) {
            found.instances.insert(id.to_owned(), (decode(key, value)?, value.version));
        } else if let Some(id) = key.strip_prefix(SLOTS) {
            found.slots.insert(id.to_owned(), decode(key, value)?);
        } else if let Some(name) = key.strip_prefix(NODES) {
            found.nodes.insert(name.to_owned(), decode(key, value)?);
            found.node_versions.insert(name.to_owned(), value.version);
        } else if key.starts_with(OPERATIONS) {
            operations.push(decode(key, value)?);
        }
    }
    Ok((found, operations))
}
