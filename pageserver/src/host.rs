//! The shards that one process serves: attached and detached while it runs, sharing its caches.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use alluvium_directory::DirectoryError;
use alluvium_directory::branch_history::BranchHistory;
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::client::{CommitAt, GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_pageserver_api::damage::{Damage, ShardCheck};
use alluvium_pageserver_api::problem::ShardProblem;
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::commit::Moment;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::config::PageServerConfig;
use crate::damage::{branch_objects, branch_prefixes};
use crate::deletion::Deletion;
use crate::demand::Demand;
use crate::ingest::buffer_budget::GUARANTEED_BRANCH_BYTES;
use crate::read::caches::Caches;
use crate::server::{PageServer, StartError};
use crate::shard::Shard;
use crate::shard::error::{OwnerError, of_timeline};
use crate::shard::secondary::Secondaries;
use crate::shard::stand_in::StandIns;
use crate::tasks::consumer_name;

/// Smallest buffer of a shard.
const LEAST_BUFFER_BYTES: usize = 1 << 20;
/// The part (1/n) of [`PageServerConfig::burst_bytes`] that a new branch may replay without causing a flush of its parent.
const REPLAYED_SHARE: u64 = 16;

/// A shard being served.
#[derive(Clone)]
struct Served {
    server: Arc<PageServer>,
    client: Arc<dyn PageClient>,
}

/// Serves any number of shards, of any branches.
pub struct PageHost {
    /// Settings common to all shards; branch and shard are set for each.
    config: PageServerConfig,
    /// The lowest generation of the log's timeline. Manifests of earlier timelines count as absent.
    first_generation: RwLock<Generation>,
    caches: Caches,
    store: ObjectStore,
    log: Arc<dyn LogClient>,
    shards: RwLock<BTreeMap<(BranchId, ShardId), Served>>,
    /// The signal that a shard has been added to `shards`.
    attachments: watch::Sender<()>,
    secondaries: Secondaries,
    demand: Arc<Demand>,
    stand_ins: StandIns,
    /// The errors of the shards that the agent's last round could not attach.
    attach_failures: RwLock<BTreeMap<(BranchId, ShardId), String>>,
}

impl PageHost {
    /// Creates a host without shards. The cache limits in `config` apply to all shards together, and the buffer limits
    /// to the shards of a branch that this host has.
    pub fn new(config: PageServerConfig, store: ObjectStore, log: Arc<dyn LogClient>) -> PageHost {
        let caches = Caches::new(&config, &store);
        PageHost {
            first_generation: RwLock::new(config.first_generation),
            config,
            caches,
            store,
            log,
            shards: RwLock::default(),
            attachments: watch::Sender::new(()),
            secondaries: Secondaries::default(),
            demand: Arc::default(),
            stand_ins: StandIns::default(),
            attach_failures: RwLock::default(),
        }
    }

    /// Sets [`PageServerConfig::first_generation`] for the shards that are attached from now on.
    pub fn set_first_generation(&self, first: Generation) {
        *self.first_generation.write() = first;
    }

    pub(crate) fn first_generation(&self) -> Generation {
        *self.first_generation.read()
    }

    /// The retention that this server proposes for a database that has none.
    pub(crate) fn retention_options(&self) -> alluvium_directory::policy::RetentionOptions {
        self.config.retention_options
    }

    /// Returns the object store that holds the layers.
    pub fn store(&self) -> &ObjectStore {
        &self.store
    }

    /// Returns the log client, which uses stream positions instead of branch LSNs.
    pub(crate) fn log(&self) -> &Arc<dyn LogClient> {
        &self.log
    }

    /// Takes a shard over and serves it from now on.
    pub fn attach<'a>(
        &'a self,
        branch_history: &'a BranchHistory,
        shard: ShardId,
        layout: ShardLayout,
    ) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            let log = self.log_of(branch_history);
            self.hold_logs(branch_history, shard, log.as_ref()).await?;
            self.hold_for_split(branch_history, shard, layout, log.as_ref()).await?;
            let config = self.shard_config(branch_history, shard, layout);
            let server = PageServer::start_beside(config, &self.caches, self.store.clone(), log).await.map(Arc::new)?;
            let served = Served { client: server.client(), server };
            let before = self.shards.write().insert((branch_history.branch(), shard), served);
            // It has lost its shard to the new one.
            drop(before);
            self.attachments.send_replace(());
            self.flush_parent(branch_history, shard);
            Ok(())
        })
    }

    /// Starts a flush of the parent's shard if a branch has to replay much of the parent's log. Branches often come in series from
    /// one template, and the later ones then find that log in layers.
    fn flush_parent(&self, branch_history: &BranchHistory, shard: ShardId) {
        let Some((parent, branch_lsn)) = branch_history.ancestors().last() else { return };
        // A parent on another server is flushed only by its size or its age.
        let Some(parent) = self.owner((*parent, shard)) else { return };
        let view = parent.shard().view();
        let replayed_bytes = branch_lsn.0.saturating_sub(view.open().start_lsn().0);
        if replayed_bytes >= self.config.burst_bytes / REPLAYED_SHARE && view.oldest_frozen().is_none() {
            parent.freeze();
        }
    }

    /// Keeps the reason why a shard could not be attached, for probes.
    pub(crate) fn note_attach_failure(&self, key: (BranchId, ShardId), reason: String) {
        self.attach_failures.write().insert(key, reason);
    }

    /// Forgets the recorded attach failures, except for the shards that are to be attached again.
    pub(crate) fn keep_attach_failures(&self, is_wanted: impl Fn((BranchId, ShardId)) -> bool) {
        self.attach_failures.write().retain(|key, _| is_wanted(*key));
    }

    /// Settings of one shard.
    pub(crate) fn shard_config(
        &self,
        branch_history: &BranchHistory,
        shard: ShardId,
        layout: ShardLayout,
    ) -> PageServerConfig {
        let share = |bytes: usize| (bytes / layout.shards() as usize).max(LEAST_BUFFER_BYTES.min(bytes));
        PageServerConfig {
            branch: branch_history.branch(),
            branch_history: branch_history.clone(),
            layout,
            shard,
            first_generation: self.first_generation(),
            // The limits for a server that has all shards and many branches. They grow while it has fewer.
            buffer_bytes: share(self.config.buffer_bytes.min(GUARANTEED_BRANCH_BYTES)),
            frozen_bytes: share(self.config.frozen_bytes.min(2 * GUARANTEED_BRANCH_BYTES)),
            ..self.config.clone()
        }
    }

    /// The settings that all shards have in common.
    pub(crate) fn config(&self) -> &PageServerConfig {
        &self.config
    }

    /// Returns the record of requested branches, which the cluster agent reads.
    pub(crate) fn demand(&self) -> &Arc<Demand> {
        &self.demand
    }

    /// The state of an attached shard, unless a request is using it. A check of all its pages can take hours.
    pub(crate) fn shard_without_requests(&self, branch: BranchId, shard: ShardId) -> Option<Arc<Shard>> {
        let shards = self.shards.read();
        let server = &shards.get(&(branch, shard))?.server;
        (Arc::strong_count(server) == 1).then(|| server.shard().clone())
    }

    pub(crate) fn caches(&self) -> &Caches {
        &self.caches
    }

    pub(crate) fn secondaries(&self) -> &Secondaries {
        &self.secondaries
    }

    pub(crate) fn stand_ins(&self) -> &StandIns {
        &self.stand_ins
    }

    /// The server of a shard that is attached here, unless it is known to have lost the shard.
    pub(crate) fn owner(&self, key: (BranchId, ShardId)) -> Option<Arc<PageServer>> {
        let (branch, shard) = key;
        self.served(branch, shard).map(|served| served.server).filter(|server| !server.is_lost())
    }

    /// Returns the shard copies that serve reads of a branch. After a takeover, the read-only secondary keeps serving
    /// until the newly attached shard has caught up with it.
    fn readable(&self, branch: BranchId) -> BTreeMap<ShardId, (ShardLayout, Arc<dyn PageClient>)> {
        let mut copies = BTreeMap::new();
        for Served { server, client } in self.of_branch(branch) {
            copies.insert(server.config().shard, (server.config().layout, client));
        }
        for (shard, secondary) in self.secondaries.of_branch(branch) {
            let is_behind = |Served { server, .. }: Served| {
                server.config().layout == secondary.layout() && server.ingested() < secondary.ingested()
            };
            let stand_in = self.stand_ins.get((branch, shard));
            let is_overtaken = stand_in.is_some_and(|stand_in| stand_in.is_ahead_of(secondary.ingested()));
            if !is_overtaken && self.served(branch, shard).is_none_or(is_behind) {
                copies.insert(shard, (secondary.layout(), secondary.client()));
            }
        }
        copies
    }

    /// Prevents trimming of the logs from which a shard may still have to read its history. Called before an ancestor's
    /// manifest is read, so that the log that continues it is not trimmed meanwhile. The shard releases each log once
    /// it has stored that part of its history.
    async fn hold_logs(
        &self,
        branch_history: &BranchHistory,
        shard: ShardId,
        log: &dyn LogClient,
    ) -> Result<(), StartError> {
        for (ancestor, _) in branch_history.ancestors() {
            let consumer = consumer_name(*ancestor, branch_history.branch(), shard);
            hold(log, branch_history.branch(), *ancestor, &consumer).await?;
        }
        Ok(())
    }

    /// Prevents trimming of the branch's own log during a split, because the inherited layers may not hold all of it
    /// yet. This covers a shard that starts with another shard's layers, and the shards that are split off when this
    /// shard takes a new layout.
    async fn hold_for_split(
        &self,
        branch_history: &BranchHistory,
        shard: ShardId,
        layout: ShardLayout,
        log: &dyn LogClient,
    ) -> Result<(), StartError> {
        let branch = branch_history.branch();
        let beginning = match self.manifest_of(branch, shard).await? {
            Some(found) if layout.is_split_of(found.layout) => {
                let from_here = |other: &ShardId| layout.origins(*other).contains(&(shard, found.layout));
                layout.ids().filter(from_here).collect()
            }
            None if !layout.origins(shard).is_empty() => layout.heirs(shard),
            _ => Vec::new(),
        };
        for other in beginning {
            if self.manifest_of(branch, other).await?.is_none() {
                hold(log, branch, branch, &consumer_name(branch, branch, other)).await?;
                self.hold_logs(branch_history, other, log).await?;
            }
        }
        Ok(())
    }

    async fn manifest_of(&self, branch: BranchId, shard: ShardId) -> Result<Option<Manifest>, StartError> {
        let failed = |source: OwnerError| StartError { branch, source };
        let found = StoredManifest::new(&self.store, branch, shard).read(None).await;
        let found = found.map_err(|error| failed(error.into()))?;
        of_timeline(found, self.first_generation()).map_err(failed)
    }

    /// How the pages of a branch were distributed when a shard was attached; `None` when it is not served here.
    pub fn layout(&self, branch: BranchId, shard: ShardId) -> Option<ShardLayout> {
        self.shards.read().get(&(branch, shard)).map(|served| served.server.config().layout)
    }

    /// Returns a log client that uses the LSNs of a branch and its ancestors, instead of stream positions.
    pub(crate) fn log_of(&self, branch_history: &BranchHistory) -> Arc<dyn LogClient> {
        Arc::new(ShiftedLog::new(self.log.clone(), branch_history.begins()))
    }

    /// Deletes a branch's own objects and its log stream. Returns false if some objects are spared for kept backups.
    pub(crate) async fn sweep(
        &self,
        branch_history: &BranchHistory,
        layout: ShardLayout,
    ) -> Result<bool, DirectoryError> {
        let is_removed = self.remove_objects(branch_history.branch()).await?;
        self.release_ancestors(branch_history, layout).await?;
        self.log.drop_branch(branch_history.branch()).await.map_err(DirectoryError::Log)?;
        Ok(is_removed)
    }

    /// Allows trimming of the logs that a branch's shards hold. The branch's own log must have been fenced.
    pub(crate) async fn release_logs(
        &self,
        branch_history: &BranchHistory,
        layout: ShardLayout,
    ) -> Result<(), LogError> {
        let branch = branch_history.branch();
        let end = self.log.status(branch).await?.durable_lsn;
        for shard in layout.ids() {
            self.log.report_consumer(branch, &consumer_name(branch, branch, shard), end).await?;
        }
        self.release_ancestors(branch_history, layout).await
    }

    async fn release_ancestors(&self, branch_history: &BranchHistory, layout: ShardLayout) -> Result<(), LogError> {
        for shard in layout.ids() {
            for (ancestor, _) in branch_history.ancestors() {
                let held = consumer_name(*ancestor, branch_history.branch(), shard);
                self.log.report_consumer(*ancestor, &held, Lsn::MAX).await?;
            }
        }
        Ok(())
    }

    /// Whether a branch has objects of its own.
    pub(crate) async fn has_objects(&self, branch: BranchId) -> Result<bool, DirectoryError> {
        let found = branch_objects(&self.store, branch).await;
        found.map(|keys| !keys.is_empty()).map_err(DirectoryError::Store)
    }

    /// Deletes a branch's own objects from the object store. Returns false if some are spared for kept backups.
    pub(crate) async fn remove_objects(&self, branch: BranchId) -> Result<bool, DirectoryError> {
        let keys = branch_objects(&self.store, branch).await?;
        let is_removed = Deletion::new(&self.store, self.first_generation()).delete_all(&keys).await?;
        for prefix in branch_prefixes(branch) {
            self.store.remove_directories(&prefix).await?;
        }
        Ok(is_removed)
    }

    /// Stops serving a shard. With `flushes`, what is in memory is written first, unless another owns the shard already.
    pub async fn detach(&self, branch: BranchId, shard: ShardId, flushes: bool) {
        let served = self.shards.write().remove(&(branch, shard));
        if let Some(served) = served
            && !served.server.is_lost()
        {
            served.server.stop(flushes).await;
        }
    }

    /// The attached shards, and whether each was taken over by another owner.
    pub fn attached(&self) -> BTreeMap<(BranchId, ShardId), bool> {
        self.shards.read().iter().map(|(key, served)| (*key, served.server.is_lost())).collect()
    }

    /// Checks what a shard has changed up to `end_lsn`, as [`PageServer::scrub_changes`] does.
    pub async fn scrub_changes(
        &self,
        branch: BranchId,
        shard: ShardId,
        end_lsn: Lsn,
    ) -> Result<ScrubReport, PageError> {
        self.demand.use_branch(branch).await?;
        self.served(branch, shard).ok_or(PageError::NotServed { branch, shard })?.server.scrub_changes(end_lsn).await
    }

    /// How far a shard has read its log; `None` when it is not served here.
    pub fn ingested(&self, branch: BranchId, shard: ShardId) -> Option<Lsn> {
        self.shards.read().get(&(branch, shard)).map(|served| served.server.ingested())
    }

    /// Returns the damage record to publish for a shard, or `None` if the shard is not served here.
    pub fn check_record(&self, branch: BranchId, shard: ShardId, stored: &str) -> Option<ShardCheck> {
        let server = self.served(branch, shard)?.server;
        (!server.is_lost()).then(|| server.check_record(stored))
    }

    /// Returns the branches that have an oversized shard on this server, each with that shard's layout.
    pub(crate) fn too_large(&self) -> BTreeMap<BranchId, ShardLayout> {
        let shards = self.shards.read();
        let large = shards.iter().filter(|(_, served)| served.server.is_too_large());
        large.map(|((branch, _), served)| (*branch, served.server.config().layout)).collect()
    }

    /// Stops serving all shards, as [`PageHost::detach`] does.
    pub async fn shutdown(&self) {
        self.secondaries.clear();
        self.stand_ins.clear();
        let keys: Vec<_> = self.shards.read().keys().copied().collect();
        join_all(keys.into_iter().map(|(branch, shard)| self.detach(branch, shard, true))).await;
    }

    /// Whether local disk has the layers of all secondaries here. A secondary fetches a layer after it has found the layer in
    /// the manifest, and cannot replace its owner without the object store until then.
    pub fn are_secondaries_on_disk(&self) -> bool {
        self.secondaries.all().values().all(|secondary| secondary.is_on_disk(self.caches()))
    }

    /// The problems of the shards served here.
    pub fn problems(&self) -> Vec<ShardProblem> {
        self.shards.read().values().flat_map(|served| served.server.problems()).collect()
    }

    /// Returns the servers of a branch's shards. A read-only copy from local disk substitutes for a shard that is not
    /// attached, or has not caught up with that copy.
    fn of_branch(&self, branch: BranchId) -> Vec<Served> {
        let range = (branch, ShardId(0))..=(branch, ShardId(u64::MAX));
        let mut all: Vec<Served> = self.shards.read().range(range).map(|(_, served)| served.clone()).collect();
        for (shard, stand_in) in self.stand_ins.of_branch(branch) {
            if self.served(branch, shard).is_none_or(|served| stand_in.is_ahead_of(served.server.ingested())) {
                all.retain(|served| served.server.config().shard != shard);
                all.push(Served { client: stand_in.server.client(), server: stand_in.server.clone() });
            }
        }
        all
    }

    fn served(&self, branch: BranchId, shard: ShardId) -> Option<Served> {
        self.shards.read().get(&(branch, shard)).cloned()
    }
}

