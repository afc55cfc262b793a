//! Branches and restore points that expire. They are deleted as by a user, so they can be [brought back](super::deleted).
//!
//! Expiry replaces a branch's time with [`EXPIRED`], then looks for restore points. The creator of a restore point writes it, then
//! reads the time. One of them always sees the other. The mark is set by compare-and-swap and never taken back, so a change of the
//! time either prevents the deletion or is refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branches::refuse_protected;
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore_api::client::change_signal::ChangeSignal;
use alluvium_logstore_api::client::{MetadataClient, SwapOutcome};
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_storage::BranchId;
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::branches::restore_points::cancel_point_expiries;
use crate::health::actor::Actor;
use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode, encode};
use crate::storage::{BranchStatus, Storage, live};

/// The prefix of the keys of expiry times and of restore points.
const WATCHED: &str = "branches/";
const EXPIRY: &str = "branches/expiry/";
/// The expiry time that marks a branch whose deletion has been decided.
const EXPIRED: WallTime = WallTime::from_unix_us(0);
/// Interval at which expired branches and restore points are deleted.
const EXPIRE_EVERY: Duration = Duration::from_secs(1);
/// The interval at which deleted branches and restore points are purged. It is longer than `EXPIRE_EVERY`, because each
/// round reads the records of all branches.
const PURGE_EVERY: Duration = Duration::from_secs(60);

/// An expiry that a user requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry.
    Never,
    /// A time, in microseconds since 1970 UTC.
    At(u64),
    /// A period that begins now.
    After(Duration),
}

fn key(branch: BranchId) -> String {
    format!("{EXPIRY}{branch}")
}

/// Removes the expiry of the branches and restore points that would expire by `until`. This is applied to the initial
/// state of a restore.
pub async fn cancel_expiries(metadata: &dyn MetadataClient, until: WallTime) -> Result<(), Refusal> {
    // A clock that is ahead keeps more. With one that is behind, they expire and can still be brought back.
    let is_later = |expires: &WallTime| expires.trusting_clocks() > until.trusting_clocks();
    for (key, _) in metadata.list(EXPIRY).await? {
        change(metadata, &key, |found: Option<WallTime>| found.filter(is_later)).await?;
    }
    cancel_point_expiries(metadata, is_later).await
}

impl Storage {
    /// The times at which branches are deleted.
    pub(crate) async fn expiries(&self) -> Result<BTreeMap<BranchId, WallTime>, Refusal> {
        let mut expiries = BTreeMap::new();
        for (key, value) in self.metadata.list(EXPIRY).await? {
            if let Ok(number) = key.trim_start_matches(EXPIRY).parse() {
                expiries.insert(BranchId(number), decode(&key, &value)?);
            }
        }
        Ok(expiries)
    }

    /// The end of a period that begins now. A clock that is behind does not shorten it.
    pub async fn end_of(&self, period: Duration) -> Result<WallTime, Refusal> {
        Ok(self.clocks().await?.stamp().after(period))
    }

    /// Returns the time of an expiry, or `None` for no expiry.
    pub async fn time_of(&self, expiry: Expiry) -> Result<Option<WallTime>, Refusal> {
        Ok(match expiry {
            Expiry::Never => None,
            Expiry::At(time_us) => Some(WallTime::from_unix_us(time_us)),
            Expiry::After(period) => Some(self.end_of(period).await?),
        })
    }

    pub(crate) async fn check_expiry(&self, expires: Option<WallTime>) -> Result<(), Refusal> {
        match expires {
            Some(expires) if self.clocks().await?.have_reached(expires) => {
                Err(Refusal::new(RefusalKind::InvalidArgument, "the expiry time has already passed"))
            }
            _ => Ok(()),
        }
    }

    /// Fails if a branch has expired and is marked for deletion.
    pub(crate) async fn refuse_expired(&self, branch: BranchId) -> Result<(), Refusal> {
        let key = key(branch);
        let is_marked = match self.metadata.get(&key).await? {
            Some(found) => decode::<WallTime>(&key, &found)? == EXPIRED,
            None => false,
        };
        // In this order: the mark is removed only after the branch.
        if is_marked || live(&self.directory.load().await?, &branch.to_string()).is_err() {
            return Err(Refusal::new(RefusalKind::FailedPrecondition, "the branch has expired, or is being deleted"));
        }
        Ok(())
    }

    /// Changes the expiry time of a branch, unless the branch is already marked for deletion.
    pub(crate) async fn store_expiry(&self, branch: BranchId, expires: Option<WallTime>) -> Result<(), Refusal> {
        let unless_marked = |found: Option<WallTime>| if found == Some(EXPIRED) { found } else { expires };
        change(&*self.metadata, &key(branch), unless_marked).await?;
        self.refuse_expired(branch).await
    }

    /// Removes the expiry time of a deleted branch.
    pub(crate) async fn forget_expiry(&self, branch: BranchId) -> Result<(), Refusal> {
        change::<WallTime>(&*self.metadata, &key(branch), |_| None).await
    }

