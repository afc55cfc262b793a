//! Disasters and restores, from one seed.
//!
//! ```text
//!   cluster ──► disaster ──► restore, killed and repeated ──► new cluster, which writes on ──► all pages are checked ──► next disaster
//!      │          └ the old cluster is killed, or runs on, or wakes up later, with or without its archiver
//!      └ continuous backup to a second store, killed now and then ──► a regional standby, whose log and pages are checked
//! ```
//!
//! Checked: the restored log is a prefix of what was sent; it has everything that was acknowledged before the time that the restore
//! names, which is at most ten seconds before the disaster; so do the branches; the old log stops; and every page of every branch equals
//! replay of the log, whatever the old cluster does meanwhile. A restore from a backup has all that any backup had, and no backup
//! within the retention is deleted, though each process has a clock and options of its own, which are wrong at times.

mod backups;
mod clocks;
pub(crate) mod cluster;
mod standby;
pub(crate) mod store;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_backup::{
    BackupError, BackupStore, BranchSummary, Progress, Renewal, Restore, Source, Stores, Summary, verify_objects,
};
use alluvium_logstore::archive::{RecoveryObject, starting_state};
use alluvium_logstore::survivor::Survivor;
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, Priority};
use alluvium_storage::page::Page;
use alluvium_storage::{BranchId, Lsn};
use backups::{Backups, Completed};
use clocks::{Process, true_time_us};
use cluster::{Cluster, Ledger, Shared};
use parking_lot::Mutex;
use store::{Bucket, Budget, Gate};
use tokio::time::Instant;
use uuid::Uuid;

use crate::pages::oracle::Oracle;
use crate::random::Random;
use crate::simulation::block_on;

/// The archive's default limit.
const MAX_LAG_US: u64 = 10_000_000;
/// The time within which a restored cluster serves, and an old one that can reach the store stops.
const PATIENCE_MS: u64 = 30_000;

/// The report of one seed.
#[derive(Debug, Default)]
pub struct Restores {
    pub from_archive: u64,
    pub from_survivor: u64,
    pub from_backup: u64,
    /// Restores and backups that were killed half way.
    pub interrupted: u64,
    /// Restores that found layers ahead of the log.
    pub rewound: u64,
    pub lost_branches: u64,
    /// Old clusters that ran after a restore, and stopped.
    pub fenced: u64,
    pub pages_compared: u64,
    /// Pages of regional standbys that were compared.
    pub standby_pages: u64,
    /// Gaps in the log of a regional standby.
    pub standby_gaps: u64,
}

/// The seed's randomness.
#[derive(Clone)]
pub(crate) struct Dice(Arc<Mutex<Random>>);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Arc::new(Mutex::new(Random::new(seed))))
    }

    pub fn next(&self) -> u64 {
        self.0.lock().next_u64()
    }

    pub fn between(&self, low: u64, high: u64) -> u64 {
        self.0.lock().between(low, high)
    }

    pub fn percent(&self, chance: u64) -> bool {
        self.0.lock().percent(chance)
    }

    pub fn uuid(&self) -> Uuid {
        Uuid::from_u64_pair(self.next(), self.next())
    }
}

/// The true time, which no process knows. A process runs one seed.
fn now_us() -> u64 {
    static BEGAN: OnceLock<Instant> = OnceLock::new();
    1_000_000 + BEGAN.get_or_init(Instant::now).elapsed().as_micros() as u64
}

pub(crate) async fn sleep(milliseconds: u64) {
    tokio::time::sleep(Duration::from_millis(milliseconds)).await;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Archive,
    Survivor,
    /// The second store becomes the cluster's.
    PromoteBackup,
    CopyBackup,
}

/// Runs one seed on this thread. Panics when a check fails.
pub fn lose_and_restore(seed: u64) -> Restores {
    block_on(simulate(Dice::new(seed)))
}

