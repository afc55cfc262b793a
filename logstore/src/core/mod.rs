//! Raft without I/O. The host feeds [`Core::step`], [`Core::tick`] and [`Core::propose`], and does what
//! [`Core::ready`] says. Its duties:
//!
//! 1. Send [`Work::messages`] at once; a leader's appends go out while its own disk is still writing.
//! 2. Write [`Work::snapshot`], [`Work::hard_state`] and [`Work::entries`], in one piece, so that they can be read, before
//!    it calls [`Core::written`]. Entries may replace a suffix of the log.
//! 3. Call [`Core::persisted`] once they, and all work before them, are durable. Send what it returns only then: votes and
//!    acknowledgements promise that the disk holds them.
//! 4. Apply committed entries in order, then call [`Core::applied`].
//!
//! Between 2 and 3 the core goes on: it takes messages and proposals, and gives further work.
//!
//! A failure in 2 ends the node. There is no retry: after a failed fsync it is unknown what the disk holds.

mod coalesce;
mod index;
mod live_run;
mod log_drain;
mod quorum_first;
mod terms;

use std::collections::VecDeque;

use bytes::Bytes;
use coalesce::coalesce;
pub use index::{FetchRequest, LogIndex};
use protobuf::Message as _;
use quorum_first::QuorumFirst;
use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfChangeV2, Entry, EntryType, HardState, Message, MessageType, Snapshot,
};
use raft::{Config, ProgressState, RawNode, Ready, StateRole};
pub use terms::TermRuns;

use crate::cluster::members::Step;

/// The maximum delay, in ticks, of an election that does not wait for the timeout. The delay makes simultaneous
/// elections rare.
const HURRIED_TICKS: usize = 4;

/// The reason why a committed membership entry cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// The entry cannot be decoded.
    #[error("membership entry {index}: {cause}")]
    Malformed { index: u64, cause: protobuf::ProtobufError },
    /// Raft rejects the change.
    #[error("membership entry {index}: {cause}")]
    Rejected { index: u64, cause: raft::Error },
}

/// Bounds and timing, in ticks.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// This node; not zero.
    pub node_id: u64,
    /// Ticks without a leader after which a node asks for votes (randomized up to twice this).
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// Largest append message, unless a single entry is larger.
    pub max_message_bytes: u64,
    /// Append messages in flight to one follower.
    pub max_inflight_messages: usize,
    /// Proposals are refused while this much is not yet committed.
    pub max_uncommitted_bytes: u64,
    /// Committed entries handed out at a time.
    pub max_committed_bytes_per_ready: u64,
    /// The seed of election timeouts and of the ids of terms.
    pub election_seed: u64,
}

/// Why a proposal was not taken. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Ask `leader`, or wait if there is none.
    #[error("this log node is not the leader")]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<u64>,
    },
    /// Too much is uncommitted, or leadership is being handed over: retry.
    #[error("the leading log node is overloaded or is transferring leadership")]
    Busy,
}

/// The host's next actions, in this order.
#[derive(Debug, Default)]
pub struct Work {
    /// The sequence number of this unit of work.
    pub number: u64,
    /// The messages to send immediately.
    pub messages: Vec<Message>,
    /// A snapshot that replaces the whole log and state machine.
    pub snapshot: Option<Snapshot>,
    /// The hard state to persist together with the entries.
    pub hard_state: Option<HardState>,
    /// The entries to append to the log.
    pub entries: Vec<Entry>,
    /// False when a lost hard state would do no harm (only its commit index moved).
    pub must_sync: bool,
    /// The committed entries to apply.
    pub committed: Vec<Entry>,
    /// Reads confirmed: their context, and the index that must have been applied before they are answered.
    pub reads: Vec<(Vec<u8>, u64)>,
}

/// The Raft core, which does no I/O. The host feeds it messages, ticks and proposals, and performs the work that
/// `ready` returns.
pub struct Core {
    node: RawNode<LogIndex>,
    outstanding: Option<Outstanding>,
    /// The messages that must not be sent until the batch of work with the given number is durable.
    promises: VecDeque<(u64, Vec<Message>)>,
    election_ticks: usize,
    election_choice: u64,
    max_message_bytes: u64,
    /// The commit index that has been sent to the followers, or soon will be.
    told_commit: u64,
    quorum_first: QuorumFirst,
    pub(crate) live_run: live_run::LiveRun,
    /// The delayed appends that are now due to be sent.
    released: Vec<Message>,
    /// Term, role and leader when the election timeout was last drawn.
    timeout_for: (u64, u8, u64),
    timeout_ticks: usize,
}

