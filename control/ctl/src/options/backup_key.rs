//! [`KeyCheck`]: whether the key, as its file or its command has it now, opens the store of backups.
//!
//! A running process keeps the data keys in memory, and goes on writing backups after their master key is gone. Only a restore would
//! find that out. So the key is read anew, and the store's key ring is opened with it alone.

use std::time::Duration;

use alluvium_backup::BackupError;
use alluvium_objects::{KeyRing, ObjectStore};
use alluvium_storage::encryption::Fingerprint;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::encryption::EncryptionArguments;

/// The time for which a successful key check is cached, unless the key file changes.
const PASS_LASTS: Duration = Duration::from_secs(3600);
/// The time for which a failed key check is cached. A rotation by another process can resolve the failure.
const FAILURE_LASTS: Duration = Duration::from_secs(30);

/// The last attempt to open the key ring.
#[derive(Clone)]
struct Attempt {
    at: Instant,
    /// The keys that were tried. Empty if they could not be read.
    keys: Vec<Fingerprint>,
    outcome: Result<(), BackupError>,
}

/// A check that the master key, freshly read from its file or command, still opens the backup store.
pub struct KeyCheck {
    encryption: EncryptionArguments,
    url: String,
    store: ObjectStore,
    last: Mutex<Option<Attempt>>,
}

impl KeyCheck {
    /// Creates a check that the master key opens the backup store at `url`. It reads nothing yet.
    pub fn new(encryption: EncryptionArguments, url: &str, store: ObjectStore) -> KeyCheck {
        KeyCheck { encryption, url: url.to_owned(), store, last: Mutex::default() }
    }

    /// Checks that the current master key opens the key ring of the backup store. A key file is read at each call. The
    /// store and a key command, which may be a paid request, are used only if `is_forced` or if the cached result is no
    /// longer valid.
    pub async fn run(&self, is_forced: bool) -> Result<(), BackupError> {
        let is_recent =
            |last: &Attempt| last.at.elapsed() < if last.outcome.is_ok() { PASS_LASTS } else { FAILURE_LASTS };
        let recent = self.last.lock().clone().filter(|last| !is_forced && is_recent(last));
        if let Some(recent) = recent.as_ref().filter(|_| self.encryption.has_command()) {
            return recent.outcome.clone();
        }
        let unread = self.encryption.unread();
        let masters = tokio::task::spawn_blocking(move || unread.masters()).await;
        let masters = masters.map_err(|error| BackupError::Unavailable(error.to_string()))?;
        let keys = masters.iter().flatten().flat_map(|masters| masters.fingerprints()).collect();
        if let Some(recent) = recent.filter(|recent| recent.keys == keys) {
            return recent.outcome;
        }
        let outcome = match masters {
            Ok(None) => Ok(()),
            Ok(Some(masters)) => {
                KeyRing::new(&self.store, &self.url, masters).check().await.map(drop).map_err(Into::into)
            }
            Err(reason) => Err(BackupError::Refused(reason.to_string())),
        };
        *self.last.lock() = Some(Attempt { at: Instant::now(), keys, outcome: outcome.clone() });
        outcome
    }
}

#[cfg(test)]
mod tests {
    use alluvium_objects::RetryPolicy;
    use alluvium_storage::testing::master_key_text;

    use super::*;

    #[tokio::test]
    async fn a_key_that_has_left_its_file_opens_nothing_though_the_process_still_has_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        std::fs::write(&path, master_key_text(&[1])).unwrap();
        let encryption = EncryptionArguments::of_file(Some(path.display().to_string()));
        let store = ObjectStore::memory(RetryPolicy::none()).with_master_keys("backups", encryption.masters().unwrap());
        store.put("log/recovery", "data".into()).await.unwrap();
        let check = KeyCheck::new(encryption, "backups", store.clone());
        for (keys, opens) in [(&[1][..], true), (&[2, 1], true), (&[2], false), (&[2, 1], true)] {
            std::fs::write(&path, master_key_text(keys)).unwrap();
            assert_eq!(check.run(false).await.is_ok(), opens, "{keys:?}");
            store.get("log/recovery").await.unwrap();
        }
    }
}