async fn simulate(dice: Dice) -> Restores {
    let report = Arc::new(Mutex::new(Restores::default()));
    let mut bucket = Bucket::of_seed();
    let mut second = Bucket::of_seed();
    clocks::disturb(&dice);
    let mut cluster = Cluster::start(&dice, &bucket, Ledger::default()).await;
    let mut has_retention = false;
    // Old clusters go on until the end.
    let mut old_clusters = Vec::new();
    for _ in 0..dice.between(1, 2) {
        let ways = [Way::Archive, Way::Archive, Way::Archive, Way::Survivor, Way::PromoteBackup, Way::CopyBackup];
        let way = ways[dice.between(0, 5) as usize];
        let uses_backup = matches!(way, Way::PromoteBackup | Way::CopyBackup);
        let completed = Arc::new(Mutex::new(Completed::default()));
        let backing_up = uses_backup.then(|| {
            let backups = Backups {
                dice: dice.clone(),
                cluster: cluster.shared.clone(),
                source: bucket.clone(),
                target: second.clone(),
                has_retention,
                completed: completed.clone(),
                report: report.clone(),
            };
            tokio::spawn(backups.run())
        });
        has_retention |= uses_backup;
        let shown = Arc::new(Mutex::new(None));
        let standby = uses_backup.then(|| {
            tokio::spawn(standby::follow(
                dice.clone(),
                second.clone(),
                cluster.shared.clone(),
                shown.clone(),
                report.clone(),
            ))
        });
        bucket.rotate_meanwhile(&dice);
        second.rotate_meanwhile(&dice);
        sleep(dice.between(6_000, 16_000)).await;
        let plain = |bucket: &Bucket| bucket.client(&dice, &Gate::open(), Budget::default());
        let backups = BackupStore::new(plain(&second), dice.next());
        let deadline = now_us() + 4 * PATIENCE_MS * 1_000;
        while uses_backup && backups.list().await.expect("a catalog").is_empty()
            || RecoveryObject::read(&plain(&bucket)).await.expect("a store").is_none()
        {
            assert!(now_us() < deadline, "there is nothing to restore from");
            sleep(500).await;
        }

        let disaster_us = now_us();
        tracing::info!(?way, disaster_us, "disaster");
        cluster.set_running(false);
        let old = cluster.shared.clone();
        let disk = cluster.disk.clone();
        let wakes = way != Way::Survivor && dice.percent(80);
        if wakes {
            tokio::spawn(wake_up(dice.clone(), old.clone()));
            old_clusters.push(cluster);
        } else {
            drop(cluster);
        }
        let source = match way {
            Way::Archive | Way::PromoteBackup => Source::Own,
            Way::Survivor => {
                disk.restart(dice.next());
                Source::Survivor(Arc::new(Survivor::open_on(crate::encryption::log_disk(&disk)).expect("a sound disk")))
            }
            Way::CopyBackup => {
                // A repetition is to find the same backup.
                backing_up.iter().for_each(|task| task.abort());
                Source::Backup(backups.clone(), None)
            }
        };
        let completed = completed.lock().clone();
        if uses_backup {
            let listed = backups.list().await.expect("a catalog");
            for id in &completed.on_demand {
                assert!(listed.iter().any(|record| record.id == *id), "backup {id} was deleted within the retention");
            }
            let lease = backups.lease(None).await.expect("a backup");
            let id = Some(lease.backup());
            lease.during(verify_objects(&backups, id, &Progress::default())).await.expect("the newest backup is whole");
            bucket = if way == Way::PromoteBackup { second.clone() } else { Bucket::of_seed() };
            second = Bucket::of_seed();
        } else {
            assert!(starting_state(&plain(&bucket), 1).await.is_err(), "an empty log begins beside a database");
        }
        if let Some(standby) = standby {
            standby.abort();
            assert!(!standby.await.is_err_and(|error| error.is_panic()), "a check of the regional standby has failed");
        }
        let summary = restore(&dice, &bucket, &source, &report).await;
        tracing::info!(?summary, "restored");
        let promised_us = match way {
            Way::Archive => true_time_us(summary.time).max(disaster_us.saturating_sub(MAX_LAG_US)),
            Way::Survivor => disaster_us,
            Way::PromoteBackup | Way::CopyBackup => true_time_us(summary.time),
        };
        let (restored, _) = RecoveryObject::read(&plain(&bucket)).await.expect("a store").expect("a restored one");
        for BranchSummary { branch, .. } in &summary.branches {
            let backed_up = completed.ends.get(branch).copied().unwrap_or_default();
            let kept = restored.point.state.end(*branch);
            assert!(backed_up <= kept, "branch {branch} was backed up to {backed_up}, and is restored to {kept}");
        }
        if let Some((branch, end)) = *shown.lock()
            && summary.branches.iter().any(|restored| restored.branch == branch)
        {
            assert!(end <= restored.point.state.end(branch), "the regional standby has shown commits that are lost");
        }
        let mut ledger = old.ledger.lock().clone();
        keep_prefix(&mut ledger, &summary, |branch| restored.point.state.end(branch), promised_us);
        {
            let mut report = report.lock();
            report.from_archive += u64::from(way == Way::Archive);
            report.from_survivor += u64::from(way == Way::Survivor);
            report.from_backup += u64::from(uses_backup);
            report.rewound += u64::from(summary.branches.iter().any(|branch| branch.discarded_bytes > 0));
            report.lost_branches += summary.lost_branches.len() as u64;
        }

        cluster = Cluster::start(&dice, &bucket, ledger).await;
        sleep(dice.between(12_000, 18_000)).await;
        if let Some(backing_up) = backing_up {
            backing_up.abort();
        }
        if wakes && way == Way::Archive {
            old.gate.set(true);
            old.archive_gate.set(true);
            let deadline = now_us() + PATIENCE_MS * 1_000;
            while !old.is_fenced.load(Ordering::Relaxed) {
                assert!(now_us() < deadline, "the old log goes on");
                sleep(200).await;
            }
            report.lock().fenced += 1;
        } else {
            old.is_quiet.store(true, Ordering::Relaxed);
        }
    }
    cluster.shared.is_quiet.store(true, Ordering::Relaxed);
    while cluster.clients.join_next().await.is_some() {}
    assert!(!cluster.shared.is_fenced.load(Ordering::Relaxed), "the newest cluster was fenced");
    let compared = check_pages(&dice, &cluster.shared).await;
    let report = std::mem::take(&mut *report.lock());
    Restores { pages_compared: compared, ..report }
}

