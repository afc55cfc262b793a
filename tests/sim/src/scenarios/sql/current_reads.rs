//! Current reads through failovers of the primary and of the log's leader, and through a restore in place.
//!
//! Each writer raises a counter of its own. A read must show at least the values that had been acknowledged when it was sent, and
//! those that an earlier read of a replica has shown. Counters only grow, so such reads are linearizable.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_cluster::{RoleKind, Storage};
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore::cluster::identity::node_id;
use alluvium_storage::BranchId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::audit::Auditor;
use super::events::CurrentReadEvents;
use super::network::{Session, check_error, number};
use super::operator::{REPLICA_NODE, fixed, present_state, start_primary_instance};
use super::{Run, faults, run_seed_on};
use crate::threads::{block_on, spawn_plain};
use crate::world::MAIN;

const WRITERS: usize = 2;
const READERS: usize = 3;
const LEVELS: [&str; 4] = ["read committed", "read committed", "repeatable read", "serializable"];

/// The least values that a read must show.
#[derive(Clone, Copy, Debug)]
struct Floor {
    /// The newest branch on which a value is known.
    branch: BranchId,
    values: [i64; WRITERS],
}

impl Floor {
    const FIRST: Floor = Floor { branch: MAIN, values: [0; WRITERS] };

    fn raise(&mut self, branch: BranchId, writer: usize, value: i64) {
        // A restore undoes the last commits of the former branch.
        if branch > self.branch {
            *self = Floor { branch, ..Floor::FIRST };
        }
        if branch == self.branch {
            self.values[writer] = self.values[writer].max(value);
        }
    }

    fn is_met(&self, branch: BranchId, values: &[i64]) -> bool {
        branch > self.branch
            || branch == self.branch && (0..WRITERS).all(|writer| values[writer] >= self.values[writer])
    }
}

/// The state that the clients of a seed share.
struct Clients {
    run: Arc<Run>,
    /// The value of `alluvium.replica_reads`.
    setting: String,
    acknowledged: Mutex<Floor>,
    seen: Mutex<Floor>,
    has_committed: Notify,
    events: Mutex<CurrentReadEvents>,
}

/// Runs one seed on this thread, which must be the only use of its process. It panics at a stale read, which is to be expected if
/// `setting` is `any`.
pub fn run_current_reads(seed: u64, setting: &str) -> CurrentReadEvents {
    let setting = setting.to_owned();
    let (events, of_nodes) = run_seed_on(seed, Some(3), None, move |run| operate(run, seed, setting));
    CurrentReadEvents { trace: of_nodes.trace, promotions: of_nodes.promotions, ..events }
}

fn operate(run: &Arc<Run>, seed: u64, setting: String) -> CurrentReadEvents {
    let storage = start_primary_instance(run);
    Auditor::new(run, MAIN_NAME, MAIN).text(&format!(
        "CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter SELECT generate_series(0, {WRITERS} - 1), 0"
    ));
    run.start_node(REPLICA_NODE, MAIN_NAME, fixed(RoleKind::Replica, MAIN_NAME));
    run.wait_for("the replica", || run.node_port(REPLICA_NODE));
    let clients = Arc::new(Clients {
        run: run.clone(),
        setting,
        acknowledged: Mutex::new(Floor::FIRST),
        seen: Mutex::new(Floor::FIRST),
        has_committed: Notify::new(),
        events: Mutex::default(),
    });
    for client in 0..WRITERS + READERS {
        let clients = clients.clone();
        let work = move || {
            loop {
                // The error has been checked, and only ends the session.
                _ = if client < WRITERS { clients.write(client) } else { clients.read(client == WRITERS) };
                clients.run.sleep(clients.run.between(10, 100));
            }
        };
        spawn_plain(&run.clients, "client", Box::new(work));
    }
    for step in seed..seed + 3 {
        clients.await_progress();
        match step % 4 {
            0 | 2 => faults::strike(run, &run.wait_for("a primary", || run.primary(MAIN_NAME)).process, true),
            1 => clients.depose_log_leader(),
            _ => clients.cut_replica_off(run.percent(60).then_some(&storage)),
        }
    }
    clients.await_progress();
    clients.events.lock().clone()
}

impl Clients {
    /// Runs one session of a writer.
    fn write(&self, writer: usize) -> Result<()> {
        let run = &self.run;
        let Some(port) = run.primary(MAIN_NAME) else { return Ok(()) };
        let mut session = Session::open(run, port, &[("default_transaction_isolation", run.one_of(&LEVELS))])?;
        session.client.set_timeout(Some(Duration::from_millis(900)));
        loop {
            let rows = session.query(&format!("UPDATE counter SET n = n + 1 WHERE id = {writer} RETURNING n"))?;
            self.acknowledged.lock().raise(session.port.branch, writer, number(&rows[0], 0));
            self.events.lock().commits += 1;
            self.has_committed.notify_waiters();
            run.sleep(run.between(0, 80));
        }
    }

