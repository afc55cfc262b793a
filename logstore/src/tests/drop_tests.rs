//! Streams of deleted branches leave nothing behind.

use alluvium_logstore_api::limits::MAX_BRANCHES;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{BranchId, Epoch, Lsn};

use super::archive_tests::{config, range, wait_for};
use super::store_tests::{BRANCH, small};
use crate::LogStore;
use crate::archive::{ArchiveConfig, Archiver};
use crate::state_machine::command::Command;
use crate::state_machine::{MAX_CONSUMERS, StateMachine};

fn apply(machine: &mut StateMachine, command: &Command) -> bool {
    machine.apply(machine.applied_index() + 1, Some(command)).is_ok()
}

#[test]
fn consumers_beyond_the_limit_are_refused_until_one_has_gone() {
    let mut machine = StateMachine::default();
    let mut report = |number: usize, durable_lsn| {
        apply(&mut machine, &Command::ReportConsumer { branch: BRANCH, consumer: number.to_string(), durable_lsn })
    };
    assert_eq!((0..10 * MAX_CONSUMERS).filter(|number| report(*number, Lsn::ZERO)).count(), MAX_CONSUMERS);
    assert!(report(0, Lsn::ZERO) && report(0, Lsn::MAX) && report(MAX_CONSUMERS, Lsn::ZERO));
}

#[test]
fn branch_numbers_do_not_run_out() {
    let mut machine = StateMachine::default();
    for number in 1..=10 * MAX_BRANCHES as u64 {
        assert!(apply(&mut machine, &Command::AcquireEpoch { branch: BranchId(number) }), "branch {number}");
        // In pairs, the later one first. The first two branches stay.
        for dropped in [number, number - 1].into_iter().filter(|_| number > 2 && number % 2 == 0) {
            assert!(apply(&mut machine, &Command::DropBranch { branch: BranchId(dropped) }));
        }
    }
    let bytes = machine.encode();
    assert!(bytes.len() < 200, "{} bytes", bytes.len());
    assert_eq!(StateMachine::decode(bytes.clone().into()).as_ref(), Ok(&machine));
    assert!((0..bytes.len()).all(|length| StateMachine::decode(bytes[..length].to_vec().into()).is_err()));
    let branch = BranchId(77);
    for late in [
        Command::AcquireEpoch { branch },
        Command::Append { branch, epoch: Epoch(1), start_lsn: Lsn::ZERO, bytes: vec![1].into() },
        Command::ReportConsumer { branch, consumer: "shard".to_owned(), durable_lsn: Lsn::ZERO },
    ] {
        assert!(!apply(&mut machine, &late), "{late:?}");
    }
    assert_eq!(machine.branches().count(), 2);
    let (context, data) = Command::DropBranch { branch }.encode();
    assert_eq!(Command::decode(context, data), Ok(Some(Command::DropBranch { branch })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_archive_of_a_dropped_branch_is_deleted() {
    let directory = tempfile::tempdir().expect("tempdir");
    let store = ObjectStore::memory(RetryPolicy::none());
    let log = LogStore::open(small(&directory)).expect("it opens");
    let archive = ArchiveConfig { max_lag: std::time::Duration::from_millis(30), ..config(&store) };
    let _archiver = Archiver::start(&log, archive);
    let client = log.client();
    for branch in [BRANCH, BranchId(BRANCH.0 + 1)] {
        let epoch = client.acquire_epoch(branch).await.expect("granted").epoch;
        client.append(branch, epoch, Lsn::ZERO, vec![7; 100].into()).await.expect("appended");
    }
    let keys = async || log.metadata().list("log/").await.expect("listed").len();
    let notes = async || log.metadata().list("log/recovery/").await.expect("listed").len();
    wait_for("both are archived", async || (notes().await == 2).then_some(())).await;
    let keys_before = keys().await;
    let objects = store.list("log").await.expect("listed").len();
    client.drop_branch(BRANCH).await.expect("dropped");
    wait_for("its keys go", async || (range(&log).await.is_none() && notes().await == 1).then_some(())).await;
    assert!(keys().await < keys_before);
    assert_eq!(store.list("log").await.expect("listed").len(), objects - 1);
}
