//! [`Storage`]: branches, and the page servers that serve them.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branches::{BranchPoint, Branches, NewBranch};
use alluvium_directory::record::{BranchRecord, DEAD_AFTER};
use alluvium_directory::terms::{BranchKind, ResourceLimits, Terms};
use alluvium_directory::times::Located;
use alluvium_directory::{Directory, DirectoryError, Snapshot};
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::liveness::group::Group;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_pageserver_api::client::{PageClient, PageError};
use alluvium_pageserver_api::clock::{CLOCKS_DIFFER_US, WallClock};
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::commit::Moment;
use alluvium_storage::{BranchId, Lsn};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::branches::allowance::Allowance;
use crate::health::events::{Event, Severity};
use crate::health::{PageServerStatus, Problem, ProblemKind, events};
use crate::instances::operation::{Refusal, RefusalKind};
use crate::instances::record::Instance;
use crate::metadata::{INSTANCES, decode};

/// How long a change waits until page servers or computes have followed it.
pub(crate) const FOLLOWED_WITHIN: Duration = Duration::from_secs(10);
/// The interval at which page servers or computes are polled until they have followed a change.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a listing waits for the page servers.
const WINDOW_WITHIN: Duration = Duration::from_secs(1);

/// A state to begin a branch with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A point in the history of a branch, which is given by name or number.
    Branch(String, BranchPoint),
    /// The restore point of this name.
    RestorePoint(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchStatus {
    pub number: u64,
    pub name: String,
    /// The name of the parent branch, and the LSN of the branch point. It is also `None` if the parent has been
    /// deleted.
    pub parent: Option<(String, Lsn)>,
    /// The creation time, in microseconds since 1970 UTC. It is 0 for the first branch.
    pub created_us: u64,
    /// The time of the last commit that the branch inherits, in microseconds since 1970 UTC. It is `None` if the branch
    /// was created from its parent's current state.
    pub commit_us: Option<u64>,
    /// Whether the branch is being deleted.
    pub deleting: bool,
    /// The time at which the branch is deleted, or `None` for never.
    pub expires: Option<WallTime>,
    /// Whether the branch is protected against deletion, restore in place and expiry.
    pub is_protected: bool,
    /// The branch's own retention, or `None` if the retention of the database applies.
    pub retention: Option<Retention>,
    /// The branch's kind.
    pub kind: BranchKind,
    /// The branch's limits.
    pub limits: ResourceLimits,
}

impl BranchStatus {
    /// The branch's number as an ID.
    pub fn id(&self) -> BranchId {
        BranchId(self.number)
    }
}

/// The branches and page servers of a cluster.
pub struct Storage {
    pub(crate) directory: Directory,
    pub(crate) metadata: Arc<dyn MetadataClient>,
    pub(crate) log: Arc<dyn LogClient>,
    pub(crate) pages: Arc<dyn PageClient>,
    pub(crate) branches: Branches,
    pub(crate) clock: WallClock,
    /// The last stored heartbeat of each page server, and the time at which that heartbeat was first seen.
    beats: Mutex<HashMap<String, (u64, Instant)>>,
    /// The processes of the page servers that a leader of the log has heard at the last look.
    heard: Mutex<Vec<String>>,
    /// The page server runs in this process, and sends no heartbeats.
    pub(crate) is_one_process: bool,
    /// The allowance with which a branch begins.
    pub(crate) first_allowance: Allowance,
}

impl From<DirectoryError> for Refusal {
    fn from(error: DirectoryError) -> Refusal {
        let kind = match &error {
            DirectoryError::Refused(_) | DirectoryError::Mismatch(_) => RefusalKind::FailedPrecondition,
            DirectoryError::Busy(_) => RefusalKind::Aborted,
            DirectoryError::Record(_) => RefusalKind::Internal,
            DirectoryError::Log(_) | DirectoryError::Store(_) => RefusalKind::Unavailable,
        };
        Refusal::new(kind, error.to_string())
    }
}

/// The record of a branch that is not being deleted, by name or number.
pub(crate) fn live<'a>(found: &'a Snapshot, name: &str) -> Result<&'a BranchRecord, Refusal> {
    found.branch(name).ok_or_else(|| Refusal::new(RefusalKind::NotFound, format!("there is no branch {name:?}")))
}

