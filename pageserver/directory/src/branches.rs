//! Making and deleting branches, leases and retention: records in the directory. Nothing is copied.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_logstore_api::limits::MAX_METADATA_BYTES;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_pageserver_api::client::{PageClient, PageError};
use alluvium_pageserver_api::clock::CLOCKS_DIFFER_US;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::commit::Moment;
use alluvium_storage::layout::MAX_SHARDS;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::timeout;

use super::handover::across_handover;
use super::record::{BranchRecord, LeaseRecord, MAIN_NAME, MAX_TEXT_BYTES, Placement};
use super::terms::{BranchKind, Terms};
use super::times::{Located, find_commit, state_at};
use crate::{Directory, DirectoryError, Snapshot};

/// The timeout for looking up the commit time of a point that was given as an LSN. That time is only displayed.
const COMMIT_TIME_WITHIN: Duration = Duration::from_secs(1);
/// Longest lease: a day. It can be renewed.
const MAX_LEASE: Duration = Duration::from_secs(24 * 60 * 60);

/// The name of the lease of [`Branches::hold_misdated`].
const MISDATED_LEASE: &str = "clock-behind";

/// The point in its parent's history at which a branch forks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchPoint {
    /// The parent's current durable LSN.
    Now,
    /// At an LSN.
    At(Lsn),
    /// At the last commit at or before a time, in microseconds since 1970 UTC.
    Time(u64),
}

/// A request to create a branch.
#[derive(Clone, Debug)]
pub struct NewBranch<'a> {
    pub name: &'a str,
    /// The name or number of the parent branch.
    pub parent: &'a str,
    /// The point at which the branch forks from its parent.
    pub point: BranchPoint,
    /// Wall clock, in microseconds since 1970 UTC.
    pub now_us: u64,
}

/// Makes and deletes branches.
pub struct Branches {
    pub(crate) directory: Directory,
    pub(crate) log: Arc<dyn LogClient>,
    pages: Arc<dyn PageClient>,
}

pub(crate) fn refused<T>(reason: String) -> Result<T, DirectoryError> {
    Err(DirectoryError::Refused(reason))
}

/// Refuses a protected branch. `action` completes the sentence "it cannot be …".
pub fn refuse_protected(record: &BranchRecord, action: &str) -> Result<(), DirectoryError> {
    if record.is_protected {
        let name = &record.name;
        return refused(format!(
            "branch {name:?} is protected, so it cannot be {action}; `alluvium ctl branch unprotect` ends the protection"
        ));
    }
    Ok(())
}

/// Refuses a restore in place that would change the kind of branch behind a name, and so show unmasked rows to its users.
pub fn refuse_other_kind(old: &BranchRecord, new: &BranchRecord) -> Result<(), DirectoryError> {
    let reason = match (old.kind, new.kind) {
        (BranchKind::Ordinary, BranchKind::Ordinary) | (BranchKind::Masked { .. }, BranchKind::Masked { .. }) => {
            return Ok(());
        }
        (BranchKind::Masked { .. }, _) => "is masked, so it can be restored only from a masked branch",
        (BranchKind::Ordinary, _) => "is not masked, so it cannot be restored from a masked branch",
        (BranchKind::Staging, _) => "is a staging branch, so it cannot be restored",
    };
    refused(format!("branch {:?} {reason}", old.name))
}

/// Refuses a text that cannot be the name of a branch.
pub fn check_name(name: &str) -> Result<(), DirectoryError> {
    // A number as a name could be taken for the number of another branch.
    let has_others = |character: char| character == '/' || character.is_control();
    if name.is_empty() || name.len() > MAX_TEXT_BYTES || name.parse::<u64>().is_ok() || name.contains(has_others) {
        let rule = "use 1 to 255 bytes without slashes, and not only digits";
        return refused(format!("invalid branch name {name:?}: {rule}"));
    }
    Ok(())
}

fn unanswered(error: PageError) -> DirectoryError {
    DirectoryError::Refused(format!("the page servers do not answer: {error}"))
}

