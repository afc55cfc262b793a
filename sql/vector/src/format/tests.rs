//! Round trips of the stored values, and the rejection of damaged ones.

use std::fmt::Debug;

use alluvium_storage::{PageNo, TreeId};
use sha2::{Digest, Sha256};

use super::*;
use crate::index::Point;
use crate::math::Centre;
use crate::{Metric, VectorIndex};

fn index(metric: Metric, dimensions: usize) -> VectorIndex {
    VectorIndex::new("i", TreeId(PageNo(2)), TreeId(PageNo(3)), metric, dimensions)
}

/// A value comes back from its bytes, and from no shorter or longer ones.
fn check<T: Debug + PartialEq>(value: T, stored: &[u8], decode: impl Fn(&[u8]) -> Option<T>) {
    assert_eq!(decode(stored), Some(value));
    (0..stored.len()).for_each(|length| assert_eq!(decode(&stored[..length]), None, "{length} bytes"));
    assert_eq!(decode(&[stored, &[0]].concat()), None);
}

#[test]
fn records_come_back_only_from_their_own_bytes() {
    let header = Header { mark: 1 << 50, anchor: 3, anchor_leaves: 999 };
    let own = index(Metric::Cosine, 300);
    check(header, &header.encode(&own), |stored| Header::decode(stored, &own));
    assert_eq!(Header::decode(&header.encode(&own), &index(Metric::L2, 300)), None);
    assert_eq!(Header::decode(&header.encode(&own), &index(Metric::Cosine, 301)), None);
    assert_eq!(Header::decode(&[&[2], &header.encode(&own)[1..]].concat(), &own), None);

    let totals = Totals { last_cell: u32::MAX, leaves: 200 };
    check(totals, &totals.encode(), Totals::decode);
    assert_eq!(Totals::decode(&[0xFF; 20]), None);

    let slot = Slot { cell: 70_000, part: 2 };
    let state = State { level: 1, parent: slot, postings: 200, limit: 256, fills: vec![1990, 0, 61] };
    check(state.clone(), &state.encode(), State::decode);

    for spot in [Spot::Loose(Loose::Last), Spot::Cells(vec![slot]), Spot::Cells(vec![slot, Slot::default()])] {
        for (prefix, row) in [(0, 8), (64, 256), (65, 257), (9000, 2500)] {
            let place = Place { prefix: Prefix::of(&vec![7; prefix]), spot: spot.clone() };
            let row = vec![9; row];
            let key = keys::place(&row);
            let decode = |stored: &[u8]| Place::decode(&key, stored).map(|(place, row)| (place, row.to_vec()));
            check((place.clone(), row.clone()), &place.encode(&row), decode);
        }
    }
}

#[test]
fn pending_entries_and_keys_come_back() {
    let prefix = Prefix::of(b"tenant");
    let key = &b"row"[..];
    let posting = &posting::encode(b"row", &[1.0; 64], &[0.5; 64]);
    let coded = Pending::Coded { prefix: prefix.as_bytes(), anchor: 2, key, posting };
    for entry in [Pending::Gone { key }, Pending::Loose { prefix: prefix.as_bytes(), loose: Loose::First, key }, coded]
    {
        assert_eq!(Pending::decode(&entry.encode(), 64), Some(entry));
    }
    check((), &coded.encode(), |stored| Pending::decode(stored, 64).map(drop));
    assert_eq!(Pending::decode(&[9, 0, 1], 64), None);
    check((prefix.clone(), 5, 6), &keys::part(&prefix, 5, 6), keys::split_part);
    check((prefix.clone(), 5), &keys::due(&prefix, 5), keys::split_due);
    check(77, &keys::pending(77), keys::split_pending);
    assert_eq!(keys::pending(u64::from_be_bytes(keys::pending(77)) + 1), keys::pending(78));
}

#[test]
fn centres_must_be_whole_and_finite() {
    let point: Vec<f32> = (0..64).map(|at| (at * at) as f32).collect();
    for centre in [Centre::rounded(&point), Centre::new(&point, 0.0)] {
        let decode = |stored: &[u8]| Centre::decode(stored.to_vec().into(), 64).map(|centre| centre.to_vec());
        let stored = centre.stored();
        assert_eq!(decode(stored), Some(centre.to_vec()));
        assert_eq!(decode(&stored[1..]), None);
        assert_eq!(decode(&[&f32::NAN.to_le_bytes(), &stored[4..]].concat()), None);
    }
}

/// Stored indexes are only valid as long as the rotation and the codes give these bytes.
#[test]
fn codes_never_change() {
    let mut hash = Sha256::new();
    for (metric, dimensions) in [(Metric::L2, 3), (Metric::Cosine, 384), (Metric::InnerProduct, 1000)] {
        let vector = |step: usize| (0..dimensions).map(|at| (at * step % 17) as f32 / 7.0 - 1.0).collect::<Vec<_>>();
        let [Point::Coded(point), Point::Coded(centre)] =
            [5, 3].map(|step| index(metric, dimensions).point(&vector(step)))
        else {
            panic!("the vectors have codes");
        };
        hash.update(posting::encode(b"row", &point, &Centre::rounded(&centre).to_vec()));
    }
    assert_eq!(u64::from_be_bytes(hash.finalize()[..8].try_into().unwrap()), 13_590_689_308_244_043_101);
}
