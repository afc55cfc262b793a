//! One log node without threads: the Raft core, the state machine and the segment files, put together.
//!
//! Every call runs to its end on the caller's thread, so that a test can drive several nodes on simulated disks step by
//! step. [`crate::LogStore`] gives it a thread and a clock.
//!
//! While the disk is slow, another thread syncs what is written ([`Node::set_syncer`]), so that heartbeats, messages and
//! proposals do not wait for it; on a quick disk, by the caller's thread, which saves two changes of threads.

pub(crate) mod committed_tail;
pub(crate) mod journal;
mod membership;
pub(crate) mod metrics;
mod reads;
pub(crate) mod shared;
mod space;
mod standing;
pub mod step_driver;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_logstore_api::limits::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use alluvium_logstore_api::runs::run_id;
use alluvium_storage::{BranchId, Lsn};
use futures::stream::BoxStream;
pub use membership::ClusterView;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
pub use reads::Read;
use reads::Reads;
use space::Space;
use standing::StandingBasis;
pub use sync::SyncRequest;
use sync::Syncs;
use tokio::sync::oneshot;

use self::committed_tail::CommittedTail;
use self::metrics::NodeMetrics;
use crate::client::subscription::subscribe;
use crate::cluster::identity::node_id;
use crate::cluster::members::MAX_ADDRESS_BYTES;
use crate::cluster::transport::Transport;
use crate::core::{Core, CoreConfig, FetchRequest, LogIndex, ProposeError, Work};
use crate::disk::Disk;
use crate::history::term_id;
use crate::segment::{Checkpoint, SegmentConfig, SegmentLog, SegmentSet, Spare, StoreError, read_entries};
use crate::state_machine::command::{Command, MAX_CONSUMER_BYTES, split_term_id, with_term_id};
use crate::state_machine::{Outcome, StateMachine};

/// The configuration of a log node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Raft's bounds and timing.
    pub core: CoreConfig,
    /// The initial members of a new cluster. Ignored once the log exists.
    pub voters: Vec<u64>,
    /// Size of a segment file.
    pub segment_bytes: u64,
    /// A checkpoint is written this often.
    pub checkpoint_every_bytes: u64,
    /// Longest append.
    pub max_append_bytes: usize,
    /// Recent chunks kept for subscribers, in all.
    pub recent_bytes: usize,
    /// Whether trimming of the log is disabled.
    pub retain_all: bool,
    /// The minimum amount of log that trimming keeps.
    pub retention_bytes: u64,
    /// Appends are refused while the segments are larger than this.
    pub budget_bytes: u64,
    /// The duration from which a write counts as slow. A leader transfers leadership after several consecutive slow
    /// writes.
    pub slow_write_ms: u64,
}

/// Where a proposal's outcome goes.
pub type Reply = oneshot::Sender<Result<Outcome, LogError>>;

/// One log node, which combines the Raft core, the state machine and the segment files. It has no thread of its own.
pub struct Node {
    config: NodeConfig,
    core: Core,
    machine: StateMachine,
    log: SegmentLog,
    committed_tail: Arc<CommittedTail>,
    /// The pending proposals by Raft index, each with the term in which it was proposed.
    proposals: BTreeMap<u64, (u64, Reply)>,
    reads: Reads,
    /// The size of the proposals that have not been written yet.
    unwritten_bytes: u64,
    /// A disk failure while reserving space, or a detected loss of data. The next [`Node::run`] stops the node.
    failed: Option<StoreError>,
    /// The log begins after this index.
    start_index: u64,
    /// Whether trimming must be tried again once the head of the new segment is durable.
    trims_later: bool,
    was_leader: bool,
    /// The leader that was last published, with its term.
    published_leader: Option<(u64, Option<u64>)>,
    /// The state for which the term and the voters were last published.
    published_standing: Option<StandingBasis>,
    /// For how many ticks each peer has been waiting for a snapshot.
    snapshot_ticks: BTreeMap<u64, usize>,
    /// The queue of the thread that reads old entries for followers. Without it, the node's thread reads them.
    reader: Option<SyncSender<FetchRequest>>,
    /// The first index of each fetch request that the reader thread has not answered yet.
    fetching: BTreeSet<u64>,
    /// Syncs, and what waits for them.
    syncs: Syncs,
    space: Space,
    /// The number of consecutive slow writes.
    slow_writes: u32,
    /// Ticks until leadership may be handed over again.
    keeps_lead_ticks: u32,
    /// The number of ticks since this node became the leader.
    led_ticks: u32,
    /// The last change of the membership that was applied.
    membership_index: u64,
    /// Whether this node is the leader and has proposed nothing since it applied the last membership change.
    owes_entry: bool,
    /// The last term in which this node has proposed a command. The first one carries the id of the term.
    named_term: u64,
    metrics: NodeMetrics,
}

