//! [`BackupPages`]: the pages of one branch, served from a store of backups.
//!
//! Its shards are secondaries whose manifests come from the caller, since such a store has them only inside its backups. A manifest of
//! a backup may have been cut back to the backup's end, which can lie within a batch, where the log cannot be read from. The next
//! backup's manifest then reaches further. So manifests are shown before the log that goes with them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::client::{CommitAt, GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::commit::Moment;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn, ShardId};
use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use tokio::task::JoinSet;

use super::Shard;
use crate::config::PageServerConfig;
use crate::host::scatter;
use crate::layer_map::LayerMap;
use crate::read::caches::Caches;
use crate::server::LocalPageClient;
use crate::tasks;

/// The smallest buffer of a shard.
const LEAST_BUFFER_BYTES: usize = 1 << 20;

/// The pages of one branch, served from a backup store. Nothing is written to that store.
pub struct BackupPages {
    config: PageServerConfig,
    caches: Caches,
    store: ObjectStore,
    log: Arc<dyn LogClient>,
    served: RwLock<Option<Arc<Served>>>,
    /// The tasks of each shard: the reading of the log, and the copying of layers to local disk.
    tasks: tokio::sync::Mutex<BTreeMap<ShardId, (JoinSet<()>, JoinSet<()>)>>,
    /// The highest position that [`BackupPages::replayed`] has returned. It is kept because new shards start again at
    /// their manifests.
    replayed: Mutex<(BranchId, Lsn)>,
}

/// The shards of one branch and layout, by number.
struct Served {
    history: BranchHistory,
    layout: ShardLayout,
    shards: Vec<Arc<Shard>>,
}

impl Served {
    /// The LSN at which the branch's own stream begins.
    fn begin(&self) -> Lsn {
        self.history.ancestors().last().map_or(Lsn::ZERO, |(_, until)| *until)
    }
}

impl BackupPages {
    /// Creates a page source without shards. The buffer limits in `config` apply to all shards together. `log` must use
    /// stream positions.
    pub fn new(config: PageServerConfig, store: ObjectStore, log: Arc<dyn LogClient>) -> BackupPages {
        BackupPages {
            caches: Caches::new(&config, &store),
            replayed: Mutex::new((config.branch, Lsn::ZERO)),
            served: RwLock::default(),
            tasks: Default::default(),
            config,
            store,
            log,
        }
    }

    /// Serves the branch of `history` with `manifests`: one for each of its shards, in order. Another branch or layout replaces the
    /// shards that were served before.
    pub async fn show(&self, history: &BranchHistory, manifests: Vec<Manifest>) {
        let layout = manifests.first().expect("a branch has a shard").layout;
        assert!(manifests.iter().map(|manifest| manifest.shard).eq(layout.ids()), "the shards of {layout:?} differ");
        let log: Arc<dyn LogClient> = Arc::new(ShiftedLog::new(self.log.clone(), history.begins()));
        let mut running = self.tasks.lock().await;
        let served = self.served.read().clone();
        if let Some(served) = served.filter(|served| served.history == *history && served.layout == layout) {
            for (shard, manifest) in served.shards.iter().zip(manifests) {
                let (ingest, _) = running.get_mut(&manifest.shard).expect("every shard has its tasks");
                advance(shard, manifest, ingest, &log).await;
            }
            return;
        }
        running.clear();
        let share = |bytes: usize| (bytes / layout.shards() as usize).max(LEAST_BUFFER_BYTES.min(bytes));
        let mut shards = Vec::new();
        for manifest in manifests {
            let config = PageServerConfig {
                branch: history.branch(),
                branch_history: history.clone(),
                layout,
                shard: manifest.shard,
                buffer_bytes: share(self.config.buffer_bytes),
                frozen_bytes: share(self.config.frozen_bytes),
                ..self.config.clone()
            };
            let shard = Arc::new(Shard::follow(config, &self.caches, self.store.clone(), manifest));
            let (ingest, copies) = running.entry(shard.config.shard).or_default();
            ingest.spawn(tasks::ingest(shard.clone(), log.clone()));
            copies.spawn(tasks::copy_all(shard.clone()));
            shards.push(shard);
        }
        let before = self.served.write().replace(Arc::new(Served { history: history.clone(), layout, shards }));
        // Requests that wait for their log fail, and are repeated with the new shards.
        before.iter().flat_map(|served| &served.shards).for_each(|shard| shard.stop());
    }

