//! The scrubber of the objects that belong to no shard. Page servers check the others.
//!
//! | objects | repaired from |
//! |---|---|
//! | the store's identity | the log's record |
//! | the archive's identity, the recovery point | the log, by its leader |
//! | pieces of the archive | the log, a backup, or a copy that `ctl repair --from` has staged |
//! | the catalog of backups | its sound half, or the descriptors |
//! | descriptors and their chunks | their sound half |
//! | the markers of a store of backups | its catalog |
//!
//! Each finding is reported at once ([`alluvium_logstore_api::findings`]). A report is withdrawn only by a pass that has checked its object,
//! or when no process checks the backups any more.

mod backups;
mod schedule;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::damage::record_reports;
use alluvium_directory::{Directory, DirectoryError};
use alluvium_logstore::archive::{
    RECOVERY_OBJECT, RecoveryError, RecoveryObject, check_piece, identity_key, parse_piece_key, piece_key,
    request_check,
};
use alluvium_logstore_api::archive::{
    ARCHIVE_KEY, ArchiveId, Lineage, RANGE_PREFIX, RecoveryPointRecord, archived_ranges,
};
use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_logstore_api::findings::{self, Report};
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver::cluster::store_identity::repair_identity;
use alluvium_pageserver::damage::STAGED_PREFIX;
use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::{ALTERED, MISSING, Outcome};
use alluvium_storage::{BranchId, Lsn};
pub(crate) use schedule::make_due;
use tokio::time::{Instant, sleep};

use crate::Stores;
use crate::ancestry::refuse_other_history;
use crate::catalog::{BackupStore, OF_BACKUPS};
use crate::error::BackupError;

/// The maximum wait for the log's leader to repair the identity and the recovery point. They are read at intervals of
/// `POLL` meanwhile.
const LEADER_REPAIRS_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);
const NOT_REWRITTEN: &str = "the log leader has not rewritten it, and disaster recovery needs it. Check that all log nodes have this store, and read the leader's log";
const REWRITTEN: &str = "the log leader has rewritten it";

/// Reports a finding, and records its event at once: a backup may run without a monitor.
pub(crate) async fn publish(metadata: &dyn MetadataClient, now: WallTime, finding: &Finding) {
    findings::report(metadata, finding).await;
    if let Err(error) = record_reports(metadata, now.to_unix_us()).await {
        tracing::debug!(%error, "cannot record the corruption found in storage; the health monitor will retry");
    }
}

/// Checks and repairs the stored objects that belong to no shard. Page servers check the others.
pub(crate) struct Scrubber {
    pub(crate) log: Arc<dyn LogClient>,
    pub(crate) metadata: Arc<dyn MetadataClient>,
    pub(crate) stores: Stores,
    pub(crate) backups: Option<BackupStore>,
    /// The wall clock of this process.
    pub(crate) clock: Box<dyn Fn() -> WallTime + Send + Sync>,
}

/// The scrubber's position in the log archive: a branch, and the start LSN of its next archive object.
type Position = (BranchId, Lsn);

/// The position after all log pieces. A pass that begins there reads only the pieces with reported damage.
const END: Position = (BranchId(u64::MAX), Lsn::MAX);

/// One pass of a [`Scrubber`].
struct Pass<'a> {
    scrubber: &'a Scrubber,
    /// The backups from which pieces of the archive may be repaired.
    copies: Option<&'a BackupStore>,
    bytes_per_second: u64,
    /// The findings of the pass, up to [`findings::MAX_REPORTS`].
    findings: Vec<Finding>,
    /// The earlier reports of lasting damage that this pass has not found again.
    unconfirmed: Vec<Report>,
    /// The place at which the check of the archive goes on.
    position: &'a parking_lot::Mutex<Option<Position>>,
}

impl Scrubber {
    /// Checks and repairs everything, and returns the findings.
    pub(crate) async fn scrub(&self, bytes_per_second: u64) -> Result<Vec<Finding>, BackupError> {
        self.scrub_from(&parking_lot::Mutex::default(), bytes_per_second).await
    }

