//! Golden files of the directory's records. Today's code reads each, writes it again byte by byte, and refuses it when it is cut
//! short, when any bit is flipped, and when it says that a newer program wrote it.
//!
//! A file of `golden/` that this test fails on is a record that has changed: clusters that exist would not start any more. Such a
//! change needs a new version, and a new file.

use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::retention::Retention;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;
use uuid::Uuid;

use crate::dormancy::DormantShard;
use crate::policy::{HistoryPolicy, PolicyOrigin, RetentionOptions};
use crate::record::{
    BranchRecord, LeaseRecord, Placement, RecordError, ServerRecord, Trashed, ZoneRecord, decode_names, decode_number,
    encode_names, encode_number,
};
use crate::terms::{BranchKind, ResourceLimits};

/// The bytes of a golden file, hexadecimal, thirty-two a line.
fn stored(name: &str) -> Vec<u8> {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/golden/{name}.hex"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let digits: String = text.split_whitespace().collect();
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal");
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// The file holds `record`; today's program writes it as `written`.
fn check<T: PartialEq + std::fmt::Debug>(
    name: &str,
    record: &T,
    written: &Bytes,
    decode: impl Fn(&[u8]) -> Result<T, RecordError>,
) {
    let bytes = stored(name);
    assert!(bytes == written[..], "{name}: what is written today differs from the golden file");
    assert_eq!(decode(&bytes).as_ref(), Ok(record), "{name}");
    for length in 0..bytes.len() {
        assert!(decode(&bytes[..length]).is_err(), "{name}: cut to {length} bytes");
    }
    let mut damaged = bytes.clone();
    for bit in 0..8 * bytes.len() {
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&damaged).is_err(), "{name}: bit {} of byte {} flipped", bit % 8, bit / 8);
        damaged[bit / 8] ^= 1 << (bit % 8);
    }
    for version in [bytes[0] - 1, bytes[0] + 1] {
        let mut other = [&[version], &bytes[1..bytes.len() - 4]].concat();
        other.extend(crc32fast::hash(&other).to_le_bytes());
        assert_eq!(decode(&other), Err(RecordError("unknown version")), "{name}");
    }
}

#[test]
fn records_of_all_versions() {
    let incarnation = Uuid::from_bytes(std::array::from_fn(|byte| byte as u8));
    let server = ServerRecord { incarnation, beat: 77, address: "pages.one:7100".to_owned() };
    check("server", &server, &server.encode(), ServerRecord::decode);
    let secondaries = [(BranchId(1), alluvium_storage::ShardId(3)), (BranchId(9), alluvium_storage::ShardId(0))].into();
    let zone = ZoneRecord { incarnation, zone: "zone-a".to_owned(), takes_secondaries: true, secondaries };
    check("zone", &zone, &zone.encode(), ZoneRecord::decode);

    let layout = ShardLayout::new(2, 2048).expect("a layout");
    let placement =
        |owner: &str, moving_to: &str| Placement { owner: owner.to_owned(), moving_to: moving_to.to_owned() };
    let second = BranchRecord {
        parent: Some((BranchId(7), Lsn(123_456))),
        created_us: 1_700_000_000_000_000,
        retention: Some(Retention { bytes: 1 << 30, time_us: 3_600_000_000 }),
        placements: vec![placement("server-1", ""), placement("server-2", "server-3")],
        ..BranchRecord::new(BranchId(9), "main copy", layout)
    };
    let third = BranchRecord { commit_us: Some(1_699_999_999_000_000), ..second };
    check("branch_3", &third, &third.encode(), BranchRecord::decode);
    let trashed = Some(Trashed { since: WallTime::from_unix_us(1_700_000_200_000_000), name: "trial".to_owned() });
    let deleted = BranchRecord { trashed, is_protected: true, ..third.clone() };
    check("branch_3_deleted", &deleted, &deleted.encode(), BranchRecord::decode);
    let limits = ResourceLimits {
        connections: Some(0),
        cpu_weight: Some(2),
        size_bytes: Some(3),
        active: None,
        memory_bytes: Some(5),
        time_ms: Some(6),
        log_bytes_per_second: Some(7),
    };
    let kind = BranchKind::Masked { history_start: Lsn(123_000), since_us: 8 };
    let masked = BranchRecord { kind, limits, ..third.clone() };
    check("branch_3_masked", &masked, &masked.encode(), BranchRecord::decode);
    let staging = BranchRecord { kind: BranchKind::Staging, ..deleted };
    assert_eq!(BranchRecord::decode(&staging.encode()), Ok(staging));
    let retired = BranchRecord { hidden: true, retired: true, spliced: true, deleting: true, ..third };
    assert_eq!(BranchRecord::decode(&retired.encode()), Ok(retired));

    check("number", &BranchId(10), &encode_number(BranchId(10)), decode_number);
    let names = [(BranchId(1), "main-before-1".to_owned()), (BranchId(4), "main".to_owned())].into();
    check("names", &names, &encode_names(&names), decode_names);
    let lease = LeaseRecord { lsn: Lsn(123_000), until: WallTime::from_unix_us(1_700_000_100_000_000) };
    check("lease", &lease, &lease.encode(), LeaseRecord::decode);
    let policy = HistoryPolicy { origin: PolicyOrigin::Command, ..HistoryPolicy::DEFAULT };
    check("policy", &policy, &policy.encode(), HistoryPolicy::decode);
    let options = RetentionOptions { bytes: None, time_us: Some(3_600_000_000) };
    check("options", &options, &options.encode(), RetentionOptions::decode);
}

#[test]
fn the_record_of_a_dormant_shard_is_stable() {
    let usage = ShardUsage {
        present_bytes: 9,
        history_bytes: 10,
        own_bytes: 11,
        layers: 12,
        garbage_objects: 13,
        durable_lsn: Lsn(14),
        horizon_lsn: Lsn(15),
    };
    let due = WallTime::from_unix_us(7);
    let record = DormantShard { shards: 4, basis: 5, stream_bytes: 6, due, earliest_commit_us: Some(8), usage };
    check("dormant", &record, &record.encode(), DormantShard::decode);
}
