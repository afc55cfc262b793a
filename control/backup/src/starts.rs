//! The starts of `alluvium dev`, by which a backup notices that the data directory was put back from a copy.
//!
//! Such a database gives the names of layers and of pieces of the log to other contents than before. A backup knows its objects by
//! name, so it would mix the two histories. They part at a start, and each start therefore leaves a random mark in the metadata map.

use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::client::{MetadataClient, MetadataValue, SwapOutcome};
use serde::{Deserialize, Serialize};

use crate::error::BackupError;

/// The key in the metadata map.
pub(crate) const STARTS_KEY: &str = "backups/starts";
/// The number of starts whose marks are kept.
const KEPT_MARKS: usize = 256;

/// The starts of a database. A cluster of processes records none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Starts {
    count: usize,
    /// The marks of the last starts, newest first.
    marks: Vec<u64>,
}

impl Starts {
    fn decode(value: Option<&MetadataValue>) -> Result<Starts, BackupError> {
        let Some(value) = value else { return Ok(Starts::default()) };
        serde_json::from_slice(&value.bytes)
            .map_err(|error| BackupError::Damaged(format!("the stored starts of the database are invalid: {error}")))
    }

    /// Reads the starts from the metadata map of a recovery point.
    pub(crate) fn of(state: &LogState) -> Result<Starts, BackupError> {
        Starts::decode(state.metadata.get(STARTS_KEY))
    }

    /// Returns whether these starts include the last one of `earlier`. A start whose mark is no longer kept counts as included.
    pub(crate) fn continues(&self, earlier: &Starts) -> bool {
        let Some(mark) = earlier.marks.first() else { return true };
        let Some(since) = self.count.checked_sub(earlier.count) else { return false };
        self.marks.get(since).is_none_or(|own| own == mark)
    }
}

/// Records a start of the database with a random `mark`. It must precede the first write of that start.
pub async fn record_start(metadata: &dyn MetadataClient, mark: u64) -> Result<(), BackupError> {
    loop {
        let found = metadata.get(STARTS_KEY).await?;
        let mut starts = Starts::decode(found.as_ref())?;
        starts.count += 1;
        starts.marks.insert(0, mark);
        starts.marks.truncate(KEPT_MARKS);
        let bytes = serde_json::to_vec(&starts).expect("numbers are JSON");
        let outcome =
            metadata.compare_and_swap(STARTS_KEY, found.map(|found| found.version), Some(bytes.into())).await?;
        if matches!(outcome, SwapOutcome::Swapped { .. }) {
            return Ok(());
        }
    }
}
