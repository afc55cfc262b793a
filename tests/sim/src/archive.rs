//! The log's archive: an archiver in the process of every log node, and readers who read from anywhere in the streams, also what
//! the nodes have trimmed. What they see is compared like what the nodes show; what is trimmed, by [`crate::trimming`].

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::archive::ArchiveConfig;
use alluvium_logstore::cluster::identity::node_id;
use alluvium_logstore::node::step_driver::StepDriver;
use alluvium_logstore_api::archive::{ARCHIVE_CONSUMER, ARCHIVE_KEY, give_up};
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;

use crate::machine::{Hosted, Machine};
use crate::options::ArchiveOptions;
use crate::pages::log::SimLog;
use crate::pages::process::Process;
use crate::pages::store::SimStore;
use crate::simulation::Sim;
use crate::world::World;

/// The limit of a node's in-process queue.
const QUEUE_BYTES: usize = 1 << 20;
/// Maximum time to write, record and report a piece, and to delete another.
const PIECE_MS: u64 = 250;
/// Readers, as partitions know them: they never fail.
const READER: u64 = 901;

/// Begins what runs beside a node that has just started: options, the machine, and what an archive is called that begins there.
pub type Hosting = Arc<dyn Fn(&ArchiveOptions, &Machine, u64) -> Hosted + Send + Sync>;

/// See the module.
pub struct Archive {
    sim: Arc<Sim>,
    log: Arc<SimLog>,
}

impl Archive {
    /// Lets nodes archive, and starts the readers, if this run has an archive.
    pub fn start(sim: &Arc<Sim>, store: &Arc<SimStore>) -> Option<Archive> {
        let options = sim.with(|world| world.options.archive.clone())?;
        let hosting_sim = sim.clone();
        let hosting_store = store.clone();
        let hosting: Hosting =
            Arc::new(move |options, machine, new_id| host(&hosting_sim, &hosting_store, options, machine, new_id));
        let (outages, has_pages, every_ms) = sim.with(|world| {
            world.hosting = Some(hosting);
            let outages = world.options.store.as_ref().is_some_and(|store| store.outages);
            (outages, world.options.pages.is_some(), world.options.fault_every_ms)
        });
        sim.count("Archive");
        for _ in 0..options.readers {
            tokio::spawn(read(sim.clone()));
        }
        if outages && !has_pages {
            tokio::spawn(interrupt(sim.clone(), store.clone(), every_ms));
        }
        if options.given_up {
            tokio::spawn(end_archive(sim.clone()));
        }
        Some(Archive { sim: sim.clone(), log: SimLog::new(Process::new(sim, READER)) })
    }

    /// Waits until everything that is complete is archived, and reads all streams from where they begin.
    pub async fn finish(&self, within_ms: u64) {
        let deadline = self.sim.now() + within_ms;
        // Perhaps only later: the operator does not know when a run ends.
        if self.sim.with(|world| world.options.archive.as_ref().is_some_and(|archive| archive.given_up)) {
            return self.is_forgotten(deadline).await;
        }
        let sealed = loop {
            let sealed = self.sim.with(|world| {
                let leader = node_id(world.leader()?.raft_id);
                world.machines[&leader].hosted.as_ref()?.driven.sealed().ok()
            });
            if let Some(sealed) = sealed {
                break sealed;
            }
            assert!(self.sim.now() < deadline, "no leader to archive");
            self.sim.sleep(100).await;
        };
        // After a long run much is left, and pieces may be tiny.
        let deadline = deadline + PIECE_MS * self.pieces_left(&sealed);
        for (branch, sealed) in sealed {
            loop {
                let archived = self.sim.with(|world| world.trimming.range_end(branch));
                if archived >= sealed {
                    break;
                }
                assert!(self.sim.now() < deadline, "{branch} is archived up to {archived} of {sealed}");
                self.sim.sleep(100).await;
            }
        }
        for branch in self.sim.with(|world| world.branches().to_vec()) {
            let (mut position, end) =
                self.sim.with(|world| (world.trimming.begin(branch), world.history.shown_until(branch)));
            while position < end {
                position = follow(&self.sim, &self.log, branch, position, u64::MAX, end).await;
                // The archive may have dropped some meanwhile.
                position = position.max(self.sim.with(|world| world.trimming.begin(branch)));
                assert!(self.sim.now() < deadline, "the log of {branch} cannot be read from {position}");
            }
        }
    }
}

impl Archive {
    /// About how many pieces are still to be written.
    fn pieces_left(&self, sealed: &[(BranchId, Lsn)]) -> u64 {
        self.sim.with(|world| {
            let left = |(branch, end): &(BranchId, Lsn)| end.0.saturating_sub(world.trimming.range_end(*branch).0);
            let piece_bytes = world.options.archive.as_ref().map_or(1, |archive| archive.piece_bytes as u64);
            let cut_bytes = world.options.archive.as_ref().map_or(1, |archive| archive.cut_bytes);
            sealed.iter().map(left).sum::<u64>() / piece_bytes.min(cut_bytes)
        })
    }

    /// Waits until nothing holds the log in its name any more.
    async fn is_forgotten(&self, deadline: u64) {
        loop {
            let held = self.sim.with(|world| {
                if world.hosting.is_some() {
                    return None;
                }
                let leader = node_id(world.leader()?.raft_id);
                let state = world.machines[&leader].node.as_ref()?.machine();
                let holds = state.branches().any(|(_, branch)| branch.consumers.contains_key(ARCHIVE_CONSUMER));
                Some(holds || state.metadata_with_prefix(ARCHIVE_KEY).next().is_some())
            });
            if held == Some(false) {
                return;
            }
            assert!(self.sim.now() < deadline, "the archive was given up, and holds the log");
            self.sim.sleep(100).await;
        }
    }
}

