//! The passage of time. A *tick* serves the groups that are slowed, and a *round* visits all sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use alluvium_base::interrupt::{Interrupt, Wait};
use alluvium_base::store::AwaitedLock;
use alluvium_session::Workload;

use super::{GroupId, Groups, Queue, existing};
use crate::cpu::Load;
use crate::inheritance::blocked_groups;
use crate::seat::Seat;
use crate::shares::{Claim, divide};

/// The time after which a session that waits for a lock or for its client loses its slot. A statement keeps its slot in the short
/// gaps between its messages, so that its commit does not queue behind another statement.
const UNUSED_SLOT_US: u64 = 30_000;
/// The time without CPU time after which a statement counts as blocked, although it shows no wait event.
const SILENCE_US: u64 = 500_000;

/// The findings of a round in one branch.
pub(crate) struct Survey {
    pub claim: Claim,
    pub used_cores: f64,
    /// The statements that want a core at this moment.
    pub runnable: u32,
    /// Whether a session with a limit has worked or waited.
    pub is_busy: bool,
    /// The statements that have run out of time. The caller interrupts them after it has released its lock.
    pub overdue: Vec<(Arc<Seat>, Arc<Interrupt>)>,
}

impl Groups {
    /// Gives the groups their credit for the time since the last tick, and makes the running sessions of slowed groups ask again.
    pub fn tick(&mut self, elapsed_us: u64) {
        // A session that runs on another group's share is served only by the rounds, unless its own group is slowed too.
        let slowed = self.groups.values().filter(|group| group.cpu.is_slowed());
        let sessions: Vec<_> = slowed.flat_map(|group| &group.sessions).copied().collect();
        for session in &sessions {
            self.members[session].settle(&mut self.groups);
        }
        for group in self.groups.values_mut() {
            let is_blocked = |session| !matches!(self.members[&session].interrupt.wait(), None | Some(Wait::Budget));
            group.cpu.advance(self.now_us, elapsed_us, is_blocked);
            group.log_ahead_bytes = match group.limits.log_bytes_per_s {
                0 => 0.0,
                rate => (group.log_ahead_bytes - rate as f64 * elapsed_us as f64 / 1e6).max(0.0),
            };
        }
        for session in sessions {
            let member = &self.members[&session];
            member.publish(session, &self.groups);
            if member.queue.is_none() && member.interrupt.is_working() {
                member.interrupt.request_budget_check();
            }
        }
        self.dispatch_all();
    }