fn unavailable(reason: impl Into<String>) -> LogError {
    LogError::Unavailable { reason: reason.into() }
}

impl Node {
    /// Opens the log in `disk`. A cluster of one leads at once.
    pub fn open(
        mut config: NodeConfig,
        disk: Arc<dyn Disk>,
        spare: Arc<Spare>,
        transport: &mut dyn Transport,
    ) -> Result<Node, StoreError> {
        let segment_config = SegmentConfig {
            segment_bytes: config.segment_bytes,
            checkpoint_every_bytes: config.checkpoint_every_bytes,
            raft_id: config.core.node_id,
        };
        let recovered = SegmentLog::open(disk.clone(), segment_config, spare, &config.voters)?;
        config.core.node_id = recovered.raft_id;
        if recovered.torn_bytes > 0 {
            tracing::warn!(
                bytes = recovered.torn_bytes,
                "truncated an unacknowledged torn write at the end of the WAL"
            );
        }
        let damaged = |reason: String| StoreError::Io {
            location: disk.location(),
            doing: "starting Raft",
            source: std::io::Error::other(reason),
        };
        let machine =
            StateMachine::decode(recovered.checkpoint.machine.clone()).map_err(|error| damaged(error.to_string()))?;
        let index = LogIndex::new(
            recovered.hard_state,
            recovered.checkpoint.conf_state.clone(),
            recovered.terms,
            recovered.checkpoint.index,
            recovered.tail,
            recovered.start.to_snapshot(),
            config.recent_bytes,
        );
        let core =
            Core::new(&config.core, index, machine.applied_index()).map_err(|error| damaged(error.to_string()))?;
        let committed_tail = CommittedTail::new(config.recent_bytes);
        let mut node = Node {
            core,
            machine,
            log: recovered.log,
            committed_tail,
            proposals: BTreeMap::new(),
            reads: Reads::default(),
            unwritten_bytes: 0,
            failed: None,
            start_index: recovered.start.index,
            trims_later: false,
            was_leader: false,
            published_leader: None,
            published_standing: None,
            snapshot_ticks: BTreeMap::new(),
            reader: None,
            fetching: BTreeSet::new(),
            syncs: Syncs::default(),
            space: Space::default(),
            slow_writes: 0,
            keeps_lead_ticks: 0,
            led_ticks: 0,
            membership_index: 0,
            owes_entry: false,
            named_term: 0,
            metrics: NodeMetrics::new(node_id(config.core.node_id)),
            config,
        };
        node.publish_state(&recovered.start)?;
        transport.set_members(node.machine.members());
        if node.core.index().conf_state().get_voters() == [node.config.core.node_id] {
            node.core.campaign().map_err(|error| damaged(error.to_string()))?;
        }
        node.run(transport)?;
        Ok(node)
    }

    pub fn raft_id(&self) -> u64 {
        self.config.core.node_id
    }

    /// From now on `reader` reads old entries for followers, and answers with [`Node::fetched`].
    pub fn set_reader(&mut self, reader: SyncSender<FetchRequest>) {
        self.reader = Some(reader);
    }

    pub(crate) fn committed_tail(&self) -> &Arc<CommittedTail> {
        &self.committed_tail
    }

    /// Follows a branch as [`alluvium_logstore_api::client::LogClient::subscribe`] does, without the archive. The stream does not notice a node that is
    /// dropped without being closed.
    pub fn subscribe(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        subscribe(&self.committed_tail, self.log.set(), None, branch, from_lsn)
    }

    /// First LSN of a branch that can still be read here.
    pub fn first_lsn(&self, branch: BranchId) -> Lsn {
        self.committed_tail.first_lsn(branch)
    }

    /// The files, for readers.
    pub fn segments(&self) -> &Arc<SegmentSet> {
        self.log.set()
    }

    /// True while this node leads.
    pub fn is_leader(&self) -> bool {
        self.core.is_leader()
    }

    /// Raft's term.
    pub fn term(&self) -> u64 {
        self.core.term()
    }

