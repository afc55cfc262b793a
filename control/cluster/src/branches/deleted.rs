//! Deleting branches and restore points, bringing them back, and purging them.
//!
//! A deletion or an expiry frees the name at once, and keeps the data for [`HistoryPolicy::keep_deleted`]. A *purge* is final. It happens
//! on request, or when two clocks have reached the end of that period. The end is computed from the present policy, so a change of
//! the policy also applies to earlier deletions.
//!
//! A deleted branch is a state of its record in the page servers' directory. A deleted restore point has a record of its own here, and
//! keeps its lease. The restore points of a branch are deleted, brought back and purged with it.

use alluvium_directory::Snapshot;
use alluvium_directory::policy::HistoryPolicy;
use alluvium_directory::record::{BranchRecord, MAIN_NAME};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_storage::{BranchId, Lsn};
use serde::{Deserialize, Serialize};

use crate::branches::restore_points::{RestorePoint, check_name};
use crate::health::actor::Actor;
use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode};
use crate::storage::{Storage, live};

pub(super) const DELETED_POINTS: &str = "branches/deleted/";

/// The kinds of objects that can be undeleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Branch,
    RestorePoint,
}

impl Kind {
    /// Returns the name of the kind for use in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            Kind::Branch => "branch",
            Kind::RestorePoint => "restore point",
        }
    }

    /// Returns the event for an action on an object of this kind, such as `branch.deleted` with the message "branch
    /// trial was deleted".
    fn event(self, name: &str, action: &str) -> Event {
        let noun = self.noun();
        Event::info(&format!("{}.{action}", noun.replace(' ', "_")), name, format!("{noun} {name} was {action}"))
    }
}

/// A deleted or expired branch or restore point that can be brought back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// Whether the deleted object is a branch or a restore point.
    pub kind: Kind,
    /// The identifier among the deleted objects of the same kind. For a branch, this is its number.
    pub id: String,
    /// The former name. Several deleted objects may have had the same name.
    pub name: String,
    /// The deleted branch, or the branch of the deleted restore point.
    pub branch: BranchId,
    /// The start of the period in which the object can be undeleted. It is [`WallTime::NEVER`] until a restored cluster
    /// has started that period.
    pub since: WallTime,
}

impl Deleted {
    /// Returns the time at which `policy` purges the object.
    pub fn purge_time(&self, policy: &HistoryPolicy) -> WallTime {
        self.since.after(policy.keep_deleted)
    }
}

/// The record of a deleted restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeletedPoint {
    pub point: RestorePoint,
    /// The start of the period in which the restore point can be undeleted, as in [`Deleted::since`].
    #[serde(rename = "since_us")]
    pub since: WallTime,
    /// Whether the restore point was deleted with its branch, and so is undeleted with that branch.
    pub with_branch: bool,
}

impl DeletedPoint {
    fn id(&self) -> String {
        format!("{}-{}-{}", self.point.branch, self.point.position().0, self.point.name)
    }

    fn key(&self) -> String {
        format!("{DELETED_POINTS}{}", self.id())
    }
}

/// Changes [`Deleted::since`] of all deleted restore points.
pub(crate) async fn restamp_points(
    metadata: &dyn MetadataClient,
    restamp: impl Fn(WallTime) -> WallTime,
) -> Result<(), Refusal> {
    for (key, value) in metadata.list(DELETED_POINTS).await? {
        let listed: DeletedPoint = decode(&key, &value)?;
        if restamp(listed.since) != listed.since {
            let changed = |found: DeletedPoint| DeletedPoint { since: restamp(found.since), ..found };
            change(metadata, &key, |found: Option<DeletedPoint>| found.map(changed)).await?;
        }
    }
    Ok(())
}

fn purged_meanwhile(deleted: &Deleted) -> Refusal {
    let message = format!("{} {:?} was purged or brought back concurrently", deleted.kind.noun(), deleted.name);
    Refusal::new(RefusalKind::FailedPrecondition, message)
}

impl Storage {
    /// Deletes a branch with its restore points, or one restore point, so that it can be brought back. The descendants of a branch
    /// are not affected.
    pub async fn delete(&self, kind: Kind, name: &str) -> Result<(), Refusal> {
        let name = match kind {
            Kind::Branch => self.trash_branch(name).await?,
            Kind::RestorePoint => {
                self.trash_restore_point(&self.restore_point(name).await?, self.clocks().await?, false).await?;
                name.to_owned()
            }
        };
        self.record(kind.event(&name, "deleted")).await;
        Ok(())
    }