/// How far a peer has got, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// Raft's id of the peer.
    pub raft_id: u64,
    pub votes: bool,
    /// The index up to which the peer holds the log.
    pub matched_index: u64,
    /// Whether the peer was heard from within the last election timeout.
    pub is_active: bool,
    /// Whether the peer receives entries as they are appended, as opposed to probes or a snapshot.
    pub replicates: bool,
    /// Whether a snapshot is being sent to the peer.
    pub awaits_snapshot: bool,
}

/// A raft-rs `Ready` that has been passed to the host and is not written yet.
struct Outstanding {
    ready: Ready,
    entries: Vec<Entry>,
    hard_state: Option<HardState>,
    snapshot: Option<Snapshot>,
}

impl Core {
    /// Starts from what was read from disk. `applied_index` is the state machine's.
    pub fn new(config: &CoreConfig, index: LogIndex, applied_index: u64) -> raft::Result<Core> {
        let raft_config = Config {
            id: config.node_id,
            election_tick: config.election_ticks,
            heartbeat_tick: config.heartbeat_ticks,
            applied: applied_index,
            max_size_per_msg: config.max_message_bytes,
            max_inflight_msgs: config.max_inflight_messages,
            check_quorum: true,
            pre_vote: true,
            // What is committed is told with the next append, or by `Core::tell_commit`.
            skip_bcast_commit: true,
            max_uncommitted_size: config.max_uncommitted_bytes,
            max_committed_size_per_ready: config.max_committed_bytes_per_ready,
            ..Config::default()
        };
        raft_config.validate()?;
        let node = RawNode::new(&raft_config, index, &log_drain::logger())?;
        let mut core = Core {
            node,
            outstanding: None,
            promises: VecDeque::new(),
            election_ticks: config.election_ticks,
            election_choice: config.election_seed,
            max_message_bytes: config.max_message_bytes,
            told_commit: 0,
            quorum_first: QuorumFirst::default(),
            live_run: live_run::LiveRun::default(),
            released: Vec::new(),
            timeout_for: (0, 0, 0),
            timeout_ticks: 0,
        };
        core.draw_timeout();
        core.set_timeout();
        Ok(core)
    }

    fn draw_timeout(&mut self) {
        // SplitMix64: raft-rs draws from the thread's generator, which no test could repeat.
        self.election_choice = self.election_choice.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.election_choice;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        self.timeout_ticks = self.election_ticks + ((mixed ^ (mixed >> 31)) % self.election_ticks as u64) as usize;
    }

    /// Replaces the randomized election timeout of raft-rs with the core's own choice.
    fn set_timeout(&mut self) {
        let raft = &self.node.raft;
        let now = (raft.term, raft.state as u8, raft.leader_id);
        let again = raft.election_elapsed == 0 && matches!(raft.state, StateRole::PreCandidate | StateRole::Candidate);
        if now != self.timeout_for || again {
            self.timeout_for = now;
            self.draw_timeout();
        }
        self.node.raft.set_randomized_election_timeout(self.timeout_ticks);
    }

    /// Advances Raft's clock by one tick.
    pub fn tick(&mut self) {
        self.release();
        self.node.tick();
        self.set_timeout();
    }

    /// Asks for leadership now instead of after the election timeout.
    pub fn campaign(&mut self) -> raft::Result<()> {
        let begun = self.node.campaign();
        self.set_timeout();
        begun
    }

    /// Takes a peer's message. Errors concern only this message (unknown peer, local message): drop it.
    pub fn step(&mut self, message: Message) -> raft::Result<()> {
        if self.node.raft.state == StateRole::Candidate {
            self.live_run.count(&message);
        }
        if message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject {
            self.quorum_first.acknowledged(message.from, message.index);
        }
        let taken = self.node.step(message);
        self.set_timeout();
        taken
    }