/// The old cluster goes on: at once, during the restore, or beside the new one. Its archiver may stay cut off, so that its log goes on.
async fn wake_up(dice: Dice, old: Arc<Shared>) {
    sleep([0, dice.between(0, 3_000), dice.between(0, 15_000)][dice.between(0, 2) as usize]).await;
    old.gate.set(true);
    old.archive_gate.set(dice.percent(50));
}

fn budget(dice: &Dice, percent: u64, most_requests: u64) -> Budget {
    Arc::new(Mutex::new(dice.percent(percent).then(|| dice.between(0, most_requests))))
}

/// Repeats a restore until one is not killed.
async fn restore(dice: &Dice, bucket: &Bucket, source: &Source, report: &Mutex<Restores>) -> Summary {
    let mut was_replaced = false;
    loop {
        let budget = budget(dice, 50, 150);
        let target = Stores::single(bucket.client(dice, &Gate::open(), budget.clone()));
        let renewal = Renewal { identity: dice.uuid(), archive: dice.next(), now: Process::Ctl.now() };
        let restored = async { Restore::plan(target, source.clone()).await?.run(renewal, &Progress::default()).await };
        match restored.await {
            Ok(summary) => return summary,
            Err(_) if *budget.lock() == Some(0) => report.lock().interrupted += 1,
            // A newer backup has replaced the planned one. The store is closed now, so this happens once.
            Err(BackupError::NotFound(_)) if !was_replaced => was_replaced = true,
            Err(error) => panic!("a restore fails: {error}"),
        }
    }
}