    /// The state machine, as applied.
    pub fn machine(&self) -> &StateMachine {
        &self.machine
    }

    /// Bytes of proposals that one batch may hold.
    pub fn batch_limit_bytes(&self) -> u64 {
        (self.log.segment_capacity_bytes() / 2).min(self.config.core.max_uncommitted_bytes / 2)
    }

    /// Advances the node's clock by one tick.
    pub fn tick(&mut self) -> Result<(), StoreError> {
        self.core.tick();
        self.keeps_lead_ticks = self.keeps_lead_ticks.saturating_sub(1);
        self.led_ticks = if self.core.is_leader() { self.led_ticks.saturating_add(1) } else { 0 };
        if self.core.is_leader() {
            self.ask_again();
            self.expire_snapshots();
            self.reconcile_members();
        }
        self.watch_space();
        self.write_end_mark()
    }

    /// Takes a peer's message.
    pub fn step(&mut self, message: Message) {
        if message.to != self.raft_id() {
            // Meant for an earlier incarnation, whose promises this one does not know.
            tracing::debug!(to = message.to, "dropped a Raft message addressed to another log node");
            return;
        }
        if message.get_msg_type() == MessageType::MsgHeartbeat && message.commit > self.core.last_index() {
            // A leader tells each follower only what that has acknowledged.
            let lost = self.log.condemn(message.commit);
            self.failed.get_or_insert(lost);
            return;
        }
        self.space.note(&message);
        if !self.admit_message(&message) {
            return;
        }
        if let Err(error) = self.core.step(message) {
            tracing::debug!(%error, "ignored a Raft message from another log node");
        }
    }

    /// Reports that a peer could not be reached.
    pub fn report_unreachable(&mut self, peer: u64) {
        self.core.report_unreachable(peer);
        self.core.report_snapshot(peer, false);
    }

    /// Proposes a command; its outcome goes to `reply`, once it is applied.
    pub fn propose(&mut self, command: &Command, reply: Reply) {
        if let Err(error) = self.try_propose(command, reply) {
            let (error, reply) = *error;
            let _ = reply.send(Err(error));
        }
    }

    fn try_propose(&mut self, command: &Command, reply: Reply) -> Result<(), Box<(LogError, Reply)>> {
        if let Err(error) = self.check(command) {
            return Err(Box::new((error, reply)));
        }
        // Before looking for room: a follower's full disk is no reason to refuse a commit.
        if !self.core.is_leader() {
            return Err(Box::new((self.not_leader(), reply)));
        }
        if let Some(told) = self.refuses_removal(command).or_else(|| self.leaves_first(command)) {
            return Err(Box::new((told, reply)));
        }
        let (mut context, data) = command.encode();
        if self.named_term != self.core.term() {
            context = with_term_id(
                term_id(self.config.core.election_seed, self.core.term(), self.core.live_run.id),
                &context,
            );
        }
        let bytes = self.log.entry_bytes(context.len(), data.len());
        if let Err(error) = self.admit_command(command, bytes) {
            return Err(Box::new((error, reply)));
        }
        match self.core.propose(context, data) {
            Ok((index, term)) => {
                self.unwritten_bytes += bytes;
                self.owes_entry = false;
                self.named_term = term;
                self.proposals.insert(index, (term, reply));
                Ok(())
            }
            Err(ProposeError::NotLeader { .. }) => Err(Box::new((self.not_leader(), reply))),
            Err(error @ ProposeError::Busy) => Err(Box::new((unavailable(error.to_string()), reply))),
        }
    }

    fn not_leader(&self) -> LogError {
        LogError::NotLeader { leader: self.committed_tail.leader().1 }
    }