/// As an operator does it: all nodes start again without an archiver, one after another, and then the log forgets its archive.
async fn end_archive(sim: Arc<Sim>) {
    let pause = sim.random(|random| random.between(2_000, 9_000));
    sim.sleep(pause).await;
    sim.with(|world| world.hosting = None);
    while sim.with(World::end_an_archiver) {
        let pause = sim.random(|random| random.between(20, 1_000));
        sim.sleep(pause).await;
    }
    let log = SimLog::new(Process::new(&sim, READER));
    while let Err(error) = give_up(&*log, &*log).await {
        assert!(matches!(error, LogError::Unavailable { .. } | LogError::NoSpace { .. }), "{error}");
        sim.sleep(200).await;
    }
    sim.count("ArchiveGivenUp");
}

/// Starts what runs beside a node.
fn host(sim: &Arc<Sim>, store: &Arc<SimStore>, options: &ArchiveOptions, machine: &Machine, new_id: u64) -> Hosted {
    let id = machine.id;
    let life = machine.life;
    let process = Process::new(sim, id);
    let driven = Arc::new(StepDriver::new(machine.node.as_ref().expect("it has just started"), QUEUE_BYTES));
    let config = ArchiveConfig {
        retention_bytes: options.retention_bytes,
        probe_key: options.probes.then(|| format!("probe/{id}-{life}")),
        pause: Duration::from_millis(options.pause_ms),
        longest_pause: Duration::from_millis(options.pause_ms.max(4_000)),
        piece_bytes: options.piece_bytes,
        cut_bytes: options.cut_bytes,
        ..ArchiveConfig::new(store.client(&process), new_id)
    };
    let mut archiver = driven.start_archiver(config);
    process.spawn(async move {
        let reason = archiver.ended().await;
        panic!("the archiver of node {id} gives up: {reason}");
    });
    let waking = sim.clone();
    let asked = driven.clone();
    process.spawn(async move {
        loop {
            asked.arrived().await;
            waking.with(|world| world.wake(id, life));
        }
    });
    // At one of the archiver's steps; then the node ends too.
    let sim = sim.clone();
    let ending = process.clone();
    tokio::spawn(async move {
        ending.ended().await;
        sim.with(|world| world.process_ended(id, life));
    });
    Hosted { driven, process }
}

/// The object store is unavailable for a while, again and again. Where there are page servers, that is one of their faults.
async fn interrupt(sim: Arc<Sim>, store: Arc<SimStore>, every_ms: u64) {
    loop {
        let (pause_ms, away_ms) =
            sim.random(|random| (every_ms + random.below(4 * every_ms), random.between(500, 8_000)));
        sim.sleep(pause_ms).await;
        if !sim.with(|world| world.faulty) {
            return;
        }
        sim.count("Outage");
        store.away_until(sim.now() + away_ms);
    }
}

/// Reads from anywhere until the end.
async fn read(sim: Arc<Sim>) {
    let log = SimLog::new(Process::new(&sim, READER));
    loop {
        let pause = sim.random(|random| random.between(50, 1_500));
        sim.sleep(pause).await;
        let wanted = sim.with(|world| {
            let branches = world.branches().to_vec();
            let branch = world.random.one_of(&branches)?;
            let begin = world.trimming.begin(branch);
            let known = world.history.shown_until(branch);
            let from = if world.random.percent(40) { begin } else { Lsn(world.random.between(0, known.0)) };
            Some((branch, from, world.random.between(1, 60)))
        });
        let Some((branch, from, groups)) = wanted else { continue };
        follow(&sim, &log, branch, from, groups, Lsn::MAX).await;
    }
}

/// Reads a branch from a position up to another, some groups at most. Returns how far it came.
async fn follow(sim: &Sim, log: &SimLog, branch: BranchId, from: Lsn, groups: u64, until: Lsn) -> Lsn {
    let mut stream = match log.subscribe(branch, from).await {
        Ok(stream) => stream,
        Err(error) => {
            refused(sim, branch, from, &error);
            sim.sleep(50).await;
            return from;
        }
    };
    let mut position = from;
    for group in 0..groups {
        // So slow that the log is trimmed meanwhile.
        if until == Lsn::MAX && sim.random(|random| random.percent(4)) {
            let pause = sim.random(|random| random.between(100, 3_000));
            sim.sleep(pause).await;
        }
        let next = tokio::time::timeout(Duration::from_secs(3), stream.next()).await;
        match next {
            // Nothing comes.
            Err(_) | Ok(None) => break,
            Ok(Some(Err(error))) => {
                refused(sim, branch, position, &error);
                break;
            }
            Ok(Some(Ok(chunk))) => {
                let end = chunk.start_lsn.advance(chunk.bytes.len() as u64);
                let follows =
                    chunk.start_lsn == position || (group == 0 && chunk.start_lsn < position && position < end);
                assert!(follows, "{branch} read at {position}: a group {}..{end}", chunk.start_lsn);
                position = end;
            }
        }
        if position >= until {
            break;
        }
    }
    position
}

/// A reader is refused only what the archive has dropped, or what was in it when it was given up.
fn refused(sim: &Sim, branch: BranchId, position: Lsn, error: &LogError) {
    let (begin, is_kept) = sim.with(|world| (world.trimming.begin(branch), world.hosting.is_some()));
    match error {
        LogError::Unavailable { .. } => {}
        // Its stream was dropped.
        _ if begin == Lsn::MAX => {}
        LogError::Trimmed { .. } if !is_kept => {}
        LogError::Trimmed { .. } => {
            assert!(position < begin, "{branch} read at {position}, kept from {begin}: {error}");
        }
        _ => panic!("{branch} read at {position}: {error}"),
    }
}
