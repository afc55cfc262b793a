//! Appends go at once to the followers that a majority needs, and a little later to the others, joined.
//!
//! An append costs a follower a wake-up, a write, a sync and an answer, however small it is. A third copy of three does not make a
//! commit faster, so it may come in larger pieces: a third of the log's CPU under many small commits. EPaxos calls this
//! quorum_first (Moraru, Andersen, Kaminsky: There Is More Consensus in Egalitarian Parliaments, SOSP 2013).
//!
//! Races decide which followers form the quorum: now and then an append goes to all, and the first to acknowledge it get the next ones at
//! once. If those stall, all followers get every append at once again until a race is won.
//!
//! Raft needs to know nothing of it: what is held looks like what is on its way. The host bounds how long ([`QuorumFirst::release`]).

use raft::eraftpb::{Message, MessageType};

use super::coalesce::continues;

/// The interval, in rounds of appends, at which an append goes to all followers to find the fastest ones.
const RACE_EVERY: u32 = 64;

/// A policy that sends appends immediately to the followers that a quorum needs, and delays and merges them for the
/// others. Followers are identified by their Raft ids.
#[derive(Default)]
pub(super) struct QuorumFirst {
    /// The number of followers that form a majority with the leader.
    needed: usize,
    /// The followers that get appends immediately. While there are fewer than `needed`, all followers do.
    prompt: Vec<u64>,
    race: Option<Race>,
    rounds: u32,
    /// The delayed messages, at most one for each follower that is not in `prompt`.
    held: Vec<Message>,
}

/// An append that was sent to all followers, to find the fastest ones.
struct Race {
    index: u64,
    /// The followers that have acknowledged the append, in order of arrival.
    first: Vec<u64>,
}

fn last_index(message: &Message) -> Option<u64> {
    message.entries.last().map(|entry| entry.index)
}

impl QuorumFirst {
    /// Returns the messages to send now, and delays the others. `needed` is the number of followers that a quorum
    /// needs, or `None` if nothing may be delayed. Delayed messages are merged up to `limit_bytes`.
    pub(super) fn pass(&mut self, messages: Vec<Message>, needed: Option<usize>, limit_bytes: u64) -> Vec<Message> {
        let Some(needed) = needed else {
            let mut all = std::mem::take(self).held;
            all.extend(messages);
            return all;
        };
        let appends = messages.iter().filter(|message| message.get_msg_type() == MessageType::MsgAppend);
        let Some(newest) = appends.filter_map(last_index).max() else { return messages };
        if needed != self.needed {
            self.needed = needed;
            self.race = None;
            self.prompt.clear();
        }
        let knows = self.prompt.len() == needed;
        self.rounds = self.rounds.wrapping_add(1);
        let races = self.rounds.is_multiple_of(RACE_EVERY) || !knows && self.race.is_none();
        if races {
            self.race = Some(Race { index: newest, first: Vec::new() });
        }
        let mut passed = Vec::with_capacity(messages.len());
        for mut message in messages {
            if message.get_msg_type() != MessageType::MsgAppend || self.prompt.contains(&message.to) {
                passed.push(message);
                continue;
            }
            if let Some(at) = self.held.iter().position(|held| held.to == message.to) {
                let held = &mut self.held[at];
                if continues(held, &message, limit_bytes) {
                    held.commit = message.commit;
                    held.mut_entries().extend(message.take_entries());
                    message = self.held.swap_remove(at);
                } else {
                    passed.push(self.held.swap_remove(at));
                }
            }
            let holds = knows && !races && !message.entries.is_empty();
            if holds { &mut self.held } else { &mut passed }.push(message);
        }
        passed
    }

    /// Records that a follower has acknowledged all entries up to `index`.
    pub(super) fn acknowledged(&mut self, follower: u64, index: u64) {
        let Some(race) = self.race.as_mut().filter(|race| race.index <= index) else { return };
        if !race.first.contains(&follower) {
            race.first.push(follower);
        }
        if race.first.len() == self.needed {
            self.prompt = std::mem::take(&mut race.first);
            self.race = None;
        }
    }

