//! A running page server: its tasks, its clients, its end.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_layers::layer::DiskCache;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::LogClient;
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::client::{
    CommitAt, GetPage, PageClient, PageError, PageImage, PageServerStatus, Priority,
};
use alluvium_pageserver_api::damage::{Damage, ShardCheck};
use alluvium_pageserver_api::problem::{ShardFault, ShardProblem};
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::commit::Moment;
use alluvium_storage::{BranchId, Lsn, PageNo};
use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use uuid::Uuid;

use crate::compaction::merge_lag;
use crate::config::PageServerConfig;
use crate::damage::coverage::Coverage;
use crate::damage::scrub;
use crate::read::caches::Caches;
use crate::shard::Shard;
use crate::shard::error::OwnerError;
use crate::tasks;
use crate::tasks::Compactor;

/// The time within which the checks of several branches on request count as one check, which reads a shared layer once.
const SAME_CHECK: std::time::Duration = std::time::Duration::from_secs(600);

/// Why a page server does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("page server of branch {branch} cannot start serving its storage shard: {source}")]
pub struct StartError {
    pub branch: BranchId,
    pub source: OwnerError,
}

/// Serves one shard from start to [`PageServer::shutdown`]. Dropping it without that stops it as a crash would.
#[derive(Debug)]
pub struct PageServer {
    shard: Arc<Shard>,
    /// The task that reads the log. It is cancelled first, so that no more records arrive.
    ingest: Mutex<Option<JoinHandle<()>>>,
    /// The other tasks, which exit by themselves once the server is stopped. The flusher first writes the frozen
    /// buffers.
    others: Mutex<Vec<JoinHandle<()>>>,
}

impl PageServer {
    /// Starts a page server that shares its caches with no other shard.
    pub async fn start(
        config: PageServerConfig,
        store: ObjectStore,
        log: Arc<dyn LogClient>,
    ) -> Result<PageServer, StartError> {
        let caches = Caches::new(&config, &store);
        PageServer::start_beside(config, &caches, store, log).await
    }

