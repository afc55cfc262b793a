//! The processes that make backups: `control` continuously, and `ctl` now and then. Their clocks and their options are wrong at times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::region::LagMeter;
use alluvium_backup::{BackupError, BackupKind, BackupStore, BackupWriter, Progress, Stores};
use alluvium_storage::{BranchId, Lsn};
use parking_lot::Mutex;

use super::clocks::Process;
use super::cluster::Shared;
use super::store::{Bucket, Budget};
use super::{Dice, Restores, budget, sleep};

/// The retention that the operator has chosen. It is far longer than a seed.
const RETENTION: Duration = Duration::from_secs(90 * 86_400);
/// The retention on a wrong command line.
const WRONG_RETENTION: Duration = Duration::from_secs(1);

/// The contents of the backups that were reported as complete.
#[derive(Clone, Default)]
pub struct Completed {
    /// The furthest position of each stream that one of them has.
    pub ends: BTreeMap<BranchId, Lsn>,
    /// The numbers of those that were made on demand. The retention keeps all of them.
    pub on_demand: BTreeSet<u64>,
}

/// The backups of one cluster.
pub struct Backups {
    pub dice: Dice,
    pub cluster: Arc<Shared>,
    pub source: Bucket,
    pub target: Bucket,
    /// The database was restored from a backup, so it has had its retention before its first backup to this store.
    pub has_retention: bool,
    pub completed: Arc<Mutex<Completed>>,
    pub report: Arc<Mutex<Restores>>,
}

impl Backups {
    /// Runs both processes until it is dropped.
    pub async fn run(self) {
        let meter = LagMeter::new(self.cluster.log.clone());
        tokio::join!(biased; meter.run(), self.run_control(&meter), self.run_ctl());
    }

    /// Backs up again and again, in processes that may be killed.
    async fn run_control(&self, meter: &Arc<LagMeter>) {
        loop {
            let budget = budget(&self.dice, 60, 120);
            let mut writer = self.start_writer(&budget).with_meter(meter.clone());
            for _ in 0..self.dice.between(1, 8) {
                sleep(self.dice.between(100, 2_000)).await;
                self.back_up(&mut writer, BackupKind::Continuous, &budget).await;
            }
        }
    }

    async fn run_ctl(&self) {
        loop {
            sleep(self.dice.between(1_000, 5_000)).await;
            let budget = Budget::default();
            self.back_up(&mut self.start_writer(&budget), BackupKind::OnDemand, &budget).await;
        }
    }

    /// The writer of a new process. The command line that gives the database its retention is right, and later ones may be wrong.
    fn start_writer(&self, budget: &Budget) -> BackupWriter {
        let client = |bucket: &Bucket| bucket.client(&self.dice, &self.cluster.gate, budget.clone());
        let backups = BackupStore::new(client(&self.target), self.dice.next());
        let has_retention = self.has_retention || !self.completed.lock().ends.is_empty();
        let retention = if has_retention && self.dice.percent(50) { WRONG_RETENTION } else { RETENTION };
        BackupWriter::new(Stores::single(client(&self.source)), backups).with_initial_retention(Some(retention))
    }

    async fn back_up(&self, writer: &mut BackupWriter, kind: BackupKind, budget: &Budget) {
        let process = if kind == BackupKind::Continuous { Process::Control } else { Process::Ctl };
        let outcome = async {
            // The backup has this point, or a later one.
            let point = writer.source_point().await?;
            Ok((point, writer.run(kind, process.now(), &Progress::default()).await?))
        };
        match outcome.await {
            Ok((point, record)) => {
                let mut completed = self.completed.lock();
                for (branch, stream) in point.state.streams {
                    let end = completed.ends.entry(branch).or_default();
                    *end = stream.end_lsn.max(*end);
                }
                if kind == BackupKind::OnDemand {
                    completed.on_demand.insert(record.id);
                }
            }
            // Before the first recovery point, and after the second store has been promoted.
            Err(BackupError::Refused(_)) => {}
            Err(_) if *budget.lock() == Some(0) => self.report.lock().interrupted += 1,
            Err(error) => panic!("a backup fails: {error}"),
        }
    }
}
