//! Linearizable reads under message delays, and reads of the changes of the metadata map.

use std::collections::VecDeque;

use alluvium_logstore_api::client::{BranchStatus, LogError};
use alluvium_storage::{BranchId, LogPosition};
use raft::eraftpb::{Message, MessageType};
use tokio::sync::oneshot;

use super::node_tests::{BRANCH, Cluster};
use crate::node::Read;
use crate::node::journal::MAX_CHANGES;
use crate::{LogStore, LogStoreConfig};

/// A cluster whose messages arrive a number of ticks after they were sent.
struct Slow {
    cluster: Cluster,
    delay_ticks: u64,
    now: u64,
    under_way: VecDeque<(u64, Message)>,
}

impl Slow {
    fn tick(&mut self) {
        self.now += 1;
        let Cluster { nodes, wire, .. } = &mut self.cluster;
        for node in nodes.values_mut() {
            node.tick().expect("no fault");
            node.run(wire).expect("no fault");
        }
        loop {
            let now = self.now;
            let delay_ticks = self.delay_ticks;
            self.under_way.extend(wire.queue.drain(..).map(|message| (now + delay_ticks, message)));
            let Some((_, message)) = self.under_way.pop_front_if(|(arrives, _)| *arrives <= now) else { break };
            let node = nodes.get_mut(&message.to).expect("it runs");
            node.step(message);
            node.run(wire).expect("no fault");
        }
    }

    fn leader(&mut self) -> u64 {
        for _ in 0..500 {
            if let Some((&id, _)) = self.cluster.nodes.iter().find(|(_, node)| node.is_leader()) {
                return id;
            }
            self.tick();
        }
        panic!("no leader");
    }

    fn read(&mut self, leader: u64) -> oneshot::Receiver<Result<BranchStatus, LogError>> {
        let (reply, answer) = oneshot::channel();
        self.cluster.nodes.get_mut(&leader).expect("it runs").read(Read::Status(BRANCH, reply));
        answer
    }

    /// How long it takes until the answer is there.
    fn ticks_until(&mut self, mut answer: oneshot::Receiver<Result<BranchStatus, LogError>>) -> u64 {
        let asked = self.now;
        for _ in 0..100 {
            if let Ok(answered) = answer.try_recv() {
                answered.expect("the leader has not changed");
                return self.now - asked;
            }
            self.tick();
        }
        panic!("no answer; messages take {} ticks", self.delay_ticks);
    }
}

fn check(delay_ticks: u64) {
    let mut slow = Slow { cluster: Cluster::new(), delay_ticks, now: 0, under_way: VecDeque::new() };
    let leader = slow.leader();
    // This one has to wait until the leader has committed something in its term, which takes another round.
    let early = slow.read(leader);
    let took = slow.ticks_until(early);
    assert!(took <= 4 * delay_ticks + 2, "{took} ticks for the first one, where messages take {delay_ticks}");
    for _ in 0..5 {
        let several: Vec<_> = (0..3).map(|_| slow.read(leader)).collect();
        for answer in several {
            let took = slow.ticks_until(answer);
            assert!(took <= 2 * delay_ticks + 1, "{took} ticks, where messages take {delay_ticks}");
        }
        slow.tick();
    }
    // What was sent for it is lost: the next heartbeats ask again.
    let lost = slow.read(leader);
    slow.tick();
    slow.under_way.retain(|(_, message)| message.get_msg_type() != MessageType::MsgHeartbeat);
    let took = slow.ticks_until(lost);
    assert!(took <= 2 * delay_ticks + 4, "{took} ticks after a loss, where messages take {delay_ticks}");
}

/// Story (simulator, seed 13540): a leader asked again for each unanswered read at each tick, and took no answer but the one to its
/// last question. Where that took longer than a tick, no read was answered, for ever, while appends went on.
#[test]
fn reads_are_answered_however_long_messages_take() {
    for delay_ticks in [0, 1, 2, 4] {
        check(delay_ticks);
    }
}

#[test]
fn reads_share_a_confirmation_and_heartbeats_use_a_recent_one() {
    let mut slow = Slow { cluster: Cluster::new(), delay_ticks: 0, now: 0, under_way: VecDeque::new() };
    let leader = slow.leader();
    let first = slow.read(leader);
    slow.ticks_until(first);
    let ask = |slow: &mut Slow, branch| {
        let (reply, answer) = oneshot::channel();
        slow.cluster.nodes.get_mut(&leader).unwrap().read(Read::Status(branch, reply));
        answer
    };
    let group = BranchId(0);
    assert!(ask(&mut slow, group).try_recv().is_ok(), "a heartbeat is answered from memory");

    let mut several: Vec<_> = (0..3).map(|_| ask(&mut slow, BRANCH)).collect();
    let Cluster { nodes, wire, .. } = &mut slow.cluster;
    let node = nodes.get_mut(&leader).unwrap();
    node.run(wire).unwrap();
    assert_eq!(wire.queue.len(), 2, "each follower is asked once");
    assert!(several.iter_mut().all(|answer| answer.try_recv().is_err()), "no read is answered unconfirmed");

    // The followers are not heard from any more.
    (0..5).for_each(|_| node.tick().unwrap());
    assert!(ask(&mut slow, group).try_recv().is_err(), "a leader that may be cut off answers no heartbeat");
}

#[tokio::test]
async fn a_reader_gets_only_the_changes_unless_they_are_unknown() {
    let directory = tempfile::tempdir().unwrap();
    let store = LogStore::open(LogStoreConfig {
        segment_bytes: 4 << 20,
        max_append_bytes: 1024,
        ..LogStoreConfig::new(directory.path())
    })
    .unwrap();
    let metadata = store.metadata();
    let create = async |key: &str| drop(metadata.compare_and_swap(key, None, Some("value".into())).await.unwrap());
    let changes = async |since| {
        let found = metadata.changes("a/", since).await.unwrap();
        let keys: Vec<String> = found.values.into_iter().map(|(key, _)| key).collect();
        format!(
            "{} +{} -{}",
            if found.is_incremental { "some" } else { "all" },
            keys.join(","),
            found.removed.join(",")
        )
    };
    create("a/1").await;
    create("a/2").await;
    let first = metadata.changes("a/", None).await.unwrap();
    assert_eq!(changes(first.cursor).await, "some + -");
    create("a/3").await;
    create("b/1").await;
    metadata.compare_and_swap("a/1", Some(first.values[0].1.version), None).await.unwrap();
    assert_eq!(changes(first.cursor).await, "some +a/3 -a/1");

    let of_another_log = first.cursor.map(|cursor| LogPosition { term_id: !cursor.term_id, ..cursor });
    assert_eq!(changes(of_another_log).await, "all +a/2,a/3 -");

    let keys: Vec<String> = (3..MAX_CHANGES).map(|number| format!("c/{number}")).collect();
    futures::future::join_all(keys.iter().map(|key| create(key))).await;
    assert_eq!(changes(first.cursor).await, "some +a/3 -a/1");
    create("b/2").await;
    assert_eq!(changes(first.cursor).await, "all +a/2,a/3 -");
}
