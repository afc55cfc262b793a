//! Copies of manifests and of the key ring on local disk, from which a [stand-in](super::stand_in) starts.
//!
//! A copy may be older than the stored manifest. It still gives the right pages, because layers and durable log never change. No write
//! to the object store is ever based on a copy. Each name begins with the identity of the database, which a restore replaces, so the
//! copies of another database or timeline are not found.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use alluvium_blocking::blocking;
use alluvium_directory::record::ShardKey;
use alluvium_layers::layer::DiskRecords;
use alluvium_layers::manifest::Manifest;
use alluvium_objects::{KeyRing, ObjectStore};
use alluvium_pageserver_api::metrics::BACKGROUND_FAILURES;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Generation, ShardId};
use parking_lot::Mutex;

use crate::config::PageServerConfig;

/// The fraction (1/n) of the layer cache's size that local copies of manifests may use, in addition to that cache.
const CACHE_SHARE: u64 = 64;

/// One process's copies of manifests and of the key ring on local disk.
#[derive(Debug)]
pub(crate) struct LocalManifests {
    records: DiskRecords,
    ring: Option<Arc<KeyRing>>,
    /// The identity that the store is known to have. Nothing is saved without it.
    database: OnceLock<String>,
    /// The generation and the change number of each copy that this process has saved. It is locked during each use of the files,
    /// because an owner and a secondary can save the same shard.
    saved: Mutex<BTreeMap<ShardKey, (Generation, u64)>>,
}

fn name_of(database: &str, key: ShardKey) -> String {
    let (branch, shard) = key;
    format!("{database}_{branch}_{shard}")
}

fn note_failure(error: &std::io::Error) {
    metrics::counter!(BACKGROUND_FAILURES, "work" => "local copies").increment(1);
    tracing::warn!(%error, "cannot write to the disk cache; after a restart, reads will need the object store");
}

impl LocalManifests {
    /// Opens the copies in the directory of the layer cache; `None` without a usable one.
    pub fn open(config: &PageServerConfig, store: &ObjectStore) -> Option<Arc<LocalManifests>> {
        let directory = config.cache_dir.as_ref().filter(|_| config.cache_disk_bytes > 0)?;
        let records = DiskRecords::open(directory, config.cache_disk_bytes / CACHE_SHARE, store);
        let records = records.inspect_err(note_failure).ok()?;
        let ring = store.key_ring().cloned();
        Some(Arc::new(LocalManifests { records, ring, database: OnceLock::new(), saved: Mutex::default() }))
    }

    /// Begins to save copies. The store must have been found to hold `database`.
    pub fn begin(&self, database: &str) {
        assert_eq!(self.database.get_or_init(|| database.to_owned()), database, "a process serves one database");
    }

    /// Replaces a shard's copy, unless this process has saved a later manifest.
    pub async fn save(self: &Arc<Self>, manifest: Manifest) {
        let Some(database) = self.database.get() else { return };
        let key = (manifest.branch, manifest.shard);
        let name = name_of(database, key);
        let local = self.clone();
        let write = move || {
            let version = (manifest.generation, manifest.change);
            let mut saved = local.saved.lock();
            if saved.get(&key).is_none_or(|known| *known < version) {
                match local.records.write(&name, &manifest.encode()) {
                    Ok(()) => drop(saved.insert(key, version)),
                    Err(error) => note_failure(&error),
                }
            }
        };
        blocking(write).await;
    }

    /// The copy of a shard's manifest, if there is a sound one of `database`.
    pub async fn load(self: &Arc<Self>, database: &str, key: ShardKey) -> Option<Manifest> {
        let name = name_of(database, key);
        let local = self.clone();
        let read = move || {
            let _no_write = local.saved.lock();
            Manifest::decode(&local.records.read(&name)?).ok()
        };
        blocking(read).await.flatten()
    }

    /// Removes the copies of other databases, and those of the shards that are not wanted.
    pub async fn retain(self: &Arc<Self>, is_wanted: impl Fn(ShardKey) -> bool + Send + 'static) {
        let Some(database) = self.database.get().cloned() else { return };
        let local = self.clone();
        let remove = move || {
            let key_of = |name: &str| {
                let (branch, shard) = name.strip_prefix(&database)?.strip_prefix('_')?.split_once('_')?;
                Some((BranchId(branch.parse().ok()?), ShardId(shard.parse().ok()?)))
            };
            let mut saved = local.saved.lock();
            saved.retain(|key, _| is_wanted(*key));
            local.records.retain(|name| name == database || key_of(name).is_some_and(&is_wanted));
        };
        blocking(remove).await;
    }

    /// Saves each state of the key ring that this process reads, so that the copy follows a rotation. Returns if there is no ring.
    pub async fn save_rings(self: &Arc<Self>) {
        let Some(ring) = &self.ring else { return };
        let database = self.database.get().expect("the store has been checked");
        let mut states = ring.watch_sealed();
        loop {
            let sealed = states.borrow_and_update().clone().expect("the check of the store has read its ring");
            let name = database.clone();
            let local = self.clone();
            blocking(move || local.records.write_ring(&name, &sealed).unwrap_or_else(|error| note_failure(&error)))
                .await;
            states.changed().await.expect("the ring holds the sender");
        }
    }

    /// Takes the data keys from the copy of the ring of `database`, unless the store's own ring has been read.
    pub async fn load_ring(self: &Arc<Self>, database: &str) -> Result<(), ObjectError> {
        let Some(ring) = self.ring.as_ref().filter(|ring| ring.status().is_none()) else { return Ok(()) };
        let name = database.to_owned();
        let local = self.clone();
        match blocking(move || local.records.read_ring(&name)).await.flatten() {
            Some(sealed) => ring.open_copy(&sealed).await,
            None => Ok(()),
        }
    }
}