/// Returns a log client that uses the LSNs of a branch and its ancestors, instead of stream positions.
pub fn log_of(
    snapshot: &Snapshot,
    branch: BranchId,
    log: Arc<dyn LogClient>,
) -> Result<Arc<dyn LogClient>, DirectoryError> {
    match snapshot.branch_history(branch) {
        Some(branch_history) => Ok(Arc::new(ShiftedLog::new(log, branch_history.begins()))),
        None => refused(format!("an ancestor of branch {branch} is missing from the cluster metadata")),
    }
}

impl Branches {
    /// Creates a branch manager from a directory, its log and its page servers.
    pub fn new(directory: Directory, log: Arc<dyn LogClient>, pages: Arc<dyn PageClient>) -> Branches {
        Branches { directory, log, pages }
    }

    /// Returns the LSN from which the history of a branch is kept and may be read. Every earlier state that a user names, by LSN or by
    /// time, is checked against it.
    async fn horizon_of(&self, record: &BranchRecord) -> Result<Lsn, DirectoryError> {
        let status = across_handover(|| self.pages.status(record.branch)).await.map_err(unanswered)?;
        Ok(status.horizon_lsn.max(record.kind.history_start()))
    }

    /// Makes a branch. Page servers begin to serve it within a second.
    pub async fn create(&self, wanted: &NewBranch<'_>) -> Result<BranchRecord, DirectoryError> {
        self.create_with(wanted, Terms::default()).await
    }

    /// Makes a branch like [`Branches::create`]. The terms hold from its first moment.
    pub async fn create_with(&self, wanted: &NewBranch<'_>, terms: Terms) -> Result<BranchRecord, DirectoryError> {
        let name = wanted.name;
        check_name(name)?;
        let snapshot = self.directory.load().await?;
        if snapshot.branches.values().any(|record| record.name == name) {
            return refused(format!("branch {name:?} already exists"));
        }
        let Some(parent) = snapshot.branch(wanted.parent) else {
            return refused(format!("there is no branch {:?}", wanted.parent));
        };
        if self.directory.used_bytes().await? > MAX_METADATA_BYTES / 4 * 3 {
            // The rest is for heartbeats, failover and the records of the branches that exist.
            let remedy = "delete some branches first; deleted ones count until they are purged";
            return refused(format!("the log service's metadata is three quarters full: {remedy}"));
        }
        let Located { lsn: branch_lsn, commit_us } =
            self.locate(&snapshot, parent, wanted.point, wanted.now_us).await?;
        let Some(kind) = terms.derivation.kind(parent.kind, branch_lsn, wanted.now_us) else {
            return refused("the only child of a staging branch is its masked branch".to_owned());
        };
        let branch = self.directory.new_number(&snapshot).await?;
        // The parent's server has its layers at hand.
        let same = |placement: &Placement| Placement { moving_to: String::new(), ..placement.clone() };
        let record = BranchRecord {
            parent: Some((parent.branch, branch_lsn)),
            created_us: wanted.now_us,
            commit_us,
            kind,
            limits: terms.limits,
            placements: parent.placements.iter().map(same).collect(),
            ..BranchRecord::new(branch, name, parent.layout)
        };
        let make = |found: Option<BranchRecord>| match found {
            // An answer that got lost: the record is ours.
            Some(found) if found != record => refused(format!("branch {branch} already exists")),
            _ => Ok(Some(record.clone())),
        };
        self.directory.change_branch(branch, &make).await?;
        // Deleting looks for children after its mark is set; here is the other half of that bargain.
        let now = self.directory.load().await?;
        let same_name = now.branches.values().filter(|other| other.name == name).count();
        // A split goes on to the children that it sees; one that it did not see must not stay behind.
        let split = now.branches.get(&parent.branch).is_some_and(|parent| {
            now.branches.get(&branch).is_none_or(|child| parent.layout.is_split_of(child.layout))
        });
        let parent_stays = now.branches.get(&parent.branch).is_some_and(BranchRecord::is_live);
        if split {
            self.take_back(branch).await?;
            return refused(format!("the shards of branch {:?} were split concurrently; try again", wanted.parent));
        }
        if !parent_stays || same_name > 1 {
            self.take_back(branch).await?;
            return refused(format!("branch {:?} was deleted concurrently, or {name:?} was created", wanted.parent));
        }
        // The same with history: who drops some tells so in the directory first, and looks for children then. So what was told
        // by now counts, and not what a server answers: it may have been overtaken.
        let horizon = now.horizon(parent.branch);
        if branch_lsn >= horizon {
            return Ok(record);
        }
        self.take_back(branch).await?;
        refused(format!("history of branch {} from before {horizon} was removed concurrently", parent.name))
    }

