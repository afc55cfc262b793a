//! The stored form of records, and the ancestry of branches.

mod golden;

use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, Lsn};
use proptest::prelude::*;
use uuid::Uuid;

use crate::Snapshot;
use crate::record::*;

fn branch(number: u64, placements: &[(&str, &str)]) -> BranchRecord {
    let layout = ShardLayout::new(placements.len() as u32, 16).expect("within the limits");
    let placements =
        placements.iter().map(|(owner, to)| Placement { owner: (*owner).to_owned(), moving_to: (*to).to_owned() });
    BranchRecord { placements: placements.collect(), ..BranchRecord::new(BranchId(number), "main", layout) }
}

proptest! {
    #[test]
    fn records_round_trip(
        numbers in any::<(u64, u64, u64, u64)>(),
        names in proptest::collection::vec(".{0,20}", 2..20),
        parent in proptest::option::of((1u64.., any::<u64>())),
    ) {
        let server = ServerRecord {
            incarnation: Uuid::from_u64_pair(numbers.0, numbers.1),
            beat: numbers.2,
            address: names[0].clone(),
        };
        prop_assert_eq!(ServerRecord::decode(&server.encode()), Ok(server));
        let pairs: Vec<_> = names.iter().zip(&names[1..]).map(|(a, b)| (a.as_str(), b.as_str())).collect();
        let record = BranchRecord {
            name: names[1].clone(),
            parent: parent.map(|(branch, lsn)| (BranchId(branch), Lsn(lsn))),
            created_us: numbers.3,
            deleting: numbers.2 % 2 == 0,
            swept: numbers.2 % 4 == 0,
            retention: (numbers.1 % 2 == 0).then_some(Retention { bytes: numbers.1, time_us: numbers.2 }),
            ..branch(numbers.0, &pairs)
        };
        prop_assert_eq!(BranchRecord::decode(&record.encode()), Ok(record));
    }
}

#[test]
fn leases_and_horizons_are_told_apart() {
    let lease = LeaseRecord { lsn: Lsn(5), until: alluvium_logstore_api::time::WallTime::from_unix_us(6) };
    assert_eq!(LeaseRecord::decode(&lease.encode()), Ok(lease));
    let horizon = HorizonRecord { generation: Generation(7), lsn: Lsn(8) };
    assert_eq!(HorizonRecord::decode(&horizon.encode()), Ok(horizon));
    assert!(HorizonRecord::decode(&lease.encode()).is_err() && LeaseRecord::decode(&horizon.encode()).is_err());
}

#[test]
fn damaged_records_are_refused() {
    let server = ServerRecord { incarnation: Uuid::nil(), beat: 7, address: "host:1".to_owned() }.encode();
    let record = branch(3, &[("a", ""), ("b", "c")]).encode();
    assert!(ServerRecord::decode(&record).is_err() && BranchRecord::decode(&server).is_err());
    for bytes in [&server, &record] {
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(ServerRecord::decode(&flipped).is_err() && BranchRecord::decode(&flipped).is_err(), "bit {bit}");
        }
        for length in 0..bytes.len() {
            let cut = &bytes[..length];
            assert!(ServerRecord::decode(cut).is_err() && BranchRecord::decode(cut).is_err(), "cut at {length}");
        }
    }
}

#[test]
fn lineages() {
    let mut snapshot = Snapshot::default();
    for (number, parent) in [(1, None), (2, Some((1, 100))), (3, Some((2, 150))), (4, Some((2, 50))), (6, Some((5, 1)))]
    {
        let parent = parent.map(|(branch, lsn)| (BranchId(branch), Lsn(lsn)));
        std::sync::Arc::make_mut(&mut snapshot.branches)
            .insert(BranchId(number), BranchRecord { parent, ..branch(number, &[("", "")]) });
    }
    let stream = |branch: u64, lsn: u64| {
        let (stream, until) = snapshot.branch_history(BranchId(branch)).expect("complete").stream_at(Lsn(lsn));
        (stream.0, until.map(|until| until.0))
    };
    assert_eq!([stream(1, 0), stream(1, 500)], [(1, None), (1, None)]);
    assert_eq!([stream(3, 99), stream(3, 100), stream(3, 149), stream(3, 150)].map(|(branch, _)| branch), [1, 2, 2, 3]);
    // A branch from below its parent's own branch point sees nothing of its parent's log.
    assert_eq!([stream(4, 49), stream(4, 50)], [(1, Some(50)), (4, None)]);
    assert_eq!(snapshot.branch_history(BranchId(6)), None);
    assert_eq!(snapshot.branch_history(BranchId(9)), None);
}