    fn dispatch_all(&mut self) {
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            self.dispatch(id);
        }
    }

    /// Begins a round: counts the use and the waits since the last one, and takes back the slots that are not being used.
    pub fn survey(&mut self, elapsed_us: u64) -> Survey {
        if cfg!(debug_assertions) {
            self.assert_consistent();
        }
        let of_branch = self.branch_limits();
        let are_all_limited = self.is_limited(GroupId::Rest);
        let mut runnable = 0;
        let mut is_busy = false;
        let mut overdue = Vec::new();
        let mut unused_slots = Vec::new();
        for (session, member) in &mut self.members {
            let is_working = member.interrupt.is_working();
            let has_worked = member.settle(&mut self.groups) || is_working || member.queue.is_some();
            is_busy |= has_worked && (are_all_limited || member.home != GroupId::Rest);
            let is_silent = member.silent_us.replace(member.silent_us.get() + elapsed_us) > SILENCE_US;
            let is_blocked = is_silent || member.queue.is_some() || member.interrupt.wait().is_some();
            runnable += u32::from(is_working && !is_blocked && member.workload == Workload::Statements);
            let totals = &mut existing(&mut self.groups, member.home).totals;
            match member.queue {
                Some(Queue::Slot(_)) => totals.queue_wait_us += elapsed_us,
                Some(Queue::Cpu) => totals.cpu_wait_us += elapsed_us,
                Some(Queue::Log(_)) => totals.log_wait_us += elapsed_us,
                None => {}
            }
            // The statement has been cancelled. It must wake to raise its error, and then leaves its queue by itself.
            if member.interrupt.reason().is_some() {
                self.woken.append(&mut member.wakers);
            }
            if member.seat.timeout.has_new_statement.swap(false, Relaxed) {
                member.statement_us = 0;
            } else if is_working
                && member.workload == Workload::Statements
                && !matches!(member.queue, Some(Queue::Slot(_)))
            {
                // A wait for a slot does not count, because a statement would then fail for the length of other statements.
                member.statement_us += elapsed_us;
                let is_overdue = [member.time_limit_ms, of_branch.time_ms]
                    .iter()
                    .any(|limit_ms| (1..=member.statement_us / 1000).contains(limit_ms));
                if is_overdue && member.interrupt.allows_handlers() {
                    totals.timeouts += 1;
                    overdue.push((member.seat.clone(), member.interrupt.clone()));
                }
            }
            if !member.slots.is_empty() {
                let is_unused = match member.interrupt.wait() {
                    // The transaction that the session waits for may need this slot in order to end.
                    Some(Wait::Lock | Wait::SafeSnapshot) => true,
                    // The holder of the role's slot may be waiting for this slot of the branch.
                    Some(Wait::Budget) => member.queue == Some(Queue::Slot(member.home)),
                    _ => !is_working,
                };
                member.unused_us = if is_unused { member.unused_us + elapsed_us } else { 0 };
                // One late round proves nothing about the time before it, so two rounds must have found the slot unused.
                if member.unused_us >= UNUSED_SLOT_US.max(elapsed_us + 1) {
                    unused_slots.push(*session);
                }
            }
        }
        unused_slots.into_iter().for_each(|session| self.release_slots(session));
        self.groups.values_mut().for_each(|group| group.cpu.end_round(elapsed_us));
        let claim =
            Claim { weight: of_branch.cpu_weight, cores: self.groups.values().map(|group| group.cpu.claim()).sum() };
        Survey {
            claim,
            used_cores: self.groups.values().map(|group| group.cpu.used_cores()).sum(),
            runnable,
            is_busy,
            overdue,
        }
    }

    /// Ends a round: divides the branch's share among its groups, and makes all running sessions report their use.
    pub fn set_share(&mut self, share: f64, load: Load) {
        let claims: Vec<_> = self
            .groups
            .values()
            .map(|group| Claim { weight: group.limits.cpu_weight, cores: group.cpu.claim() })
            .collect();
        for ((id, group), share) in self.groups.iter_mut().zip(divide(share, &claims)) {
            // The sessions without a budget on the process's own branch are never slowed.
            if self.is_hosted || *id != GroupId::Rest {
                group.cpu.set_share(share, load);
            }
        }
        self.is_measured = true;
        for (session, member) in &self.members {
            member.publish(*session, &self.groups);
            member.interrupt.budget.set_enabled(true);
            if member.interrupt.is_working() {
                member.interrupt.request_budget_check();
            }
        }
        self.dispatch_all();
    }

    /// Stops measuring, unless a session with a budget has arrived meanwhile.
    pub fn stop_measuring(&mut self) {
        if self.has_limited_sessions() {
            return;
        }
        self.inherit(&[]);
        self.is_measured = false;
        // The meter of a working thread must be told of the end of its work. That session is left to a later call.
        for member in self.members.values().filter(|member| !member.interrupt.is_working()) {
            member.interrupt.budget.set_enabled(false);
            // The session no longer reports the beginning of its work.
            member.seat.timeout.is_resting.store(false, Relaxed);
        }
    }

    /// Returns whether [`Groups::inherit`] could change anything.
    pub fn needs_inheritance(&self) -> bool {
        self.groups.keys().any(|id| *id > GroupId::Rest)
            && (self.has_slowed_group()
                || self.members.values().any(|member| member.queue.is_some() || member.is_blocking))
    }

    /// Lifts the delays of the sessions for which other groups wait, and restores those of all other sessions.
    pub fn inherit(&mut self, locks: &[AwaitedLock]) {
        let ranked = |id: GroupId| {
            (if self.is_hosted || id != GroupId::Rest { self.groups[&id].limits.cpu_weight } else { u32::MAX }, id)
        };
        let with_budget = self.members.values().filter(|member| member.home != GroupId::Rest);
        let homes: BTreeMap<_, _> = with_budget.map(|member| (member.interrupt.process(), member.home)).collect();
        let blocked = blocked_groups(locks, |process| ranked(homes.get(&process).copied().unwrap_or(GroupId::Rest)));
        let mut changes = Vec::new();
        for (session, member) in &self.members {
            let waiter = blocked.get(&member.interrupt.process());
            // Inheritance must not slow the blocking session, so a waiter with a lower weight lends it nothing.
            let payer =
                waiter.filter(|(weight, _)| *weight >= ranked(member.home).0).map_or(member.home, |(_, id)| *id);
            if payer != member.payer || waiter.is_some() != member.is_blocking {
                changes.push((*session, payer, waiter.is_some()));
            }
        }
        for (session, payer, is_blocking) in changes {
            existing(&mut self.members, session).is_blocking = is_blocking;
            self.set_payer(session, payer);
        }
    }
}
