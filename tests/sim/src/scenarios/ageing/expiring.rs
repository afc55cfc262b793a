//! A branch and a restore point that expire. By the true time, each must stay until its expiry, and must then be kept for as long as
//! the policy says. It has its rows all that time, and also after it has been brought back.

use std::time::Duration;

use alluvium_cluster::Source;
use alluvium_cluster::branches::deleted::Kind;
use alluvium_cluster::branches::policy::PolicyChange;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::policy::RetentionOptions;
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::BranchId;
use tokio::time::Instant;

use super::database::{self, Database};
use super::{DAY_US, HOUR_US, PATIENCE_MS, Run, now_us};
use crate::scenarios::restore::sleep;

/// The name of both the branch and the restore point.
const NAME: &str = "expiring";
/// The policy's time for deleted branches and restore points.
const KEEP_DELETED_US: u64 = 36 * HOUR_US;

/// The promise that was made for the branch and the restore point.
pub struct Expiring {
    branch: BranchId,
    /// The branch of the restore point. A purge of that branch takes the point with it.
    point_of: BranchId,
    /// The state that both have.
    state: Database,
    expires_us: u64,
    /// A true time just before `control` deleted them.
    deleted_us: Option<u64>,
}

impl Run {
    /// Shortens the time for which deletions are kept, so that a short run sees purges.
    pub(super) async fn set_keep_deleted(&self) {
        let keep_deleted = Some(Duration::from_micros(KEEP_DELETED_US));
        let change = PolicyChange::Database { retention: RetentionOptions::default(), keep_deleted };
        let policy = self.cluster.storage.change_policy(&change).await.expect("the log answers").policy;
        assert_eq!(policy.retention.time_us, self.site.window_us, "the page server without the option has won");
    }

    /// Makes the branch and the restore point, unless they exist.
    pub(super) async fn make_expiring(&mut self) {
        if self.expiring.is_some() {
            return;
        }
        let storage = &self.cluster.storage;
        let main = &self.branches[MAIN_NAME].0;
        let expires_us = now_us() + self.dice.between(DAY_US, 3 * DAY_US);
        let expires = Some(WallTime::from_unix_us(expires_us));
        let source = Source::Branch(MAIN_NAME.to_owned(), BranchPoint::Now);
        let made = storage.create(NAME, &source, expires).await.expect("the name is free");
        storage.create_restore_point(NAME, MAIN_NAME, BranchPoint::Now, expires).await.expect("the name is free");
        let state = main.commits.back().expect("main has commits").state.clone();
        let branch = BranchId(made.number);
        self.expiring = Some(Expiring { branch, point_of: main.branch, state, expires_us, deleted_us: None });
    }

    /// Lets `control` delete and purge what is due by its clock, and checks that it has kept the promise.
    pub(super) async fn expire_and_check(&mut self) {
        let storage = &self.cluster.storage;
        let begun_us = now_us();
        storage.expire().await.expect("the log answers");
        storage.purge_due().await.expect("the log answers");
        let Some(mut expiring) = self.expiring.take() else { return };
        let mut promised = vec![(Kind::Branch, expiring.branch)];
        if self.branches.values().any(|(model, _)| model.branch == expiring.point_of) {
            promised.push((Kind::RestorePoint, expiring.point_of));
        }
        for &(kind, branch) in &promised {
            let noun = kind.noun();
            if !self.is_live(kind).await {
                let early_s = expiring.expires_us.saturating_sub(now_us()) / 1_000_000;
                assert!(early_s == 0, "a {noun} was deleted {early_s} s before its expiry");
                let kept_until_us = *expiring.deleted_us.get_or_insert(begun_us) + KEEP_DELETED_US;
                if storage.find_deleted(kind, NAME).await.is_err() {
                    assert!(now_us() >= kept_until_us, "a {noun} was purged before the policy allowed it");
                    self.report.purged += u64::from(kind == Kind::Branch);
                    continue;
                }
            }
            self.check_rows(branch, &expiring.state).await;
            self.report.expiries_checked += 1;
        }
        let age_us = expiring.deleted_us.map(|deleted_us| now_us() - deleted_us);
        if age_us.is_some_and(|age_us| age_us >= KEEP_DELETED_US || self.dice.percent(20)) {
            self.end_expiring(&promised, &expiring.state).await;
        } else {
            self.expiring = Some(expiring);
        }
    }

    /// Brings back what is still kept, checks it, and deletes it for good. A clock that was ahead can keep it for months.
    async fn end_expiring(&mut self, promised: &[(Kind, BranchId)], state: &Database) {
        let storage = &self.cluster.storage;
        for &(kind, branch) in promised {
            if let Ok(deleted) = storage.find_deleted(kind, NAME).await {
                storage.undelete(&deleted, NAME).await.expect("the name is free");
                self.check_rows(branch, state).await;
                storage.delete_and_purge(kind, NAME).await.expect("it is back");
                self.report.undeleted += u64::from(kind == Kind::Branch);
            }
        }
    }

    async fn is_live(&self, kind: Kind) -> bool {
        match kind {
            Kind::Branch => self.cluster.storage.branch(NAME).await.is_ok_and(|found| !found.deleting),
            Kind::RestorePoint => self.cluster.storage.restore_point(NAME).await.is_ok(),
        }
    }

    pub(super) async fn check_rows(&self, branch: BranchId, state: &Database) {
        let begun = Instant::now();
        let rows = loop {
            match database::read(&*self.cluster.pages, branch, state.lsn).await {
                Ok(rows) => break rows,
                // Shards are attached and moved for some seconds after a restart.
                Err(error) if error.is_transient() && begun.elapsed().as_millis() < PATIENCE_MS.into() => {
                    sleep(200).await;
                }
                Err(error) => panic!("branch {branch} at {}: {error}", state.lsn),
            }
        };
        assert!(rows == state.rows(), "branch {branch} has other rows at {}", state.lsn);
    }
}
