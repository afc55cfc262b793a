//! Where the end mark stands, and segments from before there was one.

use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry};

use super::format::{RECORD_HEADER_BYTES, RecordKind, decode_header, put_record, record_bytes};
use super::{
    Checkpoint, MIN_SEGMENT_BYTES, Recovered, SegmentConfig, SegmentLog, Spare, end_marks, file_name, read_entries,
};
use crate::core::TermRuns;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::state_machine::StateMachine;

const LENGTH: usize = MIN_SEGMENT_BYTES as usize;

fn open(disk: &SimulatedDisk) -> Recovered {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = SegmentConfig { segment_bytes: MIN_SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
    let spare = Spare::new(disk.clone(), MIN_SEGMENT_BYTES, false);
    SegmentLog::open(disk, config, spare, &[1]).expect("the log opens")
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
    let mut log = open(&disk).log;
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

/// Entries up to the end of the file, where a end mark would stand now, and a mark between them: such a log is read, and goes on.
#[test]
fn a_segment_from_before_there_were_end_marks_goes_on() {
    for spared_bytes in [160, 600, 1100, 2100, 5000] {
        let disk = SimulatedDisk::new();
        let (mut bytes, mut last) = (Vec::new(), 0);
        let first = first_checkpoint().encode();
        let header = [&[0][..], &1_u64.to_le_bytes()].concat();
        put_record(&mut bytes, 1, RecordKind::Header, (1, 0), 0, &[&header]);
        put_record(&mut bytes, 1, RecordKind::Checkpoint, (0, 0), 0, &[&first]);
        put_record(&mut bytes, 1, RecordKind::HardState, (0, 1), 0, &[&1_u64.to_le_bytes()]);
        while bytes.len() + record_bytes(2 + 300) + spared_bytes <= LENGTH {
            last += 1;
            let synced = bytes.len() as u64;
            put_record(&mut bytes, 1, RecordKind::Entry, (last, 1), synced, &[&[0, 0], &entry(last, 300).data]);
            if last == 9 {
                put_record(&mut bytes, 1, RecordKind::Mark, (last, 0), synced, &[]);
            }
        }
        let file = disk.create(&file_name(1), MIN_SEGMENT_BYTES).expect("create");
        file.write_at(0, &bytes).and_then(|()| file.sync()).and_then(|()| disk.sync_directory()).expect("no fault");
        for life in 0..3 {
            let mut recovered = open(&disk);
            assert_eq!(recovered.terms.last_index(), last, "{spared_bytes} bytes spared, life {life}");
            for index in last + 1..=last + 4 {
                recovered.log.mark().expect("no fault");
                let terms = recovered.terms.clone();
                let checkpoint = || Checkpoint { terms: terms.clone(), ..first_checkpoint() };
                recovered.log.append(None, &[entry(index, 300)], &checkpoint).expect("no fault");
                recovered.terms.push(index, 1);
                recovered.log.sync().expect("no fault");
            }
            last += 4;
            let entries = read_entries(recovered.log.set(), 1, last + 1, u64::MAX).expect("readable");
            let is_right = |(found, index): (&Entry, u64)| *found == entry(index, 300);
            assert!(entries.len() as u64 == last && entries.iter().zip(1..).all(is_right));
            disk.restart(life);
        }
    }
}