    /// Deletes a live branch or restore point for good. The descendants of a branch keep the history that they have inherited.
    pub async fn delete_and_purge(&self, kind: Kind, name: &str) -> Result<(), Refusal> {
        let name = match kind {
            Kind::Branch => self.remove(name).await?,
            Kind::RestorePoint => {
                self.forget_restore_point(&self.restore_point(name).await?).await?;
                name.to_owned()
            }
        };
        self.record(kind.event(&name, "purged")).await;
        Ok(())
    }

    /// Returns everything that can be undeleted: first the branches by number, and then the restore points.
    pub async fn deleted(&self) -> Result<Vec<Deleted>, Refusal> {
        let mut deleted = Vec::new();
        let found = self.directory.load().await?;
        for record in found.branches.values().filter(|record| record.is_in_trash()).cloned() {
            let trashed = record.trashed.expect("a branch in the trash has a time of deletion");
            let branch = record.branch;
            let id = branch.to_string();
            deleted.push(Deleted { kind: Kind::Branch, id, name: trashed.name, branch, since: trashed.since });
        }
        for found in self.deleted_points().await? {
            let id = found.id();
            let branch = BranchId(found.point.branch);
            deleted.push(Deleted { kind: Kind::RestorePoint, id, name: found.point.name, branch, since: found.since });
        }
        Ok(deleted)
    }

    /// Finds a deleted branch or restore point by its identifier or its former name. An ambiguous name is refused,
    /// because only a wall clock could determine the latest match.
    pub async fn find_deleted(&self, kind: Kind, id_or_name: &str) -> Result<Deleted, Refusal> {
        let mut found = self.deleted().await?;
        found.retain(|deleted| deleted.kind == kind);
        if let Some(exact) = found.iter().find(|deleted| deleted.id == id_or_name) {
            return Ok(exact.clone());
        }
        found.retain(|deleted| deleted.name == id_or_name);
        let noun = kind.noun();
        match &found[..] {
            [] => Err(Refusal::new(RefusalKind::NotFound, format!("there is no deleted {noun} {id_or_name:?}"))),
            [only] => Ok(only.clone()),
            several => {
                let count = several.len();
                let message = format!(
                    "a {noun} {id_or_name:?} was deleted {count} times: give the id from the list of deleted ones"
                );
                Err(Refusal::new(RefusalKind::FailedPrecondition, message))
            }
        }
    }

    /// Brings a branch or restore point back under a name, without an expiry time.
    pub async fn undelete(&self, deleted: &Deleted, name: &str) -> Result<(), Refusal> {
        match deleted.kind {
            Kind::Branch => self.undelete_branch(deleted, name).await?,
            Kind::RestorePoint => {
                check_name(name)?;
                if live(&self.directory.load().await?, &deleted.branch.to_string()).is_err() {
                    let message = format!("its branch is deleted: bring back branch {} first", deleted.branch);
                    return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
                }
                let found = self.deleted_point(deleted).await?;
                self.insert_restore_point(&found.point.renewed_as(name)).await?;
                self.forget_deleted_point(&found).await?;
            }
        }
        self.record(deleted.kind.event(name, "undeleted")).await;
        Ok(())
    }

    /// Removes a deleted branch or restore point for good.
    pub async fn purge(&self, deleted: &Deleted) -> Result<(), Refusal> {
        match deleted.kind {
            Kind::Branch => {
                let found = self.directory.load().await?;
                self.purge_branch(&found, trashed_record(&found, deleted)?).await?;
            }
            Kind::RestorePoint => self.forget_deleted_point(&self.deleted_point(deleted).await?).await?,
        }
        self.record(deleted.kind.event(&deleted.name, "purged")).await;
        Ok(())
    }

