//! One shard being served: its view, its manifest, and what readers and background tasks share.

pub mod backup_pages;
pub mod error;
pub(crate) mod following;
mod gauges;
mod initial_manifest;
pub(crate) mod local_manifests;
pub mod owner;
pub(crate) mod secondary;
pub(crate) mod settled;
pub(crate) mod stand_in;
pub mod usage;
pub(crate) mod version;

use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_layers::layer::{DiskCache, LayerDescriptor, LayerId, LayerReader, shard_prefix};
use alluvium_layers::manifest::{KEPT_VERSIONS, Manifest};
use alluvium_logstore_api::client::LogClient;
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::compaction::LeaseId;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::batch::BatchError;
use alluvium_storage::{Generation, LayerName, Lsn, PageNo};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore, watch};
use uuid::Uuid;

use self::error::OwnerError;
use self::following::Following;
use self::gauges::ShardGauges;
use self::owner::{ManifestOwner, WriterIdentity, first_sequence};
use self::usage::size_for_split;
use self::version::ShardVersion;
use crate::admission::Admission;
use crate::compaction::{Demand, Job, JobContext, Throttle, ThrottleBudget, runs_to_merge, waiting_runs};
use crate::compactors::{Assignment, NAMES_OF_LEASE};
use crate::config::PageServerConfig;
use crate::damage::Findings;
use crate::damage::coverage::CheckedLayers;
use crate::ingest::buffer_budget::BufferShare;
use crate::ingest::decode::LogDecoder;
use crate::ingest::spill::{Spill, SpilledBuffer};
use crate::layer_map::Run;
use crate::metrics as names;
use crate::read::caches::Caches;
use crate::read::meters::ReadMetrics;
use crate::read::page_cache::PageCache;

/// The state of a served shard, shared by its readers and by the tasks that ingest, flush and compact.
#[derive(Debug)]
pub(crate) struct Shard {
    pub config: PageServerConfig,
    pub store: ObjectStore,
    pub reader: LayerReader,
    pub pages: PageCache,
    /// The cache of layers on local disk, shared by all shards.
    pub disk: Option<DiskCache>,
    /// The local storage for buffers while the object store rejects writes.
    pub spill: Option<Spill>,
    /// The signal that a buffer may have to be spilled.
    pub spill_due: Notify,
    /// Whether the last write to the object store failed.
    store_fails: AtomicBool,
    /// Whether the lack of spill space has already been reported.
    spill_is_full: AtomicBool,
    /// The number of the manifest's layers that had no copy on local disk at the last check.
    layers_not_local: AtomicUsize,
    throttle_budget: ThrottleBudget,
    /// The shard's part of the process's memory for buffers.
    pub buffers: BufferShare,
    /// The permits for compaction jobs, shared by all shards.
    pub job_slots: Arc<Semaphore>,
    pub admission: Admission,
    pub stream_lengths: crate::ingest::stream_lengths::SharedLengths,
    pub meters: ReadMetrics,
    prefix: String,
    pub(crate) gauges: ShardGauges,
    /// Whether this shard and its siblings are registered as consumers of the log, and the ancestors' logs have been
    /// released.
    pub registered: AtomicBool,
    /// Set when a request needs log that may not have been read yet, so that an idle log subscription is checked soon.
    pub log_wanted: AtomicBool,
    /// The highest LSN for which a request has waited. The log is read up to it without a pause.
    pub awaited: watch::Sender<Lsn>,
    /// Whether the log no longer has the records that follow the layers.
    stranded: AtomicBool,
    role: Role,
    /// The manifest that readers see.
    shown: Mutex<Manifest>,
    pub local_manifests: Option<Arc<local_manifests::LocalManifests>>,
    /// Notified when a layer or a range of the log was missing, so that a secondary rereads the manifest.
    pub manifest_due: Notify,
    /// The current buffers and layers. The lock is held only to clone or replace the `Arc`.
    view: RwLock<Arc<ShardVersion>>,
    ingested: watch::Sender<Lsn>,
    /// The end of the log that has been decoded. It lies beyond `ingested` within a batch.
    pub received: AtomicU64,
    /// The sequence number of the next layer that this owner writes.
    next_sequence: AtomicU64,
    generation: Generation,
    /// Notified when a record buffer is frozen.
    pub frozen: Notify,
    /// Counts changes of the layers, and merges that ended.
    changes: watch::Sender<u64>,
    /// Layers that running jobs read.
    in_use: Arc<Mutex<InUse>>,
    /// Another page server owns the shard: nothing is written any more.
    lost: AtomicBool,
    stop: watch::Sender<bool>,
    /// Whether this owner has published the horizon in the directory.
    horizon_told: AtomicBool,
    /// The LSN to which history expiry asks to advance the oldest readable LSN.
    cutoff: AtomicU64,
    /// The cutoff LSN of this owner's last complete expiry pass.
    expired_until: AtomicU64,
    /// The cutoff LSN of the expiry pass that is postponed, or zero.
    postponed_cutoff: AtomicU64,
    /// The last measured size of the shard, as [`size_for_split`] computes it for the decision to split.
    split_size_bytes: AtomicU64,
    /// The layer names that were reserved for abandoned compaction jobs.
    strays: Mutex<Strays>,
    pub findings: Arc<Findings>,
    /// How far the shard has followed the layers of its parent.
    pub following: Following,
    /// The inherited layers that the shards of this process have checked.
    pub checked_layers: CheckedLayers,
}