    /// Undoes the creation of a branch, and frees its name immediately. Page servers may already serve the branch, so
    /// it is cleaned up like a deleted branch. Otherwise its manifests would remain forever, and reference deleted
    /// layers of its parent. If the parent is also being deleted, it is removed after this branch.
    async fn take_back(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let undone = |found: Option<BranchRecord>| {
            let name = branch.to_string();
            Ok(found.map(|found| BranchRecord { name, deleting: true, ..found }))
        };
        self.directory.change_branch(branch, &undone).await
    }

    /// Keeps a branch's history from `lsn` on readable until a given time. `name` must be unique to the caller. Another
    /// call with the same name updates the lease.
    pub async fn lease(
        &self,
        name: &str,
        branch: &str,
        lsn: Lsn,
        until: WallTime,
        clocks: TwoClocks,
    ) -> Result<(), DirectoryError> {
        // With a wrong clock a lease may be longer than the limit, which only keeps more history.
        if until.trusting_clocks() > clocks.stamp().after(MAX_LEASE).trusting_clocks() {
            return refused(format!("a lease (hold on history) lasts {} hours at most", MAX_LEASE.as_secs() / 3600));
        }
        self.hold(name, branch, lsn, until, clocks).await
    }

    /// Takes a lease like [`Branches::lease`], but without a limit on its duration. The caller must keep a record of it
    /// that operators can see.
    pub async fn hold(
        &self,
        name: &str,
        branch: &str,
        lsn: Lsn,
        until: WallTime,
        clocks: TwoClocks,
    ) -> Result<(), DirectoryError> {
        if name.is_empty() || name.len() > MAX_TEXT_BYTES || name.contains('/') {
            return refused(format!("invalid lease name {name:?}"));
        }
        let snapshot = self.directory.load().await?;
        let Some(record) = snapshot.branch(branch) else { return refused(format!("there is no branch {branch:?}")) };
        let ended = |lease: &LeaseRecord| clocks.have_reached(lease.until.after(MAX_LEASE));
        let old = snapshot.leases.iter().filter(|((of, _), lease)| *of == record.branch && ended(lease));
        for ((branch, name), _) in old {
            self.directory.change_lease(*branch, name, &|found| Ok(found.filter(|lease| !ended(lease)))).await?;
        }
        let kept_from = |horizon: Lsn| match lsn >= horizon {
            true => Ok(()),
            false => refused(format!("history of branch {} from before {horizon} is not kept", record.name)),
        };
        kept_from(self.horizon_of(record).await?)?;
        let before = snapshot.leases.get(&(record.branch, name.to_owned())).copied();
        let lease = LeaseRecord { lsn, until };
        self.directory.change_lease(record.branch, name, &|_| Ok(Some(lease))).await?;
        // Garbage collection publishes its horizon in the directory before it checks leases there.
        let outcome = kept_from(self.directory.load().await?.horizon(record.branch));
        if outcome.is_err() {
            self.directory.change_lease(record.branch, name, &|_| Ok(before)).await?;
        }
        outcome
    }

    /// Keeps the history from `lsn` on for one retention window from now, whatever the times of the commits are. A primary whose clock
    /// is behind calls this, because its commits look older than they are. An earlier call's LSN stays while its lease lasts.
    pub async fn hold_misdated(&self, branch: BranchId, lsn: Lsn, clocks: TwoClocks) -> Result<(), DirectoryError> {
        let snapshot = self.directory.load().await?;
        // Without a policy no history is removed.
        let Some(retention) = snapshot.retention_of(branch) else { return Ok(()) };
        let until = clocks.stamp().after(Duration::from_micros(retention.time_us));
        let extend = |found: Option<LeaseRecord>| {
            let earlier = found.filter(|found| !clocks.have_reached(found.until));
            // The lease is not checked against the horizon: it keeps as much as is still there.
            Ok(Some(LeaseRecord { lsn: earlier.map_or(lsn, |earlier| earlier.lsn.min(lsn)), until }))
        };
        self.directory.change_lease(branch, MISDATED_LEASE, &extend).await
    }