    /// Rejects a command that cannot succeed, before it is written to disk.
    fn check(&self, command: &Command) -> Result<(), LogError> {
        let invalid = |reason: &str| Err(LogError::Invalid { reason: reason.to_owned() });
        match command {
            Command::Append { branch, epoch, bytes, .. } => {
                let limit_bytes = self.config.max_append_bytes;
                if bytes.len() > limit_bytes {
                    return Err(LogError::TooLarge { branch: *branch, bytes: bytes.len(), limit_bytes });
                }
                if bytes.is_empty() {
                    return invalid("a WAL write must not be empty");
                }
                // Epochs only grow, so what is fenced by an applied one stays fenced.
                if let Some(state) = self.machine.branch(*branch)
                    && state.epoch > *epoch
                {
                    let current = state.epoch;
                    let end_lsn = state.end_lsn;
                    return Err(LogError::Fenced { branch: *branch, epoch: *epoch, current, end_lsn });
                }
                Ok(())
            }
            Command::ReportConsumer { consumer, .. } if consumer.len() > MAX_CONSUMER_BYTES => {
                invalid("the WAL consumer's name is too long")
            }
            Command::CompareAndSwap { key, .. } if key.is_empty() || key.len() > MAX_KEY_BYTES => {
                invalid("metadata keys must have 1 to 1024 bytes")
            }
            Command::CompareAndSwap { value: Some(value), .. } if value.len() > MAX_VALUE_BYTES => {
                invalid("metadata values must not exceed 256 KiB")
            }
            Command::SetMember { member, .. } if member.address.len() > MAX_ADDRESS_BYTES => {
                invalid("the address of a log node is too long")
            }
            _ => Ok(()),
        }
    }