    /// Takes the shard over and begins to read the log where its layers end. Shares caches with others of the process.
    pub fn start_beside(
        config: PageServerConfig,
        caches: &Caches,
        store: ObjectStore,
        log: Arc<dyn LogClient>,
    ) -> BoxFuture<'_, Result<PageServer, StartError>> {
        Box::pin(async move {
            let branch = config.branch;
            #[expect(
                clippy::disallowed_methods,
                reason = "the shell names the owner; Shard takes the name as an argument"
            )]
            let writer = Uuid::new_v4();
            let shard = Shard::attach(config, caches, store, log.as_ref(), writer).await;
            let shard = Arc::new(shard.map_err(|source| StartError { branch, source })?);
            // Before anything else: the log must not be trimmed beyond what this server still needs.
            tasks::report(&shard, log.as_ref(), shard.ingested()).await;
            let mut others = vec![
                tokio::spawn(tasks::flush(shard.clone(), log.clone())),
                tokio::spawn(tasks::spill(shard.clone())),
                tokio::spawn(tasks::merge_times(shard.clone())),
                tokio::spawn(tasks::tell_inherited(shard.clone())),
                tokio::spawn(tasks::follow_parent(shard.clone())),
                tokio::spawn(tasks::copy_all(shard.clone())),
                tokio::spawn(tasks::copy_manifests(shard.clone())),
                tokio::spawn(tasks::delete_garbage(shard.clone(), log.clone())),
                tokio::spawn(tasks::expire(shard.clone())),
                tokio::spawn(tasks::repair_when_due(shard.clone())),
                tokio::spawn(tasks::scrub_again_and_again(shard.clone())),
            ];
            let compactors = Compactor::ALL.into_iter();
            others.extend(compactors.map(|compactor| tokio::spawn(tasks::compact(shard.clone(), compactor))));
            let ingest = tokio::spawn(tasks::ingest(shard.clone(), log));
            Ok(PageServer { shard, ingest: Mutex::new(Some(ingest)), others: Mutex::new(others) })
        })
    }

    /// Serves a shard that it does not own. It only reads the log and spills its buffers.
    pub(crate) fn read_only(shard: Shard, log: Arc<dyn LogClient>) -> PageServer {
        let shard = Arc::new(shard);
        let others = vec![tokio::spawn(tasks::spill(shard.clone()))];
        let ingest = tokio::spawn(tasks::ingest(shard.clone(), log));
        PageServer { shard, ingest: Mutex::new(Some(ingest)), others: Mutex::new(others) }
    }

    /// A client in the same process.
    pub fn client(&self) -> Arc<dyn PageClient> {
        Arc::new(LocalPageClient { shard: self.shard.clone() })
    }

    /// The shard's state.
    pub(crate) fn shard(&self) -> &Arc<Shard> {
        &self.shard
    }

    /// Closes the open record buffer, so that it is soon flushed to a layer.
    pub fn freeze(&self) {
        self.shard.freeze();
    }

    /// Memory of records that are not in layers yet.
    pub fn buffered_bytes(&self) -> usize {
        let view = self.shard.view();
        view.open().bytes() + view.frozen_bytes()
    }

    /// Returns the number of buffers that are spilled to local disk until the object store accepts writes again.
    pub fn spilled_buffers(&self) -> usize {
        self.shard.view().spilled().len()
    }

    /// Returns the number of layers that cannot be read during an object store outage. They do not fit on local disk,
    /// or have not been copied yet.
    pub fn layers_not_local(&self) -> usize {
        self.shard.layers_not_local()
    }

    /// Destroys the spilled buffers, to simulate a disk failure.
    #[cfg(test)]
    pub(crate) fn damage_spill(&self) {
        let view = self.shard.view();
        let layers = view.spilled().iter().flat_map(|buffer| buffer.layers());
        layers.for_each(|layer| self.shard.spill.as_ref().expect("it is there").damage(layer));
    }

    /// Whether another page server has taken the shard over. This one then writes nothing any more.
    pub fn is_lost(&self) -> bool {
        self.shard.is_lost()
    }

    /// Returns the LSN up to which the log has been read into memory.
    pub fn ingested(&self) -> Lsn {
        self.shard.ingested()
    }

    pub fn config(&self) -> &PageServerConfig {
        &self.shard.config
    }

    /// Returns whether the log no longer has the records that follow the layers. The shard can then never serve a newer
    /// LSN.
    pub fn is_stranded(&self) -> bool {
        self.shard.is_stranded()
    }

    /// The problems that keep the shard from being served. Damage does not: see [`PageServer::damage`].
    pub fn problems(&self) -> Vec<ShardProblem> {
        let fault = match (self.is_lost(), self.is_stranded()) {
            (true, _) => ShardFault::Lost,
            (_, true) => ShardFault::Stranded(self.ingested()),
            _ => return Vec::new(),
        };
        vec![ShardProblem { branch: self.config().branch, shard: self.config().shard, fault }]
    }

    /// Reads the shard's first page as a client would, and returns how far the log has been received. Damage has its own report.
    pub async fn probe(&self) -> Result<Lsn, PageError> {
        let shard = &self.shard;
        let at = self.ingested();
        let mut stripes = (0..).map(|stripe| PageNo(stripe * u64::from(shard.config.layout.stripe_pages())));
        let page = stripes.find(|page| shard.holds(*page)).expect("stripes are spread over all shards");
        match shard.own_page(GetPage { page, at, not_modified_since: at, priority: Priority::Background }).await {
            Err(error) if error.is_transient() => Err(error),
            _ => Ok(Lsn(shard.received.load(Ordering::Relaxed)).max(at)),
        }
    }

    /// The damage that is known, and not repaired.
    pub fn damage(&self) -> Vec<Damage> {
        self.shard.findings.lasting()
    }

    /// Returns the shard's damage record to publish in the directory. The first call adopts `stored`, the previous
    /// owner's record.
    pub fn check_record(&self, stored: &str) -> ShardCheck {
        self.shard.note_manifest_repair();
        self.shard.findings.record(stored, self.config().clock.now().to_unix_us(), self.config().scrub_pause)
    }

    /// Tries to repair all known damage now, and returns what is left.
    pub async fn repair(&self) -> Result<Vec<Damage>, PageError> {
        // As a task: a caller that goes away must not interrupt a change of the manifest.
        let shard = self.shard.clone();
        let repaired = tokio::spawn(async move {
            shard.verify_manifest().await.map_err(|error| error.to_string())?;
            tasks::repair(&shard, true).await.map_err(|error| error.to_string())
        });
        let repaired = repaired.await.unwrap_or_else(|error| Err(error.to_string()));
        repaired.map(|()| self.damage()).map_err(|reason| PageError::Unavailable { reason })
    }

    /// Returns how often corruption in the disk cache was repaired, over all shards that share the cache.
    pub fn cache_repairs(&self) -> u64 {
        self.shard.disk.as_ref().map_or(0, DiskCache::repairs)
    }

    /// Checks the whole shard at the given read rate, instead of the configured rate.
    pub async fn scrub(&self, bytes_per_second: u64) -> Result<ScrubReport, PageError> {
        let shard = self.shard.clone();
        if let Ok(Err(error)) = tokio::spawn(async move { shard.verify_manifest().await }).await {
            return Err(PageError::Unavailable { reason: error.to_string() });
        }
        // A deleted branch is checked together with all others, which cover the shared layers.
        let is_deleted = tasks::kept(&self.shard).await.is_some_and(|kept| kept.is_deleted);
        let coverage = match is_deleted {
            true => Coverage::unshared(&self.shard, SAME_CHECK).await?,
            false => Coverage::everything(),
        };
        scrub::scrub(&self.shard, &coverage, bytes_per_second).await
    }

    /// Writes the log up to `end_lsn` to layers, and then checks the layers and pages that the shard does not share with its parent.
    pub async fn scrub_changes(&self, end_lsn: Lsn) -> Result<ScrubReport, PageError> {
        let shard = &self.shard;
        let mut changes = shard.watch_changes();
        let flushed = async {
            // The log of a primary that has failed may end within a batch, which no layer can hold.
            while Lsn(shard.received.load(Ordering::Relaxed)).max(shard.ingested()) < end_lsn {
                shard.log_wanted.store(true, Ordering::Relaxed);
                tokio::time::sleep(shard.config.retry_pause).await;
            }
            let ingested = shard.ingested();
            shard.freeze();
            while shard.view().layers().durable_lsn() < ingested {
                // The sender lives in the shard.
                let _ = changes.changed().await;
            }
        };
        let waited = tokio::time::timeout(shard.config.wait_timeout, flushed).await;
        waited.map_err(|_| PageError::Unavailable { reason: "the shard has not stored its log in time".to_owned() })?;
        scrub::scrub(shard, &Coverage::unshared(shard, SAME_CHECK).await?, u64::MAX).await
    }

    /// The space that the shard takes in the object store.
    pub async fn usage(&self) -> ShardUsage {
        self.shard.measure().await
    }

    /// Whether the shard has outgrown [`PageServerConfig::split_bytes`].
    pub fn is_too_large(&self) -> bool {
        self.shard.is_too_large()
    }

    /// The manifest as last written.
    pub async fn manifest(&self) -> Manifest {
        self.shard.manifest().await
    }

    /// Stops all tasks after the frozen buffers have been flushed, so that the next start has little log to read.
    /// Killing the server is equally safe, but makes that start slower.
    pub async fn shutdown(&self) {
        self.stop(true).await;
    }

    /// Stops all tasks. Without `flushes`, the records of the open buffer remain only in the log.
    pub(crate) async fn stop(&self, flushes: bool) {
        tasks::end_pauses(&self.shard.awaited).await;
        let ingest = self.ingest.lock().take();
        if let Some(ingest) = ingest {
            ingest.abort();
            // Cancelled is what was asked for.
            let _ = ingest.await;
        }
        if flushes {
            self.shard.freeze();
        }
        self.shard.stop();
        let others = std::mem::take(&mut *self.others.lock());
        for task in others {
            if let Err(error) = task.await {
                tracing::error!(branch = %self.shard.config.branch, %error, "a task of the page server failed");
            }
        }
        // The last flush comes after the task that copies manifests has ended.
        if let Some(local) = &self.shard.local_manifests {
            local.save(self.shard.shown_manifest()).await;
        }
    }
}

