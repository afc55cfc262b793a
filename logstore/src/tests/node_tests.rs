//! Nodes without threads on simulated disks: crashes at every operation, bit rot, full disks, clusters of three.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_storage::testing::Random;
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use tokio::sync::oneshot;

use crate::cluster::members::{Member, Members};
use crate::cluster::transport::{NoPeers, Transport};
use crate::core::CoreConfig;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::node::shared::{Running, SharedNode};
use crate::node::{Node, NodeConfig};
use crate::segment::format::{RECORD_ALIGNMENT_BYTES, decode_header, looks_like_record, record_bytes};
use crate::segment::{BranchCursor, Spare, StoreError, file_name, parse_file_name};
use crate::state_machine::Outcome;
use crate::state_machine::command::Command;

pub(super) const BRANCH: BranchId = BranchId(1);
pub(super) const SEGMENT_BYTES: u64 = 16 << 10;

pub(super) fn config(node_id: u64, voters: &[u64]) -> NodeConfig {
    NodeConfig {
        core: CoreConfig {
            node_id,
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_message_bytes: 8 << 10,
            max_inflight_messages: 16,
            max_uncommitted_bytes: 64 << 10,
            max_committed_bytes_per_ready: 8 << 10,
            election_seed: node_id,
        },
        voters: voters.to_vec(),
        segment_bytes: SEGMENT_BYTES,
        checkpoint_every_bytes: 4 << 10,
        max_append_bytes: 2 << 10,
        recent_bytes: 4 << 10,
        retain_all: false,
        retention_bytes: 0,
        budget_bytes: u64::MAX,
        slow_write_ms: 100,
    }
}

pub(super) fn open(disk: &SimulatedDisk) -> Result<Node, StoreError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Node::open(config(1, &[1]), disk.clone(), Spare::new(disk, SEGMENT_BYTES, false), &mut NoPeers)
}

pub(super) type Answer = oneshot::Receiver<Result<Outcome, LogError>>;

pub(super) fn propose(node: &mut Node, command: &Command) -> Answer {
    let (reply, answer) = oneshot::channel();
    node.propose(command, reply);
    answer
}

/// Content as a function of position and a salt, so that a byte that was never appended there is noticed.
pub(super) fn content(start: Lsn, length: usize, salt: u64) -> Bytes {
    let mut choice = Random(start.0 ^ (salt << 40));
    (0..length).map(|_| choice.next_u64() as u8).collect::<Vec<u8>>().into()
}

/// Every accepted chunk of the branch, read from the files alone.
pub(super) fn read_all(node: &Node, branch: BranchId, from: Lsn) -> Vec<LogChunk> {
    let end = node.machine().branch(branch).map_or(Lsn::ZERO, |state| state.end_lsn);
    let mut chunks = Vec::new();
    if from < end {
        let mut cursor = BranchCursor::new(node.segments(), branch, from).expect("a readable log");
        while cursor.position() < end {
            chunks.push(cursor.next_chunk().expect("a readable log"));
        }
    }
    chunks
}

/// A client's sent and acknowledged appends.
#[derive(Default)]
pub(super) struct Client {
    epoch: Epoch,
    end: Lsn,
    /// Every group ever sent, by start and length; content is a function of them and the salt.
    sent: Vec<(Lsn, usize, u64)>,
    pub(super) acknowledged: Lsn,
}