/// The source of a shard's manifest.
#[derive(Debug)]
enum Role {
    Owner(Box<ManifestOwner>),
    Secondary,
}

impl Shard {
    /// Takes the shard over and reads what it consists of.
    pub async fn attach(
        config: PageServerConfig,
        caches: &Caches,
        store: ObjectStore,
        log: &dyn LogClient,
        writer: Uuid,
    ) -> Result<Shard, OwnerError> {
        let writer = WriterIdentity { id: writer, first_generation: config.first_generation };
        let owner =
            ManifestOwner::attach(&store, Some(log), &config.branch_history, config.shard, config.layout, writer)
                .await?;
        let manifest = owner.manifest().await;
        Ok(Shard::new(config, caches, store, &manifest, Role::Owner(Box::new(owner))))
    }

    /// Creates a read-only secondary copy of the shard that `manifest` describes.
    pub fn follow(config: PageServerConfig, caches: &Caches, store: ObjectStore, manifest: Manifest) -> Shard {
        Shard::new(config, caches, store, &manifest, Role::Secondary)
    }

    fn new(config: PageServerConfig, caches: &Caches, store: ObjectStore, manifest: &Manifest, role: Role) -> Shard {
        let findings = Arc::new(Findings::new(store.clone(), config.copies.clone()));
        let mut reader = LayerReader::new(store.clone(), caches.layers.clone()).with_recovery(findings.clone());
        if let Some(disk) = &caches.disk {
            reader = reader.with_disk_cache(disk.clone());
        }
        let gauges = ShardGauges::new(&config, matches!(role, Role::Secondary).then_some("secondary"));
        Shard {
            pages: caches.pages.clone(),
            disk: caches.disk.clone(),
            spill: caches.spill.clone().map(|space| Spill::new(space, caches.layers.clone())),
            spill_due: Notify::new(),
            store_fails: AtomicBool::new(false),
            spill_is_full: AtomicBool::new(false),
            // Until it is known better.
            layers_not_local: AtomicUsize::new(manifest.layers.len()),
            throttle_budget: caches.throttle_budget.clone(),
            buffers: caches.buffer_budget.share(&config, matches!(role, Role::Secondary)),
            job_slots: caches.job_slots.clone(),
            admission: caches.admission.clone(),
            stream_lengths: caches.stream_lengths.clone(),
            meters: ReadMetrics::new(),
            prefix: shard_prefix(config.branch, config.shard),
            config,
            store,
            reader,
            gauges,
            registered: AtomicBool::new(false),
            log_wanted: AtomicBool::new(false),
            awaited: watch::Sender::new(Lsn::ZERO),
            stranded: AtomicBool::new(false),
            role,
            shown: Mutex::new(manifest.clone()),
            local_manifests: caches.manifests.clone(),
            manifest_due: Notify::new(),
            view: RwLock::new(Arc::new(ShardVersion::new(manifest))),
            ingested: watch::Sender::new(manifest.durable_lsn),
            received: AtomicU64::new(0),
            next_sequence: AtomicU64::new(first_sequence(manifest.writer)),
            generation: manifest.generation,
            frozen: Notify::new(),
            changes: watch::Sender::new(0),
            in_use: Arc::default(),
            lost: AtomicBool::new(false),
            stop: watch::Sender::new(false),
            horizon_told: AtomicBool::new(false),
            cutoff: AtomicU64::new(0),
            expired_until: AtomicU64::new(0),
            postponed_cutoff: AtomicU64::new(0),
            split_size_bytes: AtomicU64::new(0),
            strays: Mutex::new(Strays { sweeps_due: SWEEPS, names: VecDeque::new() }),
            findings,
            following: Following::default(),
            checked_layers: caches.checked_layers.clone(),
        }
    }

