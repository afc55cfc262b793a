//! A log that has lost its very end, which it had acknowledged: the node notices, and the cluster loses nothing.

use std::sync::Arc;

use alluvium_storage::testing::Random;
use alluvium_storage::{Epoch, Lsn};
use raft::eraftpb::{Message, MessageType};

use super::node_tests::{BRANCH, Client, Cluster, SEGMENT_BYTES, begun_segments, config, open, written_bytes};
use crate::cluster::identity::raft_id;
use crate::cluster::members::Member;
use crate::cluster::transport::NoPeers;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::node::Node;
use crate::segment::{Spare, StoreError};
use crate::state_machine::command::Command;

const SECTOR_BYTES: usize = 512;
/// After so many ticks without a write, what says where the log ends is durable.
const IDLE_TICKS: usize = 25;

/// The content of a stray write.
#[derive(Clone, Copy, Debug)]
enum Stray {
    /// Another file's bytes.
    Foreign,
    /// Nothing: the write itself went elsewhere.
    Nothing,
    /// An earlier part of the same segment.
    Own,
}

/// Where the log ends: the last segment that was begun, and how much of it is written.
fn log_end(disk: &SimulatedDisk) -> (String, usize) {
    let name = begun_segments(disk).pop().expect("a log has a segment");
    let end = written_bytes(disk, &name);
    (name, end)
}

/// Replaces the sectors from the one that holds byte `from` of the last segment up to the log's end.
fn damage_end(disk: &SimulatedDisk, from: usize, stray: Stray) {
    let (name, end) = log_end(disk);
    let begin = from / SECTOR_BYTES * SECTOR_BYTES;
    let length = (end - begin).next_multiple_of(SECTOR_BYTES);
    let bytes = match stray {
        Stray::Foreign => {
            let mut choice = Random(end as u64);
            (0..length).map(|_| choice.next_u64() as u8).collect()
        }
        Stray::Nothing => vec![0; length],
        Stray::Own => disk.contents(&name).expect("exists")[..length].to_vec(),
    };
    disk.misdirect(&name, begin, &bytes);
}

/// How a node ends.
#[derive(Clone, Copy, Debug)]
enum Stop {
    InGoodOrder,
    /// The process is killed, a tick after the last acknowledgement.
    Process,
    /// The power goes, a while after the last acknowledgement.
    Power,
    /// The power goes while groups are written. What was acknowledged before the last tick is safe.
    PowerUnderLoad,
}

/// A node that has written `groups`, and then stops. Returns what was acknowledged, and where the log ended at the last tick.
fn stopped(disk: &SimulatedDisk, stop: Stop, groups: u64) -> (Lsn, (String, usize)) {
    let mut client = Client::default();
    let mut node = open(disk).expect("open");
    let mut choice = Random(groups);
    client.run(&mut node, &mut choice, groups as usize).expect("no fault");
    let acknowledged = client.acknowledged;
    let end = log_end(disk);
    match stop {
        Stop::InGoodOrder => node.close().expect("no fault"),
        Stop::Process => node.tick().expect("no fault"),
        Stop::Power => (0..IDLE_TICKS).for_each(|_| node.tick().expect("no fault")),
        Stop::PowerUnderLoad => {
            node.tick().expect("no fault");
            client.run(&mut node, &mut choice, 1).expect("no fault");
        }
    }
    drop(node);
    match stop {
        Stop::Process => disk.restart_process(),
        _ => disk.restart(groups),
    }
    (acknowledged, end)
}

#[test]
fn the_very_end_of_a_log_is_not_taken_for_torn() {
    let mut cases = 0;
    for stop in [Stop::InGoodOrder, Stop::Process, Stop::Power, Stop::PowerUnderLoad] {
        for groups in 1..30 {
            for stray in [Stray::Foreign, Stray::Nothing, Stray::Own] {
                for lost_bytes in [1, 700, 3000] {
                    let disk = SimulatedDisk::new();
                    let (acknowledged, (name, end)) = stopped(&disk, stop, groups);
                    let from = end.saturating_sub(lost_bytes);
                    // Another segment has begun meanwhile, or the sectors would be replaced by themselves.
                    if log_end(&disk).0 != name || from < SECTOR_BYTES {
                        continue;
                    }
                    damage_end(&disk, from, stray);
                    let case = format!("{stop:?} after {groups} groups, {stray:?} on the last {lost_bytes} bytes");
                    match open(&disk) {
                        Err(StoreError::Corrupt { file, .. }) => assert_eq!(file, name, "{case}"),
                        Err(error) => panic!("{case}: {error}"),
                        Ok(node) => panic!("{case}: {acknowledged} of {:?}", node.machine().branch(BRANCH)),
                    }
                    cases += 1;
                }
            }
        }
    }
    assert!(cases > 700, "{cases} cases");
}