    /// Gives a lease up.
    pub async fn release(&self, name: &str, branch: &str) -> Result<(), DirectoryError> {
        let snapshot = self.directory.load().await?;
        let Some(record) = snapshot.branch(branch) else { return refused(format!("there is no branch {branch:?}")) };
        self.directory.change_lease(record.branch, name, &|_| Ok(None)).await
    }

    /// Splits each shard of a branch in two, and returns the new number of shards. All descendants are split too,
    /// because a branch looks up inherited data by its own shards. Nothing is copied. The new shards start on the
    /// server of the original shard, and move from there.
    pub async fn split(&self, name: &str) -> Result<u32, DirectoryError> {
        let snapshot = self.directory.load().await?;
        let Some(record) = snapshot.branch(name) else { return refused(format!("there is no branch {name:?}")) };
        let Some(layout) = record.layout.split() else {
            return refused(format!(
                "cannot split further: branch {name:?} has {} shards, {MAX_SHARDS} are allowed",
                record.layout.shards()
            ));
        };
        self.directory.split_branch(record.branch, layout).await?;
        // Also those that were made meanwhile. Should this end before it is through, page servers go on with it.
        for heir in self.directory.load().await?.heirs(record.branch) {
            self.directory.split_branch(heir, layout).await?;
        }
        Ok(layout.shards())
    }

    /// Sets the retention of a branch's history. `None` selects the database's policy.
    pub async fn retain(&self, name: &str, retention: Option<Retention>) -> Result<(), DirectoryError> {
        let snapshot = self.directory.load().await?;
        let Some(record) = snapshot.branch(name) else { return refused(format!("there is no branch {name:?}")) };
        let change = |found: Option<BranchRecord>| Ok(found.map(|found| BranchRecord { retention, ..found }));
        self.directory.change_branch(record.branch, &change).await
    }

    /// Swaps the names of `old` and `new`, and fences the primary of `old`.
    pub async fn replace(&self, old: &BranchRecord, new: &BranchRecord) -> Result<(), DirectoryError> {
        refuse_other_kind(old, new)?;
        let inherit = |found: BranchRecord| BranchRecord { retention: old.retention, limits: old.limits, ..found };
        self.directory.change_branch(new.branch, &|found| Ok(found.map(inherit))).await?;
        if let Some(now) = self.directory.load().await?.branches.get(&old.branch) {
            refuse_protected(now, "restored in place")?;
        }
        self.directory.set_names(&[(old, &new.name), (new, &old.name)]).await?;
        self.log.acquire_epoch(old.branch).await?;
        // A deletion under the previous name may have overlapped with the swap.
        self.directory.keep_branch(new.branch).await?;
        self.directory.take_out_of_trash(new.branch).await?;
        self.directory.copy_name(old.branch, &new.name).await?;
        self.directory.copy_name(new.branch, &old.name).await
    }

    /// Gives a branch a name that no other one has, and fences the primary that serves it under the former name. Returns its new record.
    pub async fn rename(&self, record: &BranchRecord, name: &str) -> Result<BranchRecord, DirectoryError> {
        check_name(name)?;
        let renamed = BranchRecord { name: name.to_owned(), ..record.clone() };
        self.directory.set_names(&[(record, name)]).await?;
        // The creator of a branch also writes first and counts then, so one of the two sees the other.
        if self.directory.load().await?.branches.values().filter(|other| other.name == name).count() > 1 {
            self.directory.set_names(&[(&renamed, &record.name)]).await?;
            return refused(format!("branch {name:?} already exists"));
        }
        self.log.acquire_epoch(record.branch).await?;
        self.directory.copy_name(record.branch, name).await?;
        Ok(renamed)
    }

    /// The LSNs at which a branch can be read: from the start of its history to the end of its durable log.
    pub async fn readable_lsns(
        &self,
        snapshot: &Snapshot,
        record: &BranchRecord,
    ) -> Result<RangeInclusive<Lsn>, DirectoryError> {
        let log = log_of(snapshot, record.branch, self.log.clone())?;
        let end = log.status(record.branch).await?.durable_lsn;
        let horizon = self.horizon_of(record).await?;
        if horizon > Lsn::ZERO {
            return Ok(horizon..=end);
        }
        // No history has expired, so it begins with the first commit. Before that there is not even a catalog.
        let found = find_commit(&*self.pages, record.branch, Moment::Lsn(Lsn::ZERO), Lsn(1)).await?;
        Ok(found.next.map_or(end, |first| first.lsn)..=end)
    }