    /// Sets the time at which a branch is deleted; none: never.
    pub async fn set_expiry(&self, name: &str, expires: Option<WallTime>) -> Result<BranchStatus, Refusal> {
        self.check_expiry(expires).await?;
        let found = self.directory.load().await?;
        let record = live(&found, name)?;
        if expires.is_some() {
            if record.name == MAIN_NAME || record.parent.is_none() {
                let message = format!("branch {:?} cannot be deleted, so it cannot expire", record.name);
                return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
            }
            refuse_protected(record, "given an expiry time")?;
        }
        self.store_expiry(record.branch, expires).await?;
        self.branch(name).await
    }

    /// Deletes branches and restore points when they expire, and purges deleted ones when the policy allows it, without end.
    pub fn keep_expiring(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut next_purge = Instant::now();
            let mut changes = ChangeSignal::new(WATCHED);
            loop {
                // After a failure, the round below reports it.
                let times = self.expiry_times().await.unwrap_or_else(|_| vec![EXPIRED]);
                // The earliest time only decides when the next round begins.
                let first = times.into_iter().min_by_key(|time| time.trusting_clocks()).unwrap_or(WallTime::NEVER);
                let is_due = async {
                    loop {
                        tokio::time::sleep(EXPIRE_EVERY).await;
                        if self.clock.alone().have_reached(first) || Instant::now() >= next_purge {
                            break;
                        }
                    }
                };
                tokio::select! {
                    biased;
                    () = is_due => {}
                    () = changes.changed(&*self.metadata) => tokio::time::sleep(EXPIRE_EVERY).await,
                }
                if let Err(error) = self.expire().await {
                    tracing::warn!(%error, "cannot delete expired branches and restore points; retrying");
                } else if Instant::now() >= next_purge {
                    next_purge = Instant::now() + PURGE_EVERY;
                    if let Err(error) = self.purge_due().await {
                        tracing::warn!(%error, "cannot purge deleted branches and restore points; retrying");
                    }
                }
            }
        })
    }

    /// The times at which branches and restore points expire.
    async fn expiry_times(&self) -> Result<Vec<WallTime>, Refusal> {
        let mut times: Vec<WallTime> = self.expiries().await?.into_values().collect();
        times.extend(self.restore_points().await?.iter().filter_map(|point| point.expires));
        Ok(times)
    }

    /// Deletes the branches and restore points whose expiry time has passed on both this process's clock and the log's.
    /// A branch stays while it has descendants, an instance or a restore point.
    pub async fn expire(&self) -> Result<(), Refusal> {
        let points = self.restore_points().await?;
        let expiries = self.expiries().await?;
        let own = self.clock.alone();
        let mut times = expiries.values().copied().chain(points.iter().filter_map(|point| point.expires));
        // The log's clock is asked for only when something may be due.
        if !times.any(|time| own.have_reached(time)) {
            return Ok(());
        }
        let clocks = self.clocks().await?;
        for point in points.iter().filter(|point| point.expires.is_some_and(|time| clocks.have_reached(time))) {
            self.trash_restore_point(point, clocks, false).await?;
            let event =
                Event::info("restore_point.expired", &point.name, format!("restore point {} has expired", point.name));
            self.record(event.by(Actor::policy("expiry"))).await;
        }
        // Descendants have higher numbers, and go first.
        for (branch, _) in expiries.into_iter().rev().filter(|(_, time)| clocks.have_reached(*time)) {
            self.expire_branch(branch, clocks).await?;
        }
        Ok(())
    }

    async fn expire_branch(&self, branch: BranchId, clocks: TwoClocks) -> Result<(), Refusal> {
        if self.is_needed(branch).await? || !self.mark_expired(branch, clocks).await? {
            return Ok(());
        }
        // A restore point that was made before the mark counts.
        if self.is_needed(branch).await? {
            return Ok(());
        }
        match self.trash_branch(&branch.to_string()).await {
            Ok(name) => {
                let event = Event::info("branch.expired", &name, format!("branch {name} has expired"));
                self.record(event.by(Actor::policy("expiry"))).await;
                Ok(())
            }
            Err(error) if error.kind == RefusalKind::NotFound => self.forget_expiry(branch).await,
            Err(error) if error.kind == RefusalKind::FailedPrecondition => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Whether a branch is protected, or has a live descendant, a restore point or an instance. False if it is gone: an interrupted
    /// deletion can leave points.
    async fn is_needed(&self, branch: BranchId) -> Result<bool, Refusal> {
        let found = self.directory.load().await?;
        let Ok(record) = live(&found, &branch.to_string()) else { return Ok(false) };
        Ok(record.is_protected
            || found.descendants(branch).iter().any(|descendant| found.branches[descendant].is_live())
            || self.restore_points().await?.iter().any(|point| point.branch == branch.0)
            || !self.instances_of(record).await?.is_empty())
    }

    /// Marks an expired branch for deletion. Returns false if its expiry time has changed meanwhile.
    async fn mark_expired(&self, branch: BranchId, clocks: TwoClocks) -> Result<bool, Refusal> {
        let key = key(branch);
        let Some(found) = self.metadata.get(&key).await? else { return Ok(false) };
        match decode::<WallTime>(&key, &found)? {
            EXPIRED => Ok(true),
            expires if !clocks.have_reached(expires) => Ok(false),
            _ => {
                let marked = self.metadata.compare_and_swap(&key, Some(found.version), Some(encode(&EXPIRED))).await?;
                Ok(matches!(marked, SwapOutcome::Swapped { .. }))
            }
        }
    }
}