    /// Checks and repairs like `scrub`, but skips the archive pieces that have no damage report.
    pub(crate) async fn recheck(&self, bytes_per_second: u64) -> Result<Vec<Finding>, BackupError> {
        self.scrub_from(&parking_lot::Mutex::new(Some(END)), bytes_per_second).await
    }

    /// Checks and repairs like `scrub`, but skips the archive pieces before `position` that have no damage report.
    /// `position` is updated as the pass advances.
    async fn scrub_from(
        &self,
        position: &parking_lot::Mutex<Option<Position>>,
        bytes_per_second: u64,
    ) -> Result<Vec<Finding>, BackupError> {
        let unconfirmed = findings::lasting(&*self.metadata).await?;
        let mut pass =
            Pass { scrubber: self, copies: None, bytes_per_second, findings: Vec::new(), unconfirmed, position };
        // It also proves that the store is this cluster's.
        pass.check_identity().await?;
        let staged = self.stores.objects.list(&format!("{STAGED_PREFIX}log")).await?;
        // A store that is away does not keep the other from being checked.
        let of_backups = pass.check_backups().await;
        if let Some(backups) = &self.backups {
            pass.copies = refuse_other_history(&self.stores.archive, backups).await.is_ok().then_some(backups);
        }
        let is_archive_checked = pass.check_archive().await?;
        if is_archive_checked {
            *position.lock() = Some(END);
        }
        let is_checked = |report: &&Report| match report.finding.object.ends_with(OF_BACKUPS) {
            true => self.backups.is_some() && of_backups.is_ok(),
            false => is_archive_checked,
        };
        for report in pass.unconfirmed.iter().filter(is_checked) {
            report.remove(&*self.metadata).await?;
        }
        // An interrupted `ctl repair --from` leaves its copies, which must not outlive their pieces.
        let lasting = findings::lasting(&*self.metadata).await?;
        for key in staged.iter().filter(|key| !lasting.iter().any(|report| key.ends_with(&report.finding.object))) {
            self.stores.objects.delete(key).await?;
        }
        of_backups.map(|()| pass.findings)
    }
}