    /// Proposes an entry, and returns the index and term that identify it. The proposal is lost if an entry of another
    /// term is committed at that index.
    pub fn propose(&mut self, context: Bytes, data: Bytes) -> Result<(u64, u64), ProposeError> {
        if self.node.raft.state != StateRole::Leader {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        let entry = Entry { context, data, ..Entry::default() };
        message.set_entries(vec![entry].into());
        match self.node.step(message) {
            Ok(()) => Ok((self.node.raft.raft_log.last_index(), self.node.raft.term)),
            Err(_) => Err(ProposeError::Busy),
        }
    }

    /// Starts a linearizable read; its `context` comes back in [`Work::reads`]. May be
    /// dropped silently: retry with the same meaning but a new context.
    pub fn read_index(&mut self, context: Vec<u8>) {
        self.node.read_index(context);
    }

    /// Returns how many followers this leader needs for a quorum, if appends to the others may be delayed. Returns
    /// `None` while a follower is lagging, joining, or about to become leader.
    fn needed_followers(&self) -> Option<usize> {
        let raft = &self.node.raft;
        let followers = raft.prs().iter().filter(|(id, _)| **id != raft.id);
        let mut count = 0;
        let mut replicate = true;
        followers.for_each(|(_, progress)| {
            count += 1;
            replicate &= progress.state == ProgressState::Replicate;
        });
        let voters = raft.prs().conf().voters().ids().len();
        let needed = voters / 2;
        let all_vote = voters == count + 1;
        let can = self.is_leader() && replicate && all_vote && needed < count && raft.lead_transferee.is_none();
        can.then_some(needed)
    }

    /// Returns the host's next work, if any. `is_quick` states that this node's own disk is fast enough to count on for
    /// a quorum. [`Core::written`] must be called for the work before any other call to the core.
    pub fn ready(&mut self, is_quick: bool) -> Option<Work> {
        assert!(self.outstanding.is_none(), "the previous Raft batch has not been persisted");
        if !self.node.has_ready() {
            return None;
        }
        let mut ready = self.node.ready();
        let reads = ready.take_read_states().into_iter().map(|read| (read.request_ctx, read.index)).collect();
        let entries = ready.take_entries();
        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().clone());
        let number = ready.number();
        let mut messages = ready.take_messages();
        // An answer to a heartbeat promises nothing that the disk must hold: a slow disk does not delay it.
        let mut promises: Vec<Message> = ready.take_persisted_messages();
        messages.iter_mut().chain(&mut promises).for_each(|message| self.live_run.mark(message));
        let (at_once, promises): (Vec<Message>, Vec<Message>) =
            promises.into_iter().partition(|message| message.get_msg_type() == MessageType::MsgHeartbeatResponse);
        messages.extend(at_once);
        if !promises.is_empty() {
            self.promises.push_back((number, promises));
        }
        let messages = coalesce(messages, self.max_message_bytes);
        let needed = self.needed_followers().filter(|_| is_quick);
        let messages = self.quorum_first.pass(messages, needed, self.max_message_bytes);
        let appends = messages.iter().filter(|message| message.get_msg_type() == MessageType::MsgAppend);
        self.told_commit = appends.map(|message| message.commit).max().unwrap_or(0).max(self.told_commit);
        let work = Work {
            number,
            messages,
            snapshot: snapshot.clone(),
            hard_state: ready.hs().cloned(),
            entries: entries.clone(),
            must_sync: ready.must_sync(),
            committed: ready.take_committed_entries(),
            reads,
        };
        self.outstanding = Some(Outstanding { hard_state: work.hard_state.clone(), entries, snapshot, ready });
        Some(work)
    }

    /// Records that the last batch of work has been written and is readable. It may not be durable yet.
    pub fn written(&mut self) {
        let Outstanding { ready, entries, hard_state, snapshot } =
            self.outstanding.take().expect("written follows ready");
        let index = self.node.mut_store();
        if let Some(hard_state) = hard_state {
            index.set_hard_state(hard_state);
        }
        if let Some(snapshot) = snapshot {
            index.restore(snapshot);
            // What was promised of the log that the snapshot has replaced is void, and Raft repeats its questions.
            self.promises.retain(|(number, _)| *number == ready.number());
        }
        index.append(entries);
        self.node.advance_append_async(ready);
    }

    /// Records that all work up to `number` is durable, and returns the messages that may now be sent. Entries that may
    /// now be applied come with the next work.
    pub fn persisted(&mut self, number: u64) -> Vec<Message> {
        self.node.on_persist_ready(number);
        let mut messages = Vec::new();
        while let Some((_, promised)) = self.promises.pop_front_if(|(promised, _)| *promised <= number) {
            messages.extend(promised);
        }
        coalesce(messages, self.max_message_bytes)
    }

    /// Returns whether [`Core::tell_followers`] must be called soon. This is the case if appends are being delayed, or
    /// if the followers have an outdated commit index and the next append may not come soon.
    pub fn owes_followers(&self) -> bool {
        self.quorum_first.holds() || self.owes_commit()
    }

    fn owes_commit(&self) -> bool {
        self.is_leader() && self.told_commit < self.committed_index() && self.node.raft.prs().iter().count() > 1
    }

    /// Releases the delayed appends. Unless another append `is_coming`, also sends the commit index to all followers.
    pub fn tell_followers(&mut self, is_coming: bool) {
        self.release();
        if !is_coming && self.owes_commit() {
            self.told_commit = self.committed_index();
            self.node.ping();
        }
    }

    fn release(&mut self) {
        if self.is_leader() {
            self.released.extend(self.quorum_first.release(self.committed_index()));
        }
    }

