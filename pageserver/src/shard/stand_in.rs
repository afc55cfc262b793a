//! Stand-ins: read-only copies that serve a shard from local disk and the log while the shard cannot be attached.
//!
//! A stand-in starts from the [local copy](super::local_manifests) of a manifest, reads the log from there, and spills its buffers. It has
//! no access to the object store, takes no generation and reports no position to the log. So it cannot affect fencing, the deletion of
//! layers or the trimming of the log. It never becomes an owner: the shard is attached beside it, and it ends when that has caught up.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_directory::record::ShardKey;
use alluvium_layers::layer::APPENDED_LEVEL;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::LogClient;
use alluvium_objects::ObjectStore;
use alluvium_storage::{BranchId, Lsn, ShardId};
use parking_lot::RwLock;

use super::gauges::ShardGauges;
use super::{LayersInUse, Shard};
use crate::config::PageServerConfig;
use crate::layer_map::LayerMap;
use crate::read::caches::Caches;
use crate::server::PageServer;

/// The sequence of the first buffer that a stand-in spills. The layers of an owner never reach it.
const FIRST_SEQUENCE: u64 = 1 << 62;
/// The number of layer sequence numbers reserved for each stand-in of a process.
const SEQUENCES: u64 = 1 << 32;

/// A read-only copy that serves a shard from local disk and the log while the shard cannot be attached. It stops when
/// dropped.
pub(crate) struct StandIn {
    pub server: Arc<PageServer>,
    /// Whether the manifest's layers were on local disk when the stand-in started, according to [`is_on_disk`].
    is_complete: bool,
    /// The end of the log when the stand-in started.
    target: Lsn,
    /// Keeps the owner in this process from deleting the layers that the stand-in reads.
    held: OnceLock<LayersInUse>,
}

/// Whether local disk has a manifest's layers. The layers of a bulk load do not count once images have replaced them, because a
/// secondary never copies them.
pub(crate) fn is_on_disk(manifest: &Manifest, caches: &Caches) -> bool {
    let Some(disk) = &caches.disk else { return false };
    let map = LayerMap::new(manifest);
    let live: HashSet<_> = map.live_runs().iter().flat_map(|run| &run.layers).map(|layer| layer.id()).collect();
    let mut needed = manifest.layers.iter().filter(|layer| layer.level != APPENDED_LEVEL || live.contains(&layer.id()));
    needed.all(|layer| disk.has_object(&layer.key(), layer.size_bytes))
}

impl StandIn {
    /// Returns whether the stand-in can serve all pages: it has the layers, and has caught up with the log.
    pub fn is_ready(&self) -> bool {
        self.is_complete && !self.server.is_lost() && self.server.ingested() >= self.target
    }

    /// Returns whether the stand-in can serve more reads than a copy that can use the object store and has read the log
    /// up to `ingested`.
    pub fn is_ahead_of(&self, ingested: Lsn) -> bool {
        self.is_complete && !self.server.is_lost() && self.server.ingested() > ingested
    }

    /// Returns whether the stand-in is still needed in addition to the shard's owner in this process. From this call
    /// on, the owner keeps the stand-in's layers.
    pub fn is_needed_beside(&self, owner: &PageServer, caches: &Caches) -> bool {
        let manifest = self.server.shard().shown_manifest();
        self.held.get_or_init(|| owner.shard().use_layers(manifest.layers.iter().map(|layer| layer.id()), false));
        // With the store back, other reads can evict these layers from the disk.
        self.is_ahead_of(owner.ingested()) && is_on_disk(&manifest, caches)
    }
}

/// This process's read-only copies that serve shards from local disk while they cannot be attached.
#[derive(Default)]
pub(crate) struct StandIns {
    running: RwLock<BTreeMap<ShardKey, Arc<StandIn>>>,
    /// The number of stand-ins ever started.
    started: AtomicU64,
}

impl StandIns {
    /// Starts a stand-in at the end of a manifest's layers. The log must continue from there, and currently ends at
    /// `target`.
    pub fn start(
        &self,
        config: PageServerConfig,
        caches: &Caches,
        manifest: Manifest,
        log: Arc<dyn LogClient>,
        target: Lsn,
    ) {
        let key = (config.branch, config.shard);
        assert_eq!(key, (manifest.branch, manifest.shard), "the manifest belongs to another shard");
        let is_complete = is_on_disk(&manifest, caches);
        // The real store may not have been checked yet, and that of another database has layers with the same names.
        let store = ObjectStore::unavailable("the object store is unavailable, and local disk has no copy");
        let mut shard = Shard::follow(config, caches, store, manifest);
        shard.gauges = ShardGauges::new(&shard.config, Some("stand-in"));
        // Spilled buffers share the cache of blocks with all layers, so they need names that nothing else has had.
        shard.next_sequence = (FIRST_SEQUENCE + self.started.fetch_add(1, Ordering::Relaxed) * SEQUENCES).into();
        shard.note_store_failure();
        let server = Arc::new(PageServer::read_only(shard, log));
        self.running.write().insert(key, Arc::new(StandIn { server, is_complete, target, held: OnceLock::new() }));
    }

    pub fn all(&self) -> BTreeMap<ShardKey, Arc<StandIn>> {
        self.running.read().clone()
    }

    pub fn get(&self, key: ShardKey) -> Option<Arc<StandIn>> {
        self.running.read().get(&key).cloned()
    }

    pub fn of_branch(&self, branch: BranchId) -> Vec<(ShardId, Arc<StandIn>)> {
        let range = (branch, ShardId(0))..=(branch, ShardId(u64::MAX));
        self.running.read().range(range).map(|((_, shard), stand_in)| (*shard, stand_in.clone())).collect()
    }

    pub fn remove(&self, key: ShardKey) {
        self.running.write().remove(&key);
    }

    pub fn clear(&self) {
        self.running.write().clear();
    }
}
