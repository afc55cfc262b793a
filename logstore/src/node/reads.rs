//! Linearizable reads (ReadIndex): each waits until a quorum confirms the leader and the commit index is applied.
//!
//! Reads that arrive together share one confirmation. The heartbeats of a [`Group`] need none while the last one is recent.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_logstore_api::client::{
    BranchStatus, LogError, MetadataChanges, MetadataSnapshot, MetadataValue, NAMES_KEY, StreamLengths,
};
use alluvium_logstore_api::liveness::group::Group;
use alluvium_storage::{BranchId, LogPosition, Lsn};
use tokio::sync::oneshot;

use super::{ClusterView, Node};
use crate::archive::LogState;

/// The number of ticks after a ReadIndex request for which its confirmation also serves the heartbeats of groups. A leader that is
/// cut off then stops answering them, so their senders look for the new leader long before they count as gone.
const HEARTBEATS_CONFIRMED_FOR_TICKS: u64 = 5;

/// A read, linearizable unless it says otherwise, and where its answer goes.
pub enum Read {
    /// State of a branch. It is not linearizable for the number of a [`Group`].
    Status(BranchId, oneshot::Sender<Result<BranchStatus, LogError>>),
    /// The lengths of all streams.
    Lengths(oneshot::Sender<Result<StreamLengths, LogError>>),
    /// A metadata key.
    Get(String, oneshot::Sender<Result<Option<MetadataValue>, LogError>>),
    /// Metadata keys with a prefix.
    List(String, oneshot::Sender<Result<Vec<(String, MetadataValue)>, LogError>>),
    /// The changes of the metadata keys with a prefix since a position.
    Changes(String, Option<LogPosition>, oneshot::Sender<Result<MetadataChanges, LogError>>),
    /// A branch's readers, and how far each has got. Not linearizable: answered at once, by any node.
    Consumers(BranchId, oneshot::Sender<Result<BTreeMap<String, Lsn>, LogError>>),
    /// The node's view of its cluster. This read is not linearizable: any node answers it immediately.
    View(oneshot::Sender<Result<ClusterView, LogError>>),
    /// Metadata keys with a prefix as this node has applied them. Not linearizable: answered at once, by any node.
    Snapshot(String, oneshot::Sender<Result<MetadataSnapshot, LogError>>),
    /// The applied state without the keys that have these prefixes. Not linearizable: answered at once, by any node.
    State(&'static [&'static str], oneshot::Sender<Result<LogState, LogError>>),
}

impl Read {
    /// Returns whether the caller has stopped waiting.
    fn is_abandoned(&self) -> bool {
        match self {
            Read::Status(_, reply) => reply.is_closed(),
            Read::Lengths(reply) => reply.is_closed(),
            Read::Get(_, reply) => reply.is_closed(),
            Read::List(_, reply) => reply.is_closed(),
            Read::Changes(_, _, reply) => reply.is_closed(),
            Read::Consumers(_, reply) => reply.is_closed(),
            Read::View(reply) => reply.is_closed(),
            Read::Snapshot(_, reply) => reply.is_closed(),
            Read::State(_, reply) => reply.is_closed(),
        }
    }