/// Whether a branch is live, or is shown while page servers remove it.
fn is_listed(record: &BranchRecord) -> bool {
    !record.hidden && record.trashed.is_none()
}

fn shown(found: &Snapshot, expiries: &BTreeMap<BranchId, WallTime>, record: &BranchRecord) -> BranchStatus {
    let name_of = |branch| found.branches.get(&branch).filter(|parent| is_listed(parent) && !record.spliced);
    BranchStatus {
        number: record.branch.0,
        name: record.name.clone(),
        parent: record.parent.and_then(|(parent, at)| Some((name_of(parent)?.name.clone(), at))),
        created_us: record.created_us,
        commit_us: record.commit_us,
        deleting: record.deleting,
        expires: expiries.get(&record.branch).copied(),
        is_protected: record.is_protected,
        retention: record.retention,
        kind: record.kind,
        limits: record.limits,
    }
}

impl Storage {
    /// Creates a handle for the storage of the cluster that a log service belongs to. `clock` returns microseconds
    /// since 1970 UTC.
    pub fn new(
        log: Arc<dyn LogClient>,
        metadata: Arc<dyn MetadataClient>,
        pages: Arc<dyn PageClient>,
        clock: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Storage {
        let directory = Directory::new(metadata.clone());
        Storage {
            branches: Branches::new(directory.clone(), log.clone(), pages.clone()),
            directory,
            metadata,
            log,
            pages,
            clock: WallClock::new(clock),
            beats: Mutex::default(),
            heard: Mutex::default(),
            is_one_process: false,
            first_allowance: Allowance::default(),
        }
    }

    /// Marks all tiers as running in one process. The log then has no independent clock, so the monotonic clock guards
    /// against jumps.
    pub fn of_one_process(self) -> Storage {
        Storage { is_one_process: true, clock: self.clock.clone().steady(), ..self }
    }

    /// The wall clock of this process, for times that are only shown.
    pub fn now(&self) -> WallTime {
        self.clock.raw()
    }

    /// The clocks of this process and of the log, for a period that begins or ends now.
    pub async fn clocks(&self) -> Result<TwoClocks, Refusal> {
        Ok(self.clock.with_log(&*self.metadata).await?)
    }

    /// Adds an event to the cluster's event log.
    pub async fn record(&self, event: Event) {
        events::record(&*self.metadata, self.now().to_unix_us(), event).await;
    }

    /// All branches by number, and all page servers by id.
    pub async fn load(&self) -> Result<(Vec<BranchStatus>, Vec<PageServerStatus>), Refusal> {
        let found = self.directory.load().await?;
        let expiries = self.expiries().await?;
        let listed = found.branches.values().filter(|record| is_listed(record));
        Ok((listed.map(|record| shown(&found, &expiries, record)).collect(), self.page_servers(&found).await?))
    }

    /// The page servers of a directory, by id.
    pub(crate) async fn page_servers(&self, found: &Snapshot) -> Result<Vec<PageServerStatus>, Refusal> {
        let heard = self.heard_servers().await?;
        let mut owners = Vec::new();
        for record in found.active.values().filter(|record| !record.retired) {
            let attached = record.shards().filter(|(shard, _)| found.dormancy((record.branch, *shard)).is_none());
            owners.extend(attached.map(|(_, placement)| &placement.owner));
        }
        let servers = found.servers.iter().map(|(id, server)| PageServerStatus {
            id: id.clone(),
            address: server.address.clone(),
            shards: owners.iter().filter(|owner| **owner == id).count(),
            zone: found.zone_of(id).map(|record| record.zone.clone()).unwrap_or_default(),
            secondary_shards: found.zone_of(id).map_or(0, |record| record.secondaries.len()),
            is_present: self.has_stored_heartbeat(id, server.beat)
                || heard.contains(&server.incarnation.to_string())
                || self.is_one_process,
        });
        Ok(servers.collect())
    }

    /// Returns the processes of the page servers that send heartbeats to the log's leader.
    async fn heard_servers(&self) -> Result<Vec<String>, Refusal> {
        let members = Group::PageServers.members(&*self.log).await?;
        // A new leader does not know the heartbeats that its predecessor has received.
        let is_new_leader = members.observed_for < DEAD_AFTER;
        let mut heard = self.heard.lock();
        let present: Vec<String> = members.heard_within(DEAD_AFTER).collect();
        heard.retain(|process| is_new_leader && !present.contains(process));
        heard.extend(present);
        Ok(heard.clone())
    }

    /// Returns whether the counter in a server's record has advanced recently, or is seen for the first time.
    fn has_stored_heartbeat(&self, id: &str, beat: u64) -> bool {
        let now = Instant::now();
        let mut beats = self.beats.lock();
        let seen = beats.entry(id.to_owned()).or_insert((beat, now));
        if seen.0 != beat {
            *seen = (beat, now);
        }
        now.duration_since(seen.1) < DEAD_AFTER
    }

    /// One branch, by its name or number.
    pub async fn branch(&self, name: &str) -> Result<BranchStatus, Refusal> {
        let found = self.directory.load().await?;
        let deleting = || found.branches.values().find(|record| record.name == name && is_listed(record));
        match found.branch(name).or_else(deleting) {
            Some(record) => Ok(shown(&found, &self.expiries().await?, record)),
            None => Err(Refusal::new(RefusalKind::NotFound, format!("there is no branch {name:?}"))),
        }
    }

    /// Returns the earliest time to which a branch can be restored, in microseconds since 1970 UTC. Returns `None`
    /// while page servers do not report it.
    pub async fn earliest_time_us(&self, branch: &BranchStatus) -> Option<u64> {
        let kept_us = self.earliest_commit_us(BranchId(branch.number)).await?;
        Some(if let BranchKind::Masked { since_us, .. } = branch.kind { kept_us.max(since_us) } else { kept_us })
    }

    /// Returns the time of a branch's earliest readable commit. Listings call this for all branches, so it neither
    /// wakes a dormant branch nor counts as a use of the branch.
    pub(crate) async fn earliest_commit_us(&self, branch: BranchId) -> Option<u64> {
        let earliest = async {
            let found = self.directory.load().await.ok()?;
            let shards: Vec<_> = found.branches.get(&branch)?.layout.ids().map(|shard| (branch, shard)).collect();
            if let Some(earliest_us) =
                shards.iter().filter_map(|key| Some(found.dormancy(*key)?.earliest_commit_us)).max()
            {
                return earliest_us;
            }
            // A new shard has not published its horizon yet.
            let horizon = match shards.iter().all(|key| found.horizons.contains_key(key)) {
                true => found.horizon(branch),
                false => self.pages.status(branch).await.ok()?.horizon_lsn,
            };
            let oldest = self.pages.commit_at(branch, Moment::Lsn(horizon)).await.ok()?;
            oldest.at.or(oldest.next).map(|commit| commit.time_us)
        };
        timeout(WINDOW_WITHIN, earliest).await.ok()?
    }

    /// Returns a problem if a branch has commits that are dated ahead of the clock. Page servers that do not respond
    /// are reported separately.
    pub async fn clock_problem(&self, branch: &BranchRecord) -> Option<Problem> {
        let last = self.pages.commit_at(branch.branch, Moment::Lsn(Lsn::MAX));
        let ahead_us = timeout(WINDOW_WITHIN, last).await.ok()?.ok()?.latest_us.saturating_sub(self.now().to_unix_us());
        let name = &branch.name;
        let minutes = ahead_us / 60_000_000;
        let message = format!(
            "branch {name} has commits dated {minutes} min ahead of the clock: correct the clocks of the primary and of this \
             machine; until that time has passed, restore by LSN or restore point, since times after those commits are refused"
        );
        (ahead_us > CLOCKS_DIFFER_US).then(|| Problem::new(Severity::Warning, ProblemKind::ClockAhead, name, message))
    }

    /// The last commit of a branch at or before a time, in microseconds since 1970 UTC.
    pub async fn state_at(&self, branch: &str, time_us: u64) -> Result<Located, Refusal> {
        let found = self.directory.load().await?;
        Ok(self
            .branches
            .locate(&found, live(&found, branch)?, BranchPoint::Time(time_us), self.now().to_unix_us())
            .await?)
    }

    /// The LSNs at which a branch can be read.
    pub async fn readable_lsns(&self, branch: &str) -> Result<RangeInclusive<Lsn>, Refusal> {
        let found = self.directory.load().await?;
        Ok(self.branches.readable_lsns(&found, live(&found, branch)?).await?)
    }

    /// Makes a branch, and waits some seconds at most until page servers serve it. Nothing is copied.
    pub async fn create(
        &self,
        name: &str,
        source: &Source,
        expires: Option<WallTime>,
    ) -> Result<BranchStatus, Refusal> {
        self.create_with(name, source, expires, Terms::default()).await
    }

    /// Makes a branch like [`Storage::create`], with a kind and limits.
    pub async fn create_with(
        &self,
        name: &str,
        source: &Source,
        expires: Option<WallTime>,
        terms: Terms,
    ) -> Result<BranchStatus, Refusal> {
        self.check_expiry(expires).await?;
        let record = self.make(name, source, terms).await?;
        if expires.is_some() {
            self.store_expiry(record.branch, expires).await?;
        }
        self.wait_until_served(record.branch, Lsn::ZERO).await;
        let made = self.branch(&record.branch.to_string()).await?;
        if let Some((parent, lsn)) = &made.parent {
            let message = format!("branch {name} was created from {parent} at {lsn}");
            self.record(Event::info("branch.created", name, message)).await;
        }
        Ok(made)
    }

    pub(crate) async fn make(&self, name: &str, source: &Source, terms: Terms) -> Result<BranchRecord, Refusal> {
        let (parent, point) = match source {
            Source::Branch(parent, point) => (parent.clone(), *point),
            Source::RestorePoint(point) => {
                let point = self.restore_point(point).await?;
                (point.branch.to_string(), BranchPoint::At(point.position()))
            }
        };
        let found = self.directory.load().await?;
        self.free_name(&found, name).await?;
        // The parent may itself be new.
        self.wait_until_served(live(&found, &parent)?.branch, Lsn::ZERO).await;
        let wanted = NewBranch { name, parent: &parent, point, now_us: self.now().to_unix_us() };
        let record = self.branches.create_with(&wanted, terms).await?;
        self.begin_allowance(&record).await?;
        Ok(record)
    }

    /// Takes a name from the deleted branches that still have it. Refused if a live branch has it.
    pub(crate) async fn free_name(&self, found: &Snapshot, name: &str) -> Result<(), Refusal> {
        for record in found.branches.values().filter(|record| record.name == name) {
            if record.is_live() {
                return Err(Refusal::new(RefusalKind::AlreadyExists, format!("branch {name:?} already exists")));
            }
            self.directory.release_name(record.branch).await?;
        }
        Ok(())
    }

    /// Waits until all shards of a branch have read the log up to `lsn`; false after [`FOLLOWED_WITHIN`].
    pub(crate) async fn wait_until_served(&self, branch: BranchId, lsn: Lsn) -> bool {
        let served = async {
            loop {
                match self.pages.status(branch).await {
                    Ok(status) if status.ingested_lsn >= lsn => break,
                    Err(PageError::NotServed { shard, .. }) => {
                        _ = timeout(POLL_INTERVAL, self.pages.wait_for_shard(branch, shard)).await;
                    }
                    _ => sleep(POLL_INTERVAL).await,
                }
            }
        };
        timeout(FOLLOWED_WITHIN, served).await.is_ok()
    }

    /// The instances that serve a branch, by id.
    pub(crate) async fn instances_of(&self, branch: &BranchRecord) -> Result<Vec<(String, Instance)>, Refusal> {
        let mut instances = Vec::new();
        for (key, value) in self.metadata.list(INSTANCES).await? {
            let instance: Instance = decode(&key, &value)?;
            if instance.branch == branch.name {
                instances.push((key.trim_start_matches(INSTANCES).to_owned(), instance));
            }
        }
        Ok(instances)
    }

    /// Protects a branch against deletion, expiry and restore in place, or ends that protection. A protected branch loses its expiry time.
    pub async fn protect(&self, name: &str, is_protected: bool) -> Result<BranchStatus, Refusal> {
        let found = self.directory.load().await?;
        let record = live(&found, name)?;
        if is_protected {
            self.store_expiry(record.branch, None).await?;
        }
        self.branches.protect(record.branch, is_protected).await?;
        let name = &record.name;
        let event = match is_protected {
            true => Event::info("branch.protected", name, format!("branch {name} is protected")),
            false => Event::info("branch.unprotected", name, format!("branch {name} is no longer protected")),
        };
        self.record(event).await;
        self.branch(&record.branch.to_string()).await
    }
}
