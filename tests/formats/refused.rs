//! Data of a newer release, or of one that is no longer read, is refused and left as it is. A change of format raises the versions of the log's state machine and of the manifest.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use alluvium_logstore::segment::Checkpoint;
use alluvium_logstore::segment::format::{
    RECORD_HEADER_BYTES, RecordKind, RecordPosition, decode_header, put_record, record_bytes,
};

use super::{REFUSED_VERSION, Stored, newest};
use crate::harness::binary;
use crate::harness::tier::Tier;

/// The checksum of each file below a directory.
fn checksums(directory: &Path) -> BTreeMap<PathBuf, u32> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(checksums(&path));
        } else if !path.ends_with("LOCK") {
            let checksum = crc32fast::hash(&std::fs::read(&path).expect("a file"));
            found.insert(path, checksum);
        }
    }
    found
}

/// Starts the program, which must fail for `reason` and change nothing below `kept`.
fn assert_refused(directory: &Path, kept: &Path, reason: &str) {
    let before = checksums(kept);
    let errors = tempfile::NamedTempFile::new().expect("a temporary file");
    let mut dev = Command::new(binary());
    dev.args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir"]).arg(directory);
    dev.arg("--backup-to").arg(format!("file://{}/backups", directory.display()));
    dev.stdout(Stdio::null()).stderr(errors.reopen().expect("it is ours"));
    Tier::watched_at(dev.spawn().expect("it starts"), "").wait_for_failure();
    let said = super::read(errors.path());
    assert!(said.contains(reason), "{said}");
    assert_eq!(checksums(kept), before);
}

#[test]
fn a_newer_log_is_refused_untouched() {
    let stored = newest();
    let directory = stored.path("plain");
    let files = std::fs::read_dir(directory.join("log")).expect("the log").map(|entry| entry.expect("an entry").path());
    let path = files.filter(|path| path.extension().is_some_and(|end| end == "log")).min().expect("a segment");
    let sequence = u64::from_str_radix(&path.file_stem().expect("a name").to_string_lossy(), 16).expect("a number");
    let mut bytes = std::fs::read(&path).expect("the segment");
    let header_at = |at: usize| {
        let header = bytes[at..].first_chunk().expect("a header");
        decode_header(sequence, header, (bytes.len() - at) as u64).expect("a record")
    };
    let at = record_bytes(header_at(0).length_bytes);
    let header = header_at(at);
    let payload = bytes[at + RECORD_HEADER_BYTES..][..header.length_bytes].to_vec();
    let checkpoint = Checkpoint::decode(header.index, header.term, payload.into()).expect("a checkpoint");
    let mut machine = checkpoint.machine.to_vec();
    machine[0] += 1;
    let newer = Checkpoint { machine: machine.into(), ..checkpoint }.encode();
    let mut record = Vec::new();
    let place = RecordPosition { index: header.index, term: header.term };
    put_record(&mut record, sequence, RecordKind::Checkpoint, place, header.synced_bytes, &[&newer]);
    bytes[at..at + record.len()].copy_from_slice(&record);
    std::fs::write(&path, bytes).expect("it is ours");
    assert_refused(&directory, &directory, "written by a newer release");
}

#[test]
fn a_newer_store_is_refused_untouched() {
    let stored = newest();
    let path = stored.path("plain/objects/branches/1/shards/0/manifest");
    let mut bytes = std::fs::read(&path).expect("the manifest");
    bytes[4] += 1;
    let version = bytes[4];
    let body = &bytes[16..];
    let checksum = crc32fast::hash(&[&[version][..], &(body.len() as u64).to_le_bytes(), body].concat());
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    std::fs::write(&path, bytes).expect("it is ours");
    assert_refused(&stored.path("plain"), &stored.path("plain/objects"), &format!("has format version {version}"));
}

#[test]
fn an_older_log_is_refused_untouched() {
    let stored = Stored::of(REFUSED_VERSION);
    assert_refused(&stored.path("plain"), &stored.path("plain"), "pg_dump");
}

#[test]
fn an_older_backup_is_refused_untouched() {
    let stored = Stored::of(REFUSED_VERSION);
    let before = checksums(&stored.path("plain/backups"));
    let mut restore = Command::new(binary());
    restore.args(["ctl", "disaster-recovery", "--yes", "--from", &stored.url("plain/backups")]);
    let output = restore.args(["--store", &stored.url("restored")]).stdin(Stdio::null()).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("pg_dump"), "{said}");
    assert_eq!(checksums(&stored.path("plain/backups")), before);
}
