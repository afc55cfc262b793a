//! A database that grows old, from one seed.
//!
//! The wall clock is put forward between commits, so a day takes some seconds of simulated time. There are a rush, busy days and idle ones,
//! commits under a wrong clock, dropped tables, short-lived, deleted and lasting branches, restores in place, and flipped bits. Three seeds of four restart
//! the cluster every day; the fourth never does, so that its memory can grow.
//!
//! Each process has a clock of its own. On most days one of them is wrong by up to 90 days, from the start of the process or by a jump.
//! Page servers are restarted with other retention options than the database was created with.
//!
//! Checked every day: sampled times in the window give the model's commit and rows, and are refused only near a wrong clock. With a
//! flipped bit in a layer, an answer is right or an error. No branch or restore point goes before its expiry,
//! or is purged before the policy allows it. A deleted branch has its rows, and stores no more than its own log.
//! At the end: nothing that `footprint` measures has grown.

mod clocks;
mod cluster;
mod database;
mod expiring;
mod footprint;
mod model;
mod trials;

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_cluster::Source;
use alluvium_cluster::branches::deleted::Kind;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::Instant;

use self::clocks::Machine;
use self::cluster::{Cluster, Site};
use self::expiring::Expiring;
use self::footprint::Footprints;
use self::model::{Commit, Model};
use self::trials::Trial;
use crate::scenarios::restore::{Dice, sleep};
use crate::simulation::block_on;

const HOUR_US: u64 = 3_600_000_000;
const DAY_US: u64 = 24 * HOUR_US;
/// The wall clock at the beginning: early in 2027.
const BEGINNING_US: u64 = 20_820 * DAY_US;
/// Simulated time at the end of each day for flushes, garbage collection and sweeps.
const NIGHT_MS: u64 = 7_000;
/// The commits of the first day's rush: more than a manifest could list. They have left the window before sizes are compared.
const RUSH_COMMITS: usize = 6_000;
/// The start of the names of branches that outlast the window, and have few commits.
const LASTING: &str = "lasting";
/// How long a restarted cluster may take to serve.
const PATIENCE_MS: u64 = 30_000;

/// How far the wall clock has been put forward. A process runs one seed.
static SKIPPED_US: AtomicU64 = AtomicU64::new(0);

/// The true time.
fn now_us() -> u64 {
    static BEGAN: OnceLock<Instant> = OnceLock::new();
    BEGINNING_US + SKIPPED_US.load(Ordering::Relaxed) + BEGAN.get_or_init(Instant::now).elapsed().as_micros() as u64
}

fn skip(time_us: u64) {
    SKIPPED_US.fetch_add(time_us, Ordering::Relaxed);
}

/// The report of one seed.
#[derive(Debug, Default)]
pub struct Ageing {
    pub commits: u64,
    /// Times that gave the model's commit and rows.
    pub times_checked: u64,
    /// Times near a wrong clock that were refused.
    pub times_refused: u64,
    pub clock_jumps: u64,
    pub tables_dropped: u64,
    pub restarts: u64,
    pub restores: u64,
    pub bits_flipped: u64,
    /// Days on which the clock of a page server, of the log or of `control` was wrong.
    pub wrong_clocks: u64,
    /// Checks that a branch and a restore point have not gone before their expiry.
    pub expiries_checked: u64,
    /// Expired branches that were brought back.
    pub undeleted: u64,
    /// Expired branches that the policy has purged.
    pub purged: u64,
    /// Checks of the rows and the stored bytes of a deleted branch.
    pub trials_checked: u64,
}

struct Run {
    dice: Dice,
    site: Site,
    cluster: Cluster,
    /// By name, each with the day on which it is deleted.
    branches: BTreeMap<String, (Model, u64)>,
    expiring: Option<Expiring>,
    trials: Vec<Trial>,
    report: Ageing,
}

/// Runs one seed for so many days on this thread. Panics when a check fails.
pub fn age(seed: u64, days: u64) -> Ageing {
    block_on(simulate(seed, days))
}