/// Registers `consumer` at the current start of a log stream, which prevents further trimming.
async fn hold(log: &dyn LogClient, branch: BranchId, stream: BranchId, consumer: &str) -> Result<(), StartError> {
    let held = async {
        let from = log.status(stream).await?.first_lsn;
        log.report_consumer(stream, consumer, from).await
    };
    let unavailable = |error: LogError| {
        let key = format!("WAL of branch {stream}");
        let reason = error.to_string();
        StartError { branch, source: ObjectError::Transient { key, reason }.into() }
    };
    held.await.map_err(unavailable)
}

/// Groups requests by `key`, sends each group with `ask`, and returns the responses in the original order.
pub(crate) async fn scatter<K, A>(
    requests: &[GetPage],
    key: impl Fn(&GetPage) -> K,
    ask: impl Fn(K, Vec<GetPage>) -> A,
) -> Vec<Result<PageImage, PageError>>
where
    K: Ord + Clone,
    A: Future<Output = Vec<Result<PageImage, PageError>>>,
{
    let mut parts: BTreeMap<K, Vec<usize>> = BTreeMap::new();
    for (number, request) in requests.iter().enumerate() {
        parts.entry(key(request)).or_default().push(number);
    }
    let asked = parts.into_iter().map(|(key, numbers)| {
        let part: Vec<_> = numbers.iter().map(|&number| requests[number]).collect();
        let answers = ask(key, part);
        async move { (numbers, answers.await) }
    });
    let missing =
        Err(PageError::Unavailable { reason: "the page server returned fewer pages than requested".to_owned() });
    let mut answers = vec![missing; requests.len()];
    for (numbers, part) in join_all(asked).await {
        for (number, answer) in numbers.into_iter().zip(part) {
            answers[number] = answer;
        }
    }
    answers
}