    /// The state at a point in a branch's history. Refused if the point lies in the future, is no longer kept, or is a doubtful time.
    /// `now_us` may be wrong: it only refuses times, and the commit times choose the state.
    pub async fn locate(
        &self,
        snapshot: &Snapshot,
        parent: &BranchRecord,
        point: BranchPoint,
        now_us: u64,
    ) -> Result<Located, DirectoryError> {
        let log = log_of(snapshot, parent.branch, self.log.clone())?;
        let end = log.status(parent.branch).await?.durable_lsn;
        let horizon = self.horizon_of(parent).await?;
        let lsn = match point {
            BranchPoint::Now => end,
            BranchPoint::At(lsn) => lsn,
            BranchPoint::Time(time_us) if time_us > now_us.saturating_add(CLOCKS_DIFFER_US) => {
                return refused("that time is in the future".to_owned());
            }
            BranchPoint::Time(time_us) => {
                let found = find_commit(&*self.pages, parent.branch, Moment::Time(time_us), end.max(horizon)).await?;
                return state_at(found, &parent.name, horizon, now_us);
            }
        };
        if lsn == Lsn::ZERO {
            return refused(format!("branch {} is empty at {lsn}", parent.name));
        }
        if lsn > end {
            return refused(format!("branch {} ends at {end}, before {lsn}", parent.name));
        }
        if lsn < horizon {
            return refused(format!("history of branch {} from before {horizon} is not kept", parent.name));
        }
        if point == BranchPoint::Now {
            return Ok(Located { lsn, commit_us: None });
        }
        let found = timeout(COMMIT_TIME_WITHIN, find_commit(&*self.pages, parent.branch, Moment::Lsn(lsn), lsn)).await;
        let commit = found.ok().and_then(Result::ok).and_then(|found| found.at);
        Ok(Located { lsn, commit_us: commit.map(|commit| commit.time_us) })
    }

    /// Deletes a branch permanently. Page servers remove the branch's own objects, except those that descendants need.
    pub async fn delete(&self, name: &str) -> Result<(), DirectoryError> {
        let snapshot = self.directory.load().await?;
        let Some(record) = snapshot.branch(name) else { return refused(format!("there is no branch {name:?}")) };
        self.purge(&snapshot, record).await
    }

    /// Permanently deletes a branch of `snapshot` that is live or in the trash. Fails if the branch has moved into or
    /// out of the trash since.
    pub async fn purge(&self, snapshot: &Snapshot, record: &BranchRecord) -> Result<(), DirectoryError> {
        let branch = record.branch;
        if record.name == MAIN_NAME {
            return refused(format!("branch {MAIN_NAME:?} cannot be deleted"));
        }
        let hidden = !snapshot.descendants(branch).is_empty();
        let mark = |found: Option<BranchRecord>| {
            let Some(found) = found else { return Ok(None) };
            refuse_protected(&found, "deleted")?;
            if found.trashed != record.trashed {
                return refused(format!("branch {branch} was deleted or brought back concurrently"));
            }
            Ok(Some(match hidden {
                true => BranchRecord { hidden, ..found },
                false => BranchRecord { deleting: true, ..found },
            }))
        };
        self.directory.change_branch(branch, &mark).await?;
        let now = self.directory.load().await?;
        if !hidden && !now.descendants(branch).is_empty() {
            self.directory.keep_branch(branch).await?;
            return refused(format!("a branch was created from {:?} concurrently", record.name));
        }
        if now.branches.get(&branch).is_some_and(|now| now.name != record.name && !now.is_unnamed()) {
            self.directory.keep_branch(branch).await?;
            return refused(format!("branch {:?} was restored concurrently", record.name));
        }
        // Fences the branch's primary, so that no further commit is acknowledged.
        self.log.acquire_epoch(branch).await?;
        Ok(())
    }
}
