//! Encryption at rest, which every third seed has: in the logs, the caches and temporary files, and in the stores of restores.
//!
//! The store of the other scenarios stays unencrypted, because its checks read manifests and pieces as they arrive.

use std::sync::{Arc, OnceLock};

use alluvium_logstore::disk::Disk;
use alluvium_logstore::disk::encrypted::with_keys;
use alluvium_logstore::disk::simulated::SimulatedDisk;
use alluvium_storage::encryption::{DataKeys, local};
use alluvium_storage::testing::insecure_random;

static LOG_KEYS: OnceLock<DataKeys> = OnceLock::new();

/// Decides for the one seed of this process.
pub fn begin(seed: u64) {
    if seed.is_multiple_of(3) {
        LOG_KEYS.get_or_init(|| DataKeys::ephemeral(insecure_random));
        local::enable(insecure_random);
    }
}

/// Whether this seed has encryption.
pub(crate) fn is_on() -> bool {
    LOG_KEYS.get().is_some()
}

/// A disk as its log node opens it.
pub(crate) fn log_disk(disk: &SimulatedDisk) -> Arc<dyn Disk> {
    with_keys(Arc::new(disk.clone()), LOG_KEYS.get().cloned())
}
