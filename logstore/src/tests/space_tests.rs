//! Full disks in a cluster of three.

use alluvium_logstore_api::client::LogError;
use alluvium_storage::{Epoch, Lsn};

use super::node_tests::{BRANCH, Cluster, content};
use crate::state_machine::Outcome;
use crate::state_machine::command::Command;

/// A cluster whose leader has heard from its followers.
fn cluster() -> (Cluster, u64, Epoch, Lsn) {
    let mut cluster = Cluster::with_members();
    cluster.tick(20);
    let leader = cluster.leader();
    let (epoch, end) = cluster.acquire(leader);
    (cluster, leader, epoch, end)
}

/// Appends small groups, with `ticks` after each, until one is refused.
fn refusal(cluster: &mut Cluster, node: u64, epoch: Epoch, end: &mut Lsn, ticks: usize) -> LogError {
    for _ in 0..1000 {
        let append = Command::Append { branch: BRANCH, epoch, start_lsn: *end, bytes: content(*end, 20, epoch.0) };
        let mut answer = cluster.propose(node, &append);
        cluster.settle();
        cluster.tick(ticks);
        match answer.try_recv() {
            Ok(Ok(Outcome::Appended { end_lsn })) => *end = end_lsn,
            Ok(Err(error)) => return error,
            _ => {}
        }
    }
    panic!("nothing is refused");
}

#[test]
fn a_leader_with_a_full_disk_hands_over_and_leads_again_only_with_space() {
    let (mut cluster, full, epoch, mut end) = cluster();
    cluster.disks[&full].set_capacity_bytes(Some(0));
    cluster.tick(15);
    let next = cluster.leader();
    assert_ne!(next, full);
    assert!(cluster.nodes[&full].view().disk_is_full && !cluster.nodes[&next].view().disk_is_full);
    let wish_back = |cluster: &mut Cluster| {
        let term = cluster.nodes[&next].term();
        for _ in 0..70 {
            cluster.nodes.get_mut(&next).unwrap().lead_near(&format!("node-{full}"));
            cluster.tick(1);
        }
        cluster.nodes[&next].term() > term
    };
    assert!(!wish_back(&mut cluster));
    // The others trim past the full node, which has no room for their snapshot either.
    cluster.append(next, epoch, &mut end, 100);
    cluster.propose(next, &Command::ReportConsumer { branch: BRANCH, consumer: "shard".to_owned(), durable_lsn: end });
    cluster.tick(60);
    assert!(matches!(refusal(&mut cluster, full, epoch, &mut end, 0), LogError::NotLeader { leader: Some(_) }));
    cluster.disks[&full].set_capacity_bytes(None);
    cluster.tick(60);
    cluster.check_equal();
    assert!(wish_back(&mut cluster));
    assert_eq!(cluster.leader(), full);
}

#[test]
fn a_leader_that_runs_out_of_room_sends_its_writers_on() {
    let (mut cluster, full, epoch, mut end) = cluster();
    cluster.disks[&full].set_capacity_bytes(Some(0));
    assert_eq!(refusal(&mut cluster, full, epoch, &mut end, 0), LogError::NotLeader { leader: None });
    cluster.tick(5);
    let next = cluster.leader();
    assert_ne!(next, full);
    cluster.append(next, epoch, &mut end, 40);
}

#[test]
fn without_room_on_a_majority_appends_are_refused_and_the_leader_stays() {
    for leader_is_full in [false, true] {
        let (mut cluster, leader, epoch, mut end) = cluster();
        for node in (1..=3).filter(|node| *node != leader) {
            cluster.disks[&node].set_capacity_bytes(Some(0));
        }
        cluster.tick(15);
        cluster.disks[&leader].set_capacity_bytes(leader_is_full.then_some(0));
        let term = cluster.nodes[&leader].term();
        assert!(matches!(refusal(&mut cluster, leader, epoch, &mut end, 2), LogError::NoSpace { .. }));
        cluster.disks.values().for_each(|disk| disk.set_capacity_bytes(None));
        cluster.check_equal();
        assert!(cluster.nodes[&leader].term() <= term + u64::from(leader_is_full));
        let leader = cluster.leader();
        let (epoch, mut end) = cluster.acquire(leader);
        cluster.append(leader, epoch, &mut end, 5);
    }
}
