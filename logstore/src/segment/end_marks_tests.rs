//! Where the end mark stands, and the refusal of an older or a newer log.

use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry};

use super::format::{RECORD_HEADER_BYTES, RecordKind, RecordPosition, decode_header, put_record};
use super::{
    Checkpoint, MIN_SEGMENT_BYTES, Recovered, SegmentConfig, SegmentLog, Spare, StoreError, end_marks, file_name,
};
use crate::core::TermRuns;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::state_machine::StateMachine;

const LENGTH: usize = MIN_SEGMENT_BYTES as usize;

fn open(disk: &SimulatedDisk) -> Result<Recovered, StoreError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = SegmentConfig { segment_bytes: MIN_SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
    let spare = Spare::new(disk.clone(), MIN_SEGMENT_BYTES, false);
    SegmentLog::open(disk, config, spare, &[1])
}

fn first_checkpoint() -> Checkpoint {
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    let machine = StateMachine::default().encode().into();
    Checkpoint { index: 0, term: 0, terms: TermRuns::starting_at(0, 0), conf_state, machine }
}

fn entry(index: u64, length: usize) -> Entry {
    Entry { index, term: 1, data: Bytes::from(vec![index as u8; length]), ..Entry::default() }
}

#[test]
fn a_segment_has_the_room_that_was_asked_for() {
    for bytes in (0..200_000).step_by(7).chain([16 << 20, 64 << 20, (64 << 20) + 40]) {
        let length_bytes = end_marks::length_with_room(bytes);
        assert!((bytes..=bytes + 64).contains(&end_marks::room(length_bytes)), "{bytes} bytes in {length_bytes}");
        assert!(end_marks::room(length_bytes + 4095) >= bytes, "{bytes} bytes in a longer one");
    }
}

/// As docs/internals/formats.md says it.
#[test]
fn marks_stand_in_the_last_two_sectors_in_turns() {
    let disk = SimulatedDisk::new();
    let mut log = open(&disk).expect("the log opens").log;
    let marks = || {
        let contents = disk.contents(&file_name(1)).expect("the first segment");
        [LENGTH - 1024, LENGTH - 512].map(|place| {
            let header = contents[place..place + RECORD_HEADER_BYTES].try_into().expect("exactly a header");
            decode_header(1, header, 512).ok().map(|header| (header.kind, header.index, header.synced_bytes))
        })
    };
    assert_eq!(marks(), [None, None]);
    let mut written = Vec::new();
    for index in 1..=3 {
        log.append(None, &[entry(index, 100)], &first_checkpoint).expect("no fault");
        assert!(index == 1 || !log.mark().expect("no fault"), "nothing new is durable");
        log.sync().expect("no fault");
        assert!(log.mark().expect("no fault") && log.has_unsynced_mark());
        written.push(Some((RecordKind::Mark, index, log.written_bytes)));
    }
    assert_eq!(marks(), [written[2], written[1]]);
}

#[test]
fn a_log_of_an_earlier_release_is_refused_unchanged() {
    let disk = SimulatedDisk::new();
    let mut bytes = Vec::new();
    let mut machine = StateMachine::default().encode();
    machine[0] -= 1;
    let first = Checkpoint { machine: machine.into(), ..first_checkpoint() }.encode();
    let position = RecordPosition { index: 1, term: 0 };
    put_record(&mut bytes, 1, RecordKind::Header, position, 0, &[&[0], &1_u64.to_le_bytes()]);
    put_record(&mut bytes, 1, RecordKind::Checkpoint, RecordPosition { index: 0, term: 0 }, 0, &[&first]);
    put_record(&mut bytes, 1, RecordKind::HardState, RecordPosition { index: 0, term: 1 }, 0, &[&1_u64.to_le_bytes()]);
    bytes.extend(b"a torn tail");
    disk.create(&file_name(1), MIN_SEGMENT_BYTES).and_then(|file| file.write_at(0, &bytes)).expect("no fault");
    assert!(open(&disk).is_err_and(|error| error.to_string().contains("dump the database")));
    assert!(disk.contents(&file_name(1)).expect("it is kept").starts_with(&bytes));
}

#[test]
fn a_log_that_a_newer_release_has_continued_is_refused_unchanged() {
    let disk = SimulatedDisk::new();
    for sequence in 1..=2 {
        let mut bytes = Vec::new();
        let mut machine = StateMachine::default().encode();
        machine[0] += u8::from(sequence == 2);
        let first = Checkpoint { machine: machine.into(), ..first_checkpoint() }.encode();
        let position = RecordPosition { index: 1, term: 0 };
        put_record(&mut bytes, sequence, RecordKind::Header, position, 0, &[&[0], &1_u64.to_le_bytes()]);
        put_record(&mut bytes, sequence, RecordKind::Checkpoint, RecordPosition { index: 0, term: 0 }, 0, &[&first]);
        let file = disk.create(&file_name(sequence), MIN_SEGMENT_BYTES).expect("no fault");
        file.write_at(0, &bytes).expect("no fault");
    }
    let before = disk.contents(&file_name(2)).expect("it exists");
    assert!(open(&disk).is_err_and(|error| error.to_string().contains("a newer release")));
    assert!(disk.contents(&file_name(2)).expect("it is kept") == before);
}