    /// Publishes a newer manifest to a secondary's readers. The manifest must end within the secondary's buffers.
    pub fn adopt(&self, manifest: Manifest) {
        {
            let layers = self.view().layers().updated(&manifest);
            let mut view = self.view.write();
            *view = Arc::new(view.with_owners_manifest(&manifest, layers));
        }
        self.note_owners_manifest(manifest);
    }

    /// Continues a secondary from a manifest that ends past its buffers. The log must not be read meanwhile.
    pub fn skip_to(&self, manifest: Manifest) {
        *self.view.write() = Arc::new(ShardVersion::new(&manifest));
        self.announce_log();
        self.note_owners_manifest(manifest);
    }

    fn note_owners_manifest(&self, manifest: Manifest) {
        assert!(self.is_secondary(), "an owner's manifest changes by its own updates");
        *self.shown.lock() = manifest;
        self.announce_change();
    }

    /// Ends a secondary whose shard no longer exists.
    pub fn give_up(&self) {
        self.lost.store(true, Ordering::Release);
        self.stop();
    }

    /// Buffers and layers at this moment.
    pub fn view(&self) -> Arc<ShardVersion> {
        self.view.read().clone()
    }

    /// Inserts the decoder's next batches up to `until` into the open buffer. Returns whether there may be more, and
    /// the buffer's size. The caller must notify readers with [`Shard::announce_log`].
    pub fn insert_next(&self, decoder: &mut LogDecoder, until: Option<Lsn>) -> Result<(bool, usize), BatchError> {
        // Held meanwhile: a buffer frozen between its being looked up and being filled could be written as a layer
        // without the batches.
        let view = self.view.read();
        let more = view.open().insert(|take| decoder.next_batches(|page| self.holds(page), until, take))?;
        Ok((more, view.open().bytes()))
    }

    /// Notifies readers of the log that has been inserted into the open buffer.
    pub fn announce_log(&self) {
        let reached = self.view.read().open().end_lsn();
        self.ingested.send_if_modified(|ingested| {
            let more = reached > *ingested;
            *ingested = reached.max(*ingested);
            more
        });
    }

    /// Records that the shard has received all records up to `lsn`.
    pub fn advance(&self, lsn: Lsn) {
        let view = self.view.read();
        if view.open().end_lsn() < lsn {
            view.open().advance(lsn);
            self.ingested.send_replace(lsn);
        }
    }

    /// Whether a page is this shard's.
    pub fn holds(&self, page: PageNo) -> bool {
        self.config.layout.shard_of(page) == self.config.shard
    }

    /// Returns whether the horizon has been published in the directory since the shard was taken over.
    pub fn horizon_told(&self) -> bool {
        self.horizon_told.load(Ordering::Relaxed)
    }

    /// Records that the horizon has been published in the directory.
    pub fn set_horizon_told(&self) {
        self.horizon_told.store(true, Ordering::Relaxed);
    }

    /// Returns the LSN to which history expiry asks to advance the oldest readable LSN.
    pub fn cutoff(&self) -> Lsn {
        Lsn(self.cutoff.load(Ordering::Relaxed))
    }

    /// Asks garbage collection to advance the horizon to `cutoff`, if leases allow it.
    pub fn set_cutoff(&self, cutoff: Lsn) {
        if self.cutoff.swap(cutoff.0, Ordering::Relaxed) != cutoff.0 {
            self.announce_change();
        }
    }

    /// Returns this owner's generation.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Whether the manifest as last written has a layer.
    pub async fn names(&self, layer: LayerId) -> bool {
        self.manifest().await.layers.iter().any(|named| named.id() == layer)
    }

    /// Updates the shard's gauges.
    pub fn publish(&self) {
        let view = self.view();
        let held_bytes = view.open().bytes() + view.frozen_bytes();
        self.gauges.get(names::BUFFER_BYTES).set(held_bytes as f64);
        self.gauges.get(names::LAYERS).set(view.layers().all().len() as f64);
        self.gauges.get(names::DURABLE_LSN).set(view.layers().durable_lsn().0 as f64);
        self.gauges.get(names::INGESTED_LSN).set(self.ingested().0 as f64);
        self.set_spill_gauges(&view);
    }