async fn simulate(seed: u64, days: u64) -> Ageing {
    let dice = Dice::new(seed);
    let window_days = (days / 20).clamp(2, 7);
    let site = Site {
        bucket: Default::default(),
        disk: alluvium_logstore::disk::simulated::SimulatedDisk::new(),
        window_us: window_days * DAY_US,
    };
    let main = Model { branch: MAIN_BRANCH, begin: Lsn::ZERO, commits: Default::default(), wrong: Vec::new() };
    let cluster = Cluster::start(&site, &dice, true);
    let branches = [(MAIN_NAME.to_owned(), (main, u64::MAX))].into();
    let mut run = Run { dice, site, cluster, branches, expiring: None, trials: Vec::new(), report: Ageing::default() };
    let mut footprints = Footprints::default();
    for day in 0..days {
        run.wait_until_served().await;
        if day == 0 {
            // Both page servers have started before the first commit.
            sleep(NIGHT_MS).await;
            run.set_keep_deleted().await;
            run.commit(MAIN_NAME, &[0; RUSH_COMMITS]).await;
        }
        // Weekends, and pauses that are longer than the window.
        if day % 7 < 5 && day % (9 * window_days) < 8 * window_days - 1 {
            run.work(day % 9 == 4).await;
        }
        skip((BEGINNING_US + (day + 1) * DAY_US).saturating_sub(now_us()));
        run.expire_and_check().await;
        // `control` refuses times that lie in the future of its clock, and the checks below name times.
        Machine::Control.correct();
        run.change_branches(day).await;
        run.make_expiring().await;
        sleep(NIGHT_MS).await;
        run.check_times(false).await;
        run.check_trials(day).await;
        if day % 4 == 0 {
            run.make_trial(day).await;
        }
        if day % 5 == 3 {
            run.check_with_flipped_bit().await;
        }
        footprints.measure(&run.site, &run.cluster).await;
        run.report.wrong_clocks += u64::from(clocks::disturb(&run.dice));
        if !seed.is_multiple_of(4) {
            run.cluster.stop(run.dice.percent(50)).await;
            run.cluster = Cluster::start(&run.site, &run.dice, false);
            run.report.restarts += 1;
        }
    }
    footprints.check(2 * window_days as usize);
    run.report
}

impl Run {
    async fn wait_until_served(&self) {
        for (model, _) in self.branches.values() {
            self.wait_for_branch(model.branch).await;
        }
    }

    async fn wait_for_branch(&self, branch: BranchId) {
        let begun = Instant::now();
        while let Err(error) = self.cluster.pages.status(branch).await {
            assert!(begun.elapsed().as_millis() < PATIENCE_MS.into(), "branch {branch}: {error}");
            sleep(200).await;
        }
    }

    /// A day's commits, in bursts. With `jumps` the primary's clock is wrong for some of those of `main`.
    async fn work(&mut self, jumps: bool) {
        for name in self.branches.keys().cloned().collect::<Vec<_>>() {
            let is_lasting = name.starts_with(LASTING);
            for _ in 0..if name == MAIN_NAME { 4 } else { u64::from(!is_lasting || self.dice.percent(40)) } {
                skip(self.dice.between(1, HOUR_US));
                let count = if is_lasting { 1 } else { self.dice.between(4, 10) as usize };
                self.commit(&name, &vec![0; count]).await;
                sleep(self.dice.between(0, 1_000)).await;
            }
        }
        if jumps {
            let longest_us = if self.dice.percent(30) { self.site.window_us } else { DAY_US / 2 };
            let error_us = self.dice.between(HOUR_US, longest_us) as i64 * if self.dice.percent(70) { 1 } else { -1 };
            self.commit(MAIN_NAME, &[0, error_us, error_us, 0]).await;
            self.report.clock_jumps += 1;
        }
    }

    /// One commit for each error of the primary's clock, microseconds or minutes apart.
    async fn commit(&mut self, name: &str, errors_us: &[i64]) {
        let (model, _) = self.branches.get_mut(name).expect("it exists");
        let epoch = self.cluster.log.acquire_epoch(model.branch).await.expect("the log answers").epoch;
        let longest_pause_us = (HOUR_US / 12).min(HOUR_US / errors_us.len() as u64);
        for error_us in errors_us {
            skip(self.dice.between(1, if self.dice.percent(50) { 1_000 } else { longest_pause_us }));
            let true_us = now_us();
            let dated_us = now_us().saturating_add_signed(*error_us);
            let mut state = model.commits.back().map(|last| last.state.clone()).unwrap_or_default();
            let position = Lsn(state.lsn.since(model.begin));
            let (batch, has_dropped) = state.commit(dated_us, &self.dice);
            self.cluster.log.append(model.branch, epoch, position, batch).await.expect("the log answers");
            model.commits.push_back(Commit { true_us, dated_us, state });
            model.wrong.extend((*error_us != 0).then_some(true_us.min(dated_us)..=true_us.max(dated_us)));
            self.report.commits += 1;
            self.report.tables_dropped += u64::from(has_dropped);
        }
    }

