//! Segment files by themselves. Stories of what the simulator found.

use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState};

use crate::cluster::members::Members;
use crate::core::TermRuns;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::segment::format::{RECORD_ALIGNMENT_BYTES, record_bytes};
use crate::segment::{Checkpoint, Recovered, SegmentConfig, SegmentLog, Spare, StoreError, file_name, read_entries};
use crate::state_machine::StateMachine;

const SEGMENT_BYTES: u64 = 16 << 10;

fn open(disk: &SimulatedDisk) -> Recovered {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = SegmentConfig { segment_bytes: SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
    let spare = Spare::new(disk.clone(), SEGMENT_BYTES, false);
    SegmentLog::open(disk, config, spare, &[1]).expect("a log that was written in good order opens")
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, data: Bytes::from(vec![term as u8; 1500]), ..Entry::default() }
}

/// Story (simulator): a follower's uncommitted entries are replaced by a new leader's, and the next segment's checkpoint
/// is from after that. The old copies stand before the new ones in the file, do not fit to the checkpoint's terms, and
/// the node refused to start: "entry 22 of term 2 follows one of term 3".
///
/// Of `first` entries of the first leader all from 3 on are replaced, up to `last`.
fn check_replaced_entries(first: u64, last: u64, segments: usize) {
    let disk = SimulatedDisk::new();
    let mut log = open(&disk).log;
    let mut terms = TermRuns::starting_at(0, 0);
    let mut write = |log: &mut SegmentLog, entry: Entry, applied: u64| {
        let applied = applied.min(entry.index);
        terms.push(entry.index, entry.term);
        let term = terms.term(applied).expect("applied");
        let terms = terms.clone();
        let mut conf_state = ConfState::default();
        conf_state.set_voters(vec![1]);
        let machine: Bytes = StateMachine::begin(applied, Members::default()).encode().into();
        let checkpoint = || Checkpoint {
            index: applied,
            term,
            terms: terms.clone(),
            conf_state: conf_state.clone(),
            machine: machine.clone(),
        };
        log.append(None, &[entry], &checkpoint).expect("no fault");
        log.sync().expect("no fault");
    };
    for index in 1..=first {
        write(&mut log, entry(index, 1), 2);
    }
    // A new leader replaces 3 and what follows; 3 is applied, and a new segment begins soon after.
    for index in 3..=last {
        write(&mut log, entry(index, 2), 3);
    }
    drop(log);
    let recovered = open(&disk);
    assert!(recovered.log.set().all().len() >= segments, "segments were begun");
    let terms = &recovered.terms;
    assert_eq!((terms.last_index(), terms.term(2), terms.term(3)), (last, Some(1), Some(2)));
    let entries = read_entries(recovered.log.set(), 1, last + 1, u64::MAX).expect("readable");
    let found: Vec<(u64, u64)> = entries.iter().map(|entry| (entry.index, entry.term)).collect();
    let expected: Vec<(u64, u64)> = (1..=last).map(|index| (index, if index < 3 { 1 } else { 2 })).collect();
    assert_eq!(found, expected);
}

#[test]
fn replaced_entries_before_a_checkpoint_do_not_keep_the_log_from_opening() {
    check_replaced_entries(6, 12, 2);
}

/// Seed 6709: they fill a segment to its seal, which names the last of them.
#[test]
fn replaced_entries_up_to_a_seal_do_not_keep_the_log_from_opening() {
    check_replaced_entries(20, 34, 3);
}