    /// Takes the released appends. They must be sent immediately, before the messages of the next work.
    pub fn take_released(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.released)
    }

    /// Records that the entries up to `index` have been applied to the state machine.
    pub fn applied(&mut self, index: u64) {
        self.node.advance_apply_to(index);
        self.node.mut_store().set_applied(index);
    }

    /// Applies a committed membership entry. Must be called for each of them.
    pub fn apply_membership(&mut self, entry: &Entry) -> Result<(), MembershipError> {
        let index = entry.index;
        let malformed = |cause| MembershipError::Malformed { index, cause };
        let changed = match entry.get_entry_type() {
            EntryType::EntryNormal => return Ok(()),
            EntryType::EntryConfChange => {
                self.node.apply_conf_change(&ConfChange::parse_from_bytes(&entry.data).map_err(malformed)?)
            }
            EntryType::EntryConfChangeV2 => {
                self.node.apply_conf_change(&ConfChangeV2::parse_from_bytes(&entry.data).map_err(malformed)?)
            }
        };
        let conf_state = changed.map_err(|cause| MembershipError::Rejected { index, cause })?;
        self.node.mut_store().set_conf_state(conf_state);
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none() {
            // It would go on leading, and panic at the next commit.
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
        Ok(())
    }

    /// Proposes one membership change. Returns false if the change must wait.
    pub fn propose_step(&mut self, step: Step) -> bool {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.has_pending_conf() || raft.lead_transferee.is_some() {
            return false;
        }
        let (change_type, node_id) = match step {
            Step::Learner(id) => (ConfChangeType::AddLearnerNode, id),
            Step::Voter(id) => (ConfChangeType::AddNode, id),
            Step::Remove(id) => (ConfChangeType::RemoveNode, id),
        };
        let change = ConfChange { change_type, node_id, ..ConfChange::default() };
        self.node.propose_conf_change(Vec::new(), change).is_ok()
    }

    /// Hands leadership to `peer`, which holds the whole log or soon will.
    pub fn transfer_leader(&mut self, peer: u64) {
        self.node.transfer_leader(peer);
    }

    /// The peers as the leader sees them, in order of their ids.
    pub fn peers(&self) -> Vec<PeerProgress> {
        let raft = &self.node.raft;
        let voters = raft.prs().conf().voters();
        let progress = raft.prs().iter().filter(|(id, _)| **id != raft.id).map(|(&raft_id, progress)| PeerProgress {
            raft_id,
            votes: voters.contains(raft_id),
            matched_index: progress.matched,
            is_active: progress.recent_active,
            replicates: progress.state == ProgressState::Replicate,
            awaits_snapshot: progress.state == ProgressState::Snapshot,
        });
        let mut peers: Vec<PeerProgress> = progress.collect();
        peers.sort_by_key(|peer| peer.raft_id);
        peers
    }

    /// Records that the log was trimmed and now begins after `snapshot`.
    pub fn compact(&mut self, snapshot: Snapshot) {
        self.node.mut_store().compact(snapshot);
    }

    /// Entries that lagging followers need from the segment files.
    pub fn take_fetches(&mut self) -> Vec<FetchRequest> {
        self.node.store().take_fetches()
    }

    /// Supplies the entries that were read from the segment files for `request`.
    pub fn fetched(&mut self, request: FetchRequest, entries: Vec<Entry>) {
        self.node.mut_store().set_fetched(entries);
        self.node.on_entries_fetched(request.context);
        self.node.mut_store().set_fetched(Vec::new());
    }

    /// Reports that a message to `peer` could not be delivered. If the peer is the leader, its process has probably
    /// exited, so an election starts soon. Pre-vote keeps that election from succeeding while a majority still hears
    /// from the leader.
    pub fn report_unreachable(&mut self, peer: u64) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Follower && raft.leader_id == peer && raft.promotable() {
            raft.leader_id = raft::INVALID_ID;
            self.set_timeout();
            // The usual timeout is drawn from as many ticks again as it has at least: a part of these remains.
            let spread = (self.timeout_ticks - self.election_ticks) * HURRIED_TICKS / self.election_ticks;
            self.node.raft.election_elapsed = self.timeout_ticks.saturating_sub(1 + spread);
        }
        self.node.report_unreachable(peer);
    }

    /// Reports whether a snapshot sent to `peer` was delivered or lost.
    pub fn report_snapshot(&mut self, peer: u64, delivered: bool) {
        let status = if delivered { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.node.report_snapshot(peer, status);
    }

    /// True while this node leads.
    pub fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<u64> {
        Some(self.node.raft.leader_id).filter(|&id| id != 0)
    }

    /// Current term.
    pub fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// Last index of the log, written or not.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// Highest index known to be committed.
    pub fn committed_index(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// True once this leader has committed an entry of its own term: only then does it know what is committed.
    pub fn has_committed_in_term(&self) -> bool {
        self.is_leader() && self.node.raft.commit_to_current_term()
    }

    /// Terms, membership and hard state as of what is durable.
    pub fn index(&self) -> &LogIndex {
        self.node.store()
    }
}
