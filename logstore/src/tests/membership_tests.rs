//! Changes of the log cluster's membership, while nodes stop, start and lead.

use alluvium_logstore_api::client::LogError;
use raft::eraftpb::{EntryType, Message};

use super::node_tests::Cluster;
use crate::cluster::transport::NoPeers;
use crate::state_machine::command::Command;

/// Found in simulation: a node was elected while the entry that takes its vote was on its way. It went on leading without a vote, removed
/// itself, and Raft panicked.
#[test]
fn a_leader_that_has_lost_its_vote_lets_another_lead() {
    let mut cluster = Cluster::with_members();
    let first = cluster.leader();
    let (epoch, mut end) = cluster.acquire(first);
    let leaving = first % 3 + 1;
    cluster.propose(first, &Command::RemoveMember { node_id: leaving });
    cluster.settle();
    let changes =
        |message: &Message| message.entries.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal);
    while !cluster.wire.queue.iter().any(changes) {
        cluster.settle();
        let leader = cluster.nodes.get_mut(&first).expect("runs");
        leader.tick().and_then(|()| leader.run(&mut cluster.wire)).expect("no disk fault");
    }
    // The change reaches the node that it is about, and the leader stops.
    cluster.cut_off = (1..=3).filter(|id| ![first, leaving].contains(id)).collect();
    let node = cluster.nodes.get_mut(&leaving).expect("runs");
    for message in cluster.wire.queue.drain(..).filter(|message| message.to == leaving) {
        node.step(message);
    }
    node.run(&mut NoPeers).expect("no disk fault");
    cluster.nodes.remove(&first);
    cluster.disks[&first].restart_process();
    cluster.cut_off.clear();
    assert_eq!(cluster.leader(), leaving);
    cluster.start(first);
    cluster.tick(200);
    let next = cluster.leader();
    let view = cluster.nodes[&next].view();
    assert!(next != leaving && !view.voters.contains(&leaving) && !view.learners.contains(&leaving), "{view:?}");
    cluster.append(next, epoch, &mut end, 5);
    cluster.nodes.remove(&leaving);
    cluster.check_equal();
}

/// Found in simulation: two leaders of one term. A leader tells followers that a change of the membership is committed
/// before it proposes the next, and Raft is safe because who has the later entry knows it, also after a restart.
#[test]
fn a_node_that_starts_again_knows_what_was_committed_when_its_last_entry_came() {
    let mut cluster = Cluster::new();
    let leader = cluster.leader();
    let follower = 1 + leader % 3;
    let (epoch, mut end) = cluster.acquire(leader);
    for round in 0..20 {
        cluster.append(leader, epoch, &mut end, 1);
        // Followers hear what is committed between the entries.
        cluster.tick(2);
        let applied = cluster.nodes[&follower].machine().applied_index();
        cluster.nodes.remove(&follower);
        cluster.cut_off.push(follower);
        cluster.start(follower);
        cluster.settle();
        let known = cluster.nodes[&follower].machine().applied_index();
        assert!(known + 1 >= applied, "round {round}: {known} of {applied}");
        cluster.cut_off.clear();
        cluster.tick(4);
    }
}

/// Found in simulation (seed 601400): what is committed is written down with the next entry only. Where none came after a change of the
/// membership, nodes that started again looked for a majority among the members from before it.
#[test]
fn a_cluster_at_rest_remembers_its_members() {
    let mut cluster = Cluster::with_members();
    let leader = cluster.leader();
    let gone = 1 + leader % 3;
    let answer = cluster.propose(leader, &Command::RemoveMember { node_id: gone });
    cluster.tick(60);
    assert!(matches!(answer.blocking_recv(), Ok(Ok(_))));
    let left: Vec<u64> = (1..=3).filter(|id| *id != gone).collect();
    let last_index = cluster.nodes[&leader].view().last_index;
    cluster.tick(100);
    assert_eq!(cluster.nodes[&leader].view().last_index, last_index, "one entry is enough");
    cluster.nodes.remove(&gone);
    cluster.cut_off = vec![1, 2, 3];
    for id in &left {
        cluster.nodes.remove(id);
        cluster.start(*id);
        cluster.settle();
        let view = cluster.nodes[id].view();
        assert_eq!((&view.voters, view.learners.len()), (&left, 0), "node {id}");
    }
}

/// With one of three nodes dead, the removal of a live one stopped the log until the dead one came back.
#[test]
fn a_removal_that_would_leave_no_live_majority_is_refused() {
    let mut cluster = Cluster::with_members();
    let leader = cluster.leader();
    let dead = 1 + leader % 3;
    let live = 1 + (leader + 1) % 3;
    cluster.nodes.remove(&dead);
    cluster.cut_off.push(dead);
    let remove = |cluster: &mut Cluster, node_id| {
        cluster.tick(60);
        // Followers answer, so they count as active whenever Raft last checked its quorum.
        cluster.acquire(leader);
        let mut answer = cluster.propose(leader, &Command::RemoveMember { node_id });
        cluster.tick(4);
        answer.try_recv().expect("an answer")
    };
    for node_id in [live, leader] {
        assert!(matches!(remove(&mut cluster, node_id), Err(LogError::Invalid { .. })), "node {node_id}");
    }
    remove(&mut cluster, dead).expect("two of three answer");
    assert!(matches!(remove(&mut cluster, live), Err(LogError::Invalid { .. })), "one of two is no majority");
}