#[async_trait]
impl PageClient for PageHost {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        if let Err(error) = self.demand.use_branch(branch).await {
            return vec![Err(error); requests.len()];
        }
        // While a branch is being split, some of its shards have the old layout; where both hold a page, the new one counts.
        let copies = &self.readable(branch);
        let mut layouts: Vec<ShardLayout> = copies.values().map(|(layout, _)| *layout).collect();
        layouts.sort_by_key(|layout| std::cmp::Reverse(layout.shards()));
        layouts.dedup();
        let Some(newest) = layouts.first().copied() else {
            return vec![Err(PageError::NotServed { branch, shard: ShardId(0) }); requests.len()];
        };
        let holder = |request: &GetPage| {
            let holds = |layout: &&ShardLayout| {
                copies.get(&layout.shard_of(request.page)).is_some_and(|copy| copy.0 == **layout)
            };
            layouts.iter().find(holds).unwrap_or(&newest).shard_of(request.page)
        };
        let ask = |shard: ShardId, part: Vec<GetPage>| async move {
            match copies.get(&shard) {
                Some((_, client)) => client.get_pages(branch, &part).await,
                None => vec![Err(PageError::NotServed { branch, shard }); part.len()],
            }
        };
        scatter(requests, holder, ask).await
    }

    /// Returns the combined status of the branch's shards on this server.
    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        self.demand.use_branch(branch).await?;
        let mut status: Option<PageServerStatus> = None;
        for served in self.of_branch(branch) {
            let one = served.client.status(branch).await?;
            status = Some(status.map_or(one, |all| all.beside(one)));
        }
        status.ok_or(PageError::NotServed { branch, shard: ShardId(0) })
    }

    async fn wait_for_shard(&self, branch: BranchId, shard: ShardId) {
        let mut attachments = self.attachments.subscribe();
        while self.layout(branch, shard).is_none() {
            attachments.changed().await.expect("the host holds the sender");
        }
    }

    async fn scrub(&self, branch: BranchId, shard: ShardId, pace: u64) -> Result<ScrubReport, PageError> {
        self.demand.use_branch(branch).await?;
        match self.served(branch, shard) {
            Some(served) => served.server.scrub(pace).await,
            None => Err(PageError::NotServed { branch, shard }),
        }
    }

    async fn probe(&self, branch: BranchId, shard: ShardId) -> Result<Lsn, PageError> {
        let stand_in = || self.stand_ins.get((branch, shard)).filter(|stand_in| stand_in.is_ready());
        match self.owner((branch, shard)).or_else(|| Some(stand_in()?.server.clone())) {
            Some(server) => server.probe().await,
            None => Err(match self.attach_failures.read().get(&(branch, shard)) {
                Some(reason) => PageError::Unavailable { reason: reason.clone() },
                None => PageError::NotServed { branch, shard },
            }),
        }
    }

    async fn usage(&self, branch: BranchId, shard: ShardId) -> Result<ShardUsage, PageError> {
        Ok(self.served(branch, shard).ok_or(PageError::NotServed { branch, shard })?.server.usage().await)
    }

    async fn repair(&self, branch: BranchId, shard: ShardId) -> Result<Vec<Damage>, PageError> {
        self.demand.use_branch(branch).await?;
        self.served(branch, shard).ok_or(PageError::NotServed { branch, shard })?.server.repair().await
    }

    async fn read_local_copy(&self, key: &str, object_bytes: u64, range: Range<u64>) -> Option<Bytes> {
        self.caches.disk.as_ref()?.peek(key, object_bytes, range).await
    }

    /// Returns the commits around a moment. Among the local shards that can answer, it uses the shard that has read
    /// furthest.
    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        // Listings ask this of every attached branch, so it does not count as use.
        self.demand.awake(branch).await?;
        let mut shards = self.of_branch(branch);
        shards.sort_by_key(|served| std::cmp::Reverse(served.server.ingested()));
        let mut found = Ok(CommitAt::default());
        for served in shards {
            found = served.client.commit_at(branch, moment).await;
            if found.is_ok() {
                break;
            }
        }
        found
    }
}