    /// Measures the shard's space usage and updates its gauges. This visits all layers.
    pub async fn measure(&self) -> ShardUsage {
        let manifest = self.manifest().await;
        let map = self.view().layers().updated(&manifest);
        self.split_size_bytes.store(size_for_split(&map), Ordering::Relaxed);
        let usage = usage::usage_of(&manifest, &map);
        self.gauges.of_kind(names::STORED_BYTES, "present").set(usage.present_bytes as f64);
        self.gauges.of_kind(names::STORED_BYTES, "history").set(usage.history_bytes as f64);
        self.gauges.of_kind(names::STORED_BYTES, "own").set(usage.own_bytes as f64);
        usage
    }

    /// Whether the shard had outgrown [`PageServerConfig::split_bytes`] when it was last measured.
    pub fn is_too_large(&self) -> bool {
        self.split_size_bytes.load(Ordering::Relaxed) > self.config.split_bytes
    }

    fn set_spill_gauges(&self, view: &ShardVersion) {
        let spilled_bytes: u64 = view.spilled().iter().map(|buffer| buffer.bytes()).sum();
        self.gauges.get(names::SPILLED_BUFFERS).set(view.spilled().len() as f64);
        self.gauges.get(names::SPILLED_BYTES).set(spilled_bytes as f64);
    }

    /// Returns whether the last write to the object store failed.
    pub fn store_fails(&self) -> bool {
        self.store_fails.load(Ordering::Acquire)
    }

    /// Records that writes to the object store fail or are too slow.
    pub fn note_store_failure(&self) {
        self.store_fails.store(true, Ordering::Release);
        self.spill_due.notify_one();
    }