impl Pass<'_> {
    async fn found(&mut self, finding: Finding) {
        publish(&*self.scrubber.metadata, (self.scrubber.clock)(), &finding).await;
        self.remember(finding);
    }

    fn remember(&mut self, finding: Finding) {
        self.unconfirmed
            .retain(|report| finding.outcome != Outcome::Lasting || report.finding.object != finding.object);
        if self.findings.len() < findings::MAX_REPORTS {
            self.findings.push(finding);
        }
    }

    /// Sleeps for as long as reading `bytes` may take under the rate limit.
    async fn pace(&self, bytes: u64) {
        sleep(Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64)).await;
    }

    async fn check_identity(&mut self) -> Result<(), BackupError> {
        let Scrubber { metadata, stores, .. } = self.scrubber;
        let repaired = repair_identity(&Directory::new(metadata.clone()), &stores.objects).await;
        let repaired = repaired.map_err(|error| match error {
            DirectoryError::Mismatch(reason) => BackupError::Refused(reason),
            error => BackupError::Unavailable(error.to_string()),
        })?;
        for finding in repaired {
            self.found(finding).await;
        }
        Ok(())
    }

    /// Checks the log archive. Returns false if the pieces were not checked, because the store may not be the archive's
    /// store.
    async fn check_archive(&mut self) -> Result<bool, BackupError> {
        let metadata = &self.scrubber.metadata;
        let Some(noted) = metadata.get(ARCHIVE_KEY).await? else { return Ok(true) };
        let corrupt = |error: alluvium_logstore_api::Malformed| LogError::Corrupt { reason: error.to_string() };
        if !self.check_point(ArchiveId::decode(noted.bytes).map_err(corrupt)?).await? {
            return Ok(false);
        }
        let ranges: Result<Vec<_>, _> = archived_ranges(&metadata.list(RANGE_PREFIX).await?).collect();
        let first = self.position.lock().unwrap_or((BranchId(0), Lsn::ZERO));
        let reported: Vec<_> = self.unconfirmed.iter().map(|report| report.finding.object.clone()).collect();
        for (branch, range, _) in ranges.map_err(corrupt)? {
            let start_of =
                |key: &String| parse_piece_key(key).filter(|at| *key == piece_key(range.archive, branch, *at));
            for start in reported.iter().filter_map(start_of).filter(|start| (branch, *start) < first) {
                // Only the first of several missing pieces has a report, so its successors are read up to an intact one.
                let mut at = start;
                while let Some((next, outcome)) = self.check_piece(branch, at).await?
                    && outcome.map_or(at == start, |outcome| outcome == Outcome::Repaired)
                {
                    self.pace(next.since(at)).await;
                    at = next;
                }
            }
            let mut at = range.begin.max(if branch == first.0 { first.1 } else { Lsn::ZERO });
            // Pieces that are added meanwhile are left to the next pass.
            while branch >= first.0
                && at < range.end
                && let Some((next, _)) = self.check_piece(branch, at).await?
            {
                *self.position.lock() = Some((branch, next));
                self.pace(next.since(at)).await;
                at = next;
            }
        }
        Ok(true)
    }

    /// Checks one object of the log archive. Returns the start LSN of the next object, and the outcome if this object
    /// was damaged. Returns `None` at the end of the branch's log.
    async fn check_piece(
        &mut self,
        branch: BranchId,
        start: Lsn,
    ) -> Result<Option<(Lsn, Option<Outcome>)>, BackupError> {
        let Scrubber { log, metadata, stores, .. } = self.scrubber;
        let staged = (&stores.objects, STAGED_PREFIX);
        let copies: Vec<_> = self.copies.iter().map(|backups| (backups.objects(), "")).chain([staged]).collect();
        let Some(check) = check_piece(&**log, &**metadata, &stores.archive, branch, start, &copies).await? else {
            return Ok(None);
        };
        let outcome = check.finding.as_ref().map(|finding| finding.outcome);
        if let Some(finding) = check.finding {
            self.found(finding).await;
        }
        Ok(Some((check.next, outcome)))
    }

    /// Checks the archive's identity and the recovery point, which only the leader may write. Returns whether the store holds the
    /// archive.
    async fn check_point(&mut self, archive: ArchiveId) -> Result<bool, BackupError> {
        let damaged = self.faults_of_point(archive).await?;
        if damaged.is_empty() {
            return Ok(true);
        }
        request_check(&*self.scrubber.metadata).await?;
        let deadline = Instant::now() + LEADER_REPAIRS_WITHIN;
        let mut left = damaged.clone();
        while !left.is_empty() && Instant::now() < deadline {
            sleep(POLL).await;
            left = self.faults_of_point(archive).await?;
        }
        // The leader has reported these.
        for (key, fault) in damaged.difference(&left) {
            self.remember(Finding::repaired(key, fault, REWRITTEN));
        }
        for (key, fault) in &left {
            self.found(Finding::new(Outcome::Lasting, key, fault, NOT_REWRITTEN)).await;
        }
        Ok(!left.contains(&(identity_key(archive), MISSING)))
    }

    async fn faults_of_point(&self, archive: ArchiveId) -> Result<BTreeSet<(String, &'static str)>, BackupError> {
        let store = &self.scrubber.stores.archive;
        let key = identity_key(archive);
        let of_identity = match store.read_versioned(&key).await? {
            Some(found) => (found.bytes != archive.encode()).then_some(ALTERED),
            None => Some(MISSING),
        };
        // The note first: it is written after its point.
        let has_point = RecoveryPointRecord::read(&*self.scrubber.metadata).await?.is_some_and(|note| note.index > 0);
        let of_point = match RecoveryObject::read(store).await {
            Ok(Some((_, stored))) => (!RecoveryObject::is_intact(&stored)).then_some(ALTERED),
            Ok(None) => has_point.then_some(MISSING),
            Err(RecoveryError::Damaged(_)) => Some(ALTERED),
            Err(error) => return Err(error.into()),
        };
        let faults = [(key, of_identity), (RECOVERY_OBJECT.to_owned(), of_point)];
        Ok(faults.into_iter().filter_map(|(key, fault)| Some((key, fault?))).collect())
    }

    async fn lineage(&self) -> Result<Lineage, BackupError> {
        Ok(Lineage::read(&*self.scrubber.metadata).await?)
    }
}