    /// Runs one session of a reader, on the replica or on any node. That may be a primary which has been replaced.
    fn read(&self, is_of_replica: bool) -> Result<()> {
        let run = &self.run;
        let ports = if is_of_replica { Vec::from_iter(run.node_port(REPLICA_NODE)) } else { run.ports(MAIN_NAME) };
        if ports.is_empty() {
            return Ok(());
        }
        let parameters = [
            ("alluvium.replica_reads", self.setting.as_str()),
            ("alluvium.max_lag", run.one_of(&["0", "300"])),
            ("default_transaction_isolation", run.one_of(&LEVELS)),
        ];
        let mut session = Session::open(run, run.one_of(&ports), &parameters)?;
        (0..30).try_for_each(|_| {
            // Most reads begin at the instant of an acknowledgement.
            _ = block_on(tokio::time::timeout(Duration::from_millis(100), self.has_committed.notified()));
            self.check_read(&mut session)
        })
    }

    fn check_read(&self, session: &mut Session) -> Result<()> {
        let acknowledged = *self.acknowledged.lock();
        let seen = *self.seen.lock();
        let values: Vec<_> = match session.client.query("SELECT n FROM counter ORDER BY id") {
            Ok(rows) => rows.iter().map(|row| number(row, 0)).collect(),
            Err(error) if error.code() == "55000" => {
                self.events.lock().refusals += 1;
                return Ok(());
            }
            Err(error) => {
                check_error("a read", &error);
                return Err(error);
            }
        };
        let branch = session.port.branch;
        let check = |floor: Floor| {
            let node = session.port.process.id;
            assert!(
                floor.is_met(branch, &values),
                "a stale read: node {node} shows {values:?} of branch {branch} after {floor:?}"
            );
        };
        if session.port.epoch.is_none() {
            check(acknowledged);
            check(seen);
            (0..WRITERS).for_each(|writer| self.seen.lock().raise(branch, writer, values[writer]));
            self.events.lock().replica_reads += 1;
        } else if branch >= acknowledged.branch {
            // The read lease of a primary covers its successors on the same branch.
            check(acknowledged);
            self.events.lock().primary_reads += 1;
        }
        Ok(())
    }

    /// Waits for some commits, and for some reads of replicas.
    fn await_progress(&self) {
        let before = self.events.lock().clone();
        self.run.wait_for("commits and current reads", || {
            let now = self.events.lock();
            (now.commits > before.commits + 5 && now.replica_reads > before.replica_reads + 5).then_some(())
        });
    }

    /// Kills the log's leader, or leaves it alone with the replica while the other nodes elect a new one.
    fn depose_log_leader(&self) {
        let run = &self.run;
        let leader = || run.sim.with(|world| world.leader()).map(|leader| node_id(leader.raft_id));
        let old = run.wait_for("a leader of the log", leader);
        let is_killed = run.percent(40);
        tracing::warn!(now = run.sim.now(), old, is_killed, "the log loses its leader");
        run.sim.with(|world| {
            if is_killed {
                return world.crash(old);
            }
            let mut rest = [world.all(), world.others.clone()].concat();
            rest.retain(|id| ![old, REPLICA_NODE, run.clients.id].contains(id));
            world.links.isolate(old, &rest);
            world.links.isolate(REPLICA_NODE, &rest);
        });
        let commits = self.events.lock().commits;
        run.wait_for("commits under a new leader", || (self.events.lock().commits > commits + 5).then_some(()));
        self.events.lock().log_elections += 1;
        run.sim.with(|world| world.links.heal());
    }

    /// Cuts the replica off from the log for a while. With `storage`, its branch is restored meanwhile.
    fn cut_replica_off(&self, storage: Option<&Storage>) {
        let run = &self.run;
        tracing::warn!(now = run.sim.now(), is_restored = storage.is_some(), "the replica is cut off");
        run.sim.with(|world| world.links.isolate(REPLICA_NODE, &world.all()));
        if let Some(storage) = storage {
            block_on(storage.restore(MAIN_NAME, &present_state(MAIN_NAME), None))
                .expect("the log and the page server answer");
            run.wait_for("a commit after the restore", || (self.acknowledged.lock().branch != MAIN).then_some(()));
            self.events.lock().restores += 1;
        }
        run.sleep(run.between(400, 900));
        run.sim.with(|world| world.links.heal());
    }
}