/// Story (seed 400548): a new leader's entries replaced older ones that were never committed, and the machine stopped when only the
/// hard state before them was on disk. It said that they were committed; the node took that for the older ones, which were still
/// there, and applied them.
#[test]
fn what_is_committed_is_not_taken_for_what_it_replaces() {
    let disk = SimulatedDisk::new();
    let mut log = open(&disk).log;
    let mut conf_state = ConfState::default();
    conf_state.set_voters(vec![1]);
    let machine: Bytes = StateMachine::default().encode().into();
    let terms = TermRuns::starting_at(0, 0);
    let checkpoint = || Checkpoint {
        index: 0,
        term: 0,
        terms: terms.clone(),
        conf_state: conf_state.clone(),
        machine: machine.clone(),
    };
    let state = |term, commit| HardState { term, commit, vote: 1, ..HardState::default() };
    log.append(Some(&state(1, 2)), &[entry(1, 1), entry(2, 1), entry(3, 1), entry(4, 1)], &checkpoint)
        .expect("no fault");
    log.flush().expect("no fault");
    let before = disk.contents(&file_name(1)).expect("the first segment");
    log.append(Some(&state(2, 4)), &[entry(3, 2), entry(4, 2)], &checkpoint).expect("no fault");
    log.flush().expect("no fault");
    let mut after = disk.contents(&file_name(1)).expect("the first segment");
    // Of the last write only its first record arrived.
    let written = before.iter().zip(&after).position(|(old, new)| old != new).expect("something was written");
    let begin = written / RECORD_ALIGNMENT_BYTES * RECORD_ALIGNMENT_BYTES + record_bytes(8);
    after[begin..].fill(0);
    let file = disk.open(&file_name(1)).expect("it is there");
    file.write_at(0, &after).expect("no fault");
    drop(log);
    let recovered = open(&disk);
    assert_eq!((recovered.terms.last_index(), recovered.terms.term(4)), (4, Some(1)));
    assert_eq!((recovered.hard_state.term, recovered.hard_state.commit), (2, 2));
}

/// A sync that fails while a file is prepared ends the node when it needs the file: another try might only seem to succeed.
#[test]
fn a_sync_that_fails_beside_the_node_while_a_segment_is_prepared_is_not_tried_again() {
    let simulated = SimulatedDisk::new();
    let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
    let spare = Spare::new(disk.clone(), SEGMENT_BYTES, true);
    let config = SegmentConfig { segment_bytes: SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
    // The first file is made by the writer: no other task runs yet.
    let log = SegmentLog::open(disk, config, spare.clone(), &[1]).expect("an empty disk").log;
    simulated.fail_next_sync();
    let maker = {
        let spare = spare.clone();
        std::thread::spawn(move || spare.serve())
    };
    for _ in 0..3 {
        assert!(matches!(log.ensure_room(SEGMENT_BYTES), Err(StoreError::Io { .. })));
    }
    spare.close();
    maker.join().expect("it ends");
    assert!(matches!(log.ensure_room(SEGMENT_BYTES), Err(StoreError::Io { .. })));
}

/// Story (power cuts): the disk kept the removal of a segment and lost that of the one before it, and the node refused the gap.
/// The simulated disk keeps changes of names in order, so the test requires that at most one removal is ever in doubt.
#[test]
fn a_removal_is_durable_before_the_next_begins() {
    let mut longest_removal = 0;
    for operations in 0..20 {
        let remaining = (0..8).map(|seed| {
            let disk = SimulatedDisk::new();
            let mut log = open(&disk).log;
            let checkpoint = || Checkpoint {
                index: 0,
                term: 0,
                terms: TermRuns::starting_at(0, 0),
                conf_state: ConfState::default(),
                machine: StateMachine::begin(0, Members::default()).encode().into(),
            };
            for index in 1..=50 {
                log.append(None, &[entry(index, 1)], &checkpoint).expect("no fault");
                log.sync().expect("no fault");
            }
            disk.crash_at_operation(disk.operations() + operations);
            let _ = log.trim_before(5);
            disk.restart(seed);
            (1..5).filter(|sequence| disk.contents(&file_name(*sequence)).is_some()).count()
        });
        let remaining: std::collections::BTreeSet<usize> = remaining.collect();
        assert!(remaining.len() <= 2, "after {operations} operations, so many segments may remain: {remaining:?}");
        longest_removal = longest_removal.max(4 - remaining.last().expect("there are seeds"));
    }
    assert_eq!(longest_removal, 4, "the last crashes come after the trimming");
}