    /// A time in the window that has a state: any, that of a commit, or a microsecond before one.
    fn sample(&self, model: &Model) -> u64 {
        // The window moves while a time is checked.
        let from_us = (now_us() - self.site.window_us + HOUR_US).max(model.commits[0].true_us);
        let near_us = model.commits[self.dice.between(1, model.commits.len() as u64) as usize - 1].true_us;
        let time_us = match self.dice.between(0, 2) {
            0 => self.dice.between(from_us, now_us()),
            kind => near_us + 1 - kind,
        };
        time_us.max(from_us)
    }

    async fn change_branches(&mut self, day: u64) {
        let due: Vec<_> = self.branches.extract_if(.., |_, (_, last_day)| *last_day <= day).collect();
        for (name, _) in due {
            self.cluster
                .storage
                .delete_and_purge(Kind::Branch, &name)
                .await
                .expect("any branch but main can be deleted");
        }
        let restores = day % 6 == 5;
        let window_days = self.site.window_us / DAY_US;
        let is_lasting = day % (6 * window_days) == 2;
        let name = format!("{}-{day}", if is_lasting { LASTING } else { "day" });
        if !restores && day % 6 != 2 {
            return;
        }
        self.wait_until_served().await;
        let main = self.branches[MAIN_NAME].0.clone();
        let storage = &self.cluster.storage;
        let time_us = self.sample(&main);
        let source = Source::Branch(MAIN_NAME.to_owned(), BranchPoint::Time(time_us));
        let made = match restores {
            true => storage.restore(MAIN_NAME, &source, Some(&name)).await.map(|(restored, _)| restored),
            false => storage.create(&name, &source, None).await,
        };
        let made = match made {
            Ok(made) => made,
            Err(refusal) if refusal.message.contains("ambiguous") && main.may_refuse(time_us) => return,
            Err(refusal) => panic!("day {day}: no branch of {time_us}: {}", refusal.message),
        };
        let mut model = main.branched(BranchId(made.number), time_us);
        let reached = main.at(time_us).expect("sampled");
        assert_eq!(
            (made.parent.map(|(_, lsn)| lsn), made.commit_us),
            (Some(reached.state.lsn), Some(reached.dated_us))
        );
        if restores {
            std::mem::swap(&mut model, &mut self.branches.get_mut(MAIN_NAME).expect("it exists").0);
            self.report.restores += 1;
        }
        let days = if is_lasting { 3 * window_days } else { self.dice.between(1, 3) };
        self.branches.insert(name, (model, day + days));
    }

    async fn check_times(&mut self, is_damaged: bool) {
        self.wait_until_served().await;
        for (model, _) in self.branches.values_mut() {
            model.forget_before(now_us() - self.site.window_us);
        }
        for (name, (model, _)) in &self.branches {
            for _ in 0..if name == MAIN_NAME { 3 } else { 1 } {
                let time_us = self.sample(model);
                let expected = model.at(time_us).expect("sampled");
                let what = format!("branch {name} at {time_us}");
                let found = match self.cluster.storage.state_at(name, time_us).await {
                    Ok(found) => found,
                    Err(refusal) if refusal.message.contains("ambiguous") && model.may_refuse(time_us) => {
                        self.report.times_refused += 1;
                        continue;
                    }
                    Err(refusal) if is_damaged && refusal.message.contains("damaged") => continue,
                    Err(refusal) => panic!("{what}: {}", refusal.message),
                };
                assert_eq!((found.lsn, found.commit_us), (expected.state.lsn, Some(expected.dated_us)), "{what}");
                match database::read(&*self.cluster.pages, model.branch, found.lsn).await {
                    Ok(rows) => assert!(rows == expected.state.rows(), "{what} has other rows"),
                    Err(error) if is_damaged && error.to_string().contains("damaged") => continue,
                    Err(error) => panic!("{what}: {error}"),
                }
                self.report.times_checked += 1;
            }
        }
    }

    /// The bit is put back afterwards, as by a repair.
    async fn check_with_flipped_bit(&mut self) {
        let mut layers = self.site.bucket.objects().await;
        layers.retain(|(key, _)| key.contains("/layers/"));
        let (key, bytes) = &layers[self.dice.between(1, layers.len() as u64) as usize - 1];
        let bit = self.dice.between(0, bytes * 8 - 1);
        self.site.bucket.flip(key, bit).await;
        self.check_times(true).await;
        self.site.bucket.flip(key, bit).await;
        self.report.bits_flipped += 1;
    }
}
