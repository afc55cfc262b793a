//! Which followers are sent appends at once, and what happens when those stall.

use alluvium_storage::{Epoch, Lsn};

use super::node_tests::{Answer, BRANCH, Cluster, content};
use crate::state_machine::Outcome;
use crate::state_machine::command::Command;

fn append(cluster: &mut Cluster, leader: u64, epoch: Epoch, start_lsn: Lsn) -> Answer {
    let bytes = content(start_lsn, 700, epoch.0);
    let answer = cluster.propose(leader, &Command::Append { branch: BRANCH, epoch, start_lsn, bytes });
    cluster.settle();
    answer
}

fn is_appended(answer: &mut Answer) -> bool {
    matches!(answer.try_recv(), Ok(Ok(Outcome::Appended { .. })))
}

#[test]
fn a_follower_that_stalls_delays_one_commit_by_the_time_that_appends_are_held() {
    let mut delayed = 0;
    for away in 1..=2 {
        let mut cluster = Cluster::new();
        let leader = cluster.leader();
        let (epoch, mut end) = cluster.acquire(leader);
        cluster.append(leader, epoch, &mut end, 70);
        cluster.tell_followers(leader);
        cluster.settle();
        let away = (leader + away - 1) % 3 + 1;
        cluster.cut_off = vec![away];
        for number in 0..10 {
            let mut answer = append(&mut cluster, leader, epoch, end);
            if !is_appended(&mut answer) {
                assert_eq!(number, 0, "from then on the other one is sent everything at once");
                assert!(cluster.nodes[&leader].owes_followers());
                cluster.tell_followers(leader);
                cluster.settle();
                assert!(is_appended(&mut answer), "the other one has it now");
                delayed += 1;
            }
            end = end.advance(700);
        }
        cluster.cut_off.clear();
        cluster.check_equal();
    }
    assert_eq!(delayed, 1, "one of the followers is needed, the other is not");
}

/// Held messages look in flight to Raft. They are sent when this node learns of another leader, or on the next tick.
#[test]
fn nothing_stays_behind_when_the_leader_changes() {
    let mut cluster = Cluster::new();
    let leader = cluster.leader();
    let (epoch, mut end) = cluster.acquire(leader);
    cluster.append(leader, epoch, &mut end, 70);
    assert!(cluster.nodes[&leader].owes_followers());
    cluster.cut_off = vec![leader];
    let next = cluster.leader();
    let (epoch, mut end) = cluster.acquire(next);
    cluster.append(next, epoch, &mut end, 70);
    cluster.cut_off.clear();
    cluster.check_equal();
    assert!(!cluster.nodes[&leader].owes_followers());
}