    /// Runs `work` on the object store to completion. Marks the store as failing if the work takes longer than
    /// `SLOW_STORE`.
    pub async fn in_time<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        tokio::select! {
            outcome = &mut work => return outcome,
            () = tokio::time::sleep(SLOW_STORE) => self.note_store_failure(),
        }
        work.await
    }

    /// Records the number of layers without a copy on local disk.
    pub fn set_layers_not_local(&self, layers: usize) {
        self.layers_not_local.store(layers, Ordering::Relaxed);
        self.gauges.get(names::LAYERS_NOT_LOCAL).set(layers as f64);
    }

    /// Returns the last known number of layers without a copy on local disk.
    pub fn layers_not_local(&self) -> usize {
        self.layers_not_local.load(Ordering::Relaxed)
    }

    /// Publishes a spilled buffer to readers, and releases its in-memory copy.
    pub fn show_spilled(&self, buffer: SpilledBuffer) {
        let begins = {
            let mut view = self.view.write();
            // Otherwise it has become a layer meanwhile.
            let Some(next) = view.with_spilled(buffer) else { return };
            let begins = view.spilled().is_empty();
            *view = Arc::new(next);
            begins
        };
        if begins {
            let branch = self.config.branch;
            let shard = self.config.shard;
            tracing::warn!(%branch, %shard, "cannot upload to the object store; keeping page changes on local disk");
        }
        self.set_spill_gauges(&self.view());
        self.announce_change();
    }

    /// Reports once that the spill space is full.
    pub fn note_full_spill(&self) {
        if !self.spill_is_full.swap(true, Ordering::Relaxed) {
            let branch = self.config.branch;
            let shard = self.config.shard;
            tracing::warn!(
                %branch, %shard,
                "no local disk space for page changes that await upload to the object store; pausing WAL replay"
            );
        }
    }

    /// Handles a spilled buffer that cannot be read. Its records now exist only in the log, so the shard is released
    /// and must be attached again.
    pub fn lose_spill(&self, error: &(dyn std::fmt::Display + Sync)) {
        let branch = self.config.branch;
        let shard = self.config.shard;
        tracing::error!(
            %branch, %shard, %error,
            "a temporary file of WAL records is damaged; reloading the storage shard"
        );
        self.lost.store(true, Ordering::Release);
        self.spill_due.notify_one();
        self.announce_change();
    }

    /// Compares the stored manifest with the one in memory, and writes it again if it is damaged. Must not be cancelled.
    pub async fn verify_manifest(&self) -> Result<(), OwnerError> {
        let Role::Owner(owner) = &self.role else { return Ok(()) };
        for _ in 0..KEPT_VERSIONS {
            if !owner.verify().await? {
                break;
            }
            self.update_manifest(|_| {}).await?;
        }
        self.note_manifest_repair();
        Ok(())
    }

    /// Reports any corruption of the manifest that its owner has repaired.
    pub fn note_manifest_repair(&self) {
        let Role::Owner(owner) = &self.role else { return };
        for finding in owner.take_repaired() {
            self.findings.note_repaired(finding, self.config.clock.now().to_unix_us());
        }
    }

    /// Returns whether this shard is a read-only copy of another server's shard.
    pub fn is_secondary(&self) -> bool {
        matches!(self.role, Role::Secondary)
    }

    /// Whether the stored manifest is still this server's. False if that is not known.
    pub async fn is_owner(&self) -> bool {
        let Role::Owner(owner) = &self.role else { return false };
        owner.is_current().await.unwrap_or(false)
    }

    /// Handles the case that the log no longer has the shard's next records. Either another owner has stored them in
    /// layers, or they are permanently lost. An error means that this could not be determined yet.
    pub async fn set_stranded(&self) -> Result<(), OwnerError> {
        let Role::Owner(owner) = &self.role else {
            self.manifest_due.notify_one();
            return Ok(());
        };
        let is_ours = owner.is_current().await?;
        let fate = if is_ours { &self.stranded } else { &self.lost };
        fate.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns whether the log no longer has the records that follow the layers.
    pub fn is_stranded(&self) -> bool {
        self.stranded.load(Ordering::Acquire)
    }

    /// Freezes the open buffer if it holds anything.
    pub fn freeze(&self) {
        {
            let mut view = self.view.write();
            if view.open().end_lsn() == view.open().start_lsn() {
                return;
            }
            *view = Arc::new(view.frozen_open());
        }
        self.frozen.notify_one();
        self.spill_due.notify_one();
    }

    /// Returns the LSN up to which the log has been read into memory.
    pub fn ingested(&self) -> Lsn {
        *self.ingested.borrow()
    }

    /// Returns a watch on the LSN up to which the log has been read into memory.
    pub fn watch_ingested(&self) -> watch::Receiver<Lsn> {
        self.ingested.subscribe()
    }

    /// Whether the server stops.
    pub fn stopping(&self) -> bool {
        *self.stop.borrow()
    }

    /// Makes all tasks end.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Resolves when the server stops.
    pub async fn stopped(&self) {
        // The sender lives in `self`.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// Follows changes of the layers. To miss none, look at this first and at the manifest afterwards.
    pub fn watch_changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Wakes the waits for a change of the layers.
    pub fn announce_change(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Marks the layers that a job reads until the returned guard is dropped. They are not deleted meanwhile. If the
    /// job is a merge, no other merge uses them.
    pub fn use_layers(&self, layers: impl Iterator<Item = LayerId>, merge: bool) -> LayersInUse {
        let layers: Vec<_> = layers.collect();
        self.in_use.lock().add(&layers, merge);
        LayersInUse { in_use: self.in_use.clone(), layers, merge }
    }

    /// Marks the layers of the merge that `plan` chooses, given the layers that are being merged.
    pub fn use_for_merge(&self, plan: impl FnOnce(&HashSet<LayerId>) -> Option<Job>) -> Option<(Job, LayersInUse)> {
        let mut in_use = self.in_use.lock();
        let job = plan(&in_use.merging)?;
        let layers: Vec<_> = job.reads().collect();
        in_use.add(&layers, true);
        Some((job, LayersInUse { in_use: self.in_use.clone(), layers, merge: true }))
    }

    /// Marks layers as being merged. Returns `None` if a merge has one of them already.
    pub fn try_use_for_merge(&self, layers: Vec<LayerId>) -> Option<LayersInUse> {
        let mut in_use = self.in_use.lock();
        if layers.iter().any(|layer| in_use.merging.contains(layer)) {
            return None;
        }
        in_use.add(&layers, true);
        Some(LayersInUse { in_use: self.in_use.clone(), layers, merge: true })
    }

    /// Whether a running job reads a layer, or a repair may still need it.
    pub fn is_in_use(&self, layer: LayerId) -> bool {
        let is_read = self.in_use.lock().readers.contains_key(&layer);
        is_read || self.findings.is_source(&alluvium_layers::layer::layer_key(&shard_prefix(layer.0, layer.1), layer.2))
    }

    /// Whether a running merge will replace a layer.
    pub fn is_being_merged(&self, layer: LayerId) -> bool {
        self.in_use.lock().merging.contains(&layer)
    }

    /// Returns whether another page server is known to have taken over the shard.
    pub fn is_lost(&self) -> bool {
        self.lost.load(Ordering::Acquire)
    }

    /// Waits, but not beyond the server's stop.
    pub async fn pause(&self, wait: Duration) {
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = self.stopped() => {}
        }
    }

    /// The manifest as last written.
    pub async fn manifest(&self) -> Manifest {
        match &self.role {
            Role::Owner(owner) => owner.manifest().await,
            Role::Secondary => self.shown_manifest(),
        }
    }

    /// The manifest that readers see. Unlike [`Shard::manifest`], it does not wait for a change in progress.
    pub fn shown_manifest(&self) -> Manifest {
        self.shown.lock().clone()
    }

    /// Changes the manifest, then shows the change to readers. An error means that the shard is lost.
    pub async fn update_manifest(&self, change: impl FnOnce(&mut Manifest)) -> Result<Manifest, OwnerError> {
        let Role::Owner(owner) = &self.role else { unreachable!("a secondary runs no task that writes") };
        let pause = |reason: String| async move {
            tracing::warn!(
                branch = %self.config.branch, %reason,
                "cannot upload a storage shard's file list (manifest) to the object store; retrying"
            );
            metrics::counter!(alluvium_pageserver_api::metrics::BACKGROUND_FAILURES, "work" => "manifest").increment(1);
            self.note_store_failure();
            self.pause(self.config.retry_pause).await;
            !self.stopping()
        };
        let mut ends = false;
        let show = |manifest: &Manifest| {
            *self.shown.lock() = manifest.clone();
            // Before the lock is taken: after new images this takes time.
            let layers = self.view().layers().updated(manifest);
            let mut view = self.view.write();
            let next = view.with_manifest(manifest, layers);
            ends = next.spilled().is_empty() && !view.spilled().is_empty();
            *view = Arc::new(next);
        };
        let outcome = self.in_time(owner.update(change, pause, show)).await;
        self.note_manifest_repair();
        match &outcome {
            Ok(_) => {
                self.store_fails.store(false, Ordering::Release);
                self.spill_is_full.store(false, Ordering::Relaxed);
                if ends {
                    let branch = self.config.branch;
                    let shard = self.config.shard;
                    tracing::info!(%branch, %shard, "uploaded the page changes kept on local disk to the object store");
                }
                self.publish();
                self.announce_change();
            }
            Err(error) => {
                let branch = self.config.branch;
                let shard = self.config.shard;
                tracing::warn!(
                    %branch, %shard, %error,
                    "this page server is no longer in charge of a storage shard"
                );
                self.lost.store(true, Ordering::Release);
            }
        }
        outcome
    }

    pub fn job_context<'a>(
        &'a self,
        reader: &'a LayerReader,
        store: &'a ObjectStore,
        next_name: &'a (dyn Fn() -> LayerName + Send + Sync),
        stopped: &'a (dyn Fn() -> bool + Send + Sync),
    ) -> JobContext<'a> {
        // Each attempt of an upload would evict layers that cannot be fetched again during the outage.
        let would_harm = |disk: &DiskCache| self.store_fails() && disk.is_tight();
        JobContext {
            store,
            // Buffers that are set aside are on local disk anyway.
            disk: self.disk.as_ref().filter(|disk| std::ptr::eq(store, &self.store) && !would_harm(disk)),
            reader,
            branch: self.config.branch,
            shard: self.config.shard,
            layer_target_bytes: self.config.compaction.layer_target_bytes,
            next_name,
            stopped,
            throttle: None,
        }
    }

    /// Returns the live runs that merges may take, oldest first.
    pub fn runs_to_merge(&self) -> Vec<Arc<Run>> {
        runs_to_merge(self.view().layers(), self.config.branch_history.branch_point())
    }

    /// A throttle for one rewrite.
    pub fn throttle(self: &Arc<Self>) -> Throttle {
        let shard = self.clone();
        let demand = move || {
            let merges_lag = !waiting_runs(&shard.runs_to_merge(), &shard.config.compaction).is_empty();
            Demand { ingested: shard.ingested(), merges_lag }
        };
        Throttle::new(self.throttle_budget.clone(), demand)
    }

    /// A layer's name that was never used before.
    pub fn next_name(&self) -> LayerName {
        LayerName { generation: self.generation, sequence: self.next_sequence.fetch_add(1, Ordering::Relaxed) }
    }

    /// Prepares a job for a compactor, and reserves layer names for it.
    pub fn assignment(&self, job: &Job) -> Assignment {
        let sequence = self.next_sequence.fetch_add(NAMES_OF_LEASE, Ordering::Relaxed);
        let first_name = LayerName { generation: self.generation, sequence };
        Assignment {
            lease: LeaseId { branch: self.config.branch, shard: self.config.shard, first_name },
            job: job.clone(),
            layer_target_bytes: self.config.compaction.layer_bytes(job.kind),
            names: NAMES_OF_LEASE,
        }
    }

    /// Records that layers with the names reserved for `assignment` will never be part of the shard.
    pub fn note_stray_names(&self, assignment: &Assignment) {
        let first = assignment.lease.first_name.sequence;
        let mut strays = self.strays.lock();
        if strays.names.len() == MAX_STRAY_RANGES {
            // The next owner finds them.
            strays.names.pop_front();
        }
        strays.names.push_back(first..first.saturating_add(assignment.names));
        strays.sweeps_due = SWEEPS;
    }

    /// Returns whether a search for orphaned layers is due, and counts that search as done.
    pub fn begin_sweep(&self) -> bool {
        let mut strays = self.strays.lock();
        let due = strays.sweeps_due > 0;
        strays.sweeps_due = strays.sweeps_due.saturating_sub(1);
        due
    }

    /// Schedules another search for orphaned layers.
    pub fn sweep_again(&self) {
        let mut strays = self.strays.lock();
        strays.sweeps_due = strays.sweeps_due.max(1);
    }

    /// Object key of a layer.
    pub fn layer_key(&self, name: LayerName) -> String {
        alluvium_layers::layer::layer_key(&self.prefix, name)
    }

    /// Prefix of all layers' keys.
    pub fn layers_prefix(&self) -> String {
        format!("{}/layers", self.prefix)
    }

    /// Returns whether a layer that is not in the manifest is orphaned for good. This holds for the layers of an
    /// earlier owner or of an abandoned job.
    pub fn is_stray(&self, name: LayerName) -> bool {
        let lost = || self.strays.lock().names.iter().any(|names| names.contains(&name.sequence));
        name.generation < self.generation || (name.generation == self.generation && lost())
    }
}