impl Drop for PageServer {
    fn drop(&mut self) {
        self.shard.stop();
        for task in self.others.lock().iter().chain(self.ingest.lock().iter()) {
            task.abort();
        }
    }
}

/// Calls the page server directly.
#[derive(Debug)]
pub(crate) struct LocalPageClient {
    pub shard: Arc<Shard>,
}

impl LocalPageClient {
    fn check_branch(&self, branch: BranchId) -> Result<(), PageError> {
        let served = self.shard.config.branch;
        if branch == served {
            return Ok(());
        }
        Err(PageError::Unavailable { reason: format!("this page server serves branch {served}, not branch {branch}") })
    }
}

#[async_trait]
impl PageClient for LocalPageClient {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        if let Err(error) = self.check_branch(branch) {
            return vec![Err(error); requests.len()];
        }
        self.shard.get_pages(requests).await
    }

    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        self.check_branch(branch)?;
        let found = self.shard.commit_at(moment).await;
        found.map_err(|error| PageError::Unavailable { reason: format!("commit times cannot be read: {error}") })
    }

    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        self.check_branch(branch)?;
        let view = self.shard.view();
        Ok(PageServerStatus {
            ingested_lsn: self.shard.ingested(),
            durable_lsn: view.layers().durable_lsn(),
            horizon_lsn: view.layers().horizon(),
            layers: view.layers().all().len() as u64,
            store_fails: self.shard.store_fails(),
            merge_lag: merge_lag(&self.shard.runs_to_merge(), &self.shard.config.compaction),
            // A size of zero is the operator's decision to do without a cache.
            cache_shortage_bytes: self
                .shard
                .disk
                .as_ref()
                .filter(|_| self.shard.config.cache_disk_bytes > 0)
                .map_or(0, DiskCache::shortage_bytes),
        })
    }
}
