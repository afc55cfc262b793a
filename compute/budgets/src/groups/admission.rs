//! The requests of sessions. Work that was handed off can outlive its session, so each request may find the session gone.

use std::task::Waker;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};

use super::{GroupId, Groups, MAX_QUEUED, Queue, existing};
use crate::seat::SessionId;

/// The memory that a session may hold even if its group is beyond its budget. The large statement is to fail, not the small ones
/// beside it.
const SMALL_SESSION_BYTES: usize = 2 << 20;

impl Groups {
    /// Returns whether a session may do the work now. Otherwise it is in a queue, and `waker` is woken when it leaves that queue.
    pub fn admit(&mut self, session: SessionId, need: Need, waker: Option<&Waker>) -> Result<bool> {
        let Some(member) = self.members.get(&session) else { return Ok(true) };
        member.settle(&mut self.groups);
        let queue = match member.queue {
            None => self.enter_queue(session, need)?,
            // The session asks again before it has been woken, and keeps its place.
            queue => queue,
        };
        let member = existing(&mut self.members, session);
        member.queue = queue;
        if let Some(waker) = waker.filter(|_| queue.is_some())
            && !member.wakers.iter().any(|known| known.will_wake(waker))
        {
            member.wakers.push(waker.clone());
        }
        member.publish(session, &self.groups);
        // The session may have given up a turn for which another session waits.
        let payer = member.payer;
        self.dispatch(payer);
        Ok(queue.is_none())
    }

    /// Takes what the work needs, or puts the session into the first queue in which it must wait.
    fn enter_queue(&mut self, session: SessionId, need: Need) -> Result<Option<Queue>> {
        let member = existing(&mut self.members, session);
        assert_eq!(member.queue, None, "session {session} would be in two queues");
        let mut queue = None;
        for id in member.gates() {
            let group = existing(&mut self.groups, id);
            if need == Need::Log && !group.may_write() {
                group.log_queue.push_back(session);
                queue = Some(Queue::Log(id));
                break;
            }
            // Only a statement takes a slot. A statement that has waited for the branch's slot already has that of its role.
            if need != Need::Statement || !member.needs_slot(id, group) {
                continue;
            }
            if group.has_free_slot() {
                group.slots += 1;
                member.slots.push(id);
            } else if group.slot_queue.len() < MAX_QUEUED {
                group.slot_queue.push_back(session);
                queue = Some(Queue::Slot(id));
                break;
            } else {
                // The queue is full. A slot that the session has taken on the way is given back when it has been unused for a while.
                existing(&mut self.groups, member.home).totals.queue_refusals += 1;
                return Err(SqlError::new(SqlState::INSUFFICIENT_RESOURCES, "too many statements are queued")
                    .with_detail(format!(
                        "At most {MAX_QUEUED} statements may wait for the budget of a role or a branch."
                    )));
            }
        }
        let cpu = &mut existing(&mut self.groups, member.payer).cpu;
        if queue.is_some() {
            // A session that waits for a slot or for the log uses no processor, so another session can have its turn.
            cpu.end_turn(session);
            return Ok(queue);
        }
        // The workers of the runtime bound the threads of point work, so it needs a turn only to wait out a debt.
        let needs_turn = match need {
            Need::Point => cpu.is_in_debt(),
            Need::Statement | Need::Task => true,
            Need::Log => false,
        };
        Ok((needs_turn && !cpu.request(session, self.now_us)).then_some(Queue::Cpu))
    }

    /// Takes the sessions that may run out of a group's queues.
    pub(super) fn dispatch(&mut self, id: GroupId) {
        loop {
            let group = existing(&mut self.groups, id);
            let (session, queue) = if group.has_free_slot()
                && let Some(session) = group.slot_queue.pop_front()
            {
                // The slot passes to the session at once. Otherwise a new statement could take it before the session has woken.
                let slots = &mut existing(&mut self.members, session).slots;
                assert!(!slots.contains(&id), "session {session} has waited for a slot of {id:?} that it holds");
                group.slots += 1;
                slots.push(id);
                (session, Queue::Slot(id))
            } else if group.may_write()
                && let Some(session) = group.log_queue.pop_front()
            {
                // The log is charged after it has been written, so all waiting sessions leave together.
                (session, Queue::Log(id))
            } else if let Some(session) = group.cpu.grant(self.now_us) {
                (session, Queue::Cpu)
            } else {
                return;
            };
            assert_eq!(self.members[&session].queue, Some(queue), "session {session} has left a queue of {id:?}");
            self.wake(session);
        }
    }

    /// Lets a session ask again, after it has been removed from its queue.
    fn wake(&mut self, session: SessionId) {
        let member = existing(&mut self.members, session);
        member.queue = None;
        member.publish(session, &self.groups);
        self.woken.append(&mut member.wakers);
    }

    /// Ends a session's turn, and its wait if it is in a queue.
    pub fn withdraw(&mut self, session: SessionId) {
        let Some(member) = self.members.get(&session) else { return };
        member.settle(&mut self.groups);
        let payer = member.payer;
        let is_other = |queued: &SessionId| *queued != session;
        match member.queue {
            Some(Queue::Slot(id)) => existing(&mut self.groups, id).slot_queue.retain(is_other),
            Some(Queue::Log(id)) => existing(&mut self.groups, id).log_queue.retain(is_other),
            Some(Queue::Cpu) => existing(&mut self.groups, payer).cpu.leave_queue(session),
            None => {}
        }
        existing(&mut self.groups, payer).cpu.end_turn(session);
        self.wake(session);
        self.dispatch(payer);
    }

    /// Lets a session run on the share of another group.
    pub(super) fn set_payer(&mut self, session: SessionId, payer: GroupId) {
        assert!(payer != GroupId::Branch, "the share of a branch is divided among its groups");
        // The session's turn and its place in a queue belong to the old payer.
        self.withdraw(session);
        let member = existing(&mut self.members, session);
        member.payer = payer;
        member.publish(session, &self.groups);
    }

    /// Passes a session's slots on.
    pub fn release_slots(&mut self, session: SessionId) {
        let Some(member) = self.members.get_mut(&session) else { return };
        let slots = std::mem::take(&mut member.slots);
        member.unused_us = 0;
        member.publish(session, &self.groups);
        for id in slots {
            let group = existing(&mut self.groups, id);
            assert!(group.slots > 0, "session {session} gives back a slot that {id:?} has not handed out");
            group.slots -= 1;
            self.dispatch(id);
        }
    }

    /// Returns whether a session may keep its memory, and take `wanted_bytes` more.
    pub fn admit_memory(&mut self, session: SessionId, wanted_bytes: usize) -> bool {
        let Some(member) = self.members.get(&session) else { return true };
        let home = &self.groups[&member.home];
        let fits = |limit_bytes: u64, held_bytes: &dyn Fn() -> u64| {
            limit_bytes == 0 || held_bytes() + wanted_bytes as u64 <= limit_bytes
        };
        let of_branch = || self.groups.values().map(|group| self.memory_bytes(group)).sum::<u64>();
        let is_admitted = member.memory_bytes() + wanted_bytes <= SMALL_SESSION_BYTES
            || fits(home.limits.memory_bytes, &|| self.memory_bytes(home))
                && fits(self.branch_limits().memory_bytes, &of_branch);
        existing(&mut self.groups, member.home).totals.memory_refusals += u64::from(!is_admitted);
        is_admitted
    }
}