    /// Does all work there is: write, sync or have it synced, send, apply, answer. An error ends the node.
    pub fn run(&mut self, transport: &mut dyn Transport) -> Result<(), StoreError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        self.core.take_released().into_iter().for_each(|message| transport.send(message));
        loop {
            self.fetch_for_followers()?;
            self.settle_what_followers_hold(transport);
            self.ask_for_reads();
            let Some(mut work) = self.core.ready(self.syncs.are_quick()) else { break };
            let reads = std::mem::take(&mut work.reads);
            self.do_work(work, transport)?;
            self.reads_confirmed(reads);
            self.answer_reads();
        }
        self.begin_sync();
        if self.trims_later && !self.log.is_changing() {
            self.trim()?;
        }
        self.unwritten_bytes = 0;
        let leads = self.core.is_leader();
        if self.was_leader && !leads {
            self.fail_pending(&unavailable(
                "the log node's leadership was lost; the outcome of the request is not known",
            ));
        }
        self.was_leader = leads;
        self.publish_standing();
        let leader = Some((self.core.term(), self.core.leader()));
        if self.published_leader != leader {
            self.published_leader = leader;
            self.publish_role(&self.committed_tail.clone());
        }
        self.metrics.state(leads, self.core.term(), self.log.set().total_bytes());
        self.metrics.metadata(self.machine.metadata_bytes());
        Ok(())
    }

    fn do_work(&mut self, work: Work, transport: &mut dyn Transport) -> Result<(), StoreError> {
        let Work { number, messages, snapshot, hard_state, entries, must_sync, committed, reads: _ } = work;
        self.publish_standing();
        for mut message in messages {
            self.space.report(&mut message);
            transport.send(message);
        }
        let restored = snapshot.as_ref().map(|snapshot| snapshot.get_metadata().index);
        if let Some(snapshot) = snapshot {
            let hard_state = hard_state.clone().unwrap_or_else(|| self.core.index().hard_state().clone());
            self.install(&Checkpoint::from_snapshot(&snapshot), hard_state)?;
            transport.set_members(self.machine.members());
            self.published_leader = None;
        }
        let writes = must_sync && (hard_state.is_some() || !entries.is_empty());
        if writes {
            let core = &self.core;
            let machine = &self.machine;
            // With every entry, what is known to be committed when it comes: Raft counts on it where an entry follows a
            // change of the membership. A node that starts again and does not know that the change is committed would
            // campaign among the members from before it, of whom a majority may elect it beside another.
            let known = hard_state.as_ref().unwrap_or(core.index().hard_state());
            let known = (hard_state.is_some() || self.log.hard_state().commit < known.commit).then_some(known);
            self.log.append(known, &entries, &|| checkpoint(core, machine))?;
            self.metrics.written(entries.len());
        }
        self.core.written();
        if let Some(index) = restored {
            self.forget_unsynced();
            if writes {
                self.sync_now()?;
            }
            self.settle(number, transport);
            // What a snapshot holds counts as applied: Raft would look for its entries when it next campaigns.
            self.core.applied(index);
        } else if writes {
            let last_index = entries.last().map(|entry| entry.index);
            self.wrote(number, last_index, transport)?;
        } else {
            self.settle_after_writes(number, transport);
        }
        self.apply(committed, transport)
    }

    fn apply(&mut self, entries: Vec<Entry>, transport: &mut dyn Transport) -> Result<(), StoreError> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(()) };
        let mut may_trim = false;
        for entry in entries {
            let index = entry.index;
            let term = entry.term;
            let command = self.decode(&entry)?;
            if let Some((term_id, _)) = split_term_id(&entry.context) {
                self.machine.begin_term(term_id);
            }
            let outcome = self.machine.apply(index, command.as_ref());
            if let Some(position) = self.machine.history().newest() {
                self.committed_tail.history().push(position);
                // A term ends with its leader's process, so this command does not come from a copy of a disk.
                if command.is_some() && term == self.core.term() && self.core.leader().is_some() {
                    self.core.live_run.id = Some(run_id(position));
                }
            }
            let location = self.log.take_location(index);
            if command.as_ref().is_some_and(|command| !matches!(command, Command::CompareAndSwap { .. })) {
                self.committed_tail.journal().note_streams(index);
            }
            match (&outcome, command) {
                (Ok(Outcome::Appended { end_lsn }), Some(Command::Append { branch, epoch, start_lsn, bytes })) => {
                    if let Some(location) = location {
                        self.log.note_append(location, branch, epoch, start_lsn);
                    }
                    self.committed_tail.push(branch, LogChunk { start_lsn, epoch, bytes });
                    self.metrics.durable(branch, *end_lsn);
                }
                (Ok(_), Some(Command::ReportConsumer { .. })) => may_trim = true,
                (Ok(_), Some(Command::AcquireEpoch { branch })) => self.publish_epoch(branch),
                (Ok(_), Some(Command::DropBranch { branch })) => {
                    self.publish_epoch(branch);
                    self.committed_tail.remove(branch);
                    self.log.forget_branch(branch);
                    self.metrics.forget(|known| known == branch);
                    may_trim = true;
                }
                (Ok(Outcome::Swapped { .. }), Some(Command::CompareAndSwap { key, .. })) => {
                    self.committed_tail.key_changed(index, key);
                }
                (Ok(Outcome::MembersChanged), _) => {
                    self.published_standing = None;
                    self.published_leader = None;
                    transport.set_members(self.machine.members());
                }
                _ => {}
            }
            if let Some((proposed_term, reply)) = self.proposals.remove(&index) {
                let answer = if proposed_term == term {
                    outcome
                } else {
                    Err(unavailable("the request was lost: a new leader overwrote its log entry"))
                };
                let _ = reply.send(answer);
            }
        }
        self.core.applied(last);
        if may_trim {
            self.trim()?;
        }
        Ok(())
    }

    /// Decodes the command in an entry. An undecodable entry with a valid checksum was written by another version. The
    /// node must then stop, or its state would diverge from the other nodes.
    fn decode(&mut self, entry: &Entry) -> Result<Option<Command>, StoreError> {
        let failed = |reason: String| StoreError::Io {
            location: format!("log entry {}", entry.index),
            doing: "applying",
            source: std::io::Error::other(reason),
        };
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.core.apply_membership(entry).map_err(|error| failed(error.to_string()))?;
            (self.membership_index, self.owes_entry) = (entry.index, self.core.is_leader());
            return Ok(None);
        }
        Command::decode(entry.context.clone(), entry.data.clone()).map_err(|error| failed(error.to_string()))
    }

    /// Fetches the entries that a follower still needs and that are no longer in memory.
    fn fetch_for_followers(&mut self) -> Result<(), StoreError> {
        for request in self.core.take_fetches() {
            match &self.reader {
                None => {
                    let entries = read_entries(self.log.set(), request.low, request.high, request.max_bytes)?;
                    self.core.fetched(request, entries);
                }
                Some(reader) => {
                    // Raft asks again with every heartbeat: what is under way or finds no room may be dropped.
                    let low = request.low;
                    if !self.fetching.contains(&low) && reader.try_send(request).is_ok() {
                        self.fetching.insert(low);
                    }
                }
            }
        }
        Ok(())
    }

    /// Accepts old entries that were read from disk for a follower. If they were trimmed meanwhile, the follower gets a
    /// snapshot and no error is raised.
    pub fn fetched(
        &mut self,
        request: FetchRequest,
        entries: Result<Vec<Entry>, StoreError>,
    ) -> Result<(), StoreError> {
        self.fetching.remove(&request.low);
        match entries {
            Ok(entries) => self.core.fetched(request, entries),
            Err(_) if request.low <= self.start_index => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Replaces the log and the state machine with a snapshot from the leader.
    fn install(&mut self, snapshot: &Checkpoint, hard_state: raft::eraftpb::HardState) -> Result<(), StoreError> {
        self.machine = StateMachine::decode(snapshot.machine.clone()).map_err(|error| StoreError::Io {
            location: "snapshot from the leader".into(),
            doing: "decoding",
            source: std::io::Error::other(error),
        })?;
        self.log.restart_at(snapshot, hard_state)?;
        self.start_index = snapshot.index;
        self.publish_state(snapshot)
    }

    /// Publishes where the branches begin (at `start`) and end (as applied).
    fn publish_state(&mut self, start: &Checkpoint) -> Result<(), StoreError> {
        let begin = StateMachine::decode(start.machine.clone()).map_err(|error| StoreError::Io {
            location: "log".into(),
            doing: "decoding a checkpoint",
            source: std::io::Error::other(error),
        })?;
        self.committed_tail.history().clone_from(self.machine.history());
        self.publish_epochs();
        self.metrics.forget(|branch| self.machine.branch(branch).is_none());
        for (branch, state) in self.machine.branches() {
            self.committed_tail.reset(branch, state.end_lsn);
            self.metrics.durable(branch, state.end_lsn);
        }
        self.committed_tail.state_replaced(self.machine.applied_index());
        for (branch, state) in begin.branches() {
            self.committed_tail.set_first_lsn(branch, state.end_lsn);
        }
        Ok(())
    }

    /// Removes segments that no consumer needs any more.
    fn trim(&mut self) -> Result<(), StoreError> {
        if self.config.retain_all {
            return Ok(());
        }
        let segments = self.log.set().all();
        let mut kept_bytes: u64 = segments.iter().map(|segment| segment.length_bytes()).sum();
        let mut target = None;
        // A segment that does not count yet may be forgotten, and is no place for the log to begin.
        self.trims_later = self.log.is_changing();
        let counting = segments.len() - usize::from(self.trims_later);
        for segment in &segments[..counting] {
            let head = self.log.set().head(segment)?;
            let needed_by_none =
                self.machine.branches().all(|(branch, state)| head.branch(branch).1 <= self.machine.trim_floor(state));
            if !needed_by_none || kept_bytes < self.config.retention_bytes {
                break;
            }
            if head.applied_index > self.start_index {
                target = Some(segment.clone());
            }
            kept_bytes -= segment.length_bytes();
        }
        let Some(target) = target else { return Ok(()) };
        let (_, checkpoint) = self.log.set().checkpoint(&target)?;
        // Readers are told before the files go, so that a vanished file is never a surprise.
        let begin = self.log.set().head(&target)?;
        for (branch, _) in self.machine.branches() {
            self.committed_tail.set_first_lsn(branch, begin.branch(branch).1);
        }
        self.start_index = checkpoint.index;
        self.core.compact(checkpoint.to_snapshot());
        let keep_from = self.log.set().holding_entry(checkpoint.index + 1)?;
        self.log.trim_before(keep_from)?;
        self.log.set().update_terms(|terms| terms.compact_to(checkpoint.index));
        Ok(())
    }

    /// Returns whether delayed appends or a new commit index must be sent to followers soon.
    pub fn owes_followers(&self) -> bool {
        self.core.owes_followers()
    }

    /// Releases delayed appends and, unless another append `is_coming`, sends the commit index to the followers. Must
    /// be followed by [`Node::run`].
    pub fn tell_followers(&mut self, is_coming: bool) {
        self.core.tell_followers(is_coming);
    }

    /// Answers all waiting requests with `error`.
    pub fn fail_pending(&mut self, error: &LogError) {
        for (_, (_, reply)) in std::mem::take(&mut self.proposals) {
            let _ = reply.send(Err(error.clone()));
        }
        self.reads.fail(error);
    }

    /// Shuts the node down gracefully.
    pub fn close(&mut self) -> Result<(), StoreError> {
        let stopped = unavailable("the log node is shutting down");
        self.fail_pending(&stopped);
        self.committed_tail.stop(stopped);
        self.log.close()
    }
}

fn checkpoint(core: &Core, machine: &StateMachine) -> Checkpoint {
    let index = machine.applied_index();
    let terms = core.index().terms();
    Checkpoint {
        index,
        term: terms.term(index).expect("an applied entry is in the log"),
        terms: terms.clone(),
        conf_state: core.index().conf_state().clone(),
        machine: machine.encode().into(),
    }
}