/// Checks that nothing from before `promised_us` is lost, and forgets what is.
fn keep_prefix(ledger: &mut Ledger, summary: &Summary, end_of: impl Fn(BranchId) -> Lsn, promised_us: u64) {
    let is_back = |branch: &BranchId| summary.branches.iter().any(|restored| restored.branch == *branch);
    for (branch, made_us) in ledger.made.iter().filter(|(branch, _)| !ledger.deleted.contains_key(branch)) {
        assert!(
            is_back(branch) || *made_us >= promised_us,
            "branch {branch} of {made_us} is lost; promised {promised_us}"
        );
    }
    for (branch, deleted_us) in &ledger.deleted {
        assert!(!is_back(branch) || deleted_us.is_none_or(|at| at >= promised_us), "deleted branch {branch} is back");
    }
    ledger.deleted.clear();
    ledger.made.retain(|branch, _| is_back(branch));
    ledger.groups.retain(|branch, _| is_back(branch));
    for (branch, groups) in &mut ledger.groups {
        let end = end_of(*branch);
        let lost = groups.split_off(groups.partition_point(|(chunk, _)| chunk.start_lsn < end));
        let kept = groups.last().map_or(Lsn::ZERO, |(chunk, _)| chunk.start_lsn.advance(chunk.bytes.len() as u64));
        assert_eq!(kept, end, "the log of branch {branch} ends where no group did");
        let acknowledged_us = lost.first().and_then(|(_, acknowledged_us)| *acknowledged_us);
        assert!(
            acknowledged_us.is_none_or(|at| at >= promised_us),
            "branch {branch} has lost a commit of {acknowledged_us:?}; promised {promised_us}"
        );
    }
}

/// Compares all pages of all branches, at their end and earlier, and scrubs all shards. Returns the number of pages.
async fn check_pages(dice: &Dice, shared: &Shared) -> u64 {
    let snapshot = shared.directory.load().await.expect("the log runs");
    let mut compared = 0;
    for record in snapshot.branches.values().filter(|record| !record.deleting) {
        let oracle = shared.ledger.lock().oracle(&snapshot, record.branch);
        let earlier = oracle.last_before(Lsn(dice.between(0, oracle.known_until().0)));
        compared += compare(shared, &oracle, oracle.last_batch().max(oracle.begin), false).await;
        compared += compare(shared, &oracle, earlier, true).await;
        for shard in record.layout.ids() {
            for host in &shared.hosts {
                if let Ok(report) = host.scrub(record.branch, shard, u64::MAX).await {
                    assert_eq!(report.damaged, Vec::<String>::new(), "shard {shard} of branch {}", record.branch);
                }
            }
        }
    }
    compared
}

async fn compare(shared: &Shared, oracle: &Oracle, at: Lsn, may_be_dropped: bool) -> u64 {
    let branch = oracle.branch;
    let deadline = now_us() + PATIENCE_MS * 1_000;
    let pages = oracle.pages(at);
    for (page, expected) in &pages {
        let request = GetPage { page: *page, at, not_modified_since: at, priority: Priority::Foreground };
        let image = loop {
            match shared.pages.get_pages(branch, &[request]).await.remove(0) {
                Ok(image) => break image,
                Err(PageError::BelowHorizon { .. }) if may_be_dropped => return 0,
                Err(error) => assert!(now_us() < deadline, "page {page} of branch {branch} at {at}: {error}"),
            }
            sleep(200).await;
        };
        let found = Page::open(&image.bytes, branch, *page).expect("a sound page");
        assert!(found.bytes() == expected.bytes(), "page {page} of branch {branch} at {at} differs from the log");
    }
    pages.len() as u64
}
