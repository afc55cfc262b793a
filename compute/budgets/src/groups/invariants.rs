//! The agreement between the sessions of a branch and their groups.
//!
//! Slots, queues and turns are recorded twice: in the group and in the session. If the two records differed, a slot would be lost for
//! good, or a session would wait in no queue and never be woken. This check reads all sessions, so only debug builds run it.

use super::{GroupId, Groups, Queue};

impl Groups {
    /// Panics unless every group lists exactly the sessions that name it.
    pub(super) fn assert_consistent(&self) {
        for (id, group) in &self.groups {
            let holders = self.members.values().filter(|member| member.slots.contains(id)).count();
            assert_eq!(group.slots as usize, holders, "the slots of {id:?} and their holders");
            for session in &group.sessions {
                assert_eq!(self.members[session].home, *id, "the group of session {session}");
            }
            for session in &group.slot_queue {
                assert_eq!(self.members[session].queue, Some(Queue::Slot(*id)), "the queue of session {session}");
            }
            for session in &group.log_queue {
                assert_eq!(self.members[session].queue, Some(Queue::Log(*id)), "the queue of session {session}");
            }
            for session in group.cpu.queue() {
                assert_eq!(self.members[session].queue, Some(Queue::Cpu), "the queue of session {session}");
                assert_eq!(self.members[session].payer, *id, "the payer of session {session}");
            }
        }

        // Every entry above names a session that agrees. Equal counts show that no session lacks its entry.
        let listed: usize = self.groups.values().map(|group| group.sessions.len()).sum();
        assert_eq!(listed, self.members.len(), "every session is in one group");
        let lengths =
            self.groups.values().map(|group| group.slot_queue.len() + group.log_queue.len() + group.cpu.queue().len());
        let waiting = self.members.values().filter(|member| member.queue.is_some()).count();
        assert_eq!(lengths.sum::<usize>(), waiting, "every waiting session is in one queue");
        assert!(self.groups[&GroupId::Branch].sessions.is_empty(), "the branch lists no sessions of its own");
    }
}