impl Client {
    /// Takes an epoch, then sends a few groups at a time until the disk fails or `groups` are in.
    pub(super) fn run(&mut self, node: &mut Node, choice: &mut Random, groups: usize) -> Result<(), StoreError> {
        let answer = propose(node, &Command::AcquireEpoch { branch: BRANCH });
        node.run(&mut NoPeers)?;
        let grant = match answer.blocking_recv() {
            Ok(Ok(Outcome::Granted(grant))) => grant,
            // The disk failed while room was being made: nothing was proposed, and the node may not go on.
            Ok(Err(LogError::Unavailable { reason })) if reason.contains("simulated crash") => return node.tick(),
            other => panic!("an epoch is granted, not {other:?}"),
        };
        assert!(grant.epoch > self.epoch, "epochs grow");
        assert!(grant.end_lsn >= self.acknowledged, "acknowledged {} but ends at {}", self.acknowledged, grant.end_lsn);
        self.epoch = grant.epoch;
        self.end = grant.end_lsn;
        let mut sent = 0;
        while sent < groups {
            let mut answers = Vec::new();
            for _ in 0..=choice.below(4) {
                let length = 1 + choice.below(1500) as usize;
                let bytes = content(self.end, length, self.epoch.0);
                self.sent.push((self.end, length, self.epoch.0));
                let command = Command::Append { branch: BRANCH, epoch: self.epoch, start_lsn: self.end, bytes };
                answers.push(propose(node, &command));
                self.end = self.end.advance(length as u64);
                sent += 1;
            }
            if choice.below(3) == 0 {
                let consumer = "shard".to_owned();
                let durable_lsn = Lsn(self.acknowledged.0.saturating_sub(8 << 10));
                propose(node, &Command::ReportConsumer { branch: BRANCH, consumer, durable_lsn });
            }
            if choice.below(4) == 0 {
                node.tick()?;
            }
            let outcome = node.run(&mut NoPeers);
            for mut answer in answers {
                if let Ok(Ok(Outcome::Appended { end_lsn })) = answer.try_recv() {
                    self.acknowledged = end_lsn;
                }
            }
            outcome?;
        }
        Ok(())
    }

    /// Everything acknowledged is there, and everything that is there was sent.
    pub(super) fn check(&self, node: &Node) {
        let first = node.committed_tail().branch(BRANCH).first_lsn();
        let chunks = read_all(node, BRANCH, first);
        let mut position = first;
        for chunk in &chunks {
            assert_eq!(chunk.start_lsn, position, "chunks are contiguous");
            let sent = (chunk.start_lsn, chunk.bytes.len(), chunk.epoch.0);
            assert!(self.sent.contains(&sent), "{sent:?} was never sent");
            assert_eq!(chunk.bytes, content(chunk.start_lsn, chunk.bytes.len(), chunk.epoch.0));
            position = position.advance(chunk.bytes.len() as u64);
        }
        assert!(position >= self.acknowledged, "acknowledged {} but ends at {position}", self.acknowledged);
    }
}

/// Story: an early version of many logs loses an acknowledged group when the machine stops between the write of a
/// segment and of its name, or resurrects a half-written group after the second crash. So: stop at every operation, let
/// the disk keep any part of what was not synced, start, go on, stop again, and compare.
#[test]
fn a_crash_at_every_operation_loses_nothing_acknowledged() {
    let groups = 60;
    let total = {
        let disk = SimulatedDisk::new();
        let mut node = open(&disk).expect("open");
        Client::default().run(&mut node, &mut Random(1), groups).expect("no fault");
        node.close().expect("close");
        disk.operations()
    };
    assert!(total > 80, "{total} operations make a test");
    let mut completed = 0;
    for crash_at in 0..total {
        for seed in 0..3 {
            let disk = SimulatedDisk::new();
            let mut client = Client::default();
            let mut choice = Random(1);
            disk.crash_at_operation(crash_at);
            for life in 0..4 {
                if let Ok(mut node) = open(&disk) {
                    client.check(&node);
                    if client.run(&mut node, &mut choice, groups).is_ok() {
                        completed += 1;
                        client.check(&node);
                    }
                }
                disk.restart(crash_at * 1000 + seed * 10 + life);
                // The next lives crash while they recover, or soon after.
                if life < 2 {
                    disk.crash_at_operation(choice.below(12));
                }
            }
            let node = open(&disk).unwrap_or_else(|error| panic!("crash at {crash_at}, seed {seed}: {error}"));
            client.check(&node);
        }
    }
    assert!(completed > 0);
}

#[test]
fn a_killed_process_loses_nothing_it_wrote() {
    let disk = SimulatedDisk::new();
    let mut client = Client::default();
    let mut choice = Random(3);
    for _ in 0..20 {
        let mut node = open(&disk).expect("open");
        client.check(&node);
        client.run(&mut node, &mut choice, 15).expect("no fault");
        client.check(&node);
        drop(node);
        disk.restart_process();
    }
}

/// Runs a log over several segments and closes it in good order.
pub(super) fn closed_log(disk: &SimulatedDisk, client: &mut Client) {
    let mut node = open(disk).expect("open");
    client.run(&mut node, &mut Random(5), 40).expect("no fault");
    node.close().expect("close");
    drop(node);
    disk.restart(0);
}

