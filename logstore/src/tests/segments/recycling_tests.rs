//! Recycled segment files: no zeros are written, and the old contents never count as records.

use std::sync::Arc;

use alluvium_storage::testing::Random;
use alluvium_storage::{Epoch, Lsn};
use bytes::Bytes;

use crate::cluster::transport::NoPeers;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::node::Node;
use crate::segment::format::{RecordKind, RecordPosition, put_record};
use crate::segment::{BranchCursor, SegmentConfig, SegmentLog, Spare, StoreError, file_name};
use crate::state_machine::command::Command;
use crate::tests::node_tests::{BRANCH, Client, SEGMENT_BYTES, content, open, propose, read_all, written_bytes};

/// A single log node with one writer and one consumer.
struct Log {
    disk: SimulatedDisk,
    node: Node,
    end: Lsn,
}

impl Log {
    fn new() -> Log {
        let disk = SimulatedDisk::new();
        let mut log = Log { node: open(&disk).unwrap(), disk, end: Lsn::ZERO };
        log.run(&Command::AcquireEpoch { branch: BRANCH });
        log
    }

    /// A log whose active segment has just begun in a recycled file.
    fn recycled() -> Log {
        let mut log = Log::new();
        log.fill_until(3);
        log.trim();
        log.fill_until(4);
        assert_eq!(log.disk.reused_files(), 1);
        log
    }

    fn run(&mut self, command: &Command) {
        let mut answer = propose(&mut self.node, command);
        self.node.run(&mut NoPeers).unwrap();
        answer.try_recv().unwrap().unwrap();
    }

    fn append(&mut self, bytes: Bytes) {
        let start_lsn = self.end;
        self.end = start_lsn.advance(bytes.len() as u64);
        self.run(&Command::Append { branch: BRANCH, epoch: Epoch(1), start_lsn, bytes });
    }

    /// Appends until the segment `sequence` has begun.
    fn fill_until(&mut self, sequence: u64) {
        while self.node.segments().get(sequence).is_none() {
            self.append(content(self.end, 1000, 1));
        }
    }

    fn trim(&mut self) {
        self.run(&Command::ReportConsumer { branch: BRANCH, consumer: "shard".to_owned(), durable_lsn: self.end });
    }

    /// Restarts the machine, and returns the size of the torn write that recovery reports.
    fn recover(&self) -> Result<u64, StoreError> {
        self.disk.restart(0);
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let config = SegmentConfig { segment_bytes: SEGMENT_BYTES, checkpoint_every_bytes: 1 << 20, raft_id: 1 };
        Ok(SegmentLog::open(disk.clone(), config, Spare::new(disk, SEGMENT_BYTES, false), &[1])?.torn_bytes)
    }
}

#[test]
fn a_log_that_is_trimmed_as_it_grows_writes_no_zeros() {
    let mut log = Log::recycled();
    for sequence in 5..30 {
        log.trim();
        log.fill_until(sequence);
    }
    assert_eq!(log.disk.created_bytes(), 3 * SEGMENT_BYTES);
    assert_eq!(log.recover().unwrap(), 0, "old contents are no torn write");
    let node = open(&log.disk).unwrap();
    let chunks = read_all(&node, BRANCH, node.first_lsn(BRANCH));
    assert!(chunks.iter().all(|chunk| chunk.bytes == content(chunk.start_lsn, 1000, 1)));
    assert_eq!(chunks.last().unwrap().start_lsn.advance(1000), log.end);
}

#[test]
fn at_most_two_files_wait_to_be_recycled() {
    let mut log = Log::new();
    log.fill_until(8);
    log.trim();
    let kept = || log.disk.list().unwrap().iter().filter(|name| name.starts_with("spare")).count();
    assert_eq!(kept(), 2);
    log.recover().unwrap();
    assert_eq!(kept(), 0);
}

#[test]
fn a_torn_write_in_a_recycled_file_is_told_from_damage() {
    for is_marked_durable in [false, true] {
        let mut log = Log::recycled();
        let name = file_name(4);
        let before = log.disk.contents(&name).unwrap();
        log.append(content(log.end, 1000, 1));
        if is_marked_durable {
            log.node.close().unwrap();
        }
        // The end of the last write has not replaced the old contents.
        let end = written_bytes(&log.disk, &name);
        log.disk.misdirect(&name, end - 512, &before[end - 512..end]);
        match log.recover() {
            Ok(torn_bytes) => assert!(!is_marked_durable && (1..2000).contains(&torn_bytes), "{torn_bytes}"),
            Err(error) => assert!(is_marked_durable && matches!(error, StoreError::Corrupt { .. }), "{error}"),
        }
    }
}

#[test]
fn a_file_with_a_value_that_imitates_a_future_record_is_not_recycled() {
    let mut log = Log::new();
    let mut record = Vec::new();
    put_record(&mut record, 4, RecordKind::Mark, RecordPosition { index: 1, term: 0 }, u64::MAX, &[]);
    // With an odd length, one of eight copies is aligned.
    record.push(0);
    (0..5).for_each(|_| log.append(content(log.end, 1000, 1)));
    log.append(record.repeat(8).into());
    log.fill_until(3);
    log.trim();
    log.fill_until(4);
    assert_eq!(log.disk.reused_files(), 0);
    log.recover().unwrap();
}

#[test]
fn a_file_that_is_still_read_is_not_recycled() {
    let mut log = Log::new();
    log.fill_until(3);
    let _cursor = BranchCursor::new(log.node.segments(), BRANCH, Lsn::ZERO).unwrap();
    log.trim();
    log.fill_until(4);
    assert_eq!(log.disk.reused_files(), 0);
}

#[test]
fn a_crash_at_every_operation_on_recycled_files_loses_nothing_acknowledged() {
    for crash_after in 0..60 {
        let disk = SimulatedDisk::new();
        let mut node = open(&disk).unwrap();
        let mut client = Client::default();
        let mut choice = Random(1);
        client.run(&mut node, &mut choice, 120).unwrap();
        assert!(disk.reused_files() > 0);
        disk.crash_at_operation(disk.operations() + crash_after);
        let _ = client.run(&mut node, &mut choice, 200);
        assert!(disk.crashed());
        disk.restart(crash_after);
        client.check(&open(&disk).unwrap());
    }
}
