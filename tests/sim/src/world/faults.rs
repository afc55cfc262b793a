//! Fault injection and healing.

use std::collections::BTreeMap;

use alluvium_logstore::cluster::identity::node_id;
use alluvium_logstore::cluster::members::Member;
use alluvium_logstore::state_machine::command::Command;
use alluvium_storage::BranchId;

use super::{Event, MAX_NODES, World};
use crate::faults::Fault;
use crate::machine::Machine;

impl World {
    fn power_cut(&mut self, id: u64) {
        let seed = self.random.next_u64();
        let pause = self.random.between(50, 2_000);
        let machine = self.machines.get_mut(&id).expect("it exists");
        machine.stop();
        machine.disk.restart(seed);
        let life = machine.life;
        self.after(pause, Event::Start { machine: id, life });
    }

    pub fn crash(&mut self, id: u64) {
        let pause = self.random.between(20, 2_000);
        let machine = self.machines.get_mut(&id).expect("it exists");
        machine.stop();
        machine.disk.restart_process();
        let life = machine.life;
        self.after(pause, Event::Start { machine: id, life });
    }

    /// Restarts a node that has stopped with an error. Unless its machine has stopped, the kernel's cache survives.
    pub(super) fn restart_failed(&mut self, id: u64) {
        if self.machines[&id].disk.crashed() { self.power_cut(id) } else { self.crash(id) }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        let running: Vec<u64> = self.running().into_iter().filter(|id| self.spared != Some(*id)).collect();
        let Some(id) = self.random.one_of(&running) else { return };
        self.note("fault", &[fault as u64, id]);
        let happened = match fault {
            Fault::Crash => {
                self.crash(id);
                true
            }
            Fault::PowerCut => {
                self.power_cut(id);
                true
            }
            Fault::CrashPoint if self.ends_at_archivers_step(id) => true,
            Fault::CrashPoint => {
                let disk = &self.machines[&id].disk;
                disk.crash_at_operation(disk.operations() + self.random.below(30));
                true
            }
            Fault::Partition => {
                let machines: Vec<u64> = self.all().into_iter().chain(self.others.iter().copied()).collect();
                if self.random.percent(30) {
                    self.links.heal();
                    self.links.isolate(id, &machines);
                } else {
                    self.links.partition(&machines, &mut self.random);
                }
                let healed = self.random.between(100, 3_000);
                self.after(healed, Event::Heal);
                true
            }
            Fault::SlowDisk => {
                let sync_ms = self.random.between(20, 600);
                self.machines.get_mut(&id).expect("it runs").sync_ms = sync_ms;
                let pause = self.random.between(500, 4_000);
                self.after(pause, Event::DiskRecovers { machine: id });
                true
            }
            Fault::FullDisk => {
                self.machines[&id]
                    .disk
                    .set_capacity_bytes(Some(self.random.between(2, 6) * self.machines[&id].sizes.segment_bytes));
                let pause = self.random.between(500, 4_000);
                self.after(pause, Event::DiskRecovers { machine: id });
                true
            }
            Fault::FailedSync => {
                self.machines[&id].disk.fail_next_sync();
                true
            }
            Fault::Pause => {
                let until = self.now + self.random.between(50, 3_000);
                self.pause(id, until);
                true
            }
            Fault::Wipe => self.wipe(id),
            Fault::Membership => self.change_membership(),
        };
        if happened {
            *self.counts.entry(format!("{fault:?}")).or_default() += 1;
        }
    }

    /// A node that runs does nothing until then.
    pub fn pause(&mut self, id: u64, until: u64) {
        let machine = self.machines.get_mut(&id).expect("it runs");
        machine.busy_until = machine.busy_until.max(until);
        if let Some(hosted) = &machine.hosted {
            hosted.process.pause_until(until);
        }
        let busy_until = machine.busy_until;
        let life = machine.life;
        self.at(busy_until, Event::Wake { machine: id, life });
    }

    /// Half of the nodes with an archiver end at one of its steps instead of the disk's.
    fn ends_at_archivers_step(&mut self, id: u64) -> bool {
        let Some(archive) = &self.options.archive else { return false };
        let points = self.random.between(1, 20);
        let wanted = archive.crash_points && self.random.percent(50);
        let hosted = self.machines[&id].hosted.as_ref().filter(|_| wanted);
        hosted.map(|hosted| hosted.process.crash_in(points)).is_some()
    }

    /// Ends the process of a node that has an archiver. False: there is none.
    pub fn end_an_archiver(&mut self) -> bool {
        let found = self.machines.values().find(|machine| machine.hosted.is_some()).map(|machine| machine.id);
        if let Some(id) = found {
            self.note("stops archiving", &[id]);
            self.crash(id);
        }
        found.is_some()
    }

    /// Every node is a voter, runs and holds everything that is committed: the cluster can stand the loss of a disk.
    pub fn is_whole(&self) -> bool {
        self.leader().is_some_and(|leader| self.all_hold(leader.committed_index))
    }

    /// Every node is a voter, runs and has what is committed up to there.
    fn all_hold(&self, committed_index: u64) -> bool {
        let Some(leader) = self.leader() else { return false };
        let members = leader.members.nodes();
        let voters = leader.voters.len() == members.len()
            && members.values().all(|member| leader.voters.contains(&member.raft_id));
        let in_sync = members.iter().all(|(id, member)| {
            let node = self.machines.get(id).and_then(|machine| machine.node.as_ref());
            node.is_some_and(|node| {
                let view = node.view();
                let follows = view.raft_id == member.raft_id && view.committed_index >= committed_index;
                follows && node.knows_membership()
            })
        });
        !members.is_empty() && voters && leader.learners.is_empty() && in_sync
    }

