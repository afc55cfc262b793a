//! The key text and the key rings of this process, as the cluster's health and a rotation ask for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_cluster::health::processes::Process;
use alluvium_cluster::key_hosts::{KeyHost, Publisher};
use alluvium_cluster::{Refusal, RefusalKind};
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_objects::KeyRing;
use alluvium_process::CommandError;
use alluvium_storage::object::ObjectError;
use async_trait::async_trait;
use parking_lot::Mutex;

use super::encryption::EncryptionArguments;

/// The interval at which a key file is read.
const READ_FILE_EVERY: Duration = Duration::from_secs(10);
/// The interval at which a key command is run. A key management service charges for each call.
const RUN_COMMAND_EVERY: Duration = Duration::from_secs(60 * 60);
/// The timeout for reading a store's key ring. After it, the store counts as unavailable, and the last known state of
/// the ring is used.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// The key rings that a process has opened, with their places. Clones share them.
#[derive(Clone, Default)]
pub struct OpenRings(Arc<Mutex<Vec<(String, Weak<KeyRing>)>>>);

impl OpenRings {
    /// Adds a ring for as long as it is in use.
    pub fn add(&self, place: &str, ring: &Arc<KeyRing>) {
        let mut rings = self.0.lock();
        rings.retain(|(_, known)| known.strong_count() > 0);
        rings.push((place.to_owned(), Arc::downgrade(ring)));
    }

    fn in_use(&self) -> Vec<(String, Arc<KeyRing>)> {
        self.0.lock().iter().filter_map(|(place, ring)| Some((place.clone(), ring.upgrade()?))).collect()
    }
}

fn unusable(error: impl ToString) -> Refusal {
    Refusal::new(RefusalKind::FailedPrecondition, error.to_string())
}

#[async_trait]
impl KeyHost for EncryptionArguments {
    fn read_every(&self) -> Duration {
        if self.has_command() { RUN_COMMAND_EVERY } else { READ_FILE_EVERY }
    }

    async fn masters(&self) -> Result<Vec<String>, Refusal> {
        let arguments = self.clone();
        let read = tokio::task::spawn_blocking(move || arguments.read_masters()).await;
        let masters = read.map_err(unusable)?.map_err(unusable)?;
        Ok(masters.iter().flat_map(|masters| masters.fingerprints()).map(|name| name.to_string()).collect())
    }

    async fn rings(&self, must_read: bool) -> Result<BTreeMap<String, String>, Refusal> {
        let mut masters = BTreeMap::new();
        for (place, ring) in self.open_rings.in_use() {
            if must_read
                && let Ok(Err(refusal @ ObjectError::Url { .. })) =
                    tokio::time::timeout(STORE_ANSWERS_WITHIN, ring.refresh()).await
            {
                return Err(unusable(refusal));
            }
            masters.extend(ring.status().map(|status| (place, status.master.to_string())));
        }
        Ok(masters)
    }
}

impl EncryptionArguments {
    /// Publishes the fingerprints of this process's keys for as long as it runs, if it has any. `tier` and `name` are those of its report.
    pub fn publish(
        &self,
        log: Arc<dyn LogClient>,
        metadata: Arc<dyn MetadataClient>,
        tier: &str,
        name: &str,
    ) -> Result<(), CommandError> {
        if EncryptionArguments::masters(self)?.is_none() {
            return Ok(());
        }
        let process = Process { tier: tier.to_owned(), name: name.to_owned(), ..Process::default() };
        let host = self.clone();
        tokio::spawn(async move { Publisher { log: &*log, metadata: &*metadata, process, host: &host }.run().await });
        Ok(())
    }
}
