//! The pruning of the counters of dropped relations.

use alluvium_base::usage::{Counter, Counters};
use alluvium_catalog::Oid;
use alluvium_monitoring::usage::relations::{MIN_GROWTH, RelationTotals};

#[test]
fn dropped_relations_are_forgotten_and_new_ones_are_not() {
    const LASTING: Oid = 1000;
    let mut totals = RelationTotals::default();
    let one = Counters::of([(Counter::Scans, 1)]);
    for newest in 0..100_000 {
        totals.add(newest, one);
        if totals.is_due() {
            totals.prune(|relation| relation < LASTING && relation != newest);
        }
        assert_eq!(totals.get(newest), one);
        assert!(totals.count() <= 3 * LASTING as usize + 2 * (MIN_GROWTH + 1), "{}", totals.count());
    }
    assert!((0..LASTING).all(|relation| totals.get(relation) == one));
}