    /// Replaces the disk of a node by an empty one if the cluster can stand the loss, and returns whether it has done so.
    pub fn wipe(&mut self, id: u64) -> bool {
        // Of two members none can be lost, nor of three of which one is on its way out.
        let staying = self
            .leader()
            .map_or(0, |leader| leader.members.nodes().keys().filter(|member| !self.leaving.contains(member)).count());
        if staying < 3 || !self.is_whole() {
            return false;
        }
        let pause = self.random.between(20, 2_000);
        let mut blank = self.new_machine(id);
        let life = self.machines[&id].life;
        blank.life = life;
        self.machines.insert(id, blank);
        self.after(pause, Event::Start { machine: id, life });
        true
    }

    fn change_membership(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let members: Vec<u64> = leader.members.nodes().keys().copied().collect();
        let at = node_id(leader.raft_id);
        if members.len() > 3 && self.random.percent(50) {
            let Some(gone) = self.random.one_of(&members) else { return false };
            self.leaving.insert(gone);
            self.order(at, &Command::RemoveMember { node_id: gone });
            return true;
        }
        if members.is_empty() || members.len() >= MAX_NODES {
            return false;
        }
        // One that has not joined yet is told again, before there is another.
        let waits = self.machines.values().find(|machine| {
            let is_blank = machine.node.as_ref().is_none_or(|node| node.view().is_blank);
            is_blank && !machine.is_retired && !members.contains(&machine.id) && !self.leaving.contains(&machine.id)
        });
        let waits = waits.map(|machine| machine.id);
        let id = waits.unwrap_or_else(|| self.machines.keys().max().map_or(1, |id| id + 1));
        let member = Member { raft_id: 0, address: id.to_string() };
        self.order(at, &Command::SetMember { node_id: id, expected: None, member });
        if waits.is_some() {
            return true;
        }
        self.machines.insert(id, self.new_machine(id));
        let pause = self.random.below(1_000);
        self.after(pause, Event::Start { machine: id, life: 0 });
        true
    }

    /// No more faults. Either everything is healed, and all must come back in sync; or only a majority, and it must go on.
    /// Returns the nodes that stay dead.
    pub fn heal(&mut self) -> Vec<u64> {
        self.faulty = false;
        self.links.heal();
        self.options.loss = 0;
        self.options.duplicates = 0;
        let sync_ms = self.options.sync_ms;
        for machine in self.machines.values_mut() {
            machine.sync_ms = sync_ms;
            machine.disk.heal();
            if let Some(hosted) = &machine.hosted {
                hosted.process.resume();
                hosted.process.forget_crash_point();
            }
        }
        let mut left_dead = Vec::new();
        if self.options.heals_majority_only {
            left_dead = self.choose_dead();
            for &id in &left_dead {
                let machine = self.machines.get_mut(&id).expect("it exists");
                machine.stop();
                machine.is_retired = true;
            }
        }
        left_dead
    }

    /// The problem that remains some time after [`World::heal`], if any. `before`: the progress then.
    /// `committed_index`: what had been committed a moment ago. While clients write, followers are always a message
    /// behind.
    pub fn unhealed(&self, before: &BTreeMap<Option<BranchId>, u64>, committed_index: u64) -> Option<String> {
        // Branches made since then, or deleted, do not count.
        let moved = self.progress().iter().all(|(of, now)| before.get(of).is_none_or(|before| now > before));
        let whole = match self.options.heals_majority_only {
            true => self.leader().is_some_and(|leader| leader.committed_index >= committed_index),
            false => self.all_hold(committed_index),
        };
        (!moved || !whole).then(|| {
            let progress = self.progress();
            let leader = self.leader();
            let nodes = self.describe();
            format!("progress {progress:?} since {before:?}, whole {whole}, leader {leader:#?}\n{nodes}")
        })
    }

    /// For a failure's message.
    fn describe(&self) -> String {
        let describe = |machine: &Machine| {
            let state = match &machine.node {
                Some(node) => format!("{:?}", node.view()),
                None => format!("does not run: {:?}", machine.last_failure),
            };
            let id = machine.id;
            let life = machine.life;
            let busy_until = machine.busy_until;
            format!("machine {id}: life {life}, busy until {busy_until} of {}, {state}", self.now)
        };
        self.machines.values().filter(|machine| !machine.is_retired).map(describe).collect::<Vec<_>>().join("\n")
    }

    /// A minority of the voters that the newest leader knew, if the rest can go on without it.
    fn choose_dead(&mut self) -> Vec<u64> {
        if !self.is_whole() {
            return Vec::new();
        }
        // Neither those that were removed and still run, nor those on their way out.
        let Some(leader) = self.leader() else { return Vec::new() };
        let members = leader.members.nodes().keys().copied();
        let mut ids: Vec<u64> = members.filter(|id| !self.leaving.contains(id)).collect();
        let spare = ids.len().saturating_sub(1) / 2;
        let mut dead = Vec::new();
        for _ in 0..spare {
            let position = self.random.below(ids.len() as u64) as usize;
            dead.push(ids.swap_remove(position));
        }
        dead
    }
}