    fn fail(self, error: LogError) {
        // A reader that has gone away needs no answer; so below.
        match self {
            Read::Status(_, reply) => drop(reply.send(Err(error))),
            Read::Lengths(reply) => drop(reply.send(Err(error))),
            Read::Get(_, reply) => drop(reply.send(Err(error))),
            Read::List(_, reply) => drop(reply.send(Err(error))),
            Read::Changes(_, _, reply) => drop(reply.send(Err(error))),
            Read::Consumers(_, reply) => drop(reply.send(Err(error))),
            Read::View(reply) => drop(reply.send(Err(error))),
            Read::Snapshot(_, reply) => drop(reply.send(Err(error))),
            Read::State(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

/// A read that waits.
struct Waiting {
    read: Read,
    /// The tick of the last ReadIndex request. `None` if no request has been made yet, because Raft would drop it.
    asked: Option<u64>,
}

/// The pending reads. Their number is bounded, because each caller waits for one read at a time.
#[derive(Default)]
pub(super) struct Reads {
    waiting: BTreeMap<u64, Waiting>,
    /// The ids of the reads that have no ReadIndex request yet.
    unasked: Vec<u64>,
    /// The confirmations, each as the index that must be applied first and an id. The reads up to that id are confirmed.
    confirmed: Vec<(u64, u64)>,
    /// The tick of the newest ReadIndex request that a quorum has confirmed.
    confirmed_tick: Option<u64>,
    next: u64,
    ticks: u64,
}

impl Reads {
    pub(super) fn fail(&mut self, error: &LogError) {
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            waiting.read.fail(error.clone());
        }
        self.unasked.clear();
        self.confirmed.clear();
        self.confirmed_tick = None;
    }
}

/// Builds the context that Raft returns with a confirmed ReadIndex request. `id` is that of the newest read for which the request is
/// made. The response is valid for all reads up to that one, because they had arrived before the request.
fn context(id: u64, tick: u64) -> Vec<u8> {
    [id.to_le_bytes(), tick.to_le_bytes()].concat()
}

/// Returns the id and the tick from which a [`context`] was built.
fn parts_of(context: &[u8]) -> Option<(u64, u64)> {
    let (id, tick) = context.split_first_chunk()?;
    Some((u64::from_le_bytes(*id), u64::from_le_bytes(*tick.first_chunk()?)))
}

impl Node {
    /// Answers a read as of now, once a majority has confirmed that this node still leads.
    pub fn read(&mut self, read: Read) {
        let read = match read {
            Read::View(reply) => return drop(reply.send(Ok(self.view()))),
            Read::Consumers(branch, reply) => {
                let consumers = self.machine.branch(branch).map(|state| state.consumers.clone());
                return drop(reply.send(Ok(consumers.unwrap_or_default())));
            }
            Read::Snapshot(prefix, reply) => {
                let values = self.list(&prefix);
                let snapshot = MetadataSnapshot { index: self.machine.applied_index(), values };
                return drop(reply.send(Ok(snapshot)));
            }
            Read::State(excluded, reply) => {
                let term = self.core.index().terms().term(self.machine.applied_index()).unwrap_or(0);
                return drop(reply.send(Ok(LogState::of(&self.machine, term, excluded))));
            }
            read => read,
        };
        if !self.core.is_leader() {
            return read.fail(self.not_leader());
        }
        let is_confirmed =
            self.reads.confirmed_tick.is_some_and(|tick| self.reads.ticks < tick + HEARTBEATS_CONFIRMED_FOR_TICKS);
        let read = match read {
            Read::Status(branch, reply) if is_confirmed && Group::has_number(branch) => {
                return drop(reply.send(Ok(self.status(branch))));
            }
            read => read,
        };
        let id = self.reads.next;
        self.reads.next += 1;
        self.reads.waiting.insert(id, Waiting { read, asked: None });
        self.reads.unasked.push(id);
    }

    /// Makes one ReadIndex request for the reads that have none in flight. Raft silently drops such requests until the
    /// leader has committed an entry in its term.
    pub(super) fn ask_for_reads(&mut self) {
        if self.reads.unasked.is_empty() || !self.core.has_committed_in_term() {
            return;
        }
        let tick = self.reads.ticks;
        let mut newest = None;
        for id in std::mem::take(&mut self.reads.unasked) {
            if let Some(waiting) = self.reads.waiting.get_mut(&id) {
                waiting.asked = Some(tick);
                newest = newest.max(Some(id));
            }
        }
        if let Some(id) = newest {
            self.core.read_index(context(id, tick));
        }
    }

    /// Counts a tick on the leader, and schedules a retry of the ReadIndex requests that are older than an election
    /// timeout. Raft repeats its newest request with each heartbeat, and a quorum for that request also confirms
    /// earlier ones. So retries only cover rare losses, such as a removal that leaves one node. A retry must not
    /// discard a response that takes longer than a tick.
    pub(super) fn ask_again(&mut self) {
        self.reads.ticks += 1;
        let reads = &mut self.reads;
        let long_ago = reads.ticks.saturating_sub(self.config.core.election_ticks as u64);
        reads.waiting.retain(|_, waiting| !waiting.read.is_abandoned());
        for (&id, waiting) in &mut reads.waiting {
            let is_confirmed = || reads.confirmed.iter().any(|(_, confirmed)| *confirmed >= id);
            if waiting.asked.is_some_and(|asked| asked <= long_ago) && !is_confirmed() {
                waiting.asked = None;
                reads.unasked.push(id);
            }
        }
    }

    /// Handles the linearizable reads for which a quorum has confirmed that this node was the leader.
    pub(super) fn reads_confirmed(&mut self, confirmed: Vec<(Vec<u8>, u64)>) {
        for (context, index) in confirmed {
            if let Some((id, tick)) = parts_of(&context) {
                self.reads.confirmed.push((index, id));
                self.reads.confirmed_tick = self.reads.confirmed_tick.max(Some(tick));
            }
        }
    }

    pub(super) fn answer_reads(&mut self) {
        let applied = self.machine.applied_index();
        let ready = self.reads.confirmed.extract_if(.., |(index, _)| *index <= applied);
        let Some(newest) = ready.map(|(_, id)| id).max() else { return };
        let later = self.reads.waiting.split_off(&(newest + 1));
        for waiting in std::mem::replace(&mut self.reads.waiting, later).into_values() {
            match waiting.read {
                Read::Status(branch, reply) => drop(reply.send(Ok(self.status(branch)))),
                Read::Lengths(reply) => {
                    let lengths = self.machine.branches().map(|(branch, state)| (branch, state.end_lsn.0));
                    drop(reply.send(Ok(lengths.collect())));
                }
                Read::Get(key, reply) => drop(reply.send(Ok(self.machine.metadata(&key).cloned()))),
                Read::List(prefix, reply) => {
                    let found = self.list(&prefix);
                    drop(reply.send(Ok(found)));
                }
                Read::Changes(prefix, since, reply) => drop(reply.send(Ok(self.changes(&prefix, since)))),
                Read::View(_) | Read::Snapshot(..) | Read::Consumers(..) | Read::State(..) => {
                    unreachable!("reads that are not linearizable never wait")
                }
            }
        }
    }

    fn list(&self, prefix: &str) -> Vec<(String, MetadataValue)> {
        let found = self.machine.metadata_with_prefix(prefix);
        found.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn changes(&self, prefix: &str, since: Option<LogPosition>) -> MetadataChanges {
        let history = self.machine.history();
        let cursor = history.newest();
        let journal = self.committed_tail.journal();
        // A restored log, or an older copy of this one, has given the same indexes to other commands.
        let since = since.filter(|since| history.contains(*since));
        // Entries without a command change nothing, but may lie between the last command and the beginning of the journal.
        let since_index =
            since.map(|since| if Some(since) == cursor { self.machine.applied_index() } else { since.index });
        let Some(keys) = since_index.and_then(|index| journal.keys_after(index)) else {
            return MetadataChanges { cursor, values: self.list(prefix), ..MetadataChanges::default() };
        };
        let keys: BTreeSet<&str> = keys.filter(|key| key.starts_with(prefix)).collect();
        let mut changes = MetadataChanges { cursor, is_incremental: true, ..MetadataChanges::default() };
        for key in keys {
            match self.machine.metadata(key) {
                Some(value) => changes.values.push((key.to_owned(), value.clone())),
                None => changes.removed.push(key.to_owned()),
            }
        }
        changes
    }

    fn status(&self, branch: BranchId) -> BranchStatus {
        let first_lsn = self.committed_tail.first_lsn(branch);
        let silent_nodes = self.silent_nodes();
        let full_nodes = self.full_nodes();
        let names_version = Some(self.machine.metadata(NAMES_KEY).map_or(0, |value| value.version));
        match self.machine.branch(branch) {
            Some(state) => BranchStatus {
                epoch: state.epoch,
                first_lsn,
                durable_lsn: state.end_lsn,
                consumers: state.consumers.iter().map(|(name, position)| (name.clone(), *position)).collect(),
                silent_nodes,
                full_nodes,
                names_version,
                ..BranchStatus::default()
            },
            None => BranchStatus { first_lsn, silent_nodes, full_nodes, names_version, ..BranchStatus::default() },
        }
    }

    fn silent_nodes(&self) -> Vec<String> {
        let mut silent = self.core.peers();
        silent.retain(|peer| !peer.is_active);
        let members = self.machine.members().nodes().values();
        let silent = members.filter(|member| silent.iter().any(|peer| peer.raft_id == member.raft_id));
        silent.map(|member| member.address.clone()).collect()
    }
}