    /// The position in a branch's own stream up to which all shards have had the log; `None` if the branch is not served. It never
    /// goes back.
    pub fn replayed(&self, branch: BranchId) -> Option<Lsn> {
        let served = self.served(branch).ok()?;
        let of_shard = |shard: &Arc<Shard>| shard.received.load(Ordering::Relaxed).max(shard.ingested().0);
        let position = Lsn(served.shards.iter().map(of_shard).min()?.saturating_sub(served.begin().0));
        let mut known = self.replayed.lock();
        *known = (branch, if known.0 == branch { known.1.max(position) } else { position });
        Some(known.1)
    }

    /// Whether a shard reads no more log until a later manifest frees its buffers.
    pub fn is_full(&self) -> bool {
        let is_full = |shard: &Arc<Shard>| shard.view().frozen_bytes() > shard.buffers.limits().frozen_bytes;
        self.served.read().iter().flat_map(|served| &served.shards).any(is_full)
    }

    fn served(&self, branch: BranchId) -> Result<Arc<Served>, PageError> {
        let served = self.served.read().clone().filter(|served| served.history.branch() == branch);
        served.ok_or(PageError::NotServed { branch, shard: ShardId(0) })
    }
}

/// Publishes a later manifest to a shard's readers. If it extends past the buffers, the log is read from the manifest's
/// end.
async fn advance(shard: &Arc<Shard>, manifest: Manifest, ingest: &mut JoinSet<()>, log: &Arc<dyn LogClient>) {
    let known = shard.manifest().await;
    if manifest.durable_lsn < known.durable_lsn || manifest == known {
        return;
    }
    if manifest.durable_lsn > shard.view().open().end_lsn() {
        ingest.shutdown().await;
        // The task may have passed the manifest before it ended, and requests may rely on that.
        if manifest.durable_lsn > shard.view().open().end_lsn() {
            shard.skip_to(manifest);
        } else {
            adopt(shard, manifest);
        }
        ingest.spawn(tasks::ingest(shard.clone(), log.clone()));
    } else {
        adopt(shard, manifest);
    }
}

/// Publishes a manifest like [`Shard::adopt`], but rebuilds the whole layer map. A layer that was cut back can reappear
/// under the same name.
fn adopt(shard: &Shard, manifest: Manifest) {
    let layers = LayerMap::new(&manifest);
    {
        let mut view = shard.view.write();
        *view = Arc::new(view.with_owners_manifest(&manifest, layers));
    }
    shard.note_owners_manifest(manifest);
}

#[async_trait]
impl PageClient for BackupPages {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let served = &match self.served(branch) {
            Ok(served) => served,
            Err(error) => return vec![Err(error); requests.len()],
        };
        let ask =
            |shard: ShardId, part: Vec<GetPage>| async move { served.shards[shard.0 as usize].get_pages(&part).await };
        scatter(requests, |request| served.layout.shard_of(request.page), ask).await
    }

    /// Returns the status of a branch. A branch is not served until its shards have read the log that it inherits.
    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        let served = self.served(branch)?;
        let mut all = None::<PageServerStatus>;
        for shard in &served.shards {
            let one = LocalPageClient { shard: shard.clone() }.status(branch).await?;
            all = Some(all.map_or(one, |all| all.beside(one)));
        }
        all.filter(|all| all.ingested_lsn >= served.begin()).ok_or(PageError::NotServed { branch, shard: ShardId(0) })
    }

    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        let served = self.served(branch)?;
        let shard = served.shards.iter().max_by_key(|shard| shard.ingested()).expect("a branch has a shard");
        LocalPageClient { shard: shard.clone() }.commit_at(branch, moment).await
    }
}
