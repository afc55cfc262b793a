//! The formats. Whole restores and backups are tested in the simulator and with processes.

use std::collections::HashSet;

use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::{LogState, RecoveryObject, RecoveryPoint, RecoveryPosition, Stage};
use alluvium_logstore::state_machine::BranchState;
use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange, Lineage};
use alluvium_logstore_api::client::MetadataValue;
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Epoch, Lsn, ShardId};
use bytes::Bytes;

use crate::chunks::{self, KnownChunks};
use crate::descriptor::{Descriptor, StoredObject};
use crate::image::Image;
use crate::record::{BackupKind, BackupRecord};

fn point() -> RecoveryPoint {
    let stream = BranchState { epoch: Epoch(3), end_lsn: Lsn(900), consumers: [("shard".to_owned(), Lsn(7))].into() };
    let value = MetadataValue { version: 5, bytes: Bytes::from_static(b"value") };
    let metadata = [("key".to_owned(), value)].into();
    let mut history = alluvium_logstore::History::default();
    history.push(alluvium_storage::LogPosition { term_id: 19, index: 39 });
    RecoveryPoint {
        lineage: Lineage { log: 11, timeline: 2, restored: WallTime::from_unix_us(13) },
        time: WallTime::from_unix_us(17),
        state: LogState { index: 40, term: 4, streams: [(BranchId(1), stream)].into(), metadata, history },
        ranges: [(BranchId(1), ArchivedRange { archive: ArchiveId(9), begin: Lsn(1), end: Lsn(900) })].into(),
    }
}

/// A backup whose index in the log is its number.
pub(crate) fn record(id: u64, kind: BackupKind, time_us: u64) -> BackupRecord {
    let branches = Vec::new();
    BackupRecord {
        id,
        kind,
        position: RecoveryPosition { timeline: 0, index: id },
        last_command: Some((19, id)),
        created: WallTime::from_unix_us(time_us),
        recovery_time: WallTime::from_unix_us(time_us),
        lag: None,
        size_bytes: 0,
        copied_bytes: 0,
        objects: 0,
        branches,
        damaged_branches: Vec::new(),
        missing_branches: Vec::new(),
        branch_count: 0,
    }
}

/// The bytes with one bit flipped, and cut short, at each position.
fn damaged(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
    (0..bytes.len()).flat_map(move |at| {
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 1 << (at % 8);
        [flipped.into(), bytes.slice(..at)]
    })
}

#[test]
fn a_recovery_object_is_read_back_and_refused_when_damaged() {
    for stage in
        [Stage::Live, Stage::Restoring(6), Stage::Importing(7), Stage::Prepared, Stage::Claimed(8), Stage::Backup]
    {
        let object = RecoveryObject { stage, fence: 3, point: point() };
        assert_eq!(RecoveryObject::decode(object.encode()), Ok(object.clone()));
        assert!(damaged(&object.encode()).all(|bytes| RecoveryObject::decode(bytes).is_err()));
    }
}

#[test]
fn a_descriptor_is_read_back_and_named_when_damaged_or_misplaced() {
    let manifests = vec![Manifest::empty(BranchId(1), ShardId(0), ShardLayout::SINGLE)];
    let objects = vec![StoredObject {
        key: "log/a".to_owned(),
        size_bytes: 3,
        crc: 4,
        piece: Some((1, 1, 900)),
        is_damaged: false,
        first_backup: 0,
    }];
    let descriptor =
        Descriptor { record: record(1, BackupKind::OnDemand, 17), image: Image { point: point(), manifests }, objects };
    let bytes = descriptor.encode("one");
    assert_eq!(Descriptor::decode("one", bytes.clone()), Ok(descriptor));
    assert!(Descriptor::decode("two", bytes.clone()).is_err());
    for bytes in damaged(&bytes) {
        assert!(Descriptor::decode("one", bytes).is_err_and(|error| error.to_string().contains("\"one\"")));
    }
}

#[tokio::test]
async fn the_next_descriptor_of_a_large_database_writes_and_reads_few_chunks() {
    let store = alluvium_objects::ObjectStore::memory(alluvium_objects::RetryPolicy::none());
    let descriptor = |numbers: std::ops::Range<u64>| {
        let object = |number: u64| {
            let key = format!("branches/1/shards/0/layers/{number:016x}");
            StoredObject {
                crc: crc32fast::hash(key.as_bytes()),
                key,
                size_bytes: number,
                piece: None,
                is_damaged: false,
                first_backup: 0,
            }
        };
        Descriptor {
            record: record(1, BackupKind::OnDemand, 17),
            image: Image { point: point(), manifests: Vec::new() },
            objects: numbers.map(object).collect(),
        }
    };
    let first = chunks::write(&store, "one", descriptor(0..30_000).encode("one"), &Default::default()).await.unwrap();
    let next = descriptor(10..30_010).encode("two");
    let second = chunks::write(&store, "two", next.clone(), &first).await.unwrap();
    let written = store.list("backup/descriptors/chunks").await.unwrap().len() - first.stored.len();
    assert!(first.stored.len() > 20 && written == 0, "{written} chunks after {}", first.stored.len());
    assert!((1..=4).contains(&second.inline.len()), "{} inline chunks", second.inline.len());
    let third = chunks::write(&store, "three", descriptor(10..30_010).encode("three"), &second).await.unwrap();
    assert!(third.inline.len() == 1 && !third.stored.is_disjoint(&second.inline), "only the checksum has changed");
    let none = KnownChunks::new();
    let (bytes, read) = chunks::read(&store, "two", &none).await.unwrap();
    assert!(bytes == next && second.stored == read.keys().cloned().collect::<HashSet<_>>());
    let (_, known) = chunks::read(&store, "one", &none).await.unwrap();

    let shared = first.stored.intersection(&second.stored).next().unwrap();
    let sound = store.get(shared).await.unwrap();
    store.put(shared, [&[!sound[0]], &sound[1..]].concat().into()).await.unwrap();
    assert!(chunks::read(&store, "two", &none).await.is_ok());
    store.put(shared, Bytes::from_static(b"other bytes")).await.unwrap();
    assert!(chunks::read(&store, "two", &none).await.is_err_and(|error| error.to_string().contains(shared)));

    for key in &first.stored {
        store.delete(key).await.unwrap();
    }
    assert_eq!(chunks::read(&store, "two", &known).await.unwrap(), (next, read));
}