    /// Purges what has been deleted for longer than the policy keeps it. Without a policy nothing is purged.
    pub async fn purge_due(&self) -> Result<(), Refusal> {
        let found = self.directory.load().await?;
        let Some(policy) = found.policy else { return Ok(()) };
        let clocks = self.clocks().await?;
        self.begin_restored_periods(&found, clocks).await?;
        for deleted in self.deleted().await?.iter().filter(|deleted| clocks.have_reached(deleted.purge_time(&policy))) {
            match Actor::policy("keep-deleted").scope(self.purge(deleted)).await {
                // It went with its branch, or another process came first.
                Err(error) if error.kind == RefusalKind::FailedPrecondition => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Deletes a branch so that it can be brought back. Returns the name that it had.
    pub(crate) async fn trash_branch(&self, name: &str) -> Result<String, Refusal> {
        let found = self.directory.load().await?;
        let record = self.without_instance(&found, name).await?;
        let clocks = self.clocks().await?;
        self.branches.trash(record, clocks).await?;
        for point in self.restore_points().await?.iter().filter(|point| point.branch == record.branch.0) {
            self.trash_restore_point(point, clocks, true).await?;
        }
        self.forget_expiry(record.branch).await?;
        Ok(record.name.clone())
    }

    /// Deletes a live branch for good. Returns the name that it had.
    pub(crate) async fn remove(&self, name: &str) -> Result<String, Refusal> {
        let found = self.directory.load().await?;
        let record = self.without_instance(&found, name).await?;
        self.purge_branch(&found, record).await?;
        Ok(record.name.clone())
    }

    /// The record of a live branch that is to be deleted. Refused while an instance serves it.
    async fn without_instance<'a>(&self, found: &'a Snapshot, name: &str) -> Result<&'a BranchRecord, Refusal> {
        let record = live(found, name)?;
        // The deletion of main is refused later, for a better reason.
        if let Some((id, _)) = self.instances_of(record).await?.first().filter(|_| record.name != MAIN_NAME) {
            let message = format!("instance {id} serves branch {:?}: delete that first", record.name);
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        Ok(record)
    }

    async fn purge_branch(&self, found: &Snapshot, record: &BranchRecord) -> Result<(), Refusal> {
        let branch = record.branch;
        self.branches.purge(found, record).await?;
        for point in self.restore_points().await?.iter().filter(|point| point.branch == branch.0) {
            self.forget_restore_point(point).await?;
        }
        for deleted in self.deleted_points().await?.iter().filter(|deleted| deleted.point.branch == branch.0) {
            self.forget_deleted_point(deleted).await?;
        }
        self.forget_replication_slots(branch).await?;
        self.store_former_name(branch, None).await?;
        self.store_allowance(branch, &Default::default()).await?;
        self.forget_expiry(branch).await
    }

    async fn undelete_branch(&self, deleted: &Deleted, name: &str) -> Result<(), Refusal> {
        let found = self.directory.load().await?;
        let record = trashed_record(&found, deleted)?;
        self.free_name(&found, name).await?;
        // An interrupted expiry leaves its mark, which would delete the branch again.
        self.forget_expiry(record.branch).await?;
        self.branches.undelete(record, name).await?;
        self.wait_until_served(record.branch, Lsn::ZERO).await;
        let mut points = self.deleted_points().await?;
        points.retain(|found| found.with_branch && found.point.branch == record.branch.0);
        for found in &points {
            match self.insert_restore_point(&found.point).await {
                Ok(()) => self.forget_deleted_point(found).await?,
                // Another point has its name now. It stays deleted, and can be brought back under another one.
                Err(error) if error.kind == RefusalKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(crate) async fn deleted_points(&self) -> Result<Vec<DeletedPoint>, Refusal> {
        self.metadata.list(DELETED_POINTS).await?.iter().map(|(key, value)| decode(key, value)).collect()
    }

    /// The record of a deleted restore point, unless it has changed since it was listed.
    async fn deleted_point(&self, deleted: &Deleted) -> Result<DeletedPoint, Refusal> {
        let is_same = |found: &DeletedPoint| found.id() == deleted.id && found.since == deleted.since;
        self.deleted_points().await?.into_iter().find(is_same).ok_or_else(|| purged_meanwhile(deleted))
    }

    /// Deletes a restore point so that it can be brought back. Its lease has a record at all times.
    pub(crate) async fn trash_restore_point(
        &self,
        point: &RestorePoint,
        clocks: TwoClocks,
        with_branch: bool,
    ) -> Result<(), Refusal> {
        let deleted = DeletedPoint { point: point.clone(), since: clocks.stamp(), with_branch };
        change(&*self.metadata, &deleted.key(), |_| Some(deleted.clone())).await?;
        self.remove_point_record(point).await
    }

    async fn forget_deleted_point(&self, deleted: &DeletedPoint) -> Result<(), Refusal> {
        self.release_deleted_point(&deleted.point).await?;
        let unless_newer = |found: Option<DeletedPoint>| found.filter(|found| found != deleted);
        change(&*self.metadata, &deleted.key(), unless_newer).await
    }
}

/// The record of a deleted branch, unless it has changed since it was listed.
fn trashed_record<'a>(found: &'a Snapshot, deleted: &Deleted) -> Result<&'a BranchRecord, Refusal> {
    let is_same = |record: &&BranchRecord| {
        record.is_in_trash() && record.trashed.as_ref().is_some_and(|trashed| trashed.since == deleted.since)
    };
    found.branches.get(&deleted.branch).filter(is_same).ok_or_else(|| purged_meanwhile(deleted))
}