/// Three nodes of which one lacks what the other two have acknowledged, one of these being `damaged`.
fn with_one_behind() -> (Cluster, [u64; 3], Epoch, Lsn) {
    let mut cluster = Cluster::with_members();
    let leader = cluster.leader();
    let (epoch, mut end) = cluster.acquire(leader);
    cluster.append(leader, epoch, &mut end, 3);
    let damaged = leader % 3 + 1;
    let behind = (leader + 1) % 3 + 1;
    cluster.cut_off = vec![behind];
    cluster.append(leader, epoch, &mut end, 1);
    (cluster, [leader, damaged, behind], epoch, end)
}

fn reopen(cluster: &mut Cluster, id: u64) -> Result<Node, StoreError> {
    let disk: Arc<dyn Disk> = Arc::new(cluster.disks[&id].clone());
    let spare = Spare::new(disk.clone(), SEGMENT_BYTES, false);
    Node::open(config(id, &[]), disk, spare, &mut cluster.wire)
}

/// The node would elect the one that is behind, were it to forget what it had acknowledged.
#[test]
fn a_node_that_has_lost_its_end_elects_nobody_who_lacks_it() {
    for stray in [Stray::Foreign, Stray::Nothing, Stray::Own] {
        let (mut cluster, [leader, damaged, behind], epoch, mut end) = with_one_behind();
        cluster.tick(1);
        cluster.nodes.remove(&damaged);
        cluster.disks[&damaged].restart_process();
        let (_, last) = log_end(&cluster.disks[&damaged]);
        damage_end(&cluster.disks[&damaged], last - 700, stray);
        let refused = reopen(&mut cluster, damaged).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(refused.contains("is damaged"), "{stray:?}: {refused:?}");

        // The only other node that has it is away: there is no leader, and nothing is lost.
        cluster.cut_off = vec![leader];
        cluster.tick(100);
        assert!(!cluster.nodes[&behind].is_leader(), "{stray:?}: one of three leads");
        cluster.cut_off.clear();
        let leader = cluster.leader();
        cluster.append(leader, epoch, &mut end, 1);

        // Its directory is emptied: it comes back as a new incarnation, and gets its vote when it has everything.
        let fresh = raft_id(damaged, 7);
        cluster.disks.insert(fresh, SimulatedDisk::new());
        cluster.start(fresh);
        let member = Member { raft_id: fresh, address: format!("node-{damaged}") };
        let back = Command::SetMember { node_id: damaged, expected: Some(damaged), member };
        let answer = cluster.propose(leader, &back);
        cluster.settle();
        assert!(matches!(answer.blocking_recv(), Ok(Ok(_))));
        cluster.tick(200);
        let leader = cluster.leader();
        let mut voters = cluster.nodes[&leader].view().voters;
        voters.sort_unstable();
        let mut expected: Vec<u64> = cluster.nodes.keys().copied().collect();
        expected.sort_unstable();
        assert_eq!(voters, expected, "{stray:?}");

        // Now the one that had it all along is lost for good.
        let others: Vec<u64> = expected.into_iter().filter(|id| *id != behind && *id != fresh).collect();
        others.iter().for_each(|id| drop(cluster.nodes.remove(id)));
        let leader = cluster.leader();
        let (epoch, found) = cluster.acquire(leader);
        assert_eq!(found, end, "{stray:?}: what was acknowledged is there");
        cluster.append(leader, epoch, &mut end, 3);
        cluster.check_equal();
    }
}

/// The window that the end mark leaves: a node has forgotten what it acknowledged just before it stopped. The leader that it
/// comes back to knows. Raft's core would panic, at each start again, and vote in between.
#[test]
fn a_leader_tells_a_node_that_it_has_lost_its_end() {
    let (mut cluster, [leader, damaged, _], ..) = with_one_behind();
    cluster.nodes.remove(&damaged);
    cluster.disks[&damaged].restart_process();
    let (_, last) = log_end(&cluster.disks[&damaged]);
    damage_end(&cluster.disks[&damaged], last - 700, Stray::Nothing);
    let mut node = reopen(&mut cluster, damaged).expect("nothing on its disk tells");
    let mut told = Ok(());
    for _ in 0..4 {
        cluster.nodes.get_mut(&leader).expect("it runs").tick().expect("no fault");
        cluster.nodes.get_mut(&leader).expect("it runs").run(&mut cluster.wire).expect("no fault");
        let is_heartbeat = |message: &Message| message.get_msg_type() == MessageType::MsgHeartbeat;
        for message in cluster.wire.queue.drain(..).filter(|message| message.to == damaged && is_heartbeat(message)) {
            node.step(message);
            told = told.and_then(|()| node.run(&mut NoPeers));
        }
    }
    let reason = told.err().map(|error| error.to_string()).unwrap_or_default();
    assert!(reason.contains("acknowledged entry"), "{reason:?}");
    drop(node);
    cluster.disks[&damaged].restart(1);
    let refused = reopen(&mut cluster, damaged).err().map(|error| error.to_string()).unwrap_or_default();
    assert!(refused.contains("was durable up to"), "{refused:?}");
}