/// An upload slower than this counts as failed once buffers are waiting: clients wait 30 s for a page.
const SLOW_STORE: Duration = Duration::from_secs(10);
/// The number of searches for orphaned layers. A slow or paused worker may still write after the first search.
const SWEEPS: u32 = 2;
/// The maximum number of abandoned jobs whose layer names are remembered for cleanup.
const MAX_STRAY_RANGES: usize = 1024;

#[derive(Debug)]
struct Strays {
    /// The ranges of layer sequence numbers of this generation's abandoned jobs, oldest first.
    names: VecDeque<Range<u64>>,
    sweeps_due: u32,
}

/// Layers that jobs read.
#[derive(Debug, Default)]
struct InUse {
    readers: HashMap<LayerId, usize>,
    /// The layers that running merges read.
    merging: HashSet<LayerId>,
}

impl InUse {
    fn add(&mut self, layers: &[LayerId], merge: bool) {
        for layer in layers {
            *self.readers.entry(*layer).or_default() += 1;
        }
        if merge {
            self.merging.extend(layers);
        }
    }
}

/// A guard that marks a compaction job's layers as in use until it is dropped.
#[derive(Debug)]
pub(crate) struct LayersInUse {
    in_use: Arc<Mutex<InUse>>,
    layers: Vec<LayerId>,
    merge: bool,
}

impl Drop for LayersInUse {
    fn drop(&mut self) {
        let mut in_use = self.in_use.lock();
        for layer in &self.layers {
            if let Some(readers) = in_use.readers.get_mut(layer) {
                *readers -= 1;
                if *readers == 0 {
                    in_use.readers.remove(layer);
                }
            }
            if self.merge {
                in_use.merging.remove(layer);
            }
        }
    }
}

pub(crate) fn layer_bytes(layers: &[LayerDescriptor]) -> u64 {
    layers.iter().map(|layer| layer.size_bytes).sum()
}
