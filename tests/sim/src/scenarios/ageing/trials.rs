//! Branches for a trial: each gets one commit and is deleted. Until its purge, it keeps its rows and stores no more than that commit.

use alluvium_cluster::Source;
use alluvium_cluster::branches::deleted::Kind;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::MAIN_NAME;
use alluvium_storage::BranchId;
use tokio::time::Instant;

use super::database::Database;
use super::{PATIENCE_MS, RUSH_COMMITS, Run, now_us, sleep};

/// The size of the headers and indexes of a branch's layers, and of its commit times.
const OVERHEAD_BYTES: u64 = 3_000;
/// The size of one commit's time. A branch keeps the times of the commits that its parent had not flushed.
const COMMIT_TIME_BYTES: u64 = 4;
/// The days after which a branch is purged, unless the policy has done that before.
const KEPT_DAYS: u64 = 3;

/// A deleted branch.
pub struct Trial {
    name: String,
    branch: BranchId,
    state: Database,
    /// The length of the branch's own log.
    log_bytes: u64,
    /// The day on which the branch was made.
    first_day: u64,
}

/// Returns whether an object is a layer. The parts of a manifest are in the same folder, and have the highest bit of their number set.
fn is_layer(key: &str) -> bool {
    let number = key.split_once("/layers/").and_then(|(_, name)| name.split_once('-')).map(|(_, number)| number);
    number.is_some_and(|number| u64::from_str_radix(number, 16).expect("a hexadecimal number") < 1 << 63)
}

impl Run {
    /// Makes a branch of `main`, changes it and deletes it.
    pub(super) async fn make_trial(&mut self, day: u64) {
        let name = format!("trial-{day}");
        let source = Source::Branch(MAIN_NAME.to_owned(), BranchPoint::Now);
        let made = self.cluster.storage.create(&name, &source, None).await.expect("the name is free");
        let model = self.branches[MAIN_NAME].0.branched(BranchId(made.number), now_us());
        self.branches.insert(name.clone(), (model, day));
        self.commit(&name, &[0]).await;
        let (model, _) = self.branches.remove(&name).expect("it was just added");
        self.wait_for_branch(model.branch).await;
        self.cluster.storage.delete(Kind::Branch, &name).await.expect("it exists");
        let state = model.commits.back().expect("it has a commit").state.clone();
        let log_bytes = state.lsn.since(model.begin);
        self.trials.push(Trial { name, branch: model.branch, state, log_bytes, first_day: day });
    }

    /// Waits until a branch stores little more than its own log. A night is short, and a move of the shard can delay a deletion.
    async fn check_stored_bytes(&self, trial: &Trial) {
        let prefix = format!("branches/{}/", trial.branch);
        let times_bytes = if trial.first_day == 0 { RUSH_COMMITS as u64 * COMMIT_TIME_BYTES } else { 0 };
        // A kill can leave the layers of a flush behind, which is then repeated.
        let limit_bytes = 2 * (trial.log_bytes + OVERHEAD_BYTES + times_bytes);
        let begun = Instant::now();
        loop {
            let objects = self.site.bucket.objects().await;
            let own = objects.iter().filter(|(key, _)| key.starts_with(&prefix) && is_layer(key));
            let own_bytes: u64 = own.map(|(_, bytes)| bytes).sum();
            if own_bytes <= limit_bytes {
                return;
            }
            let has_time = begun.elapsed().as_millis() < PATIENCE_MS.into();
            assert!(has_time, "{} stores {own_bytes} bytes for {} of log", trial.name, trial.log_bytes);
            sleep(1_000).await;
        }
    }

    /// Checks the rows and the stored bytes of the deleted branches that have not been purged.
    pub(super) async fn check_trials(&mut self, day: u64) {
        for trial in std::mem::take(&mut self.trials) {
            let Ok(deleted) = self.cluster.storage.find_deleted(Kind::Branch, &trial.name).await else { continue };
            // On its first day, the branch may still have a copy of the records that its parent had not flushed.
            if day >= trial.first_day + 2 {
                self.check_stored_bytes(&trial).await;
            }
            self.check_rows(trial.branch, &trial.state).await;
            self.report.trials_checked += 1;
            if day < trial.first_day + KEPT_DAYS {
                self.trials.push(trial);
            } else {
                // A clock that was ahead can keep it for months.
                self.cluster.storage.purge(&deleted).await.expect("it is in the trash");
            }
        }
    }
}
