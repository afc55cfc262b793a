//! Secondaries: read-only copies of shards that other servers own.
//!
//! A secondary reads the log into its own buffers and follows the owner's manifest, which tells it when buffers can go. It writes
//! nothing to the object store, takes no generation and holds no log. If it falls behind the manifest, it continues from there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::record::ShardKey;
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_logstore_api::client::LogClient;
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn, ShardId};
use parking_lot::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::config::PageServerConfig;
use crate::read::caches::Caches;
use crate::server::LocalPageClient;
use crate::shard::Shard;
use crate::shard::error::{OwnerError, of_timeline};
use crate::shard::owner::check_log_position;
use crate::shard::stand_in::is_on_disk;
use crate::tasks;

/// Interval at which the manifest is read. The owner deletes a replaced layer 5 s after the change.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The minimum interval between two reads of the manifest.
const POLL_DISTANCE: Duration = Duration::from_millis(200);
/// After so long without a change, and with all log in layers, the manifest is read only on demand.
const IDLE_AFTER: Duration = Duration::from_secs(30);

/// A read-only copy of a shard that another server owns. It stops when dropped.
pub(crate) struct Secondary {
    shard: Arc<Shard>,
    _tasks: JoinSet<()>,
}

/// The stored manifest; `None` if there is none with the shard's layout.
async fn read_manifest(
    config: &PageServerConfig,
    store: &ObjectStore,
    log: &dyn LogClient,
    known: Option<&Manifest>,
) -> Result<Option<Manifest>, OwnerError> {
    let found = StoredManifest::new(store, config.branch, config.shard).read(known).await?;
    let manifest = of_timeline(found, config.first_generation)?;
    if let Some(found) = &manifest
        && known.is_none_or(|known| found.log_position != known.log_position)
    {
        check_log_position(log, found).await?;
    }
    Ok(manifest
        .filter(|found| (found.branch, found.shard, found.layout) == (config.branch, config.shard, config.layout)))
}

impl Secondary {
    /// Starts at the end of the shard's layers; `None` while its owner has not attached it.
    pub async fn start(
        config: PageServerConfig,
        caches: &Caches,
        store: ObjectStore,
        log: Arc<dyn LogClient>,
    ) -> Result<Option<Secondary>, OwnerError> {
        let Some(manifest) = read_manifest(&config, &store, log.as_ref(), None).await? else { return Ok(None) };
        // A buffer goes only when the owner has flushed past its end, which takes up to one flush more.
        let config = PageServerConfig { frozen_bytes: config.frozen_bytes + config.buffer_bytes, ..config };
        let shard = Arc::new(Shard::follow(config, caches, store, manifest));
        let mut running = JoinSet::new();
        running.spawn(follow(shard.clone(), log));
        running.spawn(tasks::copy_all(shard.clone()));
        running.spawn(tasks::copy_manifests(shard.clone()));
        Ok(Some(Secondary { shard, _tasks: running }))
    }

    pub fn client(&self) -> Arc<dyn PageClient> {
        Arc::new(LocalPageClient { shard: self.shard.clone() })
    }

    pub fn ingested(&self) -> Lsn {
        self.shard.ingested()
    }

    pub fn layout(&self) -> ShardLayout {
        self.shard.config.layout
    }

    /// Whether local disk has the layers of the manifest that this copy follows.
    pub fn is_on_disk(&self, caches: &Caches) -> bool {
        is_on_disk(&self.shard.shown_manifest(), caches)
    }

    /// Whether the shard was split or deleted. It follows nothing then.
    pub fn is_lost(&self) -> bool {
        self.shard.is_lost()
    }
}

impl Drop for Secondary {
    fn drop(&mut self) {
        self.shard.stop();
    }
}

async fn follow(shard: Arc<Shard>, log: Arc<dyn LogClient>) {
    loop {
        // One task does both, so that no batch is inserted while the buffers are replaced.
        let ahead = tokio::select! {
            biased;
            ahead = follow_manifest(&shard, log.as_ref()) => ahead,
            () = tasks::ingest(shard.clone(), log.clone()) => return,
        };
        match ahead {
            Some(manifest) => shard.skip_to(manifest),
            None => return shard.give_up(),
        }
    }
}

/// Publishes new manifests to readers. Returns the first manifest that extends past the buffers, or `None` when the
/// shard no longer exists.
async fn follow_manifest(shard: &Shard, log: &dyn LogClient) -> Option<Manifest> {
    let mut changed_at = Instant::now();
    loop {
        sleep(POLL_DISTANCE).await;
        let is_wanted = tokio::select! {
            biased;
            () = shard.manifest_due.notified() => true,
            () = sleep(POLL_EVERY) => false,
        };
        let durable_lsn = shard.view().layers().durable_lsn();
        if !is_wanted && shard.ingested() == durable_lsn && changed_at.elapsed() >= IDLE_AFTER {
            continue;
        }
        let known = shard.manifest().await;
        let manifest = match read_manifest(&shard.config, &shard.store, log, Some(&known)).await {
            Ok(found) => found?,
            Err(error) => {
                tasks::after_failure(shard, "secondary", &error).await;
                continue;
            }
        };
        if manifest.durable_lsn > shard.view().open().end_lsn() {
            return Some(manifest);
        }
        if manifest.durable_lsn >= durable_lsn
            && (manifest.generation, manifest.change) != (known.generation, known.change)
        {
            changed_at = Instant::now();
            shard.adopt(manifest);
        }
    }
}

/// This process's read-only copies of shards that other servers own.
#[derive(Default)]
pub(crate) struct Secondaries(RwLock<BTreeMap<ShardKey, Arc<Secondary>>>);

impl Secondaries {
    pub fn all(&self) -> BTreeMap<ShardKey, Arc<Secondary>> {
        self.0.read().clone()
    }

    pub fn of_branch(&self, branch: BranchId) -> Vec<(ShardId, Arc<Secondary>)> {
        let range = (branch, ShardId(0))..=(branch, ShardId(u64::MAX));
        self.0.read().range(range).map(|((_, shard), secondary)| (*shard, secondary.clone())).collect()
    }

    pub fn insert(&self, key: ShardKey, secondary: Secondary) {
        self.0.write().insert(key, Arc::new(secondary));
    }

    pub fn remove(&self, key: ShardKey) {
        self.0.write().remove(&key);
    }

    pub fn clear(&self) {
        self.0.write().clear();
    }
}
