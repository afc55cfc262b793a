//! A branch and a restore point that expire. Each must have its rows until the true time has reached its expiry.

use alluvium_cluster::Source;
use alluvium_pageserver::cluster::branches::BranchPoint;
use alluvium_pageserver::cluster::record::MAIN_NAME;
use alluvium_storage::BranchId;

use super::database::{self, Database};
use super::{DAY_US, Run, now_us};

/// The name of both the branch and the restore point.
const NAME: &str = "expiring";

/// The promise that was made for the branch and the restore point.
pub struct Expiring {
    branch: BranchId,
    /// The branch of the restore point. A deletion of that branch takes the point with it.
    point_of: BranchId,
    /// The state that both have.
    state: Database,
    expires_us: u64,
}

impl Run {
    /// Makes the branch and the restore point, unless they exist.
    pub(super) async fn make_expiring(&mut self) {
        if self.expiring.is_some() {
            return;
        }
        let storage = &self.cluster.storage;
        let main = &self.branches[MAIN_NAME].0;
        let expires_us = now_us() + self.dice.between(DAY_US, 3 * DAY_US);
        let source = Source::Branch(MAIN_NAME.to_owned(), BranchPoint::Now);
        let made = storage.create(NAME, &source, Some(expires_us)).await.expect("the name is free");
        let point = storage.create_restore_point(NAME, (MAIN_NAME, BranchPoint::Now), Some(expires_us)).await;
        point.expect("the name is free");
        let state = main.commits.back().expect("main has commits").state.clone();
        self.expiring = Some(Expiring { branch: BranchId(made.number), point_of: main.branch, state, expires_us });
    }

    /// Lets `control` delete what has expired by its clock, and checks that it has kept the promise.
    pub(super) async fn expire_and_check(&mut self) {
        let storage = &self.cluster.storage;
        storage.expire().await.expect("the log answers");
        let Some(expiring) = &self.expiring else { return };
        let has_branch = storage.branch(NAME).await.is_ok_and(|found| !found.deleting);
        let has_point = storage.restore_point(NAME).await.is_ok();
        if now_us() >= expiring.expires_us {
            if !has_branch && !has_point {
                self.expiring = None;
            }
            return;
        }
        let early_s = (expiring.expires_us - now_us()) / 1_000_000;
        assert!(has_branch, "a branch was deleted {early_s} s before its expiry");
        self.check_rows(expiring.branch, &expiring.state).await;
        if self.branches.values().any(|(model, _)| model.branch == expiring.point_of) {
            assert!(has_point, "a restore point was deleted {early_s} s before its expiry");
            self.check_rows(expiring.point_of, &expiring.state).await;
        }
        self.report.expiries_checked += 1;
    }

    async fn check_rows(&self, branch: BranchId, state: &Database) {
        self.wait_for_branch(branch).await;
        let rows = database::read(&*self.cluster.pages, branch, state.lsn).await;
        let rows = rows.unwrap_or_else(|error| panic!("branch {branch} at {}: {error}", state.lsn));
        assert!(rows == state.rows(), "branch {branch} has other rows at {}", state.lsn);
    }
}