/// The end of the last record of a segment, apart from its end marks. The old records of a recycled file do not count.
fn end_of_records(name: &str, contents: &[u8]) -> Option<usize> {
    let sequence = parse_file_name(name)?;
    let offsets = (0..contents.len() - 1024).step_by(RECORD_ALIGNMENT_BYTES).rev();
    offsets.filter(|at| looks_like_record(&contents[*at..])).find_map(|at| {
        let header = decode_header(sequence, contents[at..].first_chunk()?, u64::MAX).ok()?;
        Some(at + record_bytes(header.length_bytes))
    })
}

/// Names of the segments into which anything was written, oldest first.
pub(super) fn begun_segments(disk: &SimulatedDisk) -> Vec<String> {
    let mut names = disk.list().expect("list");
    names.retain(|name| end_of_records(name, &disk.contents(name).expect("exists")).is_some());
    names
}

/// Where a segment's records end: the marks in its last two sectors aside.
pub(super) fn written_bytes(disk: &SimulatedDisk, name: &str) -> usize {
    let contents = disk.contents(name).expect("exists");
    contents[..end_of_records(name, &contents).unwrap_or(0)]
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

/// After a clean stop every bit of what was written matters: a flipped one is reported, or changes nothing that a
/// reader can see. Never is the answer silently wrong or short.
#[test]
fn flipped_bits_are_never_silent() {
    let reference = SimulatedDisk::new();
    let mut client = Client::default();
    closed_log(&reference, &mut client);
    let segments = begun_segments(&reference);
    assert!(segments.len() >= 2, "{segments:?}");
    let mut detected = 0;
    let mut harmless = 0;
    for name in &segments {
        let written = written_bytes(&reference, name) as u64;
        let mut bit = 3;
        while bit < written * 8 {
            let disk = SimulatedDisk::new();
            closed_log(&disk, &mut Client::default());
            disk.flip_bit(name, bit);
            match open(&disk) {
                Err(StoreError::Corrupt { file, .. }) => {
                    assert_eq!(&file, name);
                    detected += 1;
                }
                Err(error) => panic!("bit {bit} of {name}: {error}"),
                Ok(node) => {
                    let first = node.committed_tail().branch(BRANCH).first_lsn();
                    let end = node.machine().branch(BRANCH).expect("the branch").end_lsn;
                    assert!(end >= client.acknowledged, "bit {bit} of {name}: the log ends at {end}");
                    let mut cursor = BranchCursor::new(node.segments(), BRANCH, first);
                    let mut position = first;
                    while position < end {
                        match cursor
                            .as_mut()
                            .map_err(|error| error.to_string())
                            .and_then(|cursor| cursor.next_chunk().map_err(|error| error.to_string()))
                        {
                            Ok(chunk) => {
                                assert_eq!(chunk.start_lsn, position);
                                assert_eq!(chunk.bytes, content(position, chunk.bytes.len(), chunk.epoch.0));
                                position = position.advance(chunk.bytes.len() as u64);
                            }
                            Err(reason) => {
                                assert!(reason.contains(name.as_str()) || reason.contains("damaged"), "{reason}");
                                break;
                            }
                        }
                    }
                    if position < end { detected += 1 } else { harmless += 1 }
                }
            }
            bit += 1237;
        }
    }
    // Harmless is only padding.
    assert!(detected > 50 && harmless * 10 < detected, "{detected} detected, {harmless} harmless");
}

#[test]
fn a_missing_segment_is_an_error() {
    let disk = SimulatedDisk::new();
    let mut node = open(&disk).expect("open");
    let mut choice = Random(5);
    let answer = propose(&mut node, &Command::AcquireEpoch { branch: BRANCH });
    node.run(&mut NoPeers).expect("no fault");
    assert!(answer.blocking_recv().is_ok());
    let mut end = Lsn(0);
    for _ in 0..60 {
        let bytes = content(end, 1 + choice.below(1500) as usize, 1);
        let next = end.advance(bytes.len() as u64);
        propose(&mut node, &Command::Append { branch: BRANCH, epoch: Epoch(1), start_lsn: end, bytes });
        node.run(&mut NoPeers).expect("no fault");
        end = next;
    }
    node.close().expect("close");
    disk.remove(&file_name(2)).expect("remove");
    let error = open(&disk).err().map(|error| error.to_string()).unwrap_or_default();
    assert!(error.contains("0000000000000002.log") && error.contains("missing"), "{error}");
}

#[test]
fn a_failed_fsync_stops_the_node_and_acknowledges_nothing() {
    let disk = SimulatedDisk::new();
    let mut node = open(&disk).expect("open");
    let mut client = Client::default();
    client.run(&mut node, &mut Random(2), 5).expect("no fault");
    let bytes = content(client.end, 10, client.epoch.0);
    let command = Command::Append { branch: BRANCH, epoch: client.epoch, start_lsn: client.end, bytes };
    let mut answer = propose(&mut node, &command);
    disk.fail_next_sync();
    assert!(matches!(node.run(&mut NoPeers), Err(StoreError::Io { .. })));
    assert!(answer.try_recv().is_err(), "nothing was acknowledged");
    drop(node);
    disk.restart(9);
    client.sent.push((client.end, 10, client.epoch.0));
    client.check(&open(&disk).expect("open after the fault"));
}

/// Story: after a failed sync, a new process read the lost bytes from the kernel's cache, and acknowledged commits behind them. The log
/// then had a hole, and did not open after the next reboot.
#[test]
fn a_process_that_follows_a_failed_fsync_leaves_no_hole() {
    for groups in 1..60 {
        let disk = SimulatedDisk::new();
        let mut client = Client::default();
        let mut choice = Random(groups);
        let mut node = open(&disk).expect("open");
        client.run(&mut node, &mut choice, groups as usize).expect("no fault");
        let bytes = content(client.end, 1500, client.epoch.0);
        client.sent.push((client.end, 1500, client.epoch.0));
        propose(&mut node, &Command::Append { branch: BRANCH, epoch: client.epoch, start_lsn: client.end, bytes });
        disk.fail_next_sync();
        assert!(node.run(&mut NoPeers).is_err());
        drop(node);
        disk.restart_process();
        if groups % 2 == 0 {
            disk.fail_next_sync();
            assert!(open(&disk).is_err(), "the sync of the recovery fails too");
            disk.restart_process();
        }
        client.run(&mut open(&disk).expect("open"), &mut choice, 2).expect("no fault");
        disk.restart(groups);
        client.check(&open(&disk).unwrap_or_else(|error| panic!("after {groups} groups: {error}")));
    }
}

#[test]
fn a_failed_fsync_on_a_clients_thread_is_not_tried_again() {
    let disk = SimulatedDisk::new();
    let mut node = open(&disk).expect("open");
    let mut client = Client::default();
    client.run(&mut node, &mut Random(2), 5).expect("no fault");
    let bytes = content(client.end, 10, client.epoch.0);
    let command = Command::Append { branch: BRANCH, epoch: client.epoch, start_lsn: client.end, bytes };
    let shared = SharedNode::default();
    *shared.0.lock() = Some(Box::new(Running { node, transport: Box::new(NoPeers), failure: None }));
    disk.fail_next_sync();
    assert_eq!(shared.append(&command), None);
    let operations = disk.operations();
    assert_eq!((shared.append(&command), disk.operations()), (None, operations));
    let running = shared.0.lock().take().expect("the node is left for the log's thread");
    assert!(matches!(running.failure, Some(StoreError::Io { .. })));
}

/// A node that cannot make room, and does not say why, would keep its vote and its lead, and take nothing.
#[test]
fn a_disk_that_fails_when_room_is_made_stops_the_node() {
    let check = |fails_at: &dyn Fn(&mut Node)| {
        let disk = SimulatedDisk::new();
        let mut node = open(&disk).expect("open");
        let mut client = Client::default();
        client.run(&mut node, &mut Random(3), 5).expect("no fault");
        disk.set_capacity_bytes(Some(SEGMENT_BYTES));
        let branch = BRANCH;
        let epoch = client.epoch;
        loop {
            let start_lsn = client.end;
            let bytes = content(client.end, 1000, epoch.0);
            let mut answer = propose(&mut node, &Command::Append { branch, epoch, start_lsn, bytes });
            node.run(&mut NoPeers).expect("a full disk does not stop the node");
            match answer.try_recv().expect("an answer") {
                Ok(_) => client.end = client.end.advance(1000),
                Err(LogError::NoSpace { .. }) => break,
                Err(error) => panic!("{error:?}"),
            }
        }
        disk.set_capacity_bytes(None);
        disk.crash_at_operation(disk.operations());
        fails_at(&mut node);
        assert!(matches!(node.run(&mut NoPeers), Err(StoreError::Io { .. })));
    };
    check(&|node| {
        let value = Some(vec![0; 4000].into());
        let mut answer = propose(node, &Command::CompareAndSwap { key: "key".to_owned(), expected: None, value });
        assert!(matches!(answer.try_recv().expect("an answer"), Err(LogError::Unavailable { .. })));
    });
    check(&|node| {
        let mut message = Message { to: node.raft_id(), ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        message.entries.push(Entry { data: vec![0; 4000].into(), ..Entry::default() });
        node.step(message);
    });
}

#[test]
fn a_full_disk_refuses_and_resumes() {
    let disk = SimulatedDisk::new();
    disk.set_capacity_bytes(Some(3 * SEGMENT_BYTES));
    let mut node = open(&disk).expect("open");
    let answer = propose(&mut node, &Command::AcquireEpoch { branch: BRANCH });
    node.run(&mut NoPeers).expect("no fault");
    assert!(answer.blocking_recv().expect("an answer").is_ok());
    let mut end = Lsn(0);
    let append = |node: &mut Node, end: &mut Lsn| {
        let bytes = content(*end, 1000, 1);
        let command = Command::Append { branch: BRANCH, epoch: Epoch(1), start_lsn: *end, bytes };
        let answer = propose(node, &command);
        node.run(&mut NoPeers).expect("a full disk does not stop the node");
        match answer.blocking_recv().expect("an answer") {
            Ok(Outcome::Appended { end_lsn }) => {
                *end = end_lsn;
                true
            }
            Err(LogError::NoSpace { .. }) => false,
            other => panic!("{other:?}"),
        }
    };
    while append(&mut node, &mut end) {}
    assert!(end > Lsn(2 * SEGMENT_BYTES / 2), "{end}");
    for _ in 0..3 {
        assert!(!append(&mut node, &mut end), "still full");
        node.tick().expect("ticks go on");
    }
    assert_eq!(read_all(&node, BRANCH, Lsn(0)).len() as u64, end.0 / 1000, "reads live");
    // A consumer's report makes room by itself, although the disk is full.
    let consumer = "shard".to_owned();
    propose(&mut node, &Command::ReportConsumer { branch: BRANCH, consumer, durable_lsn: end });
    node.run(&mut NoPeers).expect("no fault");
    assert!(append(&mut node, &mut end), "resumes after trimming");
    // More capacity helps as well.
    while append(&mut node, &mut end) {}
    disk.set_capacity_bytes(None);
    assert!(append(&mut node, &mut end), "resumes with more room");
    node.close().expect("close");
    drop(node);
    assert_eq!(open(&disk).expect("open").machine().branch(BRANCH).expect("the branch").end_lsn, end);
}

/// Messages on their way between the nodes of a cluster.
#[derive(Default)]
pub(super) struct Wire {
    pub(super) queue: VecDeque<Message>,
}

impl Transport for Wire {
    fn send(&mut self, message: Message) {
        self.queue.push_back(message);
    }
}

/// Three nodes, their disks and the network between them.
pub(super) struct Cluster {
    pub(super) disks: BTreeMap<u64, SimulatedDisk>,
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) wire: Wire,
    pub(super) cut_off: Vec<u64>,
    snapshots: usize,
    voters: Vec<u64>,
    /// Of nodes whose segments have another size.
    pub(super) segment_bytes: BTreeMap<u64, u64>,
}

/// The settings of a node with segments of this size.
pub(super) fn sized_config(node_id: u64, voters: &[u64], segment_bytes: u64) -> NodeConfig {
    NodeConfig { segment_bytes, max_append_bytes: segment_bytes as usize / 4, ..config(node_id, voters) }
}

impl Cluster {
    pub(super) fn new() -> Cluster {
        let mut cluster = Cluster {
            disks: (1..=3).map(|id| (id, SimulatedDisk::new())).collect(),
            nodes: BTreeMap::new(),
            wire: Wire::default(),
            cut_off: Vec::new(),
            snapshots: 0,
            voters: vec![1, 2, 3],
            segment_bytes: BTreeMap::new(),
        };
        for id in 1..=3 {
            cluster.start(id);
        }
        cluster
    }

    /// The same, begun as real clusters are: the nodes know each other's addresses, `node-1` and so on.
    pub(super) fn with_members() -> Cluster {
        let voters = Vec::new();
        let wire = Wire::default();
        let cut_off = Vec::new();
        let disks = (1..=3).map(|id| (id, SimulatedDisk::new())).collect();
        let nodes = BTreeMap::new();
        let segment_bytes = BTreeMap::new();
        let mut cluster = Cluster { disks, nodes, wire, cut_off, snapshots: 0, voters, segment_bytes };
        (1..=3).for_each(|id| cluster.start(id));
        let member = |id| (id, Member { raft_id: id, address: format!("node-{id}") });
        let members = Members::new("cluster".to_owned(), (1..=3).map(member).collect());
        let first = cluster.nodes.get_mut(&1).expect("it runs");
        assert!(first.bootstrap(members, &mut cluster.wire).expect("no disk fault"));
        cluster.settle();
        cluster
    }

    pub(super) fn start(&mut self, id: u64) {
        let disk: Arc<dyn Disk> = Arc::new(self.disks[&id].clone());
        let config = match self.segment_bytes.get(&id) {
            Some(segment_bytes) => sized_config(id, &self.voters, *segment_bytes),
            None => config(id, &self.voters),
        };
        let spare = Spare::new(disk.clone(), config.segment_bytes, false);
        let node = Node::open(config, disk, spare, &mut self.wire).expect("open");
        self.nodes.insert(id, node);
    }

    /// Runs until no message is left.
    pub(super) fn settle(&mut self) {
        for node in self.nodes.values_mut() {
            node.run(&mut self.wire).expect("no disk fault");
        }
        while let Some(message) = self.wire.queue.pop_front() {
            if self.cut_off.contains(&message.from) || self.cut_off.contains(&message.to) {
                continue;
            }
            self.snapshots += usize::from(message.get_msg_type() == MessageType::MsgSnapshot);
            if let Some(node) = self.nodes.get_mut(&message.to) {
                node.step(message);
                node.run(&mut self.wire).expect("no disk fault");
            }
        }
    }

    pub(super) fn tick(&mut self, count: usize) {
        for _ in 0..count {
            for node in self.nodes.values_mut() {
                node.tick().expect("no disk fault");
            }
            self.settle();
        }
    }

    /// Lets time pass until a node that is not cut off leads and knows what is committed.
    pub(super) fn leader(&mut self) -> u64 {
        for _ in 0..200 {
            let cut_off = &self.cut_off;
            let leader = self.nodes.iter().find(|(id, node)| node.is_leader() && !cut_off.contains(id));
            if let Some((&id, _)) = leader {
                return id;
            }
            self.tick(1);
        }
        panic!("no leader after 200 ticks");
    }

    pub(super) fn propose(&mut self, id: u64, command: &Command) -> Answer {
        propose(self.nodes.get_mut(&id).expect("runs"), command)
    }

    /// As the host does every few milliseconds.
    pub(super) fn tell_followers(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).expect("runs");
        node.tell_followers(false);
        node.run(&mut self.wire).expect("no disk fault");
    }

    /// The response after all messages are delivered, including delayed ones.
    fn answer(&mut self, id: u64, mut answer: Answer) -> <Answer as Future>::Output {
        self.settle();
        if let Ok(answered) = answer.try_recv() {
            return Ok(answered);
        }
        self.tell_followers(id);
        self.settle();
        answer.blocking_recv()
    }

    pub(super) fn acquire(&mut self, id: u64) -> (Epoch, Lsn) {
        let answer = self.propose(id, &Command::AcquireEpoch { branch: BRANCH });
        match self.answer(id, answer) {
            Ok(Ok(Outcome::Granted(grant))) => (grant.epoch, grant.end_lsn),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn append(&mut self, id: u64, epoch: Epoch, end: &mut Lsn, count: usize) {
        for _ in 0..count {
            let bytes = content(*end, 700, epoch.0);
            let answer = self.propose(id, &Command::Append { branch: BRANCH, epoch, start_lsn: *end, bytes });
            match self.answer(id, answer) {
                Ok(Ok(Outcome::Appended { end_lsn })) => *end = end_lsn,
                other => panic!("{other:?}"),
            }
        }
    }

    /// All running nodes hold the same state and the same bytes.
    pub(super) fn check_equal(&mut self) {
        self.tick(20);
        let reference = self.nodes.values().next().expect("a node").machine().clone();
        for (id, node) in &self.nodes {
            assert_eq!(node.machine(), &reference, "node {id}");
            let mut position = node.committed_tail().branch(BRANCH).first_lsn();
            for chunk in read_all(node, BRANCH, position) {
                assert_eq!(chunk.start_lsn, position, "node {id}");
                assert_eq!(chunk.bytes, content(position, chunk.bytes.len(), chunk.epoch.0), "node {id}");
                position = position.advance(chunk.bytes.len() as u64);
            }
            assert_eq!(Some(position), reference.branch(BRANCH).map(|state| state.end_lsn), "node {id}");
        }
    }
}

#[test]
fn three_nodes_change_leaders_and_lose_nothing() {
    let mut cluster = Cluster::new();
    let first = cluster.leader();
    let (epoch, mut end) = cluster.acquire(first);
    cluster.append(first, epoch, &mut end, 40);
    cluster.check_equal();

    // The leader is cut off with a group that only it has: never acknowledged, and gone when it comes back.
    let first = cluster.leader();
    cluster.cut_off = vec![first];
    let lost = content(end, 500, 99);
    let mut answer = cluster.propose(first, &Command::Append { branch: BRANCH, epoch, start_lsn: end, bytes: lost });
    cluster.settle();
    assert!(answer.try_recv().is_err(), "a minority does not acknowledge");
    let second = cluster.leader();
    assert_ne!(second, first);
    let (second_epoch, granted_end) = cluster.acquire(second);
    assert_eq!((second_epoch, granted_end), (Epoch(2), end));
    cluster.append(second, second_epoch, &mut end, 40);
    cluster.tick(30);
    assert!(!cluster.nodes[&first].is_leader(), "a leader without a majority steps down");
    assert!(matches!(answer.try_recv(), Ok(Err(LogError::Unavailable { .. }))), "the outcome is told as unknown");
    cluster.cut_off.clear();
    cluster.check_equal();

    // The old epoch is fenced on whichever node leads; a follower refuses.
    let leader = cluster.leader();
    let bytes = content(end, 10, epoch.0);
    let fenced = cluster.propose(leader, &Command::Append { branch: BRANCH, epoch, start_lsn: end, bytes });
    cluster.settle();
    assert!(matches!(fenced.blocking_recv(), Ok(Err(LogError::Fenced { current: Epoch(2), .. }))));
    let follower = (1..=3).find(|id| *id != leader).expect("a follower");
    let refused = cluster.propose(follower, &Command::AcquireEpoch { branch: BRANCH });
    assert!(matches!(refused.blocking_recv(), Ok(Err(LogError::NotLeader { .. }))));

    // Every node crashes in turn, and the group goes on.
    for id in 1..=3 {
        cluster.nodes.remove(&id);
        cluster.disks[&id].restart(id);
        cluster.start(id);
        cluster.leader();
        cluster.tick(5);
    }
    let third = cluster.leader();
    let (third_epoch, granted_end) = cluster.acquire(third);
    assert_eq!((third_epoch, granted_end), (Epoch(3), end));
    cluster.append(third, third_epoch, &mut end, 20);
    cluster.check_equal();
    assert_eq!(cluster.snapshots, 0, "everything was still in the log");
}

#[test]
fn a_follower_behind_the_trimmed_log_gets_a_snapshot() {
    let mut cluster = Cluster::new();
    let leader = cluster.leader();
    let behind = (1..=3).find(|id| *id != leader).expect("a follower");
    let (epoch, mut end) = cluster.acquire(leader);
    cluster.append(leader, epoch, &mut end, 10);
    cluster.nodes.remove(&behind);
    cluster.append(leader, epoch, &mut end, 100);
    let report = Command::ReportConsumer { branch: BRANCH, consumer: "shard".into(), durable_lsn: end };
    let answer = cluster.propose(leader, &report);
    assert!(matches!(cluster.answer(leader, answer), Ok(Ok(_))));
    let first = cluster.nodes[&leader].committed_tail().branch(BRANCH).first_lsn();
    assert!(first > Lsn(0), "trimmed");
    for seed in 4..6 {
        cluster.disks[&behind].restart(seed);
        cluster.start(behind);
        cluster.tick(40);
        assert!(cluster.snapshots > 0);
        // Story (simulator): what a snapshot held did not count as applied, and the follower panicked when it campaigned.
        cluster.cut_off = vec![behind];
        cluster.tick(60);
        cluster.cut_off.clear();
        cluster.tick(40);
        let leader = cluster.leader();
        cluster.append(leader, epoch, &mut end, 10);
        cluster.check_equal();
        assert!(cluster.nodes[&behind].committed_tail().branch(BRANCH).first_lsn() > Lsn(0));
        // And once more, from its own disk.
        cluster.nodes.remove(&behind);
    }
}

/// A leader whose disk has become slow hands over, once, to a follower that is up to date; nothing is lost on the way.
#[test]
fn a_leader_with_a_slow_disk_hands_over() {
    let mut cluster = Cluster::new();
    let slow = cluster.leader();
    let (epoch, mut end) = cluster.acquire(slow);
    cluster.append(slow, epoch, &mut end, 5);
    for ms in [500, 500, 1, 500, 500, 500, 500] {
        cluster.nodes.get_mut(&slow).expect("runs").synced_in(ms * 1000);
    }
    cluster.settle();
    assert!(cluster.nodes[&slow].is_leader(), "four slow writes in a row are not enough");
    cluster.nodes.get_mut(&slow).expect("runs").synced_in(500_000);
    cluster.settle();
    let next = cluster.leader();
    assert_ne!(next, slow);
    cluster.append(next, epoch, &mut end, 5);
    cluster.check_equal();
}

#[test]
fn a_log_at_its_budget_refuses_and_resumes() {
    let disk = SimulatedDisk::new();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = NodeConfig { budget_bytes: 3 * SEGMENT_BYTES, ..config(1, &[1]) };
    let spare = Spare::new(shared.clone(), SEGMENT_BYTES, false);
    let mut node = Node::open(config, shared, spare, &mut NoPeers).expect("open");
    let answer = propose(&mut node, &Command::AcquireEpoch { branch: BRANCH });
    node.run(&mut NoPeers).expect("no fault");
    assert!(answer.blocking_recv().expect("an answer").is_ok());
    let append = |node: &mut Node, end: Lsn| {
        let command = Command::Append { branch: BRANCH, epoch: Epoch(1), start_lsn: end, bytes: content(end, 1000, 1) };
        let answer = propose(node, &command);
        node.run(&mut NoPeers).expect("no fault");
        answer.blocking_recv().expect("an answer")
    };
    let mut end = Lsn(0);
    let refused = loop {
        match append(&mut node, end) {
            Ok(Outcome::Appended { end_lsn }) => end = end_lsn,
            other => break other,
        }
    };
    assert!(matches!(refused, Err(LogError::NoSpace { .. })), "{refused:?}");
    assert!(end > Lsn(2 * SEGMENT_BYTES), "{end}");
    // What makes room is still taken.
    propose(&mut node, &Command::ReportConsumer { branch: BRANCH, consumer: "shard".into(), durable_lsn: end });
    node.run(&mut NoPeers).expect("no fault");
    assert!(append(&mut node, end).is_ok(), "resumes after trimming");
}

/// Found in simulation: each start of an idle node left one more mark, which took the room of the segment's seal.
#[test]
fn restarts_of_an_idle_node_leave_room_for_the_seal() {
    let mut cluster = Cluster::new();
    let leader = cluster.leader();
    let follower = 1 + leader % 3;
    let (epoch, mut end) = cluster.acquire(leader);
    for _ in 0..80 {
        cluster.append(leader, epoch, &mut end, 1);
        cluster.tick(2);
        cluster.cut_off.push(follower);
        for _ in 0..12 {
            cluster.nodes.remove(&follower);
            cluster.start(follower);
            cluster.nodes.get_mut(&follower).expect("it runs").tick().expect("no disk fault");
            cluster.settle();
        }
        cluster.cut_off.clear();
        cluster.tick(4);
    }
    cluster.check_equal();
}
