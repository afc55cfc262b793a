//! Encrypted segments. The simulator runs them through crashes and full disks.

use std::sync::Arc;

use alluvium_storage::encryption::{DataKeys, Purpose, Series};
use alluvium_storage::testing::insecure_random;
use bytes::Bytes;
use raft::eraftpb::Entry;

use crate::disk::Disk;
use crate::disk::encrypted::with_keys;
use crate::disk::simulated::SimulatedDisk;
use crate::segment::format::{
    KeyMismatch, RECORD_HEADER_BYTES, RecordKind, RecordPosition, decode_header, put_encrypted_record,
};
use crate::segment::{MIN_SEGMENT_BYTES, Recovered, SegmentConfig, SegmentLog, Spare, StoreError, read_entries};

const MARKER: &[u8] = b"a row of a table";

fn open(disk: &SimulatedDisk, keys: Option<&DataKeys>) -> Result<Recovered, StoreError> {
    let disk = with_keys(Arc::new(disk.clone()), keys.cloned());
    let config = SegmentConfig { segment_bytes: MIN_SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
    SegmentLog::open(disk.clone(), config, Spare::new(disk, MIN_SEGMENT_BYTES, false), &[1])
}

fn files(disk: &SimulatedDisk) -> Vec<u8> {
    let read = |name: String| {
        let file = disk.open(&name).unwrap();
        let mut bytes = vec![0; file.length_bytes().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        bytes
    };
    disk.list().unwrap().into_iter().flat_map(read).collect()
}

#[test]
fn a_log_opens_only_with_the_key_that_wrote_it_and_is_otherwise_unchanged() {
    let own = DataKeys::ephemeral(insecure_random);
    let other = DataKeys::ephemeral(insecure_random);
    for (keys, wrong) in [(Some(&own), vec![None, Some(&other)]), (None, vec![Some(&own)])] {
        let disk = SimulatedDisk::new();
        let Recovered { mut log, checkpoint, .. } = open(&disk, keys).unwrap();
        let entry = |index| Entry { index, term: 1, data: MARKER.repeat(100).into(), ..Entry::default() };
        let entries: Vec<Entry> = (1..=30).map(entry).collect();
        log.append(None, &entries, &|| checkpoint.clone()).unwrap();
        log.sync().unwrap();
        assert!(log.set().all().len() > 2);
        drop(log);
        let before = files(&disk);
        assert_eq!(before.windows(MARKER.len()).any(|bytes| bytes == MARKER), keys.is_none());
        for wrong in wrong {
            assert!(matches!(open(&disk, wrong).err(), Some(StoreError::Key { .. })));
            assert!(files(&disk) == before);
        }
        let recovered = open(&disk, keys).unwrap();
        assert_eq!(recovered.tail, entries);
        assert_eq!(read_entries(recovered.log.set(), 7, 31, u64::MAX).unwrap(), entries[6..]);
    }
}

#[test]
fn a_payload_is_bound_to_its_segment_kind_index_and_term() {
    let keys = DataKeys::ephemeral(insecure_random);
    let mut record = Vec::new();
    let mut series = Series::new(keys.clone(), Purpose::LogRecord);
    let position = RecordPosition { index: 7, term: 2 };
    put_encrypted_record(&mut record, 5, &mut series, RecordKind::Entry, position, 0, &[MARKER]);
    let header = decode_header(5, record.first_chunk().unwrap(), 1 << 20).unwrap();
    let payload = Bytes::from(record).slice(RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + header.length_bytes);
    assert_eq!(header.decrypt(5, Some(&keys), payload.clone()).unwrap(), MARKER);
    let mut forged = [header; 4];
    forged[1].index = 8;
    forged[2].term = 3;
    forged[3].kind = RecordKind::ConfChange;
    for (sequence, header) in [6, 5, 5, 5].into_iter().zip(forged) {
        assert!(matches!(header.decrypt(sequence, Some(&keys), payload.clone()), Err(KeyMismatch::Wrong(_))));
    }
}