    pub(super) fn holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// Releases the delayed messages. If their entries are still not `committed`, all followers get appends immediately
    /// until the fastest ones have been determined again.
    pub(super) fn release(&mut self, committed: u64) -> Vec<Message> {
        let waited = self.held.iter().filter_map(|held| held.entries.first()).map(|entry| entry.index).min();
        if waited.is_some_and(|index| index > committed) {
            self.prompt.clear();
            self.race = waited.map(|index| Race { index, first: Vec::new() });
        }
        let mut released = std::mem::take(&mut self.held);
        released.iter_mut().for_each(|message| message.commit = message.commit.max(committed));
        released
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    const LIMIT_BYTES: u64 = 1_000;

    /// One entry of 100 bytes for each follower.
    fn appends(followers: &[u64], index: u64) -> Vec<Message> {
        let append = |to| {
            let mut message = Message { to, term: 3, index: index - 1, log_term: 3, ..Message::default() };
            message.set_msg_type(MessageType::MsgAppend);
            message.set_entries(vec![Entry { index, term: 3, data: vec![1; 100].into(), ..Entry::default() }].into());
            message
        };
        followers.iter().map(|follower| append(*follower)).collect()
    }

    /// Returns the receiver, first index and last index of each message.
    fn shown(mut messages: Vec<Message>) -> Vec<(u64, u64, u64)> {
        messages.sort_by_key(|message| message.to);
        messages.iter().map(|message| (message.to, message.index + 1, last_index(message).unwrap_or(0))).collect()
    }

    fn pass(quorum_first: &mut QuorumFirst, followers: &[u64], index: u64) -> Vec<(u64, u64, u64)> {
        shown(quorum_first.pass(appends(followers, index), Some(followers.len() / 2), LIMIT_BYTES))
    }

    /// Returns a state in which follower 3 has acknowledged before follower 2.
    fn third_is_prompt() -> QuorumFirst {
        let mut quorum_first = QuorumFirst::default();
        assert_eq!(pass(&mut quorum_first, &[2, 3], 5), [(2, 5, 5), (3, 5, 5)]);
        assert_eq!(pass(&mut quorum_first, &[2, 3], 6), [(2, 6, 6), (3, 6, 6)], "nobody has won yet");
        quorum_first.acknowledged(2, 4);
        quorum_first.acknowledged(3, 6);
        quorum_first.acknowledged(2, 6);
        quorum_first
    }

    #[test]
    fn who_acknowledges_first_gets_appends_at_once() {
        let mut quorum_first = third_is_prompt();
        assert!(!quorum_first.holds());
        for index in 7..10 {
            assert_eq!(pass(&mut quorum_first, &[2, 3], index), [(3, index, index)]);
        }
        assert!(quorum_first.holds());
        assert_eq!(shown(quorum_first.release(9)), [(2, 7, 9)]);
        assert!(!quorum_first.holds() && quorum_first.release(9).is_empty());
        assert_eq!(pass(&mut quorum_first, &[2, 3], 10), [(3, 10, 10)]);
    }

    #[test]
    fn two_of_four() {
        let mut quorum_first = QuorumFirst::default();
        assert_eq!(pass(&mut quorum_first, &[2, 3, 4, 5], 5).len(), 4);
        quorum_first.acknowledged(4, 5);
        assert_eq!(pass(&mut quorum_first, &[2, 3, 4, 5], 6).len(), 4);
        quorum_first.acknowledged(4, 6);
        quorum_first.acknowledged(3, 6);
        assert_eq!(pass(&mut quorum_first, &[2, 3, 4, 5], 7), [(3, 7, 7), (4, 7, 7)]);
        assert_eq!(shown(quorum_first.release(7)), [(2, 7, 7), (5, 7, 7)]);
    }

    #[test]
    fn when_the_prompt_one_stalls_all_are_needed() {
        let mut quorum_first = third_is_prompt();
        pass(&mut quorum_first, &[2, 3], 7);
        assert_eq!(shown(quorum_first.release(6)), [(2, 7, 7)]);
        assert_eq!(pass(&mut quorum_first, &[2, 3], 8), [(2, 8, 8), (3, 8, 8)]);
        quorum_first.acknowledged(2, 7);
        assert_eq!(pass(&mut quorum_first, &[2, 3], 9), [(2, 9, 9)]);
    }

    #[test]
    fn races_are_repeated() {
        let mut quorum_first = third_is_prompt();
        for index in 7..7 + 2 * u64::from(RACE_EVERY) {
            let sent = pass(&mut quorum_first, &[2, 3], index);
            if sent == [(2, index, index), (3, index, index)] {
                // The other one is faster now.
                quorum_first.acknowledged(2, index);
                quorum_first.acknowledged(3, index);
                assert_eq!(pass(&mut quorum_first, &[2, 3], index + 1), [(2, index + 1, index + 1)]);
                return;
            }
            assert_eq!(sent, [(3, index, index)]);
            quorum_first.acknowledged(3, index);
            quorum_first.release(index);
        }
        panic!("no race");
    }

    #[test]
    fn what_does_not_fit_together_is_not_held() {
        let mut quorum_first = third_is_prompt();
        for index in 7..17 {
            assert_eq!(pass(&mut quorum_first, &[2, 3], index), [(3, index, index)]);
        }
        assert_eq!(pass(&mut quorum_first, &[2, 3], 17), [(2, 7, 16), (3, 17, 17)], "ten entries reach the limit");
        // Raft begins anew somewhere else.
        assert_eq!(pass(&mut quorum_first, &[2, 3], 12), [(2, 17, 17), (3, 12, 12)]);
    }

    #[test]
    fn nothing_is_held_when_all_are_needed() {
        let mut quorum_first = third_is_prompt();
        pass(&mut quorum_first, &[2, 3], 7);
        assert_eq!(shown(quorum_first.pass(appends(&[2, 3], 8), None, LIMIT_BYTES)), [(2, 7, 7), (2, 8, 8), (3, 8, 8)]);
        assert!(!quorum_first.holds());
        assert_eq!(pass(&mut quorum_first, &[2, 3], 9), [(2, 9, 9), (3, 9, 9)]);
        let mut quorum_first = third_is_prompt();
        pass(&mut quorum_first, &[2, 3], 7);
        assert_eq!(
            shown(quorum_first.pass(Vec::new(), None, LIMIT_BYTES)),
            [(2, 7, 7)],
            "also when this node leads no more"
        );
    }
}
